"""The etcd client: endpoints, TLS, failover, timeouts and resumable watches.

There is one gRPC channel per endpoint, and the first is preferred. An endpoint that failed, or has no leader because it
is partitioned, is avoided for a while. Reads are retried on the next endpoint. A write with an unknown outcome raises
`Unavailable` and is never sent twice."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, Self, cast

import grpc
import grpc.aio
from google.protobuf.message import Message

from manager.store import Compacted
from manager.store.etcd_lease import Renewals
from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
)
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.transport.pki import ETCD_NAME
from pyswarm.transport.rpc import FIXED_WINDOW, TLS

AVOID_PERIOD = 2.0
"""Seconds for which a failed endpoint is used only if there is no other."""
ATTEMPT_TIMEOUT = 1.5
"""The timeout in seconds per endpoint for a request that can be retried on another."""
_TERM_CHECK_PERIOD = 0.4
"""While a write is slow, the seconds between checks of whether etcd's leader has changed."""
_METADATA = (("hasleader", "true"),)
"""The gRPC metadata that makes an etcd member reject a call, or end a stream, immediately while it has no leader."""


@dataclass(frozen=True, slots=True)
class Call[RequestT: Message, ResponseT: Message]:
    """Describes one method of etcd's gRPC API."""

    path: str
    request: type[RequestT]
    response: type[ResponseT]


RANGE = Call("/etcdserverpb.KV/Range", pb.RangeRequest, pb.RangeResponse)
TXN = Call("/etcdserverpb.KV/Txn", pb.TxnRequest, pb.TxnResponse)
COMPACT = Call("/etcdserverpb.KV/Compact", pb.CompactionRequest, pb.CompactionResponse)
WATCH = Call("/etcdserverpb.Watch/Watch", pb.WatchRequest, pb.WatchResponse)
LEASE_GRANT = Call("/etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest, pb.LeaseGrantResponse)
LEASE_TTL = Call("/etcdserverpb.Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest, pb.LeaseTimeToLiveResponse)
LEASE_REVOKE = Call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest, pb.LeaseRevokeResponse)
LEASE_KEEP_ALIVE = Call(
    "/etcdserverpb.Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse
)
MEMBER_ADD = Call("/etcdserverpb.Cluster/MemberAdd", pb.MemberAddRequest, pb.MemberAddResponse)
MEMBER_REMOVE = Call("/etcdserverpb.Cluster/MemberRemove", pb.MemberRemoveRequest, pb.MemberRemoveResponse)
MEMBER_UPDATE = Call("/etcdserverpb.Cluster/MemberUpdate", pb.MemberUpdateRequest, pb.MemberUpdateResponse)
MEMBER_LIST = Call("/etcdserverpb.Cluster/MemberList", pb.MemberListRequest, pb.MemberListResponse)
MEMBER_PROMOTE = Call(
    "/etcdserverpb.Cluster/MemberPromote", pb.MemberPromoteRequest, pb.MemberPromoteResponse
)
ALARM = Call("/etcdserverpb.Maintenance/Alarm", pb.AlarmRequest, pb.AlarmResponse)
STATUS = Call("/etcdserverpb.Maintenance/Status", pb.StatusRequest, pb.StatusResponse)
DEFRAGMENT = Call("/etcdserverpb.Maintenance/Defragment", pb.DefragmentRequest, pb.DefragmentResponse)
MOVE_LEADER = Call("/etcdserverpb.Maintenance/MoveLeader", pb.MoveLeaderRequest, pb.MoveLeaderResponse)

# Errors that a member returns before proposing anything, so the request was certainly not applied.
_REFUSED = ("etcdserver: no leader", "etcdserver: rpc not supported for learner")

_OPTIONS = (
    ("grpc.ssl_target_name_override", ETCD_NAME),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    *FIXED_WINDOW,
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),
)

