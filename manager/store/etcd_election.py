"""Leader election on etcd. Each candidate writes a key under a lease, and the oldest key is the leader."""

import asyncio
import contextlib
import logging
import math
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from contextlib import aclosing, asynccontextmanager
from functools import partial

from manager.store import (
    NOT_LEADING,
    Compacted,
    Deposed,
    Fence,
    Leadership,
    UntilGone,
)
from manager.store.etcd_client import LEASE_GRANT, LEASE_REVOKE, LEASE_TTL, RANGE, TXN, EtcdClient
from manager.store.etcd_lease import SHORT_INTERVAL, renewal_interval
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import (
    Keys,
    prefix_end,
)
from pyswarm.errors import NotFound, Unavailable
from pyswarm.host.tcp_connections import list_connections
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import (
    Background,
    SingleFlight,
    run_concurrently,
    unbroken,
    until_first,
    within,
)
from pyswarm.plumbing.retrying import retry

log = logging.getLogger(__name__)

_OBJECTS_PER_LEASE_SECOND, _MAX_SIZE_LEASE = 1000, 10.0
"""The leadership lease grows by one second for every `_OBJECTS_PER_LEASE_SECOND` objects in the store, up to
`_MAX_SIZE_LEASE` seconds."""
_SIZE_CHECK = 60.0
"""The most seconds between checks of whether the lease must be longer."""
_DISTANT_ROUND_TRIP = 0.01
"""Beyond this round trip to a member, the lease lasts at least `_DISTANT_TTL`."""
_DISTANT_TTL = 15.0
"""Seconds that outlast several retransmissions through a full queue."""
_MISSED_RENEWALS = 5
"""A silent, distant leader is evicted once it has missed this many renewals."""
_EVICT_TIMEOUT = 0.4
"""The timeout in seconds for one attempt to revoke another candidate's lease."""
_RETRY = 0.2
"""Seconds between a candidate's attempts while the store cannot be reached."""


