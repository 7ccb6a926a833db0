"""The contract of all stores, tested against a real etcd."""

import asyncio
import contextlib
import os
import random
import signal
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from pathlib import Path

import pytest

from manager.keys.sealer import Sealer, new_key
from manager.store import Change, Delete, Deposed, Fence, Put, StaleWrite, Store, backup, etcd_election
from manager.store.etcd import EtcdStore
from manager.store.etcd_client import LEASE_REVOKE, TXN
from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.errors import Fatal, Unavailable
from pyswarm.objects import ChunkSummary, Object, StoredBundle, StoredChunk, kind_of
from pyswarm.transport.pki import KeyPair
from tests.etcd_rig import Member
from tests.memory_store import MemoryStore
from tests.store_contract import Backing, StoreContract, at, service, take, task, within
from tests.unit.timing import DEADLINE, NEVER

pytestmark = pytest.mark.root


@pytest.fixture
async def backing(tmp_path: Path, root: KeyPair) -> AsyncGenerator[Backing]:
    member = Member(tmp_path, root)
    stores: list[EtcdStore] = []
    sealer = Sealer(new_key())

    def connect() -> Store:
        stores.append(EtcdStore(member.client(), seal=sealer))
        return stores[-1]

    async def crash() -> None:
        member.kill()

    async def compact(revision: int) -> None:
        await stores[0].compact(revision)

    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(member.stop)
        await member.start()
        yield Backing(connect, crash, compact)
        for store in stores:
            await store.close()


class TestEtcdStore(StoreContract):
    """The store is encrypted, as on a manager."""


async def test_objects_stored_before_encryption_was_added_can_be_read(tmp_path: Path, root: KeyPair) -> None:
    """Encrypted objects cannot be read without the key, or with another key."""
    member = Member(tmp_path, root)
    try:
        await member.start()
        plain, sealed = member.store(), EtcdStore(member.client(), seal=Sealer(new_key()))
        stranger = EtcdStore(member.client(), seal=Sealer(new_key()))
        await plain.commit([Put(task("old"))])
        await sealed.commit([Put(service("new", "name-in-clear"))])
        assert [o.id for o in (await sealed.list()).objects] == ["new", "old"]
        assert await plain.get("task", "old") == await sealed.get("task", "old")
        with pytest.raises(Fatal, match="no key to decrypt it"):
            await plain.get("service", "new")
        with pytest.raises(Fatal, match="another key"):
            await stranger.list()
        for store in (plain, sealed, stranger):
            await store.close()
    finally:
        await member.stop()


async def test_a_commit_of_unknown_outcome_does_not_happen_after_the_next_read(
    tmp_path: Path, root: KeyPair
) -> None:
    """The commit may be applied before the read, which then shows it. Applying it later would make the read stale."""
    member = Member(tmp_path, root)
    try:
        await member.start()
        impatient, witness = EtcdStore(member.client()), member.store()
        async with impatient.campaign("one", ttl=NEVER) as leadership:
            version = await impatient.commit([Put(task("t"))], leadership.fence)
            for round in range(2):
                impatient.client.timeout = DEADLINE
                await impatient.list()
                impatient.client.timeout = 0.1
                pid = await member.pause()
                late = [
                    asyncio.create_task(impatient.commit([Put(task(f"r{round}n{n}"))], leadership.fence))
                    for n in range(3)
                ]
                results = await asyncio.gather(*late, return_exceptions=True)
                os.kill(pid, signal.SIGCONT)
                assert all(isinstance(result, Unavailable) for result in results)
                impatient.client.timeout = DEADLINE
                seen = await impatient.list()
                async with witness.watch(seen.revision) as batches:
                    version = await impatient.commit(
                        [Put(at(task("t", slot=round), version))], leadership.fence
                    )
                    batch = await within(anext(batches))
                    assert [event.id for event in batch.events] == ["t"], "an old commit came after the read"
        await impatient.close()
        await witness.close()
    finally:
        await member.stop()


