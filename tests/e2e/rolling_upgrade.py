"""A cluster of the previous release, and the checks of its upgrade under traffic."""

import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from pyswarm.objects import NodeState
from tests.e2e import versions
from tests.e2e.cluster import SLEEPER, busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster, fetch

PORT = 18099


@contextmanager
def released_cluster() -> Iterator[LabCluster]:
    """Two managers and a worker with the previous release, installed by pip, and a service with a published port."""
    cluster = LabCluster("q", 2, 1)
    try:
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels"))
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        cluster.cli(
            *("service", "create", "-d", "--name", "web", "--replicas", "3", "-p", f"{PORT}:80"),
            *("busybox", "httpd", "-f", "-p", "80"),
        )
        cluster.wait_running("web", 3)
        until(
            lambda: all("404" in fetch(each) for each in service_addresses(cluster)),
            "the service responds at every address",
        )
        yield cluster
    finally:
        cluster.leave()


def service_addresses(swarm: LabCluster) -> list[str]:
    """Return the service's address on each machine."""
    return [f"{machine.address}:{PORT}" for machine in swarm.lab.machines]


class Visitors:
    """A client that continuously requests a page from the published port on every machine, and counts the failures."""

    def __init__(self, addresses: Iterable[str]) -> None:
        self.answers = 0
        self.failures: list[str] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._visit, args=(address,)) for address in addresses]

    def __enter__(self) -> Visitors:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _visit(self, address: str) -> None:
        while not self._stop.wait(0.1):
            if "404" in fetch(address, 10.0):
                self.answers += 1
            else:
                self.failures.append(f"{address} at {time.strftime('%X')}")


def current_cli(swarm: LabCluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the current version's command line on the first machine, whichever version is installed there."""
    return swarm.first.exec(sys.executable, "-m", "cli.main", *arguments, timeout=500)


def check_rolling_upgrade(swarm: LabCluster, tmp_path: Path) -> None:
    before = {task.id for task in swarm.running("web")}
    wheel = str(versions.current_wheel(tmp_path))
    with Visitors(service_addresses(swarm)) as visitors:
        # Upgrade only one node: the previous version keeps leading, next to a newer manager.
        done = current_cli(swarm, "upgrade", wheel, "--node", "m2")
        assert done.returncode == 0, done.stdout + done.stderr
        _check_cluster_works(swarm, "mixed")
        done = current_cli(swarm, "upgrade", wheel)
        assert done.returncode == 0, done.stdout + done.stderr
        taken = {line.partition(":")[0] for line in done.stdout.splitlines()[1:]}
        assert taken == {"m1", "w1"}, (
            "both nodes are upgraded, in an order that depends on the current leader"
        )
        _check_cluster_works(swarm, "new")
    assert not visitors.failures
    assert visitors.answers > 100
    assert {task.id for task in swarm.running("web")} == before, "no container was replaced"


def _check_cluster_works(swarm: LabCluster, word: str) -> None:
    """Check, for any mix of versions, that each manager answers, one leads, writes are accepted, and tasks start and
    stop."""
    managers = [machine for machine in swarm.lab.machines if machine.role == "manager"]

    def healthy() -> bool:
        statuses = swarm.run_cli("node", "ls", "--format", "{{.ManagerStatus}}").stdout.split()
        ready = {node.status.state for node in swarm.nodes().values()} == {NodeState.READY}
        return sorted(statuses) == ["Leader", "Reachable"] and ready

    until(healthy, "the managers and nodes are healthy")
    swarm.cli("service", "create", "-d", "--name", word, "--mode", "global", "busybox", *SLEEPER)
    for machine in managers:
        machine.pyswarm("service", "update", "-d", "--label-add", f"{machine.name}=1", word)
    assert swarm.service(word).spec.labels == {machine.name: "1" for machine in managers}, (
        "each manager has accepted a write"
    )
    swarm.wait_running(word, 3)
    swarm.cli("service", "rm", word)
    running = {task.id for task in swarm.running("web")}
    until(
        lambda: running == {id for m in swarm.lab.machines for id in containers_of(m)},
        "the containers match the running tasks",
    )
