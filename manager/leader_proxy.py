"""Stands in front of the leader's services on every manager: hands calls to the leader's handlers.

On the leader itself a call goes to its handler, and a stream ends when the lead is lost. On another manager a
call that people make is forwarded to the leader, so that any manager answers any command; a node, whose
certificate says for whom it speaks, is told to turn to the leader itself. While an election goes on, calls wait
for its outcome for a few seconds.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import replace
from typing import Any, cast

from manager.control import query
from manager.control.service import ManagerInfo
from manager.raft.liveness import Sign, probe
from manager.store import NOT_LEADING, Deposed
from pyswarm.api import (
    METHODS,
    GetRequest,
    InfoResponse,
    ListRequest,
    Method,
    NodeCommand,
    RotateRequest,
    UnlockKeyRequest,
)
from pyswarm.concurrency import Background, run_concurrently, until_cut, until_first, within
from pyswarm.errors import Unavailable
from pyswarm.transport.leader_search import turn_to
from pyswarm.transport.rpc import Peer, Stub, snake

ELECTION_WAIT = 5.0
"""Seconds that a call waits for somebody to lead."""
NO_LEADER = (
    "the managers have no leader: more than half of them must be up and reach each other; "
    "if they are lost for good, run `pyswarm init --force-new-cluster` on one that is left"
)
LEADER_GONE = (
    "the leading manager was lost before it answered, so it is not known whether it did what was asked: look, and "
    "ask again"
)
FORWARD_TIMEOUT = 300.0
FOR_CALLER = frozenset({"CA", "Raft"})
"""Services for nodes whose calls are handed on all the same. The leader is told whose certificate it was."""
READS = frozenset({"Info", "List", "Get", "Stats", "Users", "GetRootCA"})
"""Methods that change nothing: asked again of the next leader when one is lost."""
LOOKS = (RotateRequest(), UnlockKeyRequest())
"""Requests that change nothing, of methods that may."""


class _Moved(Unavailable):
    """Another manager than the one that was asked leads now."""


class LeaderProxy:
    """One service's handler, whoever leads. Two facts decide, each told by whoever knows it, in any order:
    whether this process leads (`leader_is_self`, `resigned`), and which other manager won (`leader_is`)."""

    def __init__(
        self,
        service: str,
        connect: Callable[[str], Stub] | None,
        info: ManagerInfo | None = None,
        trouble: Callable[[], str] = str,
    ) -> None:
        """`info` of this manager stand in for the leader's where a call means the manager that is asked.
        `trouble` says what keeps this manager from taking part, "" for nothing."""
        self._connect = connect
        self._trouble = trouble
        self._info = info
        self._handler: object | None = None
        self._streams: set[asyncio.Task[None]] = set()
        self._handed: set[asyncio.Task[None]] = set()
        """Streams that another manager's are copied into."""
        self._moved = asyncio.Event()
        """Set when the leader that calls were handed to leads no more."""
        self._gone = asyncio.Event()
        """Set when this process leads no more."""
        self._closing = Background()
        self._stub: Stub | None = None
        self._address: str | None = None
        self._known = asyncio.Event()
        for method in METHODS:
            if method.service == service:
                make = self._streaming if method.server_stream else self._unary
                setattr(self, snake(method.name), make(method))

    def leader_is_self(self, handler: object) -> None:
        """This process leads, with `handler`."""
        self._handler = handler
        self._settle()

    def resigned(self) -> None:
        """This process does not lead (any more): streams of its handler end."""
        self._handler = None
        self._gone.set()
        self._gone = asyncio.Event()
        for stream in self._streams:
            stream.cancel()
        self._settle()

    def leader_is(self, address: str | None) -> None:
        """Another manager has won the election (host:port of its API); None: no other, or none is known."""
        if address != self._address:
            self._let_go()
            self._address = address
            self._stub = self._connect(address) if address is not None and self._connect is not None else None
        self._settle()

    def reconnect(self) -> None:
        """Connect to the other manager that leads anew, since this one's certificate was renewed. What was handed on
        has time to end."""
        if self._stub is None or self._address is None or self._connect is None:
            return
        self._close(self._stub, FORWARD_TIMEOUT)
        self._stub = self._connect(self._address)

    def _close(self, stub: Stub, grace: float | None = None) -> None:
        self._closing.start(stub.close(grace), "close the connection to another manager")

    def _let_go(self) -> None:
        """End what was handed to the former leader: it may be a machine that does not answer any more."""
        self._moved.set()
        self._moved = asyncio.Event()
        for stream in self._handed:
            stream.cancel()
        if self._stub is not None:
            self._close(self._stub)

    def _settle(self) -> None:
        if self._handler is None and self._address is None:
            self._known.clear()
        else:
            self._known.set()

    async def _target(self, method: Method, peer: Peer) -> object | None:
        """The local handler, or None when the call is to be forwarded."""
        if not self._known.is_set():
            await within(ELECTION_WAIT, self._known.wait())
        if self._handler is not None:
            return self._handler
        if self._address is None:
            trouble = self._trouble()
            raise Unavailable(f"{NO_LEADER} (this manager: {trouble})" if trouble else NO_LEADER)
        if peer.forwarded:
            raise Unavailable("the managers are just changing their leader: ask again")
        if self._stub is None or not forwardable(method):
            raise turn_to(self._address)
        return None

    def _unary(self, method: Method) -> Callable[..., Any]:
        async def call(request: Any, peer: Peer) -> Any:
            while True:
                handler = await self._target(method, peer)
                address, moved = self._address, self._moved
                try:
                    if handler is not None:
                        return await getattr(handler, snake(method.name))(request, peer)
                    return self._signed(await self._hand_on(method, self._here(request), peer))
                except (_Moved, Deposed):
                    if not _reads(method, request) or peer.forwarded:
                        raise
                    await self._changed(handler)
                except Unavailable as error:
                    if handler is not None or await asyncio.to_thread(probe, address or "") is Sign.ANSWERED:
                        raise
                    if not _reads(method, request) or not await within(ELECTION_WAIT, moved.wait()):
                        raise Unavailable(
                            f"manager {address}, which led, does not answer ({error}): {NO_LEADER}"
                        ) from None

        return call

    async def _changed(self, handler: object | None) -> None:
        """Until `handler` is not the leader's any more, which it has just found out itself, or for a while."""
        if handler is not None and self._handler is handler:
            await within(ELECTION_WAIT, self._gone.wait())

    async def _hand_on(self, method: Method, request: object, peer: Peer) -> Any:
        """The leader's answer. Raises _Moved when it leads no more before it has answered."""
        assert self._stub is not None
        asked = self._stub.unary(_name(method), request, timeout=FORWARD_TIMEOUT, origin=peer)
        async with run_concurrently(asked, self._moved.wait()) as (answer, moved):
            await until_first(answer, moved)
            if moved.done() or answer.cancelled():
                raise _Moved(LEADER_GONE)
            return answer.result()

    def _streaming(self, method: Method) -> Callable[..., AsyncIterator[Any]]:
        async def call(request: Any, peer: Peer) -> AsyncGenerator[Any, None]:
            handler = await self._target(method, peer)
            if handler is not None:
                stream = until_cut(getattr(handler, snake(method.name))(request, peer), self._streams, _lost)
            elif method.client_stream:
                assert self._stub is not None
                theirs = self._stub.duplex(_name(method), self._all_here(request), origin=peer)
                stream = until_cut(theirs, self._handed, _lost)
            else:
                assert self._stub is not None
                theirs = self._stub.stream(_name(method), request, origin=peer)
                stream = until_cut(cast("AsyncGenerator[Any, None]", theirs), self._handed, _lost)
            async with contextlib.aclosing(stream) as messages:
                async for message in messages:
                    yield message

        return call

    # ------------------------------------------------------------------------------ the manager that is asked

    def _here(self, request: object) -> object:
        """A request whose words for the manager that is asked mean this one, wherever it is answered."""
        if self._info is None:
            return request
        match request:
            case GetRequest(kind="node", ref="self"):
                return replace(request, ref=self._info.node_id)
            case ListRequest():
                return replace(request, filters=query.here(request.filters, self._info.node_id))
            case NodeCommand(node="") if request.verb:
                return replace(request, node=self._info.node_id)
            case _:
                return request

    async def _all_here(self, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:
        async for request in requests:
            yield self._here(request)

    def _signed(self, answer: Any) -> Any:
        """The leader's answer, with this manager as the one that gives it."""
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
            state_dir=info.state_dir,
            run_dir=info.run_dir,
        )


def _lost() -> Unavailable:
    return Unavailable(NOT_LEADING)


def _reads(method: Method, request: object) -> bool:
    return method.name in READS or request in LOOKS


def forwardable(method: Method) -> bool:
    """Whether a call may be handed on: what people ask, and what is asked of the CA and of Raft (for which the
    caller's certificate goes along). Agents' sessions are with the leader itself."""
    return method.service in FOR_CALLER or bool(method.roles & {"admin", "anyone"})


def _name(method: Method) -> str:
    return f"{method.service}.{method.name}"
