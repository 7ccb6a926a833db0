"""The two ways to run a scenario's project: with Docker Compose on a real dockerd, and as a Compose-style stack."""

import contextlib
import subprocess
from collections.abc import Generator, Sequence
from pathlib import Path

from pyswarm.objects import TaskState
from tests.compose.differ import oracle
from tests.dockerd import dockerd, namespace
from tests.e2e.cluster import Cluster, until
from tests.e2e.lab_cluster import LabCluster
from tests.lane import LANE


class DockerCompose:
    def __init__(self, directory: Path, inside: Sequence[str], daemon: contextlib.ExitStack) -> None:
        self._directory, self.inside, self._daemon = directory, inside, daemon
        self.address = daemon.enter_context(dockerd(directory, inside))

    def up(self, project: Path) -> None:
        self._compose(project, "up", "--detach", "--remove-orphans")

    def down(self, project: Path) -> None:
        self._compose(project, "down")

    def reboot(self, project: Path) -> None:
        """Restart dockerd, which stops every container as a machine's shutdown does."""
        self._daemon.close()
        self._daemon.enter_context(dockerd(self._directory, self.inside))

    def _compose(self, project: Path, *arguments: str) -> None:
        command = [oracle(), "--host", self.address, "--progress", "quiet", *arguments]
        subprocess.run(command, cwd=project, check=True, timeout=240)


class Stack:
    """Deploys to any cluster. `reboot` needs a lab."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.address = f"unix://{cluster.config.docker_socket}"

    def up(self, project: Path) -> None:
        if isinstance(self._cluster, LabCluster):
            (project / ".env").write_text("SECOND_NODE=worker\n")
        self._cluster.cli("stack", "deploy", "compose.yml", cwd=project)

    def down(self, project: Path) -> None:
        self._cluster.cli("stack", "rm", "--detach=false", project.name, ok=False)

    def reboot(self, project: Path) -> None:
        """Cut the power of all machines, start them, and wait until the managers know that the tasks are lost."""
        assert isinstance(self._cluster, LabCluster)
        before = self._running()
        for machine in self._cluster.lab.machines:
            machine.kill()
        for machine in self._cluster.lab.machines:
            machine.start()
        until(lambda: not before & self._running(), "the tasks from before the reboot have ended")

    def _running(self) -> set[str]:
        return {task.id for task in self._cluster.tasks() if task.status.state == TaskState.RUNNING}


@contextlib.contextmanager
def docker_compose(directory: Path) -> Generator[DockerCompose]:
    with namespace(f"scenarios-docker-{LANE}") as inside, contextlib.ExitStack() as daemon:
        yield DockerCompose(directory, inside, daemon)


@contextlib.contextmanager
def two_nodes() -> Generator[Stack]:
    """Run a manager and a worker. A project puts a service on the worker with `node.role==${SECOND_NODE:-manager}`."""
    cluster = LabCluster("c", 1, 1)
    try:
        cluster.init()
        cluster.lab.join_all()
        yield Stack(cluster)
    finally:
        cluster.leave()
