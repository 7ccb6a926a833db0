"""PostgreSQL's log reaches the destination, and brings a frozen copy of the files to any time."""

import errno
import shutil
import tempfile
import time
from pathlib import Path

import pytest

from node_agent.volumes.postgres_log import log_shipper
from node_agent.volumes.postgres_log.log_repository import LogRepository
from pyswarm.errors import Invalid, NotFound
from pyswarm.rules.databases.log_scripts import SPOOL
from tests.e2e.cluster import until
from tests.integration.postgres_log import PROGRAMS, Node, make_directory

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(600),
    pytest.mark.skipif(
        not (PROGRAMS.exists() and shutil.which("restic")), reason="needs PostgreSQL and restic"
    ),
]
SLOTS = "SELECT count(*) FROM pg_replication_slots"
LIMIT = "SHOW max_slot_wal_keep_size"


@pytest.fixture
def bare_node(request):
    with tempfile.TemporaryDirectory() as directory:  # the user postgres cannot enter tmp_path
        Path(directory).chmod(0o755)
        node = Node(Path(directory), getattr(request, "param", 1))
        yield node
        node.server.kill()


@pytest.fixture
async def node(bare_node):
    """Its log is being saved, and `base` is a base copy."""
    await bare_node.back_up(make_directory(bare_node.root / "empty"))  # creates the repository
    await bare_node.ship()
    bare_node.base = await bare_node.back_up()
    return bare_node


async def windows(node: Node):
    return await LogRepository(node.request, node.directory / "restic").list()


async def test_a_replay_has_exactly_the_commits_before_its_target(node: Node) -> None:
    node.insert(60, size=1)
    node.server.sql("SELECT pg_switch_wal()")
    before = time.time()
    node.insert(7)
    target = time.time()
    await node.ship()
    node.server.sql("DELETE FROM t")
    node.insert(120)
    shipped = await node.ship()
    node.server.kill()

    (span,) = await node.ranges()
    assert (span.bases[0].snapshot[:8], span.end) == (node.base[:8], shipped["at"])
    server, last_commit = await node.restore(node.base, target)
    assert before < last_commit < target
    assert not [path for path in server.data.iterdir() if "pyswarm" in path.name or path.suffix == ".signal"]
    assert "recovery" not in (server.data / "postgresql.auto.conf").read_text()
    server.start()
    try:
        assert server.sql("SELECT count(*) FROM t", "SELECT pg_is_in_recovery()") == "67\nf"
        assert "was shut down" in (server.sockets / "log").read_text()
    finally:
        server.kill()
    assert await node.query_at(node.base, time.time()) == "120"  # no commit follows this target


@pytest.mark.extended
async def test_a_database_returns_that_was_dropped_before_the_next_commit(node: Node) -> None:
    before_any_commit = time.time()
    node.server.sql("CREATE DATABASE shop")
    target = time.time()
    node.server.sql("SELECT pg_switch_wal()", "DROP DATABASE shop")
    await node.ship()

    server, _ = await node.restore(node.base, target)
    server.start()
    try:
        assert server.sql(r"\connect shop", "SELECT current_database()") == "shop"
    finally:
        server.kill()
    assert await node.query_at(node.base, before_any_commit, "SELECT count(*) FROM pg_database") == "3"


@pytest.mark.extended
async def test_the_log_continues_after_each_kind_of_failure(node: Node) -> None:
    history = node.history

    node.insert(100)
    receiver = node.programs / "pg_receivewal"
    # Without its end position, the receiver runs until it is killed.
    receiver.write_text(f'#!/bin/sh\nexec timeout -s KILL 1 {PROGRAMS}/pg_receivewal "$1" "$2" "$3" "$4"\n')
    receiver.chmod(0o755)
    with pytest.raises(Invalid):
        await node.ship()
    receiver.unlink()
    await node.ship()

    share = (node.directory / "share").rename(node.directory / "away")
    for _ in range(2):
        node.insert(100)
        node.server.sql("SELECT pg_switch_wal()", "CHECKPOINT")
        with pytest.raises(Invalid):
            await node.ship()
    assert not (node.directory / "share").exists()
    share.rename(node.directory / "share")
    await node.ship()

    node.insert(100)
    node.server.kill()
    node.server.start("--max_prepared_transactions=5 --max_connections=300")
    node.restart_agent()
    node.server.sql("BEGIN", "INSERT INTO t VALUES (1)", "PREPARE TRANSACTION 'a'", "COMMIT PREPARED 'a'")
    await node.ship()

    assert node.history == history
    assert await node.query_at(node.base, None) == "401"


