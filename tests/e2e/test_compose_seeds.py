"""Replays recorded cases of `make test-compose-seeds` with `pyswarm compose`. They need no dockerd."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import DEADLINE
from tests.scenarios.seeds.comparison import find_listed
from tests.scenarios.seeds.judge import MARGIN, replay
from tests.scenarios.seeds.recordings import RECORDED, load
from tests.scenarios.shell import Shell, pyswarm_shell

pytestmark = [pytest.mark.e2e, pytest.mark.root]

IN_CI = ("crash-without-dependency", "interrupt-beside-another-project", "missing-program-with-restart")


@pytest.fixture(scope="module")
def pyswarm() -> Iterator[Shell]:
    with pyswarm_shell() as shell:
        yield shell


def _check(name: str, shell: Shell, margin: float = DEADLINE) -> None:
    recording = load(RECORDED / f"{name}.json")
    difference = replay(recording, shell, margin)
    assert not difference or find_listed(recording.case, difference), "\n".join(
        [name, *recording.case.describe(), *difference.describe()]
    )


def test_a_few_cases_agree_with_docker(pyswarm: Shell) -> None:
    with ThreadPoolExecutor(len(IN_CI)) as pool:
        for result in [pool.submit(_check, name, pyswarm) for name in IN_CI]:
            result.result()


@pytest.mark.extended
@pytest.mark.parametrize("name", sorted({path.stem for path in RECORDED.glob("*.json")} - set(IN_CI)))
def test_a_case_agrees_with_docker(name: str, pyswarm: Shell) -> None:
    # With a longer margin, a command that stalls and then gives up would pass.
    _check(name, pyswarm, 2 * MARGIN)