class Election:
    """The leader election part of `manager.store.Store`."""

    def __init__(self, client: EtcdClient, keys: Keys, ended: Callable[[str], None]) -> None:
        """Set up the election. `ended` is called whenever this process stops being a candidate or the leader. Its
        argument is the etcd key that represented this process in the election."""
        self._client = client
        self._call_briefly = partial(
            client.call, repeatable=True, timeout=_EVICT_TIMEOUT, attempt=_EVICT_TIMEOUT
        )
        self._keys = keys
        self._ended = ended
        self._abandoned: set[int] = set()
        """Leases that could not be revoked yet."""

    @asynccontextmanager
    async def campaign(
        self, candidate: str, ttl: float, until_gone: UntilGone | None
    ) -> AsyncGenerator[Leadership]:
        while True:
            try:
                await self._revoke_abandoned()
                await self._supersede(candidate)
                lease = await self._grant(max(ttl, await self._lease_for_size()))
            except Unavailable:
                await asyncio.sleep(_RETRY)
                continue
            try:
                fence = await self._win(candidate, lease, until_gone)
                if fence is not None:
                    lease.lose_when(self._gone(fence))
                    lease.run_while_held(self._keep_lease_sized(fence, lease, ttl))
                    yield _EtcdLeadership(fence, lease, self._confirm, self._client)
                    return
            finally:
                await lease.drop()
                for id in (lease.id, *(other.id for other in lease.others)):
                    await self._revoke(id)
                self._ended(self._keys.candidate(lease.id).decode())

    async def _lease_for_size(self) -> float:
        """Return the minimum duration in seconds of the leadership lease, given the number of objects in the store. A
        larger cluster gets a longer lease, because its leader and etcd are busier, and a leader change costs more."""
        start, end = self._keys.range(None)
        request = pb.RangeRequest(key=start, range_end=end, count_only=True)
        found = await self._client.call(RANGE, request, repeatable=True)
        return min(_MAX_SIZE_LEASE, 1.0 + found.count / _OBJECTS_PER_LEASE_SECOND)

    async def _has_distant_member(self) -> bool:
        """Return whether a member of etcd is far away. This asks the kernel, because the duration of a request would
        also count a busy process as distance."""
        hosts = {hostport.split(endpoint)[0] for endpoint in self._client.endpoints} - {"127.0.0.1"}
        fastest: dict[str, float] = {}  # delayed acknowledgements inflate a host's other round trips
        for connection in await asyncio.to_thread(list_connections, hosts):
            if connection.since_sent < 3.0:  # an idle connection's measurement is out of date
                fastest[connection.host] = min(connection.round_trip, fastest.get(connection.host, math.inf))
        return any(round_trip > _DISTANT_ROUND_TRIP for round_trip in fastest.values())

    async def _keep_lease_sized(self, fence: Fence, lease: _Lease, min_ttl: float) -> None:
        """Keep adjusting the TTL of the leader's etcd lease, until cancelled.

        The TTL is at least `min_ttl`, which `request_ttl` can change later, and grows with the number of stored
        objects and the members' distance. To change the TTL, the leader's election key is moved to a new lease.
        """
        while True:
            min_ttl = await lease.next_request(min_ttl, min(_SIZE_CHECK, 2 * lease.ttl))
            try:
                wanted = max(min_ttl, await self._lease_for_size())
                if await self._has_distant_member():
                    wanted = max(wanted, _DISTANT_TTL)
                if abs(wanted - lease.ttl) >= 1.0:
                    other = await self._grant(wanted)
                    lease.others.append(other)  # renew both leases until the key's holder is known
                    await self._move_key(fence, other)
                    await lease.replaced_by(other)
                lease.acknowledge_request(min_ttl)
            except Unavailable, NotFound:
                await asyncio.sleep(_RETRY)

    async def _move_key(self, fence: Fence, lease: _Lease) -> None:
        """Attach the leader's election key in etcd to another lease.

        This increases the key's version, and every commit is conditional on that version. etcd therefore rejects any
        commit that is in transit at that moment, and `EtcdStore` resends it."""
        key = fence.key.encode()
        put = pb.PutRequest(key=key, ignore_value=True, lease=lease.id)
        request = pb.TxnRequest(
            compare=[_created(key, fence.create_revision)], success=[pb.RequestOp(request_put=put)]
        )
        await retry(lambda: self._client.call(TXN, request, repeatable=True), Unavailable, pause=_RETRY)

    async def _grant(self, ttl: float) -> _Lease:
        requested_at = asyncio.get_running_loop().time()
        seconds = max(1, math.ceil(ttl))
        answer = await self._client.call(LEASE_GRANT, pb.LeaseGrantRequest(TTL=seconds))
        return _Lease(self._client, answer.ID, float(answer.TTL or seconds), requested_at)

    async def _supersede(self, candidate: str) -> None:
        """Revoke any lease that etcd still holds for this candidate. A manager process that was killed leaves its lease
        behind, and the new process would otherwise have to wait for it to expire."""
        for kv in await self._candidates():
            if kv.value == candidate.encode():
                await self._revoke_one(kv.lease, None)

    async def _candidates(self) -> Sequence[pb.KeyValue]:
        """Return all candidates' keys, the leader's first."""
        request = pb.RangeRequest(
            key=self._keys.election,
            range_end=prefix_end(self._keys.election),
            sort_order=pb.RangeRequest.ASCEND,
            sort_target=pb.RangeRequest.CREATE,
        )
        return (await self._client.call(RANGE, request, repeatable=True)).kvs

    async def _win(self, candidate: str, lease: _Lease, until_gone: UntilGone | None) -> Fence | None:
        """Wait until this candidate is elected, which is when all older candidates are gone. Returns the fencing token,
        or None if the candidate's lease was lost meanwhile."""
        async with run_concurrently(self._queue(candidate, lease.id, until_gone), lease.lost.wait()) as (
            queued,
            lost,
        ):
            await until_first(queued, lost)
            return queued.result() if queued.done() and not lost.done() else None

    async def _queue(self, candidate: str, lease: int, until_gone: UntilGone | None) -> Fence | None:
        """Enter the leader election, wait until all earlier candidates are gone, and return the fencing token.

        Returns None if etcd reports that this candidate's lease no longer exists. The thread that renews the lease may
        not have noticed that yet.
        """
        key = self._keys.candidate(lease)
        while True:
            try:
                created = await self._register(key, candidate, lease)
                while (predecessor := await self._predecessor(created)) is not None:
                    await self._wait_for_predecessor(*predecessor, until_gone)
                return Fence(key.decode(), created)
            except Unavailable, Compacted:
                await asyncio.sleep(_RETRY)
            except NotFound:
                return None

    async def _register(self, key: bytes, candidate: str, lease: int) -> int:
        """Write the candidate's key unless it exists, and return its creation revision."""
        put = pb.PutRequest(key=key, value=candidate.encode(), lease=lease)
        request = pb.TxnRequest(
            compare=[_created(key, 0)],
            success=[pb.RequestOp(request_put=put)],
            failure=[pb.RequestOp(request_range=pb.RangeRequest(key=key))],
        )
        answer = await self._client.call(TXN, request)
        if answer.succeeded:
            return answer.header.revision
        return answer.responses[0].response_range.kvs[0].create_revision

    async def _wait_for_predecessor(
        self, predecessor: pb.KeyValue, revision: int, until_gone: UntilGone | None
    ) -> None:
        """Wait until the next older election candidate (`predecessor`) is gone. If its process is dead, revoke its
        lease instead of waiting for it to expire."""
        until_deleted = self._until_deleted(predecessor.key, revision)
        if until_gone is None:
            await until_deleted
            return
        address = predecessor.value.decode()

        async def until_dead() -> None:
            while await until_gone(address) and await self._keeps_renewing(predecessor.key):
                log.info("manager %s does not answer here, but renews its lease", address)

        async with run_concurrently(until_deleted, until_dead()) as (deleted, gone):
            await until_first(deleted, gone)
            if not deleted.done():
                gone.result()
                log.warning("evicting manager %s: its process or machine is gone", address)
                async with run_concurrently(self._evict(predecessor.key)) as (evicted,):
                    await until_first(deleted, evicted)  # the watch may be connected to the dead machine
                    (deleted if deleted.done() else evicted).result()
                    return
            deleted.result()

    async def _find_lease(self, key: bytes) -> int | None:
        """Return the current lease of a candidate's key, which moves when its TTL changes."""
        held = await self._call_briefly(RANGE, pb.RangeRequest(key=key, serializable=True))
        return held.kvs[0].lease if held.kvs else None

    async def _keeps_renewing(self, key: bytes) -> bool:
        """Return whether a distant leader still renews its lease. This takes too long to check for a nearby one."""
        if not await self._has_distant_member():
            return False
        for _ in range(2 * _MISSED_RENEWALS):  # twice, because a Raft election restarts the countdown
            with contextlib.suppress(Unavailable):
                request = pb.LeaseTimeToLiveRequest(ID=await self._find_lease(key))
                lease = await self._client.call(LEASE_TTL, request, repeatable=True)
                since_renewal = lease.grantedTTL - lease.TTL
                is_held = lease.TTL >= 0  # otherwise the key has just moved to another lease, or is gone
                if is_held and since_renewal > _MISSED_RENEWALS * renewal_interval(lease.grantedTTL):
                    return False
            await asyncio.sleep(SHORT_INTERVAL)
        return True

    async def _evict(self, key: bytes) -> None:
        """Revoke a dead candidate's lease until its key is gone: etcd can lose requests during a Raft election."""
        while True:
            with contextlib.suppress(Unavailable, NotFound):
                if (lease := await self._find_lease(key)) is None:
                    return
                await self._call_briefly(LEASE_REVOKE, pb.LeaseRevokeRequest(ID=lease))
            await asyncio.sleep(0.05)

    async def _predecessor(self, created: int) -> tuple[pb.KeyValue, int] | None:
        """Return the key of the election candidate directly ahead in the queue, and the store's current revision; None
        if no candidate is ahead. `created` is the revision at which the caller's own election key was created."""
        request = pb.RangeRequest(
            key=self._keys.election,
            range_end=prefix_end(self._keys.election),
            max_create_revision=created - 1,
            sort_order=pb.RangeRequest.DESCEND,
            sort_target=pb.RangeRequest.CREATE,
            limit=1,
        )
        answer = await self._client.call(RANGE, request, repeatable=True)
        return (answer.kvs[0], answer.header.revision) if answer.kvs else None

    async def _until_deleted(self, key: bytes, revision: int) -> None:
        async with aclosing(self._client.watch(key, b"", revision + 1)) as revisions:
            async for _, events in revisions:
                if any(event.type == pb.Event.DELETE for event in events):
                    return

    async def _gone(self, fence: Fence) -> None:
        """Return once the election key is deleted. After a compaction, the key is read again."""
        key, revision = fence.key.encode(), fence.create_revision
        while True:
            with contextlib.suppress(Compacted):
                await self._until_deleted(key, revision)
                return
            try:
                answer = await self._client.read(pb.RangeRequest(key=key, keys_only=True))
            except Unavailable:
                await asyncio.sleep(_RETRY)
                continue
            if not answer.kvs or answer.kvs[0].create_revision != fence.create_revision:
                return
            revision = answer.header.revision

    async def _confirm(self, fence: Fence) -> None:
        """Confirm with a majority of etcd's members that this manager's election key still exists, so that it is still
        the leader."""
        found = (await self._client.read(pb.RangeRequest(key=fence.key.encode(), keys_only=True))).kvs
        if not found or found[0].create_revision != fence.create_revision:
            raise Deposed(NOT_LEADING)

    async def _revoke(self, lease: int) -> None:
        """Revoke an etcd lease. If etcd is unavailable, this is retried when the manager next enters the leader
        election."""
        self._abandoned.add(lease)
        with contextlib.suppress(Unavailable):
            await unbroken(self._revoke_abandoned(timeout=1.0))

    async def _revoke_abandoned(self, timeout: float | None = None) -> None:
        for lease in sorted(self._abandoned):
            await self._revoke_one(lease, timeout)
            self._abandoned.discard(lease)

    async def _revoke_one(self, lease: int, timeout: float | None) -> None:
        request = pb.LeaseRevokeRequest(ID=lease)
        with contextlib.suppress(NotFound):
            await self._client.call(LEASE_REVOKE, request, repeatable=True, timeout=timeout)

    async def leader(self) -> str | None:
        candidates = await self._candidates()
        return candidates[0].value.decode() if candidates else None

    async def leaders(self) -> AsyncGenerator[str | None]:
        """Yield the current leader, and then each new one. Waits while the store is unreachable."""
        seen: list[str | None] = []
        prefix = self._keys.election
        while True:
            try:
                request = pb.RangeRequest(key=prefix, range_end=prefix_end(prefix))
                answer = await self._client.call(RANGE, request, repeatable=True)
                candidates = {kv.key: (kv.create_revision, kv.value.decode()) for kv in answer.kvs}
                async for leader in self._leaders_from(candidates, answer.header.revision + 1):
                    if seen != [leader]:
                        seen = [leader]
                        yield leader
            except Compacted:
                continue
            except Unavailable:
                if self._client.closed:
                    raise
                await asyncio.sleep(_RETRY)

    async def _leaders_from(
        self, candidates: dict[bytes, tuple[int, str]], start: int
    ) -> AsyncGenerator[str | None]:
        prefix = self._keys.election
        yield min(candidates.values())[1] if candidates else None
        async with aclosing(self._client.watch(prefix, prefix_end(prefix), start)) as revisions:
            async for _, events in revisions:
                for event in events:
                    if event.type == pb.Event.DELETE:
                        candidates.pop(event.kv.key, None)
                    else:
                        candidates[event.kv.key] = (event.kv.create_revision, event.kv.value.decode())
                yield min(candidates.values())[1] if candidates else None


