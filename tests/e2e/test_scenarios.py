"""Compares what the containers of a stack observe with Docker Compose's recorded answers; see `tests.scenarios`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster
from tests.scenarios import engines
from tests.scenarios.play import SCENARIOS, build_images, play
from tests.suites import parameters

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture(scope="module")
def one_node(shared: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[engines.Stack]:
    before = set(shared.cli("volume", "ls", "--quiet").split())
    stack = engines.Stack(shared)
    build_images(stack, tmp_path_factory.mktemp("images"))
    yield stack
    if created := set(shared.cli("volume", "ls", "--quiet").split()) - before:
        shared.cli("volume", "rm", "--force", *created)


@pytest.fixture(scope="module")
def two_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[engines.Stack]:
    with engines.two_nodes() as stack:
        build_images(stack, tmp_path_factory.mktemp("images"))
        yield stack


def compare(name: str, stack: engines.Stack, directory: Path) -> None:
    differences = SCENARIOS[name].differences(play(SCENARIOS[name], stack, directory))
    assert not differences, "\n".join(differences)


@pytest.mark.parametrize("name", parameters(["settings", "files"], extended=["files"]))
def test_on_one_node(name: str, one_node: engines.Stack, tmp_path: Path) -> None:
    compare(name, one_node, tmp_path)


@pytest.mark.extended
@pytest.mark.parametrize("name", SCENARIOS)
def test_on_two_nodes(name: str, two_nodes: engines.Stack, tmp_path: Path) -> None:
    compare(name, two_nodes, tmp_path)