_CLASSES: dict[grpc.StatusCode, type[PyswarmError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: Invalid,
    grpc.StatusCode.FAILED_PRECONDITION: Conflict,
    grpc.StatusCode.ALREADY_EXISTS: Conflict,
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.UNAUTHENTICATED: PermissionDenied,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDenied,
    grpc.StatusCode.OUT_OF_RANGE: Compacted,
    grpc.StatusCode.DATA_LOSS: Fatal,
    grpc.StatusCode.UNIMPLEMENTED: Fatal,
}


def translate(error: grpc.aio.AioRpcError, endpoint: str) -> PyswarmError:
    """Convert a failed call to a PyswarmError, with etcd's message and a fix if there is one."""
    details = error.details() or error.code().name
    if "database space exceeded" in details:
        return Unavailable(
            f"the store at {endpoint} has reached its disk quota and takes no writes: the managers free "
            "space automatically within half a minute, so try again then"
        )
    if "corrupt" in details:
        return Fatal(
            t"etcd at {endpoint} has found its data corrupt ({details}): demote this manager and "
            t"promote it again, or restore a backup from `pyswarm backup --list`"
        )
    refused = any(sign in details for sign in _REFUSED)  # their status codes differ between releases
    return (Unavailable if refused else _CLASSES.get(error.code(), Unavailable))(
        f"etcd at {endpoint}: {details}"
    )


async def _await_response[T](answer: Awaitable[T]) -> T:
    """Await a call's response. If its channel is closed meanwhile (see `EtcdClient.configure`), gRPC raises
    CancelledError, which this converts to Unavailable so that another endpoint is tried."""
    try:
        return await answer
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            raise
        raise Unavailable(
            "the call to etcd was interrupted, because this manager switched to new etcd addresses or a new "
            "certificate"
        ) from None


class _Response(Protocol):
    """The type of any etcd response message. All of them have a `header` field."""

    header: pb.ResponseHeader


def _options(address: str, connect_timeout: float = 4.0) -> Sequence[tuple[str, Any]]:
    """Return the gRPC channel options for an etcd member's address.

    Keepalive pings are sent less often on loopback. There, the connection closes anyway when etcd exits, and each ping
    needlessly wakes both etcd and the manager.
    """
    keepalive_ms = 12_000 if address.startswith("127.") else 5_000
    connect = ("grpc.min_reconnect_backoff_ms", int(connect_timeout * 1000))
    return (*_OPTIONS, connect, ("grpc.keepalive_time_ms", keepalive_ms))


class _Endpoint:
    """One member's address and the channel to it."""

    def __init__(self, address: str, tls: TLS | None) -> None:
        self.address = address
        self.avoid_until = 0.0
        self.closed = False
        self.term = 0
        """The Raft term of the last response, or 0 before the first."""
        if tls is None:
            self.channel = grpc.aio.insecure_channel(address, options=_options(address))
            return
        credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.cert)
        self.channel = grpc.aio.secure_channel(address, credentials, options=_options(address))

    async def close(self, grace: float | None = None) -> None:
        self.closed = True
        await self.channel.close(grace)

    def check_open(self) -> None:
        """Raise Unavailable if the channel is closed. Call this before each use."""
        if self.closed:
            raise Unavailable(
                "the connection to etcd was closed, because this manager switched to new etcd addresses or a new "
                "certificate"
            )

    def ready(self) -> bool:
        return self.channel.get_state(try_to_connect=True) is grpc.ChannelConnectivity.READY

    def failed(self) -> None:
        self.avoid_until = asyncio.get_running_loop().time() + AVOID_PERIOD

    async def unary[RequestT: Message, ResponseT: Message](
        self, call: Call[RequestT, ResponseT], request: RequestT, timeout: float
    ) -> ResponseT:
        self.check_open()
        method = self.channel.unary_unary(
            call.path,
            request_serializer=call.request.SerializeToString,
            response_deserializer=call.response.FromString,
        )
        metadata = _METADATA if call.path.startswith(("/etcdserverpb.KV/", "/etcdserverpb.Lease/")) else None
        answer = cast("ResponseT", await _await_response(method(request, timeout=timeout, metadata=metadata)))
        self.term = cast("_Response", answer).header.raft_term or self.term
        return answer

    async def write[RequestT: Message, ResponseT: Message](
        self, call: Call[RequestT, ResponseT], request: RequestT, timeout: float
    ) -> ResponseT:
        """Send a write request to this etcd member, but give up before the `timeout` if no response can be expected any
        more.

        If etcd's leader dies after a follower has forwarded a write to it, the follower leaves the client waiting. A
        slow write is therefore abandoned once the Raft term has changed or the member stops responding. A write that is
        slow only because of the disk is not abandoned."""
        term = self.term
        async with run_concurrently(self.unary(call, request, timeout)) as (sending,):
            failed_checks = 0
            while not sending.done() and failed_checks < 2:
                await until_first(sending, timeout=_TERM_CHECK_PERIOD)
                if not sending.done() and await self._may_be_lost(term):
                    failed_checks += 1
            if not sending.done():
                raise Unavailable(
                    f"etcd at {self.address} lost its leader during a write: the outcome is unknown"
                )
            return sending.result()

    async def _may_be_lost(self, term: int) -> bool:
        """Return whether a write that was sent during this Raft term may have been lost, because the term has changed
        or the member does not respond."""
        try:
            status = await self.unary(STATUS, pb.StatusRequest(), _TERM_CHECK_PERIOD)
        except grpc.aio.AioRpcError, Unavailable:
            return True
        return status.leader == 0 or status.raftTerm != (term or status.raftTerm)