async def test_a_candidate_whose_lease_expired_before_it_campaigned_gets_a_new_lease(
    tmp_path: Path, root: KeyPair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its process is delayed between the two steps, as can happen on a busy machine."""
    member = Member(tmp_path, root)
    try:
        await member.start()
        store = member.store()
        election = store._election  # pyright: ignore[reportPrivateUsage]
        enlist, leases = election._register, list[int]()  # pyright: ignore[reportPrivateUsage]

        async def late(key: bytes, candidate: str, lease: int) -> int:
            leases.append(lease)
            if len(leases) == 1:
                await store.client.call(LEASE_REVOKE, pb.LeaseRevokeRequest(ID=lease))
            return await enlist(key, candidate, lease)

        monkeypatch.setattr(election, "_register", late)
        async with asyncio.timeout(DEADLINE), store.campaign("one", ttl=NEVER) as leadership:
            await store.commit([Put(task("t"))], leadership.fence)
        assert len(leases) == 2
        await store.close()
    finally:
        await member.stop()


async def test_leadership_moves_to_a_longer_lease_when_the_store_grows(
    tmp_path: Path, root: KeyPair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd_election, "_SIZE_CHECK", 0.05)
    monkeypatch.setattr(etcd_election, "_OBJECTS_PER_LEASE_SECOND", 10)
    member = Member(tmp_path, root)
    try:
        await member.start()
        store = member.store()

        async with store.campaign("one", ttl=5) as leadership:
            key, since = leadership.fence.key.encode(), leadership.fence.create_revision
            await store.commit([Put(task(f"t{n}")) for n in range(80)], leadership.fence)
            async with asyncio.timeout(DEADLINE), aclosing(store.client.watch(key, b"", since)) as revisions:
                first = (await anext(revisions))[1][0].kv.lease
                second = (await anext(revisions))[1][0].kv.lease
            assert first != second
            await store.client.call(LEASE_REVOKE, pb.LeaseRevokeRequest(ID=first))
            await store.commit([Put(task("more"))], leadership.fence)
            await leadership.confirm()
            await store.client.call(LEASE_REVOKE, pb.LeaseRevokeRequest(ID=second))
            async with asyncio.timeout(DEADLINE):
                await leadership.lost()
        await store.close()
    finally:
        await member.stop()


async def test_a_barrier_refuses_what_was_sent_before_and_not_what_is_sent_after(
    tmp_path: Path, root: KeyPair
) -> None:
    member = Member(tmp_path, root)
    try:
        await member.start()
        store, other = member.store(), member.store()
        async with store.campaign("one", ttl=NEVER) as leadership:
            fence = leadership.fence
            # Simulates a transaction that is still queued in etcd when its sender gives up.
            delayed = store._transaction([Put(task("late"))], [], fence)  # pyright: ignore[reportPrivateUsage]
            store._uncertain_terms.add(fence.key)  # pyright: ignore[reportPrivateUsage]
            await store.list()
            answer = await store.client.call(TXN, delayed)
            assert not answer.succeeded
            await store.commit([Put(task("t1"))], fence)
            await other.commit([Put(task("t2"))], fence)
            store._uncertain_terms.add(fence.key)  # pyright: ignore[reportPrivateUsage]
            results = await asyncio.gather(
                *(store.commit([Put(task(f"p{n}"))], fence) for n in range(8)),
                *(other.commit([Put(task(f"o{n}"))], fence) for n in range(8)),
            )
            assert len(set(results)) == 16
            assert await store.leader() == "one"
        with pytest.raises(Deposed):
            await store.commit([Put(task("t3"))], fence)
        assert await store.get("task", "late") is None
        await store.close()
        await other.close()
    finally:
        await member.stop()


_NAMES = ("a", "b", "c")


def _random_changes(chance: random.Random, known: dict[tuple[str, str], Object]) -> list[Change]:
    """Return one to four changes, valid and invalid, to a few objects that compete for even fewer names."""
    changes: list[Change] = []
    for id in chance.sample("12345", chance.randint(1, 4)):
        new = (
            service(id, chance.choice(_NAMES))
            if chance.random() < 0.7
            else task(id, slot=chance.randint(0, 9))
        )
        kind = kind_of(new)
        old = known.get((kind, id))
        right = chance.random() < 0.9
        version = (old.meta.version if old else 0) if right else chance.choice((0, 1))
        if old and chance.random() < 0.3:
            changes.append(Delete(at(old, version)))
        else:
            changes.append(Put(at(new, version)))
    return changes


async def _written(store: Store, changes: Sequence[Change], fence: Fence | None) -> bool:
    """Return whether the commit was accepted. If it has several faults, the stores may report different ones."""
    try:
        await store.commit(changes, fence)
    except StaleWrite, Deposed:
        return False
    return True


def _plain(objects: Iterable[Object]) -> list[Object]:
    return [at(obj, 0) for obj in objects]


@pytest.mark.parametrize("seed", range(3))
async def test_memory_and_etcd_answer_alike(backing: Backing, seed: int) -> None:
    """This verifies the fake store: random commits have the same outcome on both stores, and watches yield the same
    events."""
    chance = random.Random(seed)
    pair: tuple[Store, Store] = (backing.connect(), MemoryStore())
    batches: list[list[list[tuple[str, str, Object | None]]]] = [[], []]
    async with pair[0].campaign("x", NEVER) as real, pair[1].campaign("x", NEVER) as fake:
        fences = [real.fence, fake.fence]
        starts = [(await store.list()).revision for store in pair]
        written = 0
        for step in range(150):
            listings = [await store.list() for store in pair]
            known = [{(kind_of(o), o.id): o for o in listing.objects} for listing in listings]
            state = chance.getstate()
            outcomes: list[bool] = []
            fenced = step % 3 == 0
            for store, objects, fence in zip(pair, known, fences, strict=True):
                chance.setstate(state)
                changes = _random_changes(chance, objects)
                wrong = chance.random() < 0.1
                used = Fence(fence.key, fence.create_revision + 1) if wrong else fence
                outcomes.append(await _written(store, changes, used if fenced else None))
            assert outcomes[0] == outcomes[1], f"seed {seed}, step {step}"
            written += outcomes[0]
        assert written > 30
        assert _plain((await pair[0].list()).objects) == _plain((await pair[1].list()).objects)
        for store, start, seen in zip(pair, starts, batches, strict=True):
            async with store.watch(start) as watch:
                for batch in await take(watch, written):
                    events = [(e.kind, e.id, None if e.obj is None else at(e.obj, 0)) for e in batch.events]
                    seen.append(sorted(events, key=lambda event: event[:2]))
        assert batches[0] == batches[1]


async def test_chunks_are_backed_up_but_not_loaded(backing: Backing) -> None:
    store = backing.connect()
    summaries = tuple(ChunkSummary(id=f"{number:02}", stored=1) for number in range(41))
    bundle = StoredBundle(id="b", stack="shop", chunks=summaries)
    chunks = [StoredChunk(id=bundle.chunk_key(summary.id), data=b"x") for summary in summaries[:40]]
    await store.commit([Put(obj) for obj in (bundle, *chunks)])
    assert [obj.id for obj in (await store.list()).objects] == ["b"]
    saved, *saved_chunks = backup.unpack(backup.pack(await backup.take(store, 0.0))).objects
    assert [(chunk.id, chunk.data) for chunk in saved_chunks] == [(chunk.id, b"x") for chunk in chunks]
    assert [summary.stored for summary in saved.chunks] == [1] * 40 + [0]
