"""Which migrations a leader runs, and that the state of every release comes through them whole."""

import asyncio
import json
import subprocess
import sys
import tarfile
from dataclasses import replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from manager.keys.sealer import Sealer
from manager.migrations import MIGRATIONS, migrate
from manager.store import Put, backup
from manager.store.layout import MAX_OPERATIONS
from pyswarm import __version__
from pyswarm.objects import Cluster, ManagerStatus, Meta, Node, NodeDescription, Service, Task, TaskStatus
from tests.e2e.versions import PREVIOUS_CODE, PREVIOUS_RELEASE
from tests.fixtures.record_state import summary
from tests.unit.manager.migrations.stores import NOW, UNSEALED, migrated_records, records, store_with

FIXTURES = Path(__file__).parents[3] / "fixtures"
RECORDED = sorted(FIXTURES.glob("state-*.backup"))
OLD_TASK = Task(id="t", meta=Meta(created_at=1, updated_at=2), status=TaskStatus(err="no suitable node"))
NEWEST = len(MIGRATIONS)


@pytest.mark.parametrize(
    ("count", "role", "version", "runs"),
    [
        (0, "manager", __version__, True),
        (NEWEST, "manager", __version__, False),
        (NEWEST, "worker", PREVIOUS_RELEASE, False),
        (NEWEST, "manager", PREVIOUS_RELEASE, True),
        (NEWEST + 1, "manager", PREVIOUS_RELEASE, False),
    ],
)
async def test_migrations_run_if_missing_or_if_the_previous_release_may_have_led(count, role, version, runs):
    status = ManagerStatus() if role == "manager" else None
    node = Node(id="n", description=NodeDescription(engine_version=version), manager_status=status)
    store = await store_with([Cluster(id="c", migrations=count), node, OLD_TASK])
    await migrate(store, None, UNSEALED, NOW)
    cluster, _, task = await records(store)
    assert (task.status.reason is not None, task.meta) == (runs, OLD_TASK.meta)
    assert cluster.migrations == max(count, NEWEST)


async def test_more_records_are_migrated_than_one_transaction_takes():
    store = await store_with([Cluster(id="c")])
    for half in "ab":
        tasks = (replace(OLD_TASK, id=f"{half}{number}") for number in range(MAX_OPERATIONS // 2 + 1))
        await store.commit(list(map(Put, tasks)))
    await migrate(store, None, UNSEALED, NOW)
    assert all(task.status.reason for task in (await store.list("task")).objects)


async def test_a_failed_migration_is_left_to_the_next_leader_and_stops_no_other(monkeypatch, caplog):
    def stumble(old):
        raise ValueError("an odd record")

    monkeypatch.setattr("manager.migrations.MIGRATIONS", (MIGRATIONS[0], stumble, *MIGRATIONS[1:]))
    store = await store_with([Cluster(id="c"), OLD_TASK])
    await migrate(store, None, UNSEALED, NOW)
    cluster, task = await records(store)
    assert (cluster.migrations, task.status.reason is not None) == (1, True)
    assert "migration stumble has failed" in caplog.text


async def test_a_long_migration_lets_the_event_loop_run(monkeypatch):
    """The leader's lease ends when its loop hangs, and the next leader would have the same work."""
    steps = []

    def touch(old):
        for task in old.view.tasks():
            steps.append("record")
            asyncio.get_running_loop().call_soon(steps.append, "loop")
            yield replace(task, slot=1)

    monkeypatch.setattr("manager.migrations.MIGRATIONS", (touch,))
    store = await store_with([Cluster(id="c"), OLD_TASK, replace(OLD_TASK, id="u")])
    await migrate(store, None, UNSEALED, NOW)
    assert steps == ["record", "loop", "record", "loop"]


async def open_recorded(path: Path) -> tuple[backup.Backup, list]:
    state = backup.load(path)
    sealer = Sealer(*state.seal_keys)
    repeatable = SimpleNamespace(seal=cache(sealer.seal), open=sealer.open)
    return state, await migrated_records(state.objects, repeatable)


def expected_summary(path: Path, objects) -> dict:
    """Return what was recorded, with the first revision that a stack gets if it had none."""
    recorded = json.loads(path.with_suffix(".json").read_text())
    if "revision" not in recorded["names"]:
        (first_revision,) = summary(objects)["names"]["revision"]
        recorded["names"]["revision"] = [first_revision]
    return recorded


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.stem)
async def test_recorded_state_is_migrated_whole_and_replaces_no_task(path):
    def running(objects):
        return [
            (obj.id, obj.spec, obj.spec_version, obj.meta.updated_at)
            for obj in sorted(objects, key=lambda obj: obj.id)
            if isinstance(obj, Service | Task)
        ]

    state, objects = await open_recorded(path)
    assert summary(objects) == expected_summary(path, objects)
    assert running(objects) == running(state.objects)


REWRITE = """
import sys
from pathlib import Path
from manager.core.factory import ObjectFactory
from manager.core.sealed import unpack
from manager.keys.sealer import Sealer
from manager.store import Put, backup
from pyswarm import __version__
from pyswarm.objects import StackRevision

assert __version__ == sys.argv[1]
for path in map(Path, sys.argv[2:]):
    state = backup.load(path)
    factory = ObjectFactory(None, None, Sealer(*state.seal_keys).open)
    assert all(unpack(factory, obj.content).services for obj in state.objects if isinstance(obj, StackRevision))
    backup.save(state, path)
"""


def test_the_previous_release_reads_migrated_records_and_keeps_all_of_their_fields(tmp_path):
    with tarfile.open(PREVIOUS_CODE) as archive:
        for member in archive:
            if member.isfile() and member.name.startswith(("manager/", "pyswarm/")):
                (tmp_path / member.name).parent.mkdir(parents=True, exist_ok=True)
                (tmp_path / member.name).write_bytes(archive.extractfile(member).read())
    written = {}
    for path in RECORDED:
        state, objects = asyncio.run(open_recorded(path))
        written[tmp_path / path.name] = replace(state, objects=tuple(objects))
        backup.save(written[tmp_path / path.name], tmp_path / path.name)
    subprocess.run(
        [sys.executable, "-B", "-c", REWRITE, PREVIOUS_RELEASE, *written], cwd=tmp_path, check=True
    )
    assert {path: backup.load(path) for path in written} == written