class EtcdClient:
    """Sends each call to the first endpoint that responds. Use and close it in one event loop."""

    def __init__(self, endpoints: Sequence[str], tls: TLS | None = None, timeout: float = 5.0) -> None:
        """`endpoints` are the members' host:port addresses, with this manager's own member first. `timeout` limits each
        call, including failover. The members' certificates must have etcd's fixed server name; the server name in `tls`
        is ignored."""
        if not endpoints:
            raise Invalid("no etcd endpoint was given")
        self._tls = tls
        self.timeout = timeout
        self._addresses = tuple(endpoints)
        self._endpoints: list[_Endpoint] = []
        self._closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def endpoints(self) -> tuple[str, ...]:
        return self._addresses

    @property
    def closed(self) -> bool:
        return self._closed

    async def configure(self, endpoints: Sequence[str] | None = None, tls: TLS | None = None) -> None:
        """Switch the client to other etcd `endpoints` or another `tls` certificate; None leaves that setting unchanged.
        On connections that are closed as a result, calls in progress get one second to finish, and watches resume on
        another connection."""
        same_tls = tls is None or tls == self._tls
        self._tls = tls if tls is not None else self._tls
        self._addresses = tuple(endpoints) if endpoints is not None else self._addresses
        kept = {e.address: e for e in self._endpoints} if same_tls else {}
        old, self._endpoints = self._endpoints, []
        if old:
            self._endpoints = [kept.get(a) or _Endpoint(a, self._tls) for a in self._addresses]
        for endpoint in old:
            if endpoint not in self._endpoints:
                await endpoint.close(grace=1.0)

    async def close(self) -> None:
        self._closed = True
        endpoints, self._endpoints = self._endpoints, []
        for endpoint in endpoints:
            await endpoint.close()

    def _all(self) -> list[_Endpoint]:
        if self._closed:
            raise Unavailable("the connection to etcd is closed")
        if not self._endpoints:
            self._endpoints = [_Endpoint(address, self._tls) for address in self._addresses]
        return self._endpoints

    async def _pick(self, timeout: float) -> _Endpoint:
        """Return the first connected endpoint, trying recently failed ones last. Raises Unavailable if none is
        connected."""
        now = asyncio.get_running_loop().time()
        endpoints = self._all()
        ready = [e for e in endpoints if e.ready()]
        for endpoint in ready:
            if endpoint.avoid_until <= now:
                return endpoint
        fresh = [e for e in endpoints if e.avoid_until <= now and e not in ready]
        # Give a healthy but unconnected endpoint a moment before falling back to one that failed recently.
        found = await _first_connected(fresh, min(timeout, 0.3) if ready else timeout) if fresh else None
        if found is None and ready:
            found = min(ready, key=lambda e: e.avoid_until)
        if found is None:
            found = await _first_connected(endpoints, timeout - (asyncio.get_running_loop().time() - now))
        if found is None:
            raise Unavailable(f"no etcd member can be reached at {', '.join(self._addresses)}")
        return found

    async def call[RequestT: Message, ResponseT: Message](
        self,
        call: Call[RequestT, ResponseT],
        request: RequestT,
        *,
        repeatable: bool = False,
        timeout: float | None = None,
        attempt: float = ATTEMPT_TIMEOUT,
    ) -> ResponseT:
        """Send a request to etcd and return the response. etcd's errors are raised as pyswarm's exceptions.

        A request that is safe to repeat (`repeatable`) is sent to the next endpoint if it fails or gets no response in
        `attempt` seconds. Any other request is resent only if etcd rejected it without processing it."""

        def send(endpoint: _Endpoint, left: float) -> Awaitable[ResponseT]:
            if repeatable:
                return endpoint.unary(call, request, min(left, attempt))
            if self.one_member():  # it cannot lose its leader, but a slow disk can silence it
                return endpoint.unary(call, request, left)
            return endpoint.write(call, request, left)

        return await self._send_with_failover(send, repeatable, timeout)

    def one_member(self) -> bool:
        return len(self._addresses) == 1

    async def read(self, request: pb.RangeRequest) -> pb.RangeResponse:
        """Read the store's latest state, even after member failures.

        After a pause or a leader change, etcd before 3.4.42 and 3.5.28 may return stale data for a linearizable read
        (etcd issue 20418). If there are several members, this method therefore first sends a member a request that goes
        through the Raft log. Once that member has responded, it is up to date, and the data is read from it."""
        if self.one_member():
            return await self.call(RANGE, request, repeatable=True)
        applied = pb.RangeRequest()
        applied.CopyFrom(request)
        applied.serializable = True

        async def ask(endpoint: _Endpoint, left: float) -> pb.RangeResponse:
            # This is the only read-only request that goes through the Raft log.
            await endpoint.unary(ALARM, pb.AlarmRequest(), min(left, ATTEMPT_TIMEOUT))
            return await endpoint.unary(RANGE, applied, min(left, ATTEMPT_TIMEOUT))

        return await self._send_with_failover(ask, True, None)

    async def _send_with_failover[T](
        self, send: Callable[[_Endpoint, float], Awaitable[T]], repeatable: bool, timeout: float | None
    ) -> T:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + (self.timeout if timeout is None else timeout)
        last: PyswarmError | None = None
        while (left := deadline - loop.time()) > 0:
            try:
                endpoint = await self._pick(left)
            except Unavailable as error:
                raise last or error from None
            left = max(deadline - loop.time(), 0.01)
            try:
                return await send(endpoint, left)
            except grpc.aio.AioRpcError as error:
                last = translate(error, endpoint.address)
                if not isinstance(last, Unavailable):
                    raise last from None
                endpoint.failed()
                if not repeatable and (error.details() or "") not in _REFUSED:
                    raise last from None
            except Unavailable as error:
                last = error
                endpoint.failed()
                if not repeatable:
                    raise
            await asyncio.sleep(0.05)
        raise last or Unavailable(f"no answer from etcd in time ({', '.join(self._addresses)})")

    async def call_member[RequestT: Message, ResponseT: Message](
        self, address: str, call: Call[RequestT, ResponseT], request: RequestT, timeout: float = 2.0
    ) -> ResponseT:
        """Send a request to the etcd member at `address`, for example to get its status or defragment it. The member
        does not have to be among this client's configured endpoints."""
        known = next((e for e in self._all() if e.address == address), None)
        endpoint = known or _Endpoint(address, self._tls)
        try:
            return await endpoint.unary(call, request, timeout)
        except grpc.aio.AioRpcError as error:
            raise translate(error, address) from None
        finally:
            if known is None:
                await endpoint.close()

    async def status(self, address: str, timeout: float = 2.0) -> pb.StatusResponse | None:
        """Return one member's status, or None if it does not respond."""
        with suppress(Unavailable):
            return await self.call_member(address, STATUS, pb.StatusRequest(), timeout)
        return None

    async def ping_members(self) -> None:
        await asyncio.gather(*map(self.status, self._addresses))

    async def has_leader(self, address: str) -> bool:
        """Return whether the member knows a leader."""
        status = await self.status(address)
        return status is not None and bool(status.leader)

    def keep_alive(self, lease: int, ttl: float, requested_at: float, lost: Callable[[], None]) -> Renewals:
        """Start a thread that keeps renewing an etcd lease of `ttl` seconds. The caller must close the returned object
        to stop the thread.

        `requested_at` is the monotonic time at which the lease was requested. `lost` is called if the lease no longer
        exists or could not be renewed in time.
        """
        return Renewals(
            lease, ttl, requested_at, partial(self._connected, ttl / 6), LEASE_KEEP_ALIVE.path, lost
        )

    def _connected(self, timeout: float, attempt: int) -> grpc.Channel:
        """Open a synchronous gRPC channel to one etcd endpoint. Successive values of `attempt` cycle through the
        currently configured endpoints."""
        address = self._addresses[attempt % len(self._addresses)]
        if self._tls is None:
            return grpc.insecure_channel(address, options=_options(address, timeout))
        credentials = grpc.ssl_channel_credentials(self._tls.ca, self._tls.key, self._tls.cert)
        return grpc.secure_channel(address, credentials, options=_options(address, timeout))

    async def watch(
        self, key: bytes, range_end: bytes, start: int
    ) -> AsyncGenerator[tuple[int, list[pb.Event]]]:
        """Yield (revision, its events) for every revision from `start` on, resuming after failures.

        Raises Compacted if `start` or the resume point was compacted, or if the members now belong to another cluster
        (a restored backup)."""
        cluster = 0
        delay = 0.0
        while True:
            try:
                endpoint = await self._pick(self.timeout)
            except Unavailable:
                if self.closed:
                    raise
                continue
            try:
                async with aclosing(_watch_once(endpoint, key, range_end, start)) as responses:
                    async for response in responses:
                        delay = 0.0
                        if response.header.cluster_id != (cluster or response.header.cluster_id):
                            raise Compacted(
                                "etcd's data was replaced, for example by a restored backup, while this "
                                "manager was watching it"
                            )
                        cluster = response.header.cluster_id
                        if not response.events and not response.created:
                            # A progress notification: the watch has seen everything up to this revision.
                            start = max(start, response.header.revision + 1)
                        for revision, events in _by_revision(response.events):
                            if revision >= start:
                                start = revision + 1
                                yield revision, events
            except Unavailable:
                endpoint.failed()
            await asyncio.sleep(delay)
            delay = min(max(0.05, delay * 2), 1.0)


