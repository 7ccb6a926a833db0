"""Full and broken disks, damaged data and wrong clocks. Each is reported with its cause and fix, and no acknowledged
write is lost."""

import itertools
import os
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from node_agent.disk_reserve import SIZES, ReserveFiles
from pyswarm.host import full_disk, nodeconfig
from pyswarm.objects import NodeState
from pyswarm.transport import pki
from tests.chaos import clocks, disks
from tests.e2e.cluster import SLEEPER, busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root]

DISK = 384
"""The disk's size in MiB. etcd reserves 64 MiB for each of its log files."""
CLOCK_OFFSETS = {"w1": 120, "w2": -120}
"""The error of each worker's clock, in seconds."""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LabCluster]:
    """m1 is the manager, on a small disk. w1 and w2 have not joined yet, and their clocks are wrong."""
    assert os.geteuid() == 0, "the end-to-end tests need root"
    cluster = LabCluster("d", 1, 2)
    try:
        for name, seconds in CLOCK_OFFSETS.items():
            clocks.attach(cluster.lab.machine(name), seconds)
        disks.attach(cluster.first, DISK)
        cluster.init()
        cluster.build("busybox", busybox_context(cluster.directory))
        cluster.cli("service", "create", "-d", "--name", "work", "busybox", *SLEEPER)
        cluster.wait_running("work", 1)
        yield cluster
        cluster.print_logs()
    finally:
        cluster.leave()
        clocks.clear()
    assert cluster.traces() == []


def write(swarm: LabCluster, name: str) -> str:
    """Create a config of half a megabyte. Returns the error, or "" on success."""
    file = swarm.directory / "half-megabyte"
    if not file.exists():
        file.write_bytes(random.Random(1).randbytes(500_000))
    result = swarm.run_cli("config", "create", name, str(file))
    return result.stderr if result.returncode else ""


def write_until_refused(swarm: LabCluster, prefix: str) -> set[str]:
    """Write until a write is refused, and return the acknowledged ones."""
    written: set[str] = set()
    for number in range(1000):
        if write(swarm, f"{prefix}-{number}"):
            return written
        written.add(f"{prefix}-{number}")
    raise AssertionError("every write was accepted")


def accepted(swarm: LabCluster, prefix: str) -> str:
    """Retry until a write is accepted, and return its name."""
    names = (f"{prefix}-{number}" for number in itertools.count())
    return until(lambda: "" if write(swarm, name := next(names)) else name, "writes are accepted again")


def configs(swarm: LabCluster) -> set[str]:
    return set(swarm.cli("config", "ls", "--format", "{{.Name}}").split())


def test_a_full_disk(swarm: LabCluster) -> None:
    before = containers_of(swarm.first)
    assert write(swarm, "before-full") == ""
    disks.fill(swarm.first)
    written = write_until_refused(swarm, "full")
    # The log is on the full disk too, so only the error of a command can be relied on.
    names = (f"still-full-{number}" for number in itertools.count())
    until(lambda: "free some space" in write(swarm, next(names)), "a refused command names the full disk")
    assert containers_of(swarm.first) == before, "the containers are unaffected"
    disks.free(swarm.first)
    after = accepted(swarm, "after-full")
    assert {"before-full", after, *written} <= configs(swarm)
    swarm.wait_running("work", 1)
    assert containers_of(swarm.first) == before


def reserved(swarm: LabCluster) -> int:
    return ReserveFiles(swarm.first.state / "agent/reserve").size()


@pytest.mark.extended
@pytest.mark.parametrize(
    "fill",
    [
        pytest.param("cat /dev/zero >> /data/junk", id="bytes"),
        pytest.param("cd /data; seq 200000 | xargs touch", id="inodes"),
    ],
)
def test_commands_clear_a_disk_that_a_container_keeps_filling(swarm: LabCluster, fill: str) -> None:
    until(lambda: reserved(swarm) == SIZES["manager"], "the reserve is complete")
    before = containers_of(swarm.first)
    options = ("--name", "hog", "--stop-grace-period", "0s", "--mount", "source=junk,target=/data")
    script = f"while :; do {fill} 2>/dev/null; sleep 0.1; done"
    swarm.cli("service", "create", "-d", *options, "busybox", "sh", "-c", script)
    until(lambda: full_disk.is_full(swarm.first.state), "the disk is full")
    advice = " ".join(swarm.first.exec("pyswarm", "doctor").stdout.split())
    assert full_disk.REMEDY in advice and "--force-new-cluster" not in advice
    swarm.first.pyswarm("service", "rm", "hog")
    swarm.first.pyswarm("volume", "rm", "junk")
    assert not full_disk.is_full(swarm.first.state)
    assert swarm.first.pyswarm("exec", "work", "echo", "thawed").strip() == "thawed"
    assert containers_of(swarm.first) == before


