"""The pure parts of running etcd (versions, flags, diagnosing its log), and the layout of the store's keys."""

import os
from pathlib import Path

import pytest

from manager.raft import log_settings
from manager.raft.etcd_config import EtcdConfig, arguments
from manager.raft.etcd_errors import DataDamaged, MemberRemoved, PeersUnreachable, diagnose
from manager.raft.versions import check_data, check_group, check_version, parse_version
from manager.store import Change, Delete, Put
from manager.store.layout import Keys, in_parts, name_steps, prefix_end
from pyswarm.errors import Conflict, Fatal, Unavailable
from pyswarm.objects import Config, Meta, Service, Task
from pyswarm.specs import ConfigSpec, RaftSettings, ServiceSpec

HERE = Path("/var/lib/x")


@pytest.mark.parametrize("version", [(3, 4, 21), (3, 4, 23), (3, 5, 6), (3, 5, 16), (3, 6, 1)])
def test_supported_etcd_versions(version: tuple[int, int, int]) -> None:
    check_version(version)


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ((2, 3, 8), "not support learners"),
        ((3, 3, 25), "not support learners"),
        ((3, 4, 0), "can lose acknowledged writes"),
        ((3, 4, 20), "can lose acknowledged writes"),
        ((3, 5, 0), "can lose or corrupt"),
        ((3, 5, 5), "can lose or corrupt"),
        ((4, 0, 0), "too new"),
    ],
)
def test_unsupported_etcd_versions(version: tuple[int, int, int], reason: str) -> None:
    with pytest.raises(Fatal, match=reason) as caught:
        check_version(version)
    assert ".".join(map(str, version)) in str(caught.value)
    assert "etcd-server" in str(caught.value)


@pytest.mark.parametrize(
    ("previous", "version", "hint"),
    [
        ("", (3, 4, 23), ""),
        ("", (3, 5, 16), ""),
        ("3.4.23", (3, 5, 16), ""),
        ("3.5.16", (3, 5, 16), ""),
        ("3.5.26", (3, 6, 1), ""),
        ("3.6.1", (3, 6, 4), ""),
        ("3.5.16", (3, 4, 23), "install etcd 3.5 again"),
        ("3.5.16", (3, 6, 1), "install 3.5.26 or a later 3.5 first"),
        ("3.4.23", (3, 6, 1), "install 3.5.26 or a later 3.5 first"),
        ("", (3, 6, 1), "install 3.5.26 or a later 3.5 first"),
        ("3.6.1", (3, 8, 0), r"install 3\.7 before 3\.8\.0"),
    ],
)
def test_data_of_an_incompatible_etcd_version_is_refused(
    previous: str, version: tuple[int, int, int], hint: str
) -> None:
    if not hint:
        return check_data(previous, version)
    with pytest.raises(Fatal, match=hint):
        check_data(previous, version)
    return None


def test_an_incompatible_etcd_version_cannot_join() -> None:
    check_group("m3", "3.4.23", {"m1": "3.4.30", "m2": "3.5.16"})
    check_group("m3", "3.5.16", {"m1": "3.4.23"})
    check_group("m3", "3.4.23", {"m1": ""})
    check_group("m3", "", {"m1": "3.5.16"})
    with pytest.raises(Conflict, match=r"m3 has etcd 3\.4\.23.*\(m1: 3\.5\.16\): install etcd 3\.5 on m3"):
        check_group("m3", "3.4.23", {"m1": "3.5.16", "m2": ""})
    with pytest.raises(Conflict, match=r"install etcd 3\.4 on m3"):
        check_group("m3", "3.6.1", {"m1": "3.4.23"})


def test_the_version_is_parsed_from_etcds_output() -> None:
    assert parse_version("etcd Version: 3.4.23\nGit SHA: x\nGo Version: go1.19.8\n") == (3, 4, 23)
    with pytest.raises(Fatal, match="not an etcd version"):
        parse_version("bash: etcd: command not found")


def flags(
    config: EtcdConfig, version: tuple[int, int, int] = (3, 4, 23), force: bool = False
) -> dict[str, str]:
    pairs = (flag.removeprefix("--").partition("=") for flag in arguments(config, version, force))
    return {name: value for name, _, value in pairs}