async def _first_connected(endpoints: Sequence[_Endpoint], timeout: float) -> _Endpoint | None:
    """Return the first endpoint to connect (the earliest in the list if several do), or None on a timeout."""
    usable = [each for each in endpoints if not each.closed]
    if not usable:
        return None
    async with run_concurrently(*(each.channel.channel_ready() for each in usable)) as waits:
        await until_first(*waits, timeout=max(timeout, 0))
        pairs = zip(usable, waits, strict=True)
        return next((each for each, wait in pairs if wait.done() and wait.exception() is None), None)


def _by_revision(events: Sequence[pb.Event]) -> list[tuple[int, list[pb.Event]]]:
    """Group ordered events by revision."""
    groups: list[tuple[int, list[pb.Event]]] = []
    for event in events:
        revision = event.kv.mod_revision
        if not groups or groups[-1][0] != revision:
            groups.append((revision, []))
        groups[-1][1].append(event)
    return groups


async def _watch_once(
    endpoint: _Endpoint, key: bytes, range_end: bytes, start: int
) -> AsyncGenerator[pb.WatchResponse]:
    """Yield the responses of one watch on one endpoint, with fragments reassembled. Raises Compacted or Unavailable."""
    endpoint.check_open()
    method = endpoint.channel.stream_stream(
        WATCH.path,
        request_serializer=pb.WatchRequest.SerializeToString,
        response_deserializer=pb.WatchResponse.FromString,
    )
    create = pb.WatchCreateRequest(
        key=key, range_end=range_end, start_revision=start, progress_notify=True, fragment=True
    )
    call = method(None, metadata=_METADATA)
    assembled: pb.WatchResponse | None = None
    try:
        await _await_response(call.write(pb.WatchRequest(create_request=create)))
        while True:
            response = await _await_response(call.read())
            if not isinstance(response, pb.WatchResponse):
                raise Unavailable(f"etcd at {endpoint.address} ended the watch")
            if response.canceled:
                if response.compact_revision:
                    raise Compacted(
                        "the watch cannot resume: etcd has compacted its history before revision "
                        f"{response.compact_revision}"
                    )
                raise Unavailable(f"etcd at {endpoint.address} ended the watch: {response.cancel_reason}")
            if assembled is None:
                assembled = response
            else:
                assembled.events.extend(response.events)
            if not response.fragment:
                yield assembled
                assembled = None
    except grpc.aio.AioRpcError as error:
        raise translate(error, endpoint.address) from None
    except asyncio.InvalidStateError:
        raise Unavailable(f"etcd at {endpoint.address} ended the watch") from None
    finally:
        call.cancel()
