"""Runs the same commands with `docker compose` on dockerd and with `pyswarm compose`; see `tests.scenarios.shell`."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.compose.differ import oracle
from tests.e2e.lab_cluster import LabCluster
from tests.scenarios import engines
from tests.scenarios.play import build_images
from tests.scenarios.shell import COMMAND_SCENARIOS, Shell, install_clients, play_commands

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.root,
    pytest.mark.extended,
    pytest.mark.parametrize("scenario", COMMAND_SCENARIOS, ids=lambda path: path.stem),
]


@pytest.fixture(scope="module")
def docker_shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    # pytest's directories can be too long for the paths of containerd's sockets.
    with (
        TemporaryDirectory(prefix="scenarios-") as directory,
        engines.docker_compose(Path(directory)) as engine,
    ):
        build_images(engine, tmp_path_factory.mktemp("images"))
        variables = install_clients(tmp_path_factory.mktemp("clients"), [oracle()], engine.address)
        yield Shell([*engine.inside, "bash"], os.environ | variables)


@pytest.fixture(scope="module")
def pyswarm_shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    cluster = LabCluster("h", 1, 0)
    try:
        cluster.init()
        engine = engines.Stack(cluster)
        build_images(engine, tmp_path_factory.mktemp("images"))
        compose = [sys.executable, "-m", "cli.main", "compose"]
        variables = install_clients(tmp_path_factory.mktemp("clients"), compose, engine.address)
        yield Shell(cluster.first.argv(["bash"]), cluster.first.environment | variables)
    finally:
        cluster.leave()


@pytest.mark.needs("iptables")
def test_with_docker(scenario: Path, docker_shell: Shell, tmp_path: Path) -> None:
    play_commands(scenario, docker_shell, tmp_path)


def test_with_pyswarm(scenario: Path, pyswarm_shell: Shell, tmp_path: Path) -> None:
    play_commands(scenario, pyswarm_shell, tmp_path)
