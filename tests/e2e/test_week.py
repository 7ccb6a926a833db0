"""A typical first week with a cluster, from installation to upgrade, on machines with their own installations."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm import __version__
from pyswarm.objects import NodeState
from tests import pinned
from tests.e2e import versions
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, fetch
from tests.e2e.rolling_upgrade import check_rolling_upgrade, current_cli, released_cluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def swarm() -> Iterator[LabCluster]:
    with released_cluster() as cluster:
        yield cluster


@pytest.fixture
def upgraded(swarm: LabCluster, tmp_path: Path) -> None:
    """Ensure that all machines have the current version."""
    if any(node.description.engine_version != __version__ for node in swarm.nodes().values()):
        done = current_cli(swarm, "upgrade", str(versions.current_wheel(tmp_path)))
        assert done.returncode == 0, done.stdout + done.stderr


def test_a_cluster_is_upgraded_while_it_serves_requests(swarm: LabCluster, tmp_path: Path) -> None:
    check_rolling_upgrade(swarm, tmp_path)


@pytest.mark.extended
@pytest.mark.usefixtures("upgraded")
def test_a_version_that_does_not_start_is_rolled_back(swarm: LabCluster) -> None:
    broken = "import sys\nif __name__ == '__main__':\n    sys.exit('it is broken')\n"
    version = f"{__version__}.99"
    versions.current_wheel(swarm.directory / "wheels", version, node_agent__main=broken)
    pinned.fill_cache(swarm.directory)
    # This command downloads the version from where the machine's pyswarm was installed from.
    own = ("env", f"HOME={swarm.directory}", str(swarm.first.directory / "env/bin/python"), "-P")
    done = swarm.first.exec(*own, "-m", "cli.main", "upgrade", version, timeout=300)
    assert done.returncode == 1
    assert f"did not become healthy with {version}, and was rolled back" in done.stderr
    assert "it is broken" in done.stderr
    assert "agent exited 4 times" in done.stderr, "the rollback does not wait for the timeout"
    found = {name: node.description.engine_version for name, node in swarm.nodes().items()}
    assert len(set(found.values())) == 1, "the other nodes were not upgraded"
    until(
        lambda: {node.status.state for node in swarm.nodes().values()} == {NodeState.READY},
        "the nodes are back",
    )
    swarm.wait_running("web", 3)  # some may have moved, if the managers marked the node down meanwhile


@pytest.mark.extended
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


@pytest.mark.extended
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


@pytest.mark.extended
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
