"""Node health checks, from facts as different systems report them."""

import socket
import threading
from dataclasses import replace

import pytest

from cli.commands import doctor
from cli.commands.doctor import cluster_findings, required_ports
from manager.scheduler.filters import Static, ready
from node_agent.health import checks, facts, nameservers
from node_agent.health.facts import ConnectionTest, Disk, MachineState, _version
from node_agent.health.store import Store, read
from pyswarm.objects import Finding, ManagerStatus, Node, NodeDescription, NodeState, NodeStatus
from tests.unit.timing import DEADLINE

GIB = 1 << 30
DAY = 86_400.0
HEALTHY = MachineState(
    now=1_000 * DAY,
    kernel="6.1.0-28-amd64",
    programs={"etcd": "3.4.23", "runc": "1.1.5+ds1"},
    disks=(Disk(path="/var/lib/pyswarm", size=100 * GIB, free=50 * GIB, files=1000, free_files=900),),
    memory=8 * GIB,
    memory_free=4 * GIB,
    certificate_since=980 * DAY,
    certificate_until=1_070 * DAY,
    nameservers=("10.0.0.1",),
    connections=(ConnectionTest(name="m1", address="10.0.0.1", port=2378),),
)


def disk(**changes: object) -> tuple[Disk, ...]:
    return (replace(HEALTHY.disks[0], **changes),)  # type: ignore[arg-type]  # a table of fields


def test_a_healthy_machine_has_no_findings() -> None:
    assert checks.findings(HEALTHY) == ()
    assert checks.findings(MachineState(now=0.0)) == (), "unknown values cause no finding"


