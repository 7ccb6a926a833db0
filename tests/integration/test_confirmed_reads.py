"""A leader that cannot confirm its leadership with etcd serves no reads from memory, and callers do not wait long."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from unittest.mock import AsyncMock

import pytest

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import State, View
from manager.store import Deposed, Leadership, Put
from manager.store.etcd import EtcdStore
from manager.store.etcd_election import Election
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import ManagerStatus, Node, Task
from pyswarm.plumbing.clock import SeededIds, SystemClock
from pyswarm.specs import NodeSpec
from tests.etcd_rig import Group
from tests.store_contract import task, within
from tests.unit.timing import DEADLINE, NEVER

pytestmark = pytest.mark.root


@pytest.fixture
async def store(group: Group) -> EtcdStore:
    return group.store(await group.first())


@asynccontextmanager
async def controlling(store: EtcdStore, leadership: Leadership) -> AsyncGenerator[Controller]:
    controller = Controller(
        store,
        State(SeededIds(1)),
        (),
        SystemClock(),
        leadership.fence,
        leadership.confirm,
        one_member=leadership.one_member,
    )
    work = asyncio.create_task(controller.run())
    try:
        await within(controller.loaded.wait())
        yield controller
    finally:
        work.cancel()
        await asyncio.gather(work, return_exceptions=True)


async def never(candidate: str) -> None:
    await asyncio.Event().wait()


async def at_once(candidate: str) -> None:
    assert candidate == "first"


async def test_a_deposed_leader_does_not_answer_from_memory(store: EtcdStore) -> None:
    """Another manager has revoked its lease, and it has not noticed yet. This happens after a leader was paused."""
    async with store.campaign("first", NEVER) as first, controlling(store, first) as controller:
        assert await controller.read_latest(lambda view: view.get(Task, "t1")) is None
        async with store.campaign("second", NEVER, until_gone=at_once) as second:
            await store.commit([Put(task("t1"))], second.fence)
            assert await controller.read(lambda view: view.get(Task, "t1")) is None, (
                "the deposed leader's cached state is stale"
            )
            with pytest.raises(Deposed):
                await controller.read_latest(lambda view: view.get(Task, "t1"))
            with pytest.raises(Deposed):
                await controller.submit(lambda tx: tx.view.get(Task, "t1"))
            await within(first.lost())


def existing(view: View) -> Task:
    found = view.get(Task, "t1")
    if found is None:
        raise NotFound("no such task: t1")
    return found


@pytest.mark.parametrize(
    "request_",
    [
        lambda controller: controller.read_latest(existing),
        lambda controller: controller.submit(lambda tx: existing(tx.view)),
    ],
    ids=["read", "write"],
)
async def test_a_deposed_leader_does_not_refuse_from_memory(store: EtcdStore, request_) -> None:
    """An error such as "not found" describes the cluster state, and can be as stale as a result."""
    async with store.campaign("first", NEVER) as first, controlling(store, first) as controller:
        with pytest.raises(NotFound):
            await request_(controller)
        async with store.campaign("second", NEVER, until_gone=at_once) as second:
            await store.commit([Put(task("t1"))], second.fence)
            with pytest.raises(Deposed):
                await request_(controller)


async def test_a_request_is_not_refused_because_of_a_write_that_fails(store: EtcdStore) -> None:
    def create(tx: Transaction) -> None:
        if tx.view.get(Task, "t1") is not None:
            raise Conflict("t1 exists")
        tx.put(task("t1"))

    async with store.campaign("first", NEVER) as first, controlling(store, first) as controller:
        async with store.campaign("second", NEVER, until_gone=at_once):
            answers = await asyncio.gather(
                controller.submit(create), controller.submit(create), return_exceptions=True
            )
        assert [type(answer) for answer in answers] == [Deposed, Deposed]


async def test_a_committed_removal_succeeds_although_leadership_ends_right_after(store: EtcdStore) -> None:
    """Deposed means that nothing was changed, so the request would be repeated on the next leader."""
    async with store.campaign("first", NEVER) as first:
        await store.commit([Put(task("t1"))], first.fence)
        first.confirm = AsyncMock(side_effect=Deposed("not the leader"))
        async with controlling(store, first) as controller:
            await controller.submit(lambda tx: tx.delete(existing(tx.view)))
        assert not (await store.list()).objects


@pytest.mark.parametrize(
    ("other", "one_member", "asks"),
    [
        (Node(id="b"), True, False),
        (Node(id="b"), False, True),  # removed by force, and still in etcd
        (Node(id="b", spec=NodeSpec(role="manager")), True, True),  # promoted
        (Node(id="b", manager_status=ManagerStatus()), True, True),  # demoted
    ],
)
async def test_only_a_sole_manager_reads_without_confirmation(store, other, one_member, asks) -> None:
    async with store.campaign("first", NEVER) as first:
        await store.commit([Put(Node(id="a", role="manager")), Put(other)], first.fence)
        assert first.one_member()
        first.confirm, first.one_member = AsyncMock(wraps=first.confirm), lambda: one_member
        async with controlling(store, first) as controller:
            await controller.read_latest(lambda view: None)
            assert first.confirm.called == asks


async def test_concurrent_readers_share_a_confirmation_that_starts_after_their_requests(
    store: EtcdStore,
) -> None:
    async with store.campaign("first", NEVER) as first:
        await asyncio.gather(*(first.confirm() for _ in range(50)))
        async with store.campaign("second", NEVER, until_gone=at_once):
            answers = await asyncio.gather(*(first.confirm() for _ in range(50)), return_exceptions=True)
            assert all(isinstance(answer, Deposed) for answer in answers)


async def test_a_dead_leader_is_replaced_before_its_lease_expires(store: EtcdStore) -> None:
    async with store.campaign("first", NEVER) as first:
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5), store.campaign("second", NEVER, until_gone=never):
                raise AssertionError("two leaders at once")
        async with asyncio.timeout(DEADLINE), store.campaign("second", NEVER, until_gone=at_once) as second:
            with pytest.raises(Deposed):
                await store.commit([Put(task("t1"))], first.fence)
            await store.commit([Put(task("t1"))], second.fence)


@pytest.mark.parametrize("is_renewed", [True, False])
async def test_a_silent_distant_leader_stays_while_it_renews_its_moved_lease(store, monkeypatch, is_renewed):
    monkeypatch.setattr(Election, "_has_distant_member", AsyncMock(return_value=True))
    monkeypatch.setattr("manager.store.etcd_election._MISSED_RENEWALS", 2)
    monkeypatch.setattr("manager.store.etcd_lease.LONG_TTL", 3 * NEVER)  # so these leases count as short
    if not is_renewed:
        monkeypatch.setattr("manager.store.etcd_lease.renewal_interval", lambda ttl: NEVER)
    verdicts = []

    async def until_gone(candidate):
        """Find it silent, and if that does not evict it, find its process gone."""
        await first.set_lease_ttl(NEVER)
        verdicts.append(not verdicts)
        return verdicts[-1]

    async with (
        store.campaign("first", 2 * NEVER) as first,
        asyncio.timeout(DEADLINE),
        store.campaign("second", NEVER, until_gone) as second,
    ):
        await second.confirm()
        assert verdicts == ([True, False] if is_renewed else [True])