def test_flags_of_a_first_member() -> None:
    found = flags(EtcdConfig(name="m1", directory=HERE, address="10.0.0.1"))
    assert found["listen-client-urls"] == "https://127.0.0.1:2379,https://10.0.0.1:2379"
    assert found["advertise-client-urls"] == "https://10.0.0.1:2379"
    assert found["listen-peer-urls"] == found["initial-advertise-peer-urls"] == "https://10.0.0.1:2380"
    assert found["initial-cluster"] == "m1=https://10.0.0.1:2380"
    assert found["initial-cluster-state"] == "new"
    for side in ("", "peer-"):
        assert found[f"{side}client-cert-auth"] == "true"
    assert found["client-cert-allowed-hostname"] == found["peer-cert-allowed-hostname"] == "pyswarm-etcd"
    assert found["max-txn-ops"] == "10000" and found["max-request-bytes"] == "10485760"
    assert "force-new-cluster" not in found


@pytest.mark.parametrize("listen", ["127.0.0.1", "0.0.0.0"])
def test_one_listener_where_one_covers_both(listen: str) -> None:
    config = EtcdConfig(name="m1", directory=HERE, address="127.0.0.1", listen_address=listen)
    assert flags(config)["listen-client-urls"] == f"https://{listen}:2379"


def test_flags_of_a_joining_member_and_of_ipv6() -> None:
    peers = {"m1": "https://10.0.0.1:2380", "m2": "https://[fd00::2]:2380"}
    config = EtcdConfig(name="m2", directory=HERE, address="fd00::2", initial_cluster=peers)
    found = flags(config, force=True)
    assert found["initial-cluster"] == "m1=https://10.0.0.1:2380,m2=https://[fd00::2]:2380"
    assert found["initial-cluster-state"] == "existing"
    assert found["advertise-client-urls"] == "https://[fd00::2]:2379"
    assert "force-new-cluster" in found


def test_flags_that_newer_etcd_versions_have_renamed() -> None:
    config = EtcdConfig(name="m1", directory=HERE, address="10.0.0.1")
    assert "experimental-peer-skip-client-san-verification" in flags(config, (3, 5, 16))
    new = flags(config, (3, 6, 1))
    assert "peer-skip-client-san-verification" in new
    assert "enable-v2" not in new


@pytest.mark.parametrize(
    ("line", "error", "reason"),
    [
        (
            '{"level":"fatal","msg":"discovery failed","error":"wal: crc mismatch"}',
            DataDamaged,
            "wal: crc mismatch",
        ),
        (
            "panic: freepages: failed to get all reachable pages (page 2: multiple references)",
            DataDamaged,
            "freepages",
        ),
        (
            '{"level":"panic","msg":"failed to recover v3 backend from snapshot"}',
            DataDamaged,
            "failed to recover",
        ),
        ("unexpected fault address 0x7f\nfatal error: fault\nbbolt.(*DB).page", DataDamaged, "damaged"),
        (
            '{"level":"fatal","msg":"discovery failed","error":"listen tcp 10.0.0.1:2380: bind: address already '
            'in use"}',
            Unavailable,
            "another program uses the port",
        ),
        (
            '{"level":"fatal","msg":"failed to save Raft hard state","error":"write wal: no space left on '
            'device"}',
            Unavailable,
            "the disk is full",
        ),
        (
            '{"level":"error","msg":"the member has been permanently removed from the cluster"}',
            MemberRemoved,
            "",
        ),
        (
            '{"level":"warn","msg":"apply request took too long: crc mismatch"}',
            Unavailable,
            "no error was logged",
        ),
        (
            '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls: could '
            'not retrieve cluster information from the given URLs"}',
            PeersUnreachable,
            "the other managers do not answer",
        ),
        ("", Unavailable, "no error was logged"),
        ('{"level":"fatal","msg":"something new"}', Unavailable, "something new"),
    ],
)
def test_etcd_errors_are_diagnosed_from_its_log(line: str, error: type[Exception], reason: str) -> None:
    found = diagnose('{"level":"warn","msg":"before"}\n' + line, HERE)
    assert type(found) is error
    assert reason in str(found)
    if issubclass(error, Fatal):
        assert str(HERE) in str(found)