@pytest.mark.parametrize(
    ("changes", "check", "severe", "words"),
    [
        ({"kernel": "4.19.0-21-amd64"}, "kernel", False, "4.19.0-21-amd64 is older than 5.4"),
        ({"missing_modules": ("vxlan",)}, "kernel", True, "lacks vxlan"),
        ({"controllers": frozenset({"cpu", "pids"})}, "cgroups", False, "memory"),
        ({"programs": {"runc": ""}}, "packages", True, "not installed: runc"),
        ({"programs": {"etcd": "3.5.1"}}, "packages", True, "can lose or corrupt its data"),
        ({"programs": {"etcd": "3.3.25"}}, "packages", True, "learners"),
        ({"disks": disk(free=GIB // 4)}, "disk", True, "is full: 256MiB of 100GiB are free"),
        ({"disks": disk(free=4 * GIB)}, "disk", False, "nearly full"),
        ({"disks": disk(free_files=9)}, "disk", True, "9 free inodes"),
        ({"disks": disk(read_only=True)}, "disk", True, "read-only"),
        ({"memory_free": GIB // 10}, "memory", False, "memory is low"),
        ({"clock_offset": -5.0}, "clock", False, "5 s behind"),
        ({"clock_offset": 90.0}, "clock", True, "90 s ahead"),
        ({"certificate_until": 999 * DAY}, "certificate", True, "expired 24 hours ago"),
        ({"certificate_until": 1_001 * DAY}, "certificate", False, "was not renewed"),
        ({"nameservers": ()}, "dns", False, "has no nameserver"),
        ({"silent_nameservers": ("10.0.0.1",)}, "dns", False, "/etc/resolv.conf): external names"),
        ({"store": Store(error="refused")}, "etcd", False, "does not answer: refused"),
        ({"store": Store(leads=False)}, "etcd", False, "no leader"),
        ({"store": Store(size=9 * GIB, quota=10 * GIB)}, "etcd", False, "9GiB of a quota of 10GiB"),
        ({"store": Store(slow=0.5)}, "etcd", False, "50% of etcd's writes"),
        (
            {"connections": (ConnectionTest(name="m1", address="a", port=1, error="refused"),)},
            "ports",
            False,
            "refuses",
        ),
        (
            {"connections": (ConnectionTest(name="m1", address="a", port=1, error="no answer"),)},
            "ports",
            False,
            "not answer at a:1",
        ),
    ],
)
def test_each_fault_has_a_finding_and_a_fix(
    changes: dict[str, object], check: str, severe: bool, words: str
) -> None:
    (found,) = checks.findings(replace(HEALTHY, **changes))  # type: ignore[arg-type]  # a table of fields
    assert (found.check, found.severe) == (check, severe)
    assert words in found.text
    assert found.remedy


@pytest.mark.parametrize(
    ("server", "place"), [("10.0.0.1", "/etc/resolv.conf"), ("127.0.0.53", "resolvectl")]
)
def test_the_remedy_for_a_silent_nameserver_names_where_it_is_configured(server: str, place: str) -> None:
    (found,) = checks.findings(replace(HEALTHY, nameservers=(server,), silent_nameservers=(server,)))
    assert place in found.remedy


def test_small_and_large_disks_are_full_at_different_shares() -> None:
    small = Disk(path="/", size=GIB, free=GIB // 30)
    assert [f.severe for f in checks.findings(replace(HEALTHY, disks=(small,)))] == [False]
    large = Disk(path="/", size=10_000 * GIB, free=20 * GIB)
    assert checks.findings(replace(HEALTHY, disks=(large,))) == ()


def test_unresponsive_nameservers_are_detected(monkeypatch) -> None:
    monkeypatch.setattr(nameservers, "QUERY_TIMEOUT", DEADLINE)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        port = server.getsockname()[1]

        def answer() -> None:
            question, client = server.recvfrom(512)
            server.sendto(question[:2] + b"\x81\x80" + question[4:], client)

        thread = threading.Thread(target=answer)
        thread.start()
        assert nameservers.unresponsive(["127.0.0.1"], port) == []
        thread.join()
    assert nameservers.unresponsive(["127.0.0.1"], port) == ["127.0.0.1"], "the server has stopped"


def test_etcds_state_is_read_from_its_metrics() -> None:
    metrics = """# HELP etcd_server_has_leader Whether or not a leader exists.
etcd_server_has_leader 1
etcd_server_quota_backend_bytes 8.589934592e+09
etcd_mvcc_db_total_size_in_bytes 20480
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.064"} 70
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.128"} 75
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100
etcd_disk_wal_fsync_duration_seconds_count 100
"""
    assert read(metrics) == Store(leads=True, size=20480, quota=8 * GIB, slow=0.25)


def test_facts_are_gathered_from_this_machine() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        here = ConnectionTest(name="here", address="127.0.0.1", port=server.getsockname()[1])
        found = facts.gather(None, 5.0, 3.0, [here])
    assert (found.clock_offset, found.connections) == (2.0, (here,))
    assert found.disks[0].size > found.disks[0].free > 0
    assert facts.gather(None, 5.0, 5.0, [here]).connections[0].error == "refused"


def node(name: str, reachability: str = "", **description: object) -> Node:
    status = ManagerStatus(
        addr=f"{name}:2377",
        api=f"{name}:2378",
        reachability=reachability,  # type: ignore[arg-type]  # a Literal, from the test
    )
    return Node(
        id=name,
        description=NodeDescription(hostname=name, **description),  # type: ignore[arg-type]  # some fields
        status=NodeStatus(state=NodeState.READY),
        manager_status=status if reachability else None,
    )


def test_an_unhealthy_node_gets_no_tasks_and_the_reason_is_reported() -> None:
    full = Finding(check="disk", text="full", severe=True)
    assert str(ready(Static(), node("a", findings=(full,)))) == "unhealthy (disk)"
    assert ready(Static(), node("a", findings=(replace(full, severe=False),))) is None


def test_findings_that_compare_all_nodes() -> None:
    nodes = [
        node("a", "reachable"),
        node("b", "unreachable", engine_version="1"),
        node("c", engine_version="2"),
    ]
    assert [f.check for f in cluster_findings(nodes)] == ["managers", "managers", "versions"]
    tried = [(way["name"], way["port"]) for way in required_ports(nodes[2], nodes)]
    assert tried == [("a", 2378), ("a", 2377), ("b", 2378), ("b", 2377)]
    assert list(cluster_findings([node("a", "reachable", engine_version="1")])) == []


def test_a_report_with_problems_ends_with_their_count() -> None:
    report = {"m1": [Finding(check="disk", text="full")], "between the nodes": []}
    lines = list(doctor.format_report(report))
    assert (lines[0], *lines[-2:]) == ("m1: 1 problem", "between the nodes: no problems", "Found 1 problem.")


def test_programs_in_sbin_are_found_for_users_whose_path_lacks_it(tmp_path, monkeypatch) -> None:
    (tmp_path / "nft").write_text("#!/bin/sh\necho nftables v1.0.6\n")
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", "/nonexistent")
    monkeypatch.setattr("node_agent.health.facts._ROOT_ONLY_PATH", str(tmp_path))
    assert _version("nft") == "1.0.6"