@pytest.mark.extended
async def test_log_that_the_slot_gave_up_is_a_gap(node: Node) -> None:
    node.server.sql("ALTER SYSTEM SET max_slot_wal_keep_size = 2", "SELECT pg_reload_conf()")
    node.insert(5)
    first = await node.ship()
    for _ in range(8):
        node.insert(1)
        node.server.sql("SELECT pg_switch_wal()", "CHECKPOINT")
    assert node.server.sql("SELECT wal_status FROM pg_replication_slots") == "lost"

    assert (await node.ship())["history"] != first["history"]
    assert [span.end for span in await node.ranges()] == [first["at"]]
    base = await node.back_up()
    node.insert(1)
    await node.ship()
    old, new = await node.ranges()
    assert old.end < new.start
    assert node.server.sql("SELECT wal_status FROM pg_replication_slots", LIMIT) == "reserved\n2MB"
    assert [await node.query_at(each, None) for each in (node.base, base)] == ["5", "14"]


@pytest.mark.extended
async def test_older_files_that_are_put_in_place_do_not_continue_the_log(node: Node) -> None:
    older, history = node.root / "older", node.history
    await node.backups.load(log_shipper.backups_of(node.request), node.base, older)
    node.insert(10)
    await node.ship()
    node.server.kill()
    shutil.rmtree(node.server.data)
    (older / "sub dir").rename(node.server.data)
    (node.server.data / "postmaster.pid").unlink()
    node.server.start()
    node.insert(500)
    assert (await node.ship())["history"] != history


@pytest.mark.extended
async def test_much_log_is_sent_in_parts_and_a_lost_part_ends_the_range(node: Node, monkeypatch) -> None:
    monkeypatch.setattr(log_shipper, "BATCH", 1 << 20)
    monkeypatch.setattr(log_shipper, "WINDOW_SIZE", 2 << 20)
    node.insert(3)
    await node.ship()
    # One record that spans several parts, so that the first ones end with a torn record.
    node.server.sql("SELECT pg_logical_emit_message(true, 'a', repeat('x', 7000000))")
    node.insert(4)
    assert (await node.ship())["has_more"]
    assert await node.query_at(node.base, None) == "3"
    assert (await node.ship())["has_more"]
    assert await node.query_at(node.base, None) == "3"
    while (await node.ship())["has_more"]:
        pass
    assert await node.query_at(node.base, None) == "7"

    ordered = sorted(await windows(node), key=lambda window: window.end)
    await LogRepository(node.request, node.directory / "restic").delete(ordered[-3:-1])
    (span,) = await node.ranges()
    assert span.end < ordered[-1].at
    with pytest.raises(NotFound, match="lacks log"):
        await node.restore(node.base, ordered[-1].at)


@pytest.mark.extended
async def test_a_damaged_record_is_not_taken_for_the_end_of_the_log(node: Node) -> None:
    node.server.sql("INSERT INTO t VALUES (1, 'intact row')", "SELECT pg_switch_wal()")
    segment = next(path for path in node.server.data.glob("pg_wal/0*") if b"intact row" in path.read_bytes())
    segment.write_bytes(segment.read_bytes().replace(b"intact row", b"broken row"))
    await node.ship()
    with pytest.raises(Invalid, match="could replay its log only to"):
        await node.restore(node.base, time.time())


@pytest.mark.extended
async def test_a_base_copy_may_be_ahead_of_the_log(node: Node) -> None:
    node.insert(9)
    node.server.sql("CHECKPOINT")
    (node.server.data / SPOOL).mkdir(mode=0o700)  # as in a read-only container, during a round
    (node.server.data / SPOOL / "segment.partial").touch()
    assert await node.query_at(await node.back_up(), None) == "9"


