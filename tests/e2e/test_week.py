"""A typical first week with a cluster, from installation to upgrade, on machines with their own installations."""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyswarm import __version__
from pyswarm.objects import NodeState
from tests.e2e import versions
from tests.e2e.cluster import SLEEPER, busybox_context, until
from tests.e2e.lab_cluster import LabCluster, containers_of, fetch

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(600)]

PORT = 18099


@pytest.fixture(scope="module")
def swarm() -> Iterator[LabCluster]:
    with released_cluster(versions.PREVIOUS_CODE) as cluster:
        yield cluster


@contextmanager
def released_cluster(code: Path) -> Iterator[LabCluster]:
    """Two managers and a worker with a release's code, installed by pip, and a service with a published port."""
    cluster = LabCluster("q", 2, 1)
    try:
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels", code))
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


@pytest.fixture
def upgraded(swarm: LabCluster, tmp_path: Path) -> None:
    """Ensure that all machines have the current version."""
    if any(node.description.engine_version != __version__ for node in swarm.nodes().values()):
        done = current_cli(swarm, "upgrade", str(versions.current_wheel(tmp_path)))
        assert done.returncode == 0, done.stdout + done.stderr


def test_a_cluster_is_upgraded_while_it_serves_requests(swarm: LabCluster, tmp_path: Path) -> None:
    check_rolling_upgrade(swarm, tmp_path)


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


@pytest.mark.usefixtures("upgraded")
def test_a_version_that_does_not_start_is_rolled_back(swarm: LabCluster) -> None:
    broken = "import sys\nif __name__ == '__main__':\n    sys.exit('it is broken')\n"
    versions.current_wheel(swarm.directory / "wheels", "0.9", node_agent__main=broken)
    own = str(
        swarm.first.directory / "env/bin/python"
    )  # it downloads the version from the machine's original installation source
    done = swarm.first.exec(own, "-P", "-m", "cli.main", "upgrade", "0.9", timeout=300)
    assert done.returncode == 1
    assert "did not become healthy with 0.9, and was rolled back" in done.stderr
    assert "it is broken" in done.stderr
    assert "agent exited 4 times" in done.stderr, "the rollback does not wait for the timeout"
    found = {name: node.description.engine_version for name, node in swarm.nodes().items()}
    assert len(set(found.values())) == 1, "the other nodes were not upgraded"
    until(
        lambda: {node.status.state for node in swarm.nodes().values()} == {NodeState.READY},
        "the nodes are back",
    )
    swarm.wait_running("web", 3)  # some may have moved, if the managers marked the node down meanwhile


@pytest.mark.usefixtures("upgraded")
def test_settings_change_while_it_works(swarm: LabCluster) -> None:
    address = f"{swarm.first.address}:9323"
    swarm.cli("node", "update", "--metrics-addr", swarm.first.address, "--engine-label-add", "rack=7", "m1")
    until(
        lambda: "Metrics Address:\t" + address in swarm.run_cli("node", "inspect", "--pretty", "m1").stdout,
        "node inspect shows the metrics address",
    )
    until(lambda: "node_meta{" in fetch(address, path="/metrics"), "Prometheus metrics are served")
    until(
        lambda: swarm.nodes()["m1"].description.engine_labels == {"rack": "7"},
        "the managers have the new engine label",
    )


@pytest.mark.usefixtures("upgraded")
def test_doctor_finds_and_fixes_network_problems_between_nodes(swarm: LabCluster) -> None:
    def statuses() -> str:
        return swarm.run_cli("doctor", "--all").stdout

    assert "VXLAN" not in statuses()
    worker = swarm.lab.machine("w1")
    chain = "add table inet fw; add chain inet fw in { type filter hook input priority 0; }"
    rule = f"{chain}; add rule inet fw in udp dport 4789 drop"
    assert worker.exec("nft", rule).returncode == 0
    assert "VXLAN packets are blocked between w1 and the other nodes" in " ".join(statuses().split())
    assert worker.exec("nft", "delete table inet fw").returncode == 0


@pytest.mark.usefixtures("upgraded")
def test_everyday_commands_work(swarm: LabCluster) -> None:
    """Runs everyday commands and checks their output."""
    assert "web" in swarm.cli("top", "--no-stream")
    assert "web: " in swarm.cli("why", "web")
    refused = swarm.run_cli("service", "update", "--image", "busybox:mistyped", "web")
    assert refused.returncode == 1
    assert "Nothing was changed" in refused.stderr
    swarm.cli("node", "update", "--availability", "drain", "w1")
    swarm.wait_running("web", 3)
    assert "w1" not in swarm.where(swarm.running("web"))
    swarm.cli("node", "update", "--availability", "active", "w1")
    swarm.cli("backup", str(swarm.directory / "week.backup"))
    assert (swarm.directory / "week.backup").stat().st_size > 1000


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