def _created(key: bytes, revision: int) -> pb.Compare:
    """Return an etcd transaction condition that holds if `key` was created at `revision`. With revision 0, it holds if
    the key does not exist."""
    return pb.Compare(key=key, target=pb.Compare.CREATE, result=pb.Compare.EQUAL, create_revision=revision)


class _Lease:
    """A lease that is renewed until it is dropped. `lost` is set if a renewal fails to arrive in time."""

    def __init__(self, client: EtcdClient, id: int, ttl: float, requested_at: float) -> None:
        """Start renewing the etcd lease `id`. `requested_at` is the event loop time at which the lease was
        requested."""
        self.id = id
        self.lost = asyncio.Event()
        self.ttl = ttl
        """Seconds that the lease lasts without renewal."""
        self.others: list[_Lease] = []
        """Leases that were granted to replace this one."""
        self._counts = self
        self._request: tuple[float, asyncio.Future[None]] | None = None
        """A requested lease duration in seconds, and the future of the caller that waits for it."""
        self._ttl_requested = asyncio.Event()
        self._renewals = client.keep_alive(id, ttl, requested_at, self.lost.set)
        self._background = Background()

    def lose_when(self, loss: Coroutine[None, None, object]) -> None:
        """Treat the lease as lost as soon as the awaitable `loss` returns."""
        self.run_while_held(self._until(loss))

    def run_while_held(self, work: Coroutine[None, None, None]) -> None:
        """Run `work` for as long as the lease is held."""
        self._background.start(work, f"tend lease {self.id:x}")

    async def request_ttl(self, min_ttl: float) -> None:
        """Set the minimum TTL of the leader's etcd lease to `min_ttl` seconds, and wait until the change is in effect.
        Raises Deposed if leadership is lost. Must not be called concurrently."""
        done = asyncio.get_running_loop().create_future()
        self._request = min_ttl, done
        self._ttl_requested.set()
        async with run_concurrently(self.lost.wait()) as (lost,):
            await until_first(done, lost)
        if self.lost.is_set():
            raise Deposed("this manager is no longer the leader")

    async def next_request(self, last: float, timeout: float) -> float:
        """Wait for a request to change the lease's duration, and return that duration. Returns `last` if none arrives
        within `timeout` seconds."""
        await within(timeout, self._ttl_requested.wait())
        return last if self._request is None else self._request[0]

    def acknowledge_request(self, min_ttl: float) -> None:
        if self._request is not None and self._request[0] == min_ttl:
            if not self._request[1].done():
                self._request[1].set_result(None)
            self._request = None
            self._ttl_requested.clear()

    async def replaced_by(self, other: _Lease) -> None:
        """Make this object track the etcd lease `other`, including its TTL and its loss. The lease that it tracked
        before is no longer renewed."""
        previous, self._counts, self.ttl = self._counts, other, other.ttl
        self.lose_when(other.lost.wait())
        await previous.stop_renewing()

    async def stop_renewing(self) -> None:
        """Stop renewing without marking the lease as lost."""
        await self._renewals.close()

    async def _until(self, loss: Coroutine[None, None, object]) -> None:
        try:
            await loss
        finally:
            self.lost.set()

    async def drop(self) -> None:
        """Stop renewing the lease."""
        await self._background.end()
        for other in self.others:
            await other.drop()
        await self.stop_renewing()