@pytest.mark.extended
async def test_an_idle_database_adds_no_snapshots_and_replaced_ones_are_deleted(node: Node) -> None:
    for _ in range(3):
        node.insert(1)
        await node.ship()
    count, position = len(await windows(node)), node.position
    idle = await node.ship()
    assert len(await windows(node)) == count + (idle["position"] != position)  # the server may log by itself
    assert idle["at"] > time.time() - 30

    node.skew = 4000.0
    node.server.sql("SELECT pg_switch_wal()")
    node.insert(1)
    await node.ship(retention=86_400.0)
    assert len(await windows(node)) <= 2
    assert await node.query_at(node.base, None) == "4"


@pytest.mark.extended
async def test_the_receiver_is_never_a_synchronous_standby(node: Node) -> None:
    node.server.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
    node.server.sql("SET synchronous_commit = local", "INSERT INTO t VALUES (1)")
    await node.ship()
    assert "is now" not in (node.server.sockets / "log").read_text()


async def test_the_slot_is_bounded_even_without_a_destination_and_leaves_nothing(bare_node: Node) -> None:
    server = bare_node.server
    with pytest.raises(Invalid, match="restic"):
        await bare_node.ship()
    assert server.sql(SLOTS) == "1"
    assert server.sql(LIMIT) != "-1"
    await bare_node.release()
    assert server.sql(SLOTS, LIMIT) == "0\n-1"
    assert "slot" not in (server.data / "postgresql.auto.conf").read_text()

    server.sql("SELECT pg_create_physical_replication_slot('theirs')")
    with pytest.raises(Invalid, match="other replication slots"):
        await bare_node.ship()
    assert server.sql(SLOTS, LIMIT) == "1\n-1"
    server.kill()
    server.start("--max_slot_wal_keep_size=-1")
    with pytest.raises(Invalid, match="could fill the disk"):
        await bare_node.ship()
    assert server.sql(SLOTS) == "1"


@pytest.mark.extended
@pytest.mark.parametrize("bare_node", [64], indirect=True)
async def test_large_segments_are_replayed(node: Node) -> None:
    node.insert(3)
    await node.ship()
    assert await node.query_at(node.base, None) == "3"


@pytest.mark.extended
async def test_only_little_log_is_deferred_and_a_full_disk_loses_none(node: Node, monkeypatch) -> None:
    node.insert(3)
    before = await windows(node)
    assert (await node.ship(may_defer=True))["is_deferred"] and await windows(node) == before

    def fail(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(log_shipper, "MAX_DEFERRED", 10)
    with monkeypatch.context() as full, pytest.raises(Invalid, match="No space left"):
        full.setattr(log_shipper, "_digest_tail", fail)
        await node.ship(may_defer=True)
    assert "is_deferred" not in await node.ship(may_defer=True)
    assert await node.query_at(node.base, None) == "3"


async def test_the_slot_and_its_limit_follow_the_users_later_settings(bare_node: Node) -> None:
    server = bare_node.server

    async def expect(problem: str, slots: int, limit: str | None) -> None:
        with pytest.raises(Invalid, match=problem):
            await bare_node.ship()
        until(lambda: server.sql(LIMIT) == limit if limit else server.sql(LIMIT) != "-1", "the limit applies")
        assert server.sql(SLOTS) == str(slots)

    await expect("restic", 1, None)
    server.sql("SELECT pg_create_physical_replication_slot('theirs')")
    await expect("other replication slots", 1, "-1")
    server.sql("SELECT pg_drop_replication_slot('theirs')")
    await expect("restic", 1, None)
    with (server.data / "postgresql.conf").open("a") as settings:
        settings.write("max_slot_wal_keep_size = 100GB\n")
    await expect("restic", 1, "100GB")

    server.kill()
    (server.data / "pg_hba.conf").write_text("local all all trust\n")
    server.start()
    await expect("add the line `local replication postgres METHOD`", 0, "100GB")