@pytest.mark.extended
def test_a_disk_that_became_read_only(swarm: LabCluster) -> None:
    assert write(swarm, "before-error") == ""
    before = containers_of(swarm.first)
    os.sync()  # images are not synced when they are built, because a lost image can be built again
    disks.inject_error(swarm.first)
    written = write_until_refused(swarm, "error")
    advice = "check the kernel log (`dmesg`), repair the disk"
    until(lambda: advice in write(swarm, "refused"), "the CLI reports the disk error")
    assert containers_of(swarm.first) == before, "the containers are unaffected"
    swarm.first.kill()
    disks.repair(swarm.first)
    swarm.first.start()
    after = accepted(swarm, "after-error")
    assert {"before-error", after, *written} <= configs(swarm)
    swarm.wait_running("work", 1)


@pytest.mark.extended
def test_root_reaches_the_local_containers_without_a_manager(swarm: LabCluster) -> None:
    machine = swarm.first
    machine.pyswarm(
        "run", "-d", "--name", "alone", "-v", "kept:/data", "busybox", "sh", "-c", "echo hi; sleep 999"
    )
    machine.pyswarm("tag", "busybox", "spare")
    config = nodeconfig.load(machine.state)
    assert (config.run / nodeconfig.AGENT_SOCKET).parent.stat().st_mode & 0o077 == 0
    hidden = config.socket.rename(config.socket.with_name("hidden"))
    try:
        listed = machine.exec("pyswarm", "ps")
        assert "work.1" in listed.stdout and "alone" in listed.stdout and "this node only" in listed.stderr
        assert machine.pyswarm("logs", "--raw", "alone").strip() == "hi"
        assert machine.exec("pyswarm", "exec", "work.1", "sh", "-c", "exit 7").returncode == 7
        states = machine.pyswarm("inspect", "-f", "{{.State.Status}}", "work.1", "alone")
        assert states.split() == ["running", "running"]
        elsewhere = machine.exec("pyswarm", "--host", f"unix://{swarm.directory}/other.sock", "ps")
        assert (elsewhere.returncode, elsewhere.stdout) == (1, "")
        machine.pyswarm("stop", "-t", "0", "alone")
        assert "alone" not in machine.pyswarm("ps")
        machine.pyswarm("system", "prune", "-af", "--volumes")
        assert "connected to the managers" in machine.exec("pyswarm", "volume", "rm", "-f", "kept").stderr
        usage = machine.pyswarm("system", "df", "-v")
        assert "kept" in usage and "spare" in usage
    finally:
        hidden.rename(config.socket)
    machine.pyswarm("rm", "-f", "alone")


@pytest.mark.extended
@pytest.mark.parametrize("name", sorted(CLOCK_OFFSETS))
def test_a_machine_whose_clock_is_two_minutes_wrong_joins_and_works(swarm: LabCluster, name: str) -> None:
    machine = swarm.lab.machine(name)
    before, shown, after = time.time(), int(machine.exec("date", "+%s").stdout), time.time()
    assert before - 10 < shown - CLOCK_OFFSETS[name] < after + 10, "the clock offset was not applied"
    swarm.lab.join(machine)
    swarm.wait_node(name, NodeState.READY)
    certificate = pki.load_certificates(nodeconfig.load(machine.state).cert("node.pem"))[0]
    slack = time.time() - certificate.not_valid_before_utc.timestamp()
    assert slack > 600, "the certificate is backdated for nodes with slow clocks"
    at = ("--constraint", f"node.hostname=={name}", "--restart-delay", "0s")
    swarm.cli(
        "service", "create", "-d", "--name", f"on-{name}", *at, "busybox", "sh", "-c", "sleep 1; exit 3"
    )
    until(lambda: len(swarm.tasks(f"on-{name}")) > 2, "tasks run, exit and are restarted")
    swarm.cli("service", "rm", f"on-{name}")
    assert swarm.nodes()[name].status.state == NodeState.READY


def damage_an_entry(log: Path) -> None:
    """Overwrite the middle of the first large record. Its length stays intact, so only etcd's checksum can tell."""
    with log.open("r+b") as file:
        while (length := int.from_bytes(file.read(8)[:7], "little")) < 600:
            assert length, "the log has no large record"
            file.seek(length + -length % 8, 1)
        file.seek(200, 1)
        file.write(b"\xff" * 200)


@pytest.mark.extended
def test_damaged_data(swarm: LabCluster, tmp_path: Path) -> None:
    assert write(swarm, "before-damage") == ""
    kept = configs(swarm)
    backup = tmp_path / "backup"
    swarm.cli("backup", str(backup))
    swarm.first.kill()
    damage_an_entry(min((swarm.state / "etcd/data/member/wal").glob("*.wal")))
    swarm.first.start()

    def told() -> str:
        words = swarm.run_cli("service", "ls").stderr
        return words if "is damaged" in words else ""

    words = until(told, "the CLI reports the damaged data")
    assert "crc mismatch" in words
    assert str(swarm.state / "etcd") in words
    assert f"`pyswarm restore {swarm.state}/manager/backups/" in words
    swarm.cli("leave", "--force")
    first = swarm.first
    place = ("--cgroup-parent", first.cgroup, "--link-prefix", first.link.replace("-", ""))
    swarm.cli("restore", str(backup), "--advertise-addr", first.address, *place)
    assert configs(swarm) == kept
    swarm.wait_running("work", 1)
