"""The Engine API's response cache asks the manager once per user and revision, and never returns stale data."""

import asyncio
import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import grpc.aio
import pytest

from engine_api import response_cache
from engine_api.response_cache import CachingStub
from manager.control.authorization import Authorizer
from manager.store import Put
from pyswarm.client import Client
from pyswarm.errors import NotFound, PermissionDenied, Unavailable
from pyswarm.objects import Cluster, Grant, Node, Task, User
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import NodeSpec
from pyswarm.transport.revision import SharedRevision
from pyswarm.transport.rpc import Peer, add_servicer, identify_local
from tests.unit.leader import Leader, leading, task

MANAGER = Node(id="m1", role="manager")


@dataclass
class Engine:
    leader: Leader
    client: Client
    revision: SharedRevision
    calls: int = 0

    async def tasks(self) -> list[str]:
        return sorted(each.id for each in await self.client.tasks())


@asynccontextmanager
async def engine_of(directory) -> AsyncGenerator[Engine]:
    revision, target = SharedRevision(), f"unix:{directory}/s"

    def counted(context):
        engine.calls += 1
        return identify_local(context)

    async with leading(objects=[MANAGER, task("t1", "m1")], publish=revision.set) as leader:
        server = grpc.aio.server()
        server.add_insecure_port(target)
        add_servicer(
            server,
            "Control",
            Authorizer(leader.control.servicer, leader.controller, SystemClock(), leader.parts.withholding),
            counted,
        )
        await server.start()
        try:
            stub = CachingStub(target, SharedRevision(revision.descriptor))
            async with Client(target, stub=stub) as client:
                engine = Engine(leader, client, revision)
                yield engine
        finally:
            await server.stop(0)
            os.close(revision.descriptor)


async def test_the_cache_is_refreshed_after_a_change(tmp_path):
    async with engine_of(tmp_path) as engine:
        assert [await engine.tasks(), await engine.tasks(), engine.calls] == [["t1"], ["t1"], 1]
        with pytest.raises(NotFound):
            await engine.client.get(Task, "t2")
        await engine.leader.put(task("t2", "m1"))
        assert await engine.tasks() == ["t1", "t2"]
        assert (await engine.client.get(Task, "t2")).id == "t2"


async def test_the_cache_is_bypassed_if_another_manager_may_lead(tmp_path):
    async with engine_of(tmp_path) as engine:
        await engine.leader.put(Node(id="m2", spec=NodeSpec(role="manager")))
        assert [await engine.tasks(), await engine.tasks(), engine.calls] == [["t1"], ["t1"], 2]


async def test_the_cache_is_bypassed_after_leadership_is_lost(tmp_path):
    async with engine_of(tmp_path) as engine:
        await engine.tasks()
        engine.leader.task.cancel()
        await asyncio.wait({engine.leader.task})
        with pytest.raises(Unavailable):
            await engine.tasks()


async def test_the_cache_is_disabled_while_a_write_is_in_flight(tmp_path, monkeypatch):
    async with engine_of(tmp_path) as engine:
        store, during = engine.leader.store, []
        commit, listing = store.commit, store.list

        async def unanswered(changes, fence=None):
            during.append(engine.revision.get())
            await commit([each for each in changes if isinstance(each, Put)], fence)
            raise Unavailable("the answer was lost")

        async def reloading(*arguments):
            during.append(engine.revision.get())
            return await listing(*arguments)

        await engine.tasks()
        monkeypatch.setattr(store, "commit", unanswered)
        monkeypatch.setattr(store, "list", reloading)
        with pytest.raises(Unavailable):
            await engine.leader.put(task("t2", "m1"))
        assert await engine.tasks() == ["t1", "t2"]
        assert during == [0, 0]


async def test_cached_responses_are_not_shared_between_users(tmp_path):
    async with engine_of(tmp_path) as engine:
        cluster = await engine.leader.controller.read(lambda view: view.cluster)
        assert isinstance(cluster, Cluster)
        await engine.leader.put(
            replace(cluster, users=(User(id="u", name="eve", grants=(Grant(stack="x"),)),))
        )
        eve = engine.client.speaking_for(Peer("user", "u", "c1"))
        assert [await engine.tasks(), await eve.tasks(), await engine.tasks()] == [["t1"], (), ["t1"]]
        await engine.leader.put(
            replace(await engine.leader.controller.read(lambda view: view.cluster), users=())
        )
        with pytest.raises(PermissionDenied):
            await eve.tasks()


async def test_long_lists_are_not_cached(tmp_path, monkeypatch):
    monkeypatch.setattr(response_cache, "MAX_OBJECTS", 2)
    async with engine_of(tmp_path) as engine:
        await engine.leader.put(task("t2", "m1"), task("t3", "m1"))
        assert await engine.tasks() == await engine.tasks() == ["t1", "t2", "t3"]
        assert engine.calls == 2
