"""Runs the migrations on records in a store in memory."""

from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace

from manager.migrations import migrate
from manager.store import Put
from pyswarm.objects import Cluster, Object
from pyswarm.transport.wire import with_version
from tests.memory_store import MemoryStore

UNSEALED = SimpleNamespace(seal=bytes, open=bytes)
NOW = 1000.0


async def store_with(objects: Iterable[Object]) -> MemoryStore:
    store = MemoryStore()
    await store.commit([Put(with_version(obj, 0)) for obj in objects])
    return store


async def records(store: MemoryStore) -> dict[str, Object]:
    """Return the store's objects by id, without their versions."""
    return {obj.id: with_version(obj, 0) for obj in (await store.list()).objects}


async def migrated(*objects: Object) -> dict[str, Object]:
    """Return the objects by id after all migrations, and check that a second run changes nothing."""
    if not any(isinstance(obj, Cluster) for obj in objects):
        objects = (Cluster(id="cluster"), *objects)
    store = await store_with(objects)
    await migrate(store, None, UNSEALED, NOW)
    once = await records(store)
    again = await store_with(replace(o, migrations=0) if isinstance(o, Cluster) else o for o in once.values())
    await migrate(again, None, UNSEALED, NOW)
    assert await records(again) == once
    return once
