"""Runs the migrations on records in a store in memory."""

import asyncio
import itertools
import time
from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace

from manager.migrations import migrate
from manager.store import Deposed, Put
from pyswarm.objects import Cluster, Object
from pyswarm.transport.wire import with_version
from tests.memory_store import MemoryStore

UNSEALED = SimpleNamespace(seal=bytes, open=bytes)
NOW = 1000.0


async def store_with(objects: Iterable[Object]) -> MemoryStore:
    store = MemoryStore()
    await store.commit([Put(with_version(obj, 0)) for obj in objects])
    return store


async def records(store: MemoryStore) -> list[Object]:
    return [with_version(obj, 0) for obj in (await store.list()).objects]


class DyingLeader:
    """Writes so many records, as if any of them could end a commit."""

    def __init__(self, store: MemoryStore, writes: int) -> None:
        self._store, self._writes, self.list = store, writes, store.list

    async def commit(self, changes, fence):
        revision = await self._store.commit(changes[: self._writes], fence)
        self._writes -= len(changes)
        if self._writes < 0:
            raise Deposed("killed")
        return revision


async def migrated_records(objects: Iterable[Object], seal=UNSEALED, now: float = NOW) -> list[Object]:
    """Return the records after all migrations. Checks that a leader's death after any write leads to the same records,
    and that running all migrations again changes none."""
    objects, results = list(objects), []
    for writes in itertools.count():
        store = await store_with(objects)
        try:
            await migrate(DyingLeader(store, writes), None, seal, now)
            break
        except Deposed:
            await migrate(store, None, seal, now)
            results.append(await records(store))
    uninterrupted = await records(store)
    store = await store_with(replace(o, migrations=0) if isinstance(o, Cluster) else o for o in uninterrupted)
    await migrate(store, None, seal, now + 1)
    for result in (*results, await records(store)):
        assert result == uninterrupted
    return uninterrupted


async def migrated(*objects: Object) -> dict[str, Object]:
    """Return the objects by id after all migrations, in a cluster that has only these."""
    has_cluster = any(isinstance(obj, Cluster) for obj in objects)
    return {
        obj.id: obj for obj in await migrated_records(objects if has_cluster else (Cluster(id="c"), *objects))
    }


def upgrade(stage, *old: Object) -> None:
    """Give a `Stage` these records without a round of its control loop, and start a leader that migrates them."""
    stage._has_leader = False
    stage._put(*old)
    stage._state.load(asyncio.run(migrated_records(stage.view.objects(), now=stage.now)), 1)
    stage.new_leader()


def upgrade_manager(manager) -> None:
    """Migrate the records of a running `CliManager`."""
    before = [with_version(obj, 0) for obj in manager.objects(lambda view: list(view.objects()))]
    changed = [obj for obj in asyncio.run(migrated_records(before, now=time.time())) if obj not in before]
    manager._call(lambda tx: [tx.put(obj) for obj in changed])
