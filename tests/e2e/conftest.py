"""End-to-end fixtures: a shared cluster for tests that leave it unchanged, and a new one for each other test."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import docker
import pytest

from pyswarm.client import Client
from pyswarm.errors import NotFound
from pyswarm.rules.volumes.kept_data import is_kept
from tests.compose.differ import oracle
from tests.e2e.cluster import Cluster, busybox_context


def _start(directory: Path) -> Cluster:
    assert os.geteuid() == 0, "the end-to-end tests need root"
    directory.mkdir(exist_ok=True)
    cluster = Cluster(directory)
    cluster.init()
    try:
        cluster.build("busybox", busybox_context(directory))
    except BaseException:
        cluster.leave()
        raise
    return cluster


def _show_logs(cluster: Cluster) -> None:
    """Print the daemons' logs. pytest shows this output only if the test has failed."""
    for log in sorted((cluster.state / "log").glob("*.log")):
        print(f"--- {log.name}")
        print("\n".join(log.read_text(errors="replace").splitlines()[-60:]))


@pytest.fixture(scope="session")
def session_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The cluster behind `shared`."""
    cluster = _start(tmp_path_factory.mktemp("shared"))
    yield cluster
    _show_logs(cluster)
    cluster.leave()


@pytest.fixture(scope="module")
def shared(session_cluster: Cluster) -> Iterator[Cluster]:
    """A cluster that tests share. Each test removes the services that it created. A module's images are removed after
    the module, because an image that already exists would not be built again. So are its restore points."""
    before = _images(session_cluster)
    yield session_cluster
    session_cluster.ask(_purge)
    if made := _images(session_cluster) - before:
        session_cluster.cli("image", "rm", "--force", *sorted(made))


async def _purge(client: Client) -> None:
    for stack in {point.stack for point in (await client.restore_points("")).restore_points}:
        await client.purge_stack(stack)
    for kept in filter(is_kept, await client.volumes()):
        with suppress(NotFound):
            await client.remove("volume", kept.id, for_good=True)


def _images(cluster: Cluster) -> set[str]:
    """Return the tags, and the ids of the images that were pulled by digest and so have only a repository."""
    listing = cluster.cli("image", "ls", "--format", "{{.Repository}} {{.Tag}} {{.ID}}")
    rows = [line.split() for line in listing.splitlines() if not line.startswith("<none>")]
    tags = {f"{name}:{tag}": id for name, tag, id in rows if tag != "<none>"}
    return {*tags, *(id for _, _, id in rows if id not in tags.values())}


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Cluster]:
    """A separate cluster that the test may break."""
    cluster = _start(tmp_path / "own")
    yield cluster
    _show_logs(cluster)
    cluster.leave()


Docker = Callable[..., str]


@pytest.fixture(scope="session")
def command(session_cluster: Cluster) -> Docker:
    """`docker ARGUMENTS` on the shared cluster: checks that it exits with `code` and returns its standard output.
    `docker compose` works too."""
    program, plugins = oracle("docker"), session_cluster.directory / "docker" / "cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(oracle("docker-compose"))
    environment = {
        **os.environ,
        "DOCKER_HOST": f"unix://{session_cluster.config.docker_socket}",
        "DOCKER_CONFIG": str(plugins.parent),
    }

    def run(*arguments: str, input: str = "", code: int = 0) -> str:
        done = subprocess.run(
            [program, *arguments],
            capture_output=True,
            text=True,
            check=False,
            env=environment,
            input=input,
            timeout=240,
        )
        assert done.returncode == code, f"docker {' '.join(arguments)}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    return run


@pytest.fixture
def library(shared: Cluster) -> Iterator[Any]:
    """docker-py (Any: it has no types)."""
    client = docker.DockerClient(base_url=f"unix://{shared.config.docker_socket}", timeout=120)
    yield client
    client.close()
