"""Runs on every manager, and routes calls to the gRPC services that only the leader implements.

On the leader, a call goes to the local handler, and streams end when leadership is lost. On another manager, a user's
call is forwarded to the leader, so that any manager can answer any command. A node's agent, which is identified by its
certificate, is told to connect to the leader instead. During an election, calls wait a few seconds for the result."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import replace

from manager import query
from manager.core.manager_info import ManagerInfo
from manager.raft.liveness import ProbeResult, probe
from manager.store import NOT_LEADING, Deposed
from pyswarm.api import GetRequest, InfoResponse, ListRequest, NodeCommand
from pyswarm.api.methods import AnyMethod, Duplex, ServerStream, Unary
from pyswarm.errors import Outage, Unavailable
from pyswarm.host import interpreter
from pyswarm.plumbing.concurrency import Background, run_concurrently, until_cut, until_first, within
from pyswarm.transport.leader_search import turn_to
from pyswarm.transport.rpc import Peer, Servicer, Stub

ELECTION_WAIT = 5.0
"""Seconds that a call waits for a leader to be elected."""
NO_LEADER = (
    "the managers have no leader: more than half of them must be up and reach each other; if the others are "
    "permanently lost, run `pyswarm init --force-new-cluster` on a remaining manager"
)
LEADER_CHANGING = "the managers are changing their leader: try again"
LEADER_GONE = (
    "the leader was lost before it responded, so the request may or may not have been applied: check, and "
    "retry if necessary"
)
FORWARD_TIMEOUT = 300.0
FORWARDED_SERVICES = frozenset({"CA", "Raft"})
"""The gRPC services whose calls from nodes are forwarded to the leader, with the caller's identity, instead of being
redirected."""


class _LeaderChanged(Outage):
    """Leadership moved to another manager during the call."""


class LeaderProxy:
    """Routes the calls of one gRPC service to the leader. If this manager is the leader, a local handler serves the
    call. Otherwise the call is forwarded.

    Call `leader_is_self` or `resigned` when this process gains or loses leadership. Call `leader_is` when another
    manager becomes the leader. These calls may come in any order."""

    def __init__(
        self,
        connect: Callable[[str], Stub] | None,
        info: ManagerInfo | None = None,
        etcd_failure: Callable[[], str] = str,
    ) -> None:
        """Create the proxy. `connect` opens a connection to the leader; without it, callers are redirected.

        `info` describes this manager. The proxy uses it to rewrite forwarded requests and their responses, so that
        "this node" still means this manager rather than the leader.

        The callback `etcd_failure` returns why this manager cannot take part in Raft, or ""."""
        self._connect = connect
        self._etcd_failure = etcd_failure
        self._info = info
        self._handler: Servicer | None = None
        self._streams: set[asyncio.Task[None]] = set()
        self._forwarded_streams: set[asyncio.Task[None]] = set()
        """The streams that are being forwarded from the leader."""
        self._moved = asyncio.Event()
        """Set when the manager that calls were forwarded to stops being the leader."""
        self._gone = asyncio.Event()
        """Set when this process stops being the leader."""
        self._closing = Background()
        self._stub: Stub | None = None
        self._address: str | None = None
        self._known = asyncio.Event()

    def leader_is_self(self, handler: Servicer) -> None:
        """Record that this process is the leader, and serve calls with `handler`."""
        self._handler = handler
        self._settle()

    def resigned(self) -> None:
        """Record that this process is not the leader, and cancel the streaming calls that it was serving as the
        leader."""
        self._handler = None
        self._gone.set()
        self._gone = asyncio.Event()
        for stream in self._streams:
            stream.cancel()
        self._settle()

    def leader_is(self, address: str | None) -> None:
        """Record the API address (host:port) of another manager that won the election, or None if no other leader is
        known."""
        if address != self._address:
            self._abort_forwarded()
            self._address = address
            self._stub = self._connect(address) if address is not None and self._connect is not None else None
        self._settle()

    def reconnect(self) -> None:
        """Reconnect to the leader after this manager's certificate was renewed. The old connection stays open for a
        while, so that calls in progress can finish."""
        if self._stub is None or self._address is None or self._connect is None:
            return
        self._close(self._stub, FORWARD_TIMEOUT)
        self._stub = self._connect(self._address)

    def _close(self, stub: Stub, grace: float | None = None) -> None:
        self._closing.start(stub.close(grace), "close the connection to another manager")

    def _abort_forwarded(self) -> None:
        """Abort the calls that were forwarded to the previous leader, which may be unreachable."""
        self._moved.set()
        self._moved = asyncio.Event()
        for stream in self._forwarded_streams:
            stream.cancel()
        if self._stub is not None:
            self._close(self._stub)

    def _settle(self) -> None:
        if self._handler is None and self._address is None:
            self._known.clear()
        else:
            self._known.set()

    async def _target(self, method: AnyMethod, peer: Peer) -> Servicer | None:
        """Return the object that handles the call if this manager is the leader. Returns None if the call must be
        forwarded to the leader."""
        if not self._known.is_set():
            await within(ELECTION_WAIT, self._known.wait())
        if self._handler is not None:
            return self._handler
        if self._address is None:
            raise Outage(self._explain_no_leader())
        if peer.forwarded:
            raise Outage(LEADER_CHANGING)
        if self._stub is None or not forwardable(method):
            raise turn_to(self._address)
        return None

    def _explain_no_leader(self) -> str:
        """Name this manager's own failure if it has one, because a new cluster would not cure that."""
        failure = self._etcd_failure()
        return f"the managers have no leader (this manager: {failure})" if failure else NO_LEADER

    def _with_etcd_failure(self, error: Unavailable) -> Unavailable:
        """If this manager's etcd has failed recently, return `error` with that failure appended, as its probable cause.
        Otherwise return `error` unchanged."""
        failure = self._etcd_failure()
        return Outage(f"{error} (this manager: {failure})") if failure else error

    async def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> ResponseT:
        while True:
            handler = await self._target(method, peer)
            address, moved = self._address, self._moved
            try:
                if handler is not None:
                    return await handler.unary(method, request, peer)
                return self._with_own_info(await self._forward(method, self._resolve_self(request), peer))
            except Unavailable as error:
                leader_changed = isinstance(error, _LeaderChanged | Deposed)
                if leader_changed and method.may_repeat(request) and not peer.forwarded:
                    await self._wait_unregistered(handler)
                elif leader_changed or handler is not None:
                    raise self._with_etcd_failure(error) from None
                elif await asyncio.to_thread(probe, address or "") is ProbeResult.ANSWERED:
                    raise
                elif not method.may_repeat(request) or not await within(ELECTION_WAIT, moved.wait()):
                    raise Outage(
                        f"the last leader, manager {address}, is unreachable ({error}): {self._explain_no_leader()}"
                    ) from None

    async def _wait_unregistered(self, handler: Servicer | None) -> None:
        """Wait briefly until `handler` is no longer registered with this proxy. Call this when the handler has just
        reported that this manager lost leadership."""
        if handler is not None and self._handler is handler:
            await within(ELECTION_WAIT, self._gone.wait())

    async def _forward[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> ResponseT:
        """Forward a call to the leader and return the response. Raises _LeaderChanged if the leader changes before the
        response arrives."""
        assert self._stub is not None
        pending = self._stub.unary(method, request, timeout=FORWARD_TIMEOUT, origin=peer)
        async with run_concurrently(pending, self._moved.wait()) as (answer, moved):
            await until_first(answer, moved)
            if moved.done() or answer.cancelled():
                raise _LeaderChanged(LEADER_GONE)
            return answer.result()

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        return self._route_stream(
            method,
            peer,
            lambda handler: handler.stream(method, request, peer),
            lambda stub: stub.stream(method, request, origin=peer),
        )

    def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT], peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        return self._route_stream(
            method,
            peer,
            lambda handler: handler.duplex(method, requests, peer),
            lambda stub: stub.duplex(method, self._resolve_self_in_all(requests), origin=peer),
        )

    async def _route_stream[ResponseT](
        self,
        method: AnyMethod,
        peer: Peer,
        serve: Callable[[Servicer], AsyncGenerator[ResponseT]],
        forward: Callable[[Stub], AsyncGenerator[ResponseT]],
    ) -> AsyncGenerator[ResponseT]:
        """Yield the messages of the local or the forwarded stream, until the leader changes."""
        handler = await self._target(method, peer)
        if handler is not None:
            stream = until_cut(serve(handler), self._streams, lambda: Outage(NOT_LEADING))
        else:
            assert self._stub is not None
            stream = until_cut(forward(self._stub), self._forwarded_streams, lambda: Outage(LEADER_CHANGING))
        async with contextlib.aclosing(stream) as messages:
            async for message in messages:
                yield message

    # ----------------------------------------------------------------------------- references to this manager

    def _resolve_self[RequestT](self, request: RequestT) -> RequestT:
        """Replace references to "this node" in a request with this manager's id, so that forwarding does not change
        their meaning."""
        if self._info is None:
            return request
        match request:
            case GetRequest(kind="node", ref="self"):
                return replace(request, ref=self._info.node_id)
            case ListRequest():
                return replace(request, filters=query.resolve_self(request.filters, self._info.node_id))
            case NodeCommand(node="") if request.verb:
                return replace(request, node=self._info.node_id)
            case _:
                return request

    async def _resolve_self_in_all[RequestT](
        self, requests: AsyncIterator[RequestT]
    ) -> AsyncIterator[RequestT]:
        async for request in requests:
            yield self._resolve_self(request)

    def _with_own_info[ResponseT](self, answer: ResponseT) -> ResponseT:
        """Rewrite the leader's InfoResponse to describe this manager."""
        info = self._info
        if info is None or not isinstance(answer, InfoResponse):
            return answer
        return replace(
            answer,
            node_id=info.node_id,
            node_addr=info.node_addr,
            is_leader=False,
            version=info.version,
            raft_version=info.raft_version(),
            python_version=interpreter.PYTHON_VERSION,
            openssl_version=interpreter.OPENSSL_VERSION,
            state_dir=info.state_dir,
            run_dir=info.run_dir,
        )


def forwardable(method: AnyMethod) -> bool:
    """Return whether a call may be forwarded: user requests, and CA and Raft calls (which carry the caller's identity).
    Agents must connect to the leader directly."""
    return method.service in FORWARDED_SERVICES or bool(method.roles & {"admin", "anyone"})