@pytest.mark.parametrize(
    "log",
    ["", '{"level":"info","msg":"sta', '{"level":"fatal","msg":"failed to save","error":"write wal: no sp'],
)
def test_a_full_disk_is_recognized_in_a_truncated_log(log: str, monkeypatch: pytest.MonkeyPatch) -> None:
    full = os.statvfs_result((4096, 4096, 1000, 0, 0, 100, 50, 50, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: full)
    found = diagnose(log, HERE)
    assert type(found) is Unavailable
    assert f"the disk of {HERE} is full" in str(found)


# --------------------------------------------------------------------------------------------- layout


def web(id: str, name: str, version: int = 0) -> Service:
    return Service(id=id, spec=ServiceSpec(name=name), meta=Meta(version=version))


def test_keys() -> None:
    keys = Keys("/p")
    assert keys.object("task", "t1") == b"/p/obj/task/t1"
    assert keys.name("service", "a/b") == b"/p/idx/service/a/b"
    assert keys.parse(b"/p/obj/task/t1") == ("task", "t1")
    for unknown in (b"/p/obj/gadget/x", b"/p/obj/task/", b"/p/obj/"):
        with pytest.raises(Fatal, match="does not know"):
            keys.parse(unknown)
    assert prefix_end(b"/p/obj/") == b"/p/obj0"
    assert keys.parse(keys.object("certificate", "*.example.com")) == ("certificate", "*.example.com")


def steps(
    changes: list[Change], renamed: dict[tuple[str, str], str] | None = None
) -> list[tuple[str, str, str]]:
    found = name_steps(changes, renamed or {})  # type: ignore[arg-type] - the test's kinds are plain text
    return [(s.name, s.before, s.after) for s in found]


def test_steps_that_reserve_and_release_unique_names() -> None:
    assert steps([Put(Task(id="t"))]) == []
    assert steps([Put(web("s", "a"))]) == [("a", "", "s")]
    assert steps([Put(web("s", "a", 3))]) == [("a", "s", "s")]
    assert steps([Delete(web("s", "a", 3))]) == [("a", "s", "")]
    assert steps([Delete(web("s", "a", 3)), Put(web("r", "a"))]) == [("a", "s", "r")]
    assert steps([Put(web("s", "b", 3))], {("service", "s"): "a"}) == [("a", "s", ""), ("b", "", "s")]


def test_large_writes_are_split_into_parts_within_the_limits() -> None:
    tasks: list[Change] = [Put(Task(id=f"t{n}")) for n in range(25)]
    parts = list(in_parts(tasks, operations=10))
    assert [len(part) for part in parts] == [10, 10, 5]
    assert [change for part in parts for change in part] == tasks
    named: list[Change] = [Put(web(f"s{n}", f"n{n}")) for n in range(5)]
    assert [len(part) for part in in_parts(named, operations=5)] == [2, 2, 1]
    big: list[Change] = [Put(Config(id=f"c{n}", spec=ConfigSpec(data=bytes(1000)))) for n in range(4)]
    assert [len(part) for part in in_parts(big, size=2500)] == [2, 2]
    assert [len(part) for part in in_parts(big, size=10)] == [1, 1, 1, 1]
    assert list(in_parts([])) == []


def test_raft_log_settings_are_saved_for_the_next_start(tmp_path: Path) -> None:
    config = EtcdConfig(name="m1", directory=HERE, address="10.0.0.1")
    assert log_settings.load(tmp_path) == RaftSettings()
    assert flags(config)["snapshot-count"] == "1000" and "max-snapshots" not in flags(config)
    wanted = RaftSettings(snapshot_interval=5000, keep_old_snapshots=2, slow_follower_entries=1200)
    log_settings.save(tmp_path, wanted)
    assert log_settings.load(tmp_path) == wanted
    (tmp_path / "log-settings.json").write_text("{")
    assert log_settings.load(tmp_path) == RaftSettings()
    for version, name in (
        ((3, 4, 23), ""),
        ((3, 5, 16), "experimental-snapshot-catchup-entries"),
        ((3, 6, 0), "snapshot-catchup-entries"),
    ):
        entries = {name: "1200"} if name else {}
        assert log_settings.flags(wanted, version) == {
            "snapshot-count": "5000",
            "max-snapshots": "3",
            **entries,
        }
