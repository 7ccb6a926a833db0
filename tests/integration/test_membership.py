"""Three real etcd members on 127.0.0.x: growing, failing over, shrinking, recovering."""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Callable, Coroutine
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from manager.raft.etcd_errors import MemberRemoved
from manager.raft.etcd_process import EtcdProcess
from manager.raft.membership import Membership, MemberState
from manager.store import Leadership, Put, Store, backup
from manager.store.etcd_client import STATUS, Call
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import in_parts
from pyswarm.errors import Conflict, NotFound, Unavailable
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.transport.wire import with_version
from tests import store_contract
from tests.etcd_rig import Group, manager_tls, three_members, when_ready
from tests.store_contract import lead_once, service, take, task, within
from tests.unit.timing import DEADLINE, NEVER

pytestmark = pytest.mark.root


async def eventually(call: Callable[[], Coroutine[Any, Any, int]]) -> int:
    """Retry until the store responds."""
    async with asyncio.timeout(DEADLINE):
        while True:
            with contextlib.suppress(Unavailable):
                return await call()
            await asyncio.sleep(0.02)


def summary(states: list[MemberState]) -> list[tuple[str, bool, bool]]:
    return sorted((s.name, s.learner, s.reachable) for s in states)


async def test_growing_to_three_and_shrinking_to_one(group: Group) -> None:
    members = await three_members(group)
    membership = group.membership()
    assert summary(await membership.status(DEADLINE)) == [(f"m{n}", False, True) for n in (1, 2, 3)]
    assert "waiting until all managers have been connected for 5 seconds" in group.retry_reasons
    stores = [group.store(member) for member in members]
    await stores[0].commit([Put(task("t1"))])
    for store in stores:
        assert [o.id for o in (await store.list()).objects] == ["t1"]

    # The leader is removed first: it hands over leadership, and its etcd exits.
    leader = await group.leader()
    rest = [m for m in members if m is not leader]
    survivors = group.membership(*rest)
    await when_ready(lambda: survivors.remove(leader.config.name))
    assert leader.supervision is not None
    with pytest.raises(MemberRemoved, match="removed this manager from Raft"):
        await within(leader.supervision)
    await when_ready(lambda: survivors.remove(leader.config.name))
    last = rest[1]
    await when_ready(lambda: group.membership(last).remove(rest[0].config.name))
    assert summary(await group.membership(last).status(DEADLINE)) == [(last.config.name, False, True)]
    await eventually(lambda: group.store(last).commit([Put(task(f"t{time.monotonic_ns()}"))]))
    with pytest.raises(Conflict, match="the last manager"):
        await when_ready(lambda: group.membership(last).remove(last.config.name))


@pytest.mark.extended
async def test_writes_continue_after_the_leader_is_killed(group: Group) -> None:
    members = await three_members(group)
    leader = await group.leader()
    others = [m for m in members if m is not leader]
    store = group.store(leader, *others)
    candidate = group.store(*others)
    async with contextlib.AsyncExitStack() as stack:
        batches = await stack.enter_async_context(store.watch((await store.list()).revision))
        revisions = [await store.commit([Put(task(f"a{n}"))]) for n in range(20)]
        await leader.process.stop()  # no supervisor restarts it
        revisions.append(await within(store_contract.eventually(candidate, task("after"))))
        seen = await take(batches, 21)
        assert [batch.revision for batch in seen] == revisions
        assert [e.id for b in seen for e in b.events] == [*(f"a{n}" for n in range(20)), "after"]


@pytest.mark.extended
async def test_a_member_is_found_at_its_machines_new_address(group: Group) -> None:
    """Its etcd was restarted at another address. The others find it there, even when the quorum depends on it."""
    _, second, third = await three_members(group)
    await third.stop()
    third.tls = manager_tls(group.root, "m3", "127.0.0.99")
    third.config = replace(third.config, address="127.0.0.99")
    third.process = EtcdProcess(third.config, third.tls)
    await third.start()
    await group.membership(third).keep_address("m3", third.config.peer_url)
    await group.membership(third).keep_address("nobody", third.config.peer_url)
    assert (await group.membership().find("m3")).peer_url == "https://127.0.0.99:" + str(
        third.config.peer_port
    )
    await second.stop()
    store = group.store(group.members[0])
    assert await within(store_contract.eventually(store, task("after")))


