"""Runs the same commands with `docker compose` on dockerd and with `pyswarm compose`; see `tests.scenarios.shell`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.scenarios.shell import COMMAND_SCENARIOS, Shell, docker_shell, play_commands, pyswarm_shell

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.root,
    pytest.mark.extended,
    pytest.mark.parametrize("scenario", COMMAND_SCENARIOS, ids=lambda path: path.stem),
]


@pytest.fixture(scope="module")
def docker() -> Iterator[Shell]:
    with docker_shell() as shell:
        yield shell


@pytest.fixture(scope="module")
def pyswarm() -> Iterator[Shell]:
    with pyswarm_shell() as shell:
        yield shell


@pytest.mark.needs("iptables")
def test_with_docker(scenario: Path, docker: Shell, tmp_path: Path) -> None:
    play_commands(scenario, docker, tmp_path)


def test_with_pyswarm(scenario: Path, pyswarm: Shell, tmp_path: Path) -> None:
    play_commands(scenario, pyswarm, tmp_path)
