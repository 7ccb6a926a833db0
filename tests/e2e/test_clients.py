"""Sessions of Docker's clients get the responses recorded from a real dockerd; see `tests.clients`."""

import difflib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.play import LONG, SESSIONS, Engine, expected, play
from tests.e2e.cluster import Cluster
from tests.suites import parameters

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    """A separate cluster for all client sessions, whose images would disturb other tests."""
    cluster = Cluster(tmp_path_factory.mktemp("days") / "cluster")
    cluster.init()
    yield Engine(f"unix://{cluster.config.docker_socket}", cluster.config.ports.join + 7)
    cluster.leave()


@pytest.mark.parametrize(
    "session",
    parameters(
        [session for session in SESSIONS if session not in LONG],
        extended=set(SESSIONS) - {*LONG, "docker_py"},
    ),
)
def test_session(session: str, engine: Engine, tmp_path: Path) -> None:
    found, wanted = play(session, engine, tmp_path / "day"), expected(session).read_text()
    assert found == wanted, "\n".join(
        difflib.unified_diff(wanted.splitlines(), found.splitlines(), "dockerd", "pyswarm", lineterm="")
    )