@pytest.mark.extended
async def test_campaign_moves_when_a_manager_dies_with_its_etcd(group: Group) -> None:
    members = await three_members(group)
    leader = await group.leader()
    others = [m for m in members if m is not leader]
    here, there = group.store(leader), group.store(*others)
    won = asyncio.Queue[Leadership]()

    async def lead_until_lost(store: Store) -> None:
        async with store.campaign("here", NEVER) as leadership:
            won.put_nowait(leadership)
            await leadership.lost()

    leading = asyncio.create_task(lead_until_lost(here))
    leadership = await within(won.get())
    assert await there.leader() == "here"
    await leadership.set_lease_ttl(1.0)
    waiting = asyncio.create_task(lead_once(there, "there", NEVER))
    pid = await leader.pause()
    try:
        assert await within(waiting) == "there"
        await within(leading)
    finally:
        os.kill(pid, signal.SIGCONT)


async def test_clients_of_a_partitioned_member_switch_to_the_others(group: Group) -> None:
    """A member without a leader refuses requests. The client continues on another member, including its watch."""
    members = await three_members(group)
    store = group.store(*members)
    async with store.watch((await store.list()).revision) as batches:
        first = await store.commit([Put(task("t1"))])
        pid = await members[0].pause()
        try:
            second = await eventually(lambda: store.commit([Put(task(f"n{time.monotonic_ns()}"))]))
            assert [o.id for o in (await store.list()).objects if o.id == "t1"] == ["t1"]
            seen = [(await within(anext(batches))).revision]
            while seen[-1] < second:
                seen.append((await within(anext(batches))).revision)
            assert seen[0] == first and seen[-1] == second
        finally:
            os.kill(pid, signal.SIGCONT)


async def test_without_a_quorum_nothing_is_written_and_the_error_says_so(group: Group) -> None:
    members = await three_members(group)
    store = group.store(members[0])
    await store.commit([Put(task("t1"))])
    for member in members[1:]:
        await member.stop()
    await asyncio.sleep(0)
    with pytest.raises(Unavailable):
        await within(store.commit([Put(task("t2"))]))
    with pytest.raises(Unavailable, match="no quorum"):
        async with asyncio.timeout(DEADLINE):
            while True:
                await members[0].process.wait_ready(timeout=0.5)
                await asyncio.sleep(0.1)
    # Apply the fix that the message names: continue as a single member, with every acknowledged write.
    await members[0].stop()
    await members[0].start(force_new_cluster=True)
    assert summary(await group.membership(members[0]).status(DEADLINE)) == [("m1", False, True)]
    assert [o.id for o in (await store.list()).objects if o.id == "t1"] == ["t1"]
    await store.commit([Put(task("t3"))])


async def test_join_that_never_starts_can_be_repeated_or_removed(group: Group) -> None:
    first = await group.first()
    membership = group.membership(first)
    plan = await membership.add("m2", "https://127.0.0.12:1")
    assert plan.initial_cluster == {"m1": first.config.peer_url, "m2": "https://127.0.0.12:1"}
    assert await membership.add("m2", "https://127.0.0.12:1") == plan
    with pytest.raises(Unavailable, match="another manager to finish joining"):
        await membership.add("m3", "https://127.0.0.13:1")
    with pytest.raises(Unavailable, match=r"waiting until|cannot add or remove a manager"):
        await membership.promote(plan.member_id)
    await group.store(first).commit([Put(task("t1"))])  # the learner does not count
    await membership.remove(plan.member_id)
    assert [m.name for m in await membership.members()] == ["m1"]