class _EtcdLeadership:
    """The etcd implementation of `Leadership`.

    Its `confirm` method asks etcd whether this manager is still the leader. Concurrent calls are batched into one
    request, but a call never relies on a request that was sent before the call began.
    """

    def __init__(
        self,
        fence: Fence,
        lease: _Lease,
        confirm: Callable[[Fence], Coroutine[None, None, None]],
        client: EtcdClient,
    ) -> None:
        self.fence = fence
        self.one_member = client.one_member
        self._lease = lease
        self._confirm = confirm
        self._confirmations = SingleFlight[int, None]()
        """The pending etcd requests with which `confirm` checks that this manager is still the leader. Concurrent
        `confirm` calls share a request if they use the same key, which is the number of requests sent so far
        (`_requests_sent`). A call therefore never shares a request that was sent before the call started."""
        self._requests_sent = 0
        self._lock = asyncio.Lock()

    async def lost(self) -> None:
        await self._lease.lost.wait()

    async def set_lease_ttl(self, min_ttl: float) -> None:
        await self._lease.request_ttl(min_ttl)

    async def confirm(self) -> None:
        await self._confirmations.do(self._requests_sent, self._send_confirmation)

    async def _send_confirmation(self) -> None:
        async with self._lock:
            self._requests_sent += 1
            await self._confirm(self.fence)
