"""Volumes move between two nodes while the disk of one is full."""

from collections.abc import Iterator

import pytest

from tests.chaos import disks
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.extended]

DRAIN = ("node", "update", "--availability", "drain", "--wait")


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    """The worker w1 has a disk of 256 MiB."""
    with LabCluster("f", 1, 1) as cluster:
        disks.attach(cluster.lab.machine("w1"), 256)
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster


def starts(swarm: LabCluster, name: str) -> int:
    """Return how often the service has started, according to its volume."""
    swarm.wait_running(name, 1)
    return len(swarm.cli("exec", name, "cat", "/data/starts").splitlines())


def test_volumes_leave_a_full_disk_and_stay_away_from_a_small_one(swarm: LabCluster) -> None:
    worker = swarm.lab.machine("w1")
    swarm.cli("node", "update", "--availability", "pause", "m1")
    for name in ("moved", "drained"):
        options = ("--name", name, "--init", "--mount", f"source={name},target=/data")
        swarm.cli(
            "service",
            "create",
            "-d",
            *options,
            "busybox",
            "sh",
            "-c",
            "date >> /data/starts; exec sleep 9999",
        )
        assert starts(swarm, name) == 1
    swarm.cli("node", "update", "--availability", "active", "m1")

    disks.fill(worker)
    swarm.cli("volume", "move", "moved", "m1")
    disks.fill(worker)
    swarm.cli(*DRAIN, "w1")
    assert (starts(swarm, "moved"), starts(swarm, "drained")) == (2, 2)

    disks.free(worker)
    swarm.cli("node", "update", "--availability", "active", "w1")
    until(lambda: not swarm.run_cli("volume", "move", "moved", "w1").returncode, "w1 takes volumes again")
    swarm.cli("exec", "drained", "dd", "if=/dev/zero", "of=/data/large", "bs=1M", "count=260")
    failed = swarm.run_cli(*DRAIN, "m1")
    error = " ".join(failed.stderr.split())
    assert failed.returncode == 1 and "No space left" in error and "still run on m1" in error
    assert starts(swarm, "drained") == 2

    swarm.cli("exec", "drained", "rm", "/data/large")
    assert "pyswarm volume move drained NODE" in error
    swarm.cli("volume", "move", "drained", "w1")
    swarm.cli(*DRAIN, "m1")
    assert starts(swarm, "drained") == 3
