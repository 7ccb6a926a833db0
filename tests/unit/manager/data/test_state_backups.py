"""The rotation of automatic backups, and the decisions that recover a damaged manager."""

from pathlib import Path

from manager.auth.redaction import redacted
from manager.data.state_backups import files
from manager.data.state_backups.keeper import needs_backup
from manager.keys.sealer import Sealer, new_key
from manager.raft.membership import MemberState
from manager.raft.roles import Joiner, Remove, next_step
from manager.store import Batch, Event
from pyswarm.objects import Channel, Cluster, Node
from pyswarm.specs import BackupSpec, ClusterSpec, NodeSpec

DAY = 86_400


def test_rotation_keeps_a_week_within_its_bounds() -> None:
    kept: list[files.BackupFile] = []
    for number, now in enumerate(range(0, 30 * DAY, 600)):
        kept.insert(0, files.BackupFile(number, now, 100, Path()))
        gone = files.expired(kept, 10_000)
        kept = [file for file in kept if file not in gone]
        assert len(kept) <= 14
    assert kept[0].created_at - kept[-1].created_at >= 6 * DAY
    assert files.expired(kept, 250) == kept[2:]
    assert files.expired(kept, 0) == kept[1:]


def test_the_newest_intact_backup_is_found_after_the_clock_was_set_back(tmp_path: Path) -> None:
    sealer = Sealer(new_key())
    for now in (3 * DAY, 2 * DAY, DAY):
        files.add(tmp_path, b"confidential", sealer, now)
    newest, second, _ = files.listed(tmp_path)
    assert newest.created_at == DAY and b"confidential" not in newest.path.read_bytes()
    for damaged in (newest.path.read_bytes()[:-1], b""):
        newest.path.write_bytes(damaged)
        assert files.newest_intact(tmp_path, sealer) == second


def test_unused_chunks_stay_only_within_the_budget(tmp_path: Path) -> None:
    files.prepare(tmp_path)
    for key in ("wanted", "old", "older"):
        files.chunk_path(tmp_path, key).write_bytes(bytes(100))
    assert files.rotate_chunks(tmp_path, ["wanted", "new"], 150) == ["new"]
    assert len(list((tmp_path / files.CHUNKS).iterdir())) == 2
    assert files.chunk_path(tmp_path, "wanted").exists()


def test_a_second_damaged_manager_is_removed_before_the_first_is_added() -> None:
    nodes = [Node(id=name, spec=NodeSpec(role="manager")) for name in "abcde"]
    members = [MemberState(name, name, name, name, False, reachable=name != "b") for name in "bcde"]
    step = next_step(nodes, members, [Joiner("a", "a"), Joiner("b", "b")])
    assert isinstance(step, Remove) and step.member.name == "b"


def test_a_heartbeat_alone_needs_no_backup() -> None:
    added, sent = (Event("channel", "c", Channel(id="c", heartbeat=10, attempted_at=at)) for at in (0, 5))
    assert not needs_backup(Batch(1, (sent,)))
    assert needs_backup(Batch(1, (added,)))
    assert needs_backup(Batch(1, (sent, Event("channel", "removed", None))))


def test_a_destination_with_a_password_is_not_shown() -> None:
    for to, shown in (("rest:https://ann:hunter2@host/", False), ("sftp://ann@host:22//backups", True)):
        cluster = Cluster(id="c", spec=ClusterSpec(backup=BackupSpec(to=to, secret="restic")))
        assert (to in repr(redacted(cluster))) == shown