async def test_an_existing_member_cannot_be_added_again(group: Group) -> None:
    first = await group.first()
    membership = group.membership(first)
    for name, url in (("m1", "https://127.0.0.12:1"), ("m9", first.config.peer_url)):
        with pytest.raises(Conflict, match="belongs to the cluster already"):
            await membership.add(name, url)
    with pytest.raises(NotFound, match="not one of the managers"):
        await membership.find("m7")
    await membership.remove("m7")


async def test_endpoints_are_the_voters_with_ours_first(group: Group) -> None:
    first = await group.first()
    second = await group.join()
    await when_ready(lambda: group.membership().add("m3", "https://127.0.0.13:1"))
    store = group.store()
    async with (
        run_concurrently(Membership(store.client).follow(second.config.local_endpoint)),
        asyncio.timeout(DEADLINE),
    ):
        while store.client.endpoints[0] != second.config.local_endpoint:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    endpoints = list(store.client.endpoints)
    assert endpoints == [
        second.config.local_endpoint,
        *sorted([first.config.client_endpoint, second.config.client_endpoint], key=endpoints.index),
    ]


@pytest.mark.extended
async def test_client_follows_added_and_removed_managers(group: Group) -> None:
    first = await group.first()
    store = group.store(first)
    membership = Membership(store.client)
    following = asyncio.create_task(membership.follow(first.config.local_endpoint, 0.05))
    try:
        second = await group.join(membership)
        async with asyncio.timeout(DEADLINE):
            while second.config.client_endpoint not in store.client.endpoints:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        assert store.client.endpoints[0] == first.config.local_endpoint
        await store.commit([Put(task("t1"))])
        await when_ready(lambda: group.membership(second).remove("m1"))
        await eventually(lambda: store.commit([Put(task(f"n{time.monotonic_ns()}"))]))
        async with asyncio.timeout(DEADLINE):
            while first.config.client_endpoint in store.client.endpoints:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
    finally:
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)


async def test_backup_is_restored_into_a_new_cluster(group: Group, tmp_path: Path) -> None:
    first = await group.first()
    store = group.store(first)
    for part in range(3):
        await store.commit([Put(service(f"s{part}{n}", f"web{part}{n}")) for n in range(700)])
    taken = await backup.take(store, 12.5, [b"k" * 32])
    backup.save(taken, tmp_path / "backup")
    assert (tmp_path / "backup").stat().st_mode & 0o777 == 0o600

    other = group.new_member()
    await other.start()
    fresh = group.store(other)
    loaded = backup.load(tmp_path / "backup")
    assert loaded.seal_keys == (b"k" * 32,)
    for changes in in_parts(Put(with_version(obj, 0)) for obj in loaded.objects):
        await fresh.commit(changes)
    assert {o.id for o in (await fresh.list()).objects} == {o.id for o in taken.objects}
    with pytest.raises(Conflict, match="named 'web00' exists"):
        await fresh.commit([Put(service("new", "web00"))])


async def test_a_confirmed_read_goes_through_the_log_where_there_are_several_members(group: Group) -> None:
    """etcd's own linearizable reads may be stale after a pause. A read that goes through the Raft log cannot be."""
    first = await group.first()
    client = group.store(first).client
    request = pb.RangeRequest(key=b"/read")

    async def entries() -> int:
        """Return the number of entries that one read adds to the Raft log."""
        before = await client.call_member(first.config.local_endpoint, STATUS, pb.StatusRequest())
        assert [kv.value for kv in (await client.read(request)).kvs] == [b"1"]
        after = await client.call_member(first.config.local_endpoint, STATUS, pb.StatusRequest())
        return after.raftIndex - before.raftIndex

    put = Call("/etcdserverpb.KV/Put", pb.PutRequest, pb.PutResponse)
    await client.call(put, pb.PutRequest(key=b"/read", value=b"1"))
    assert await entries() == 0, "a single member needs no log entry to confirm a read"
    second = await group.join()
    await client.configure([second.config.local_endpoint, first.config.local_endpoint])
    assert await entries() > 0
    pid = await second.pause()
    with pytest.raises(Unavailable):
        await client.read(request)
    os.kill(pid, signal.SIGCONT)
    assert await eventually(entries) > 0, "reads need the other members, and work again after the pause"
