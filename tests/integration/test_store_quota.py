"""A store that reaches its quota reports it, frees space automatically, and loses nothing."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator
from dataclasses import replace
from pathlib import Path

import pytest

from manager.raft.compaction import Compactor
from manager.raft.membership import Membership
from manager.store import Put
from manager.store.etcd import EtcdStore
from manager.store.etcd_client import LEASE_REVOKE
from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.errors import Unavailable
from pyswarm.objects import Config, Task
from pyswarm.plumbing.concurrency import within
from pyswarm.specs import ConfigSpec
from tests.etcd_rig import Member, new_root
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

QUOTA = 16 * 1024 * 1024
NOISE = random.Random(1).randbytes(200_000)


@pytest.fixture
async def member(tmp_path: Path) -> AsyncGenerator[Member]:
    member = Member(tmp_path, new_root(), quota=QUOTA)
    await member.start()
    try:
        yield member
    finally:
        await member.stop()


async def overwrite(store: EtcdStore, times: int) -> str:
    """Overwrite one object repeatedly, so that its history grows. Returns the error that stops this, or ""."""
    found = await store.get("config", "c")
    config = found if isinstance(found, Config) else Config(id="c", spec=ConfigSpec(name="c"))
    for number in range(times):
        config = replace(config, spec=replace(config.spec, data=NOISE, labels={"n": str(number)}))
        try:
            revision = await store.commit([Put(config)])
        except Unavailable as error:
            return str(error)
        config = replace(config, meta=replace(config.meta, version=revision))
    return ""


async def test_a_full_store_frees_space_automatically(member: Member) -> None:
    store = member.store()
    try:
        await store.commit([Put(Config(id="kept", spec=ConfigSpec(name="kept", data=b"x")))])
        refused = await overwrite(store, 2000)
        assert "has reached its disk quota and takes no writes: the managers free space" in refused
        membership = Membership(store.client)
        assert list((await membership.alarms()).values()) == ["NOSPACE"]
        maintenance = asyncio.create_task(
            membership.keep_store_under_quota(member.config.local_endpoint, period=0.2)
        )
        try:
            async with asyncio.timeout(DEADLINE):
                while await overwrite(store, 1):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
        finally:
            maintenance.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await maintenance
        assert await membership.alarms() == {}
        assert await overwrite(store, 20) == "", "there is room for more than one write"
        assert await store.get("config", "kept") is not None
    finally:
        await store.close()


async def test_the_database_shrinks_before_it_is_full(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("manager.raft.compaction.SLACK", 1 << 20)
    store, endpoint = member.store(), member.config.local_endpoint
    compactor = Compactor(store.client, endpoint, member.config.directory)
    async with store.client, asyncio.timeout(DEADLINE):
        assert await overwrite(store, 30) == ""
        sizes = [0]
        while max(sizes) < 5 << 20 or sizes[-1] > 2 << 20:
            status = await store.client.status(endpoint, DEADLINE)
            assert status is not None
            sizes.append(status.dbSize)
            if max(sizes) >= 5 << 20:
                await compactor.check(status)
            await store.commit([Put(Task(id=str(len(sizes))))])  # etcd counts freed pages only after writes
            await asyncio.sleep(0.1)
        assert await store.get("config", "c") is not None


async def test_a_leader_survives_reconnecting_after_a_compaction(member: Member) -> None:
    store = member.store()
    async with store.client, store.campaign("one", ttl=60) as leadership:
        await overwrite(store, 3)
        await store.compact((await store.list()).revision)
        await store.client.configure([f"localhost:{member.config.client_port}"])
        assert not await within(2, leadership.lost())
        (key,) = (await store.client.read(pb.RangeRequest(key=leadership.fence.key.encode()))).kvs
        await store.client.call(LEASE_REVOKE, pb.LeaseRevokeRequest(ID=key.lease))
        assert await within(10, leadership.lost())
