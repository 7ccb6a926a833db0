"""The agent's connection to the managers, as its components see it.

The agent creates it first, and it outlives every session. `node_agent.session` finds the leader and lends its channel
to the connection. Between two sessions, the calls raise Unavailable."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Sequence
from contextlib import aclosing, contextmanager

from pyswarm.api import (
    Empty,
    FetchBundleRequest,
    FetchBundleResponse,
    FetchImageRequest,
    HeartbeatRequest,
    IssueResponse,
    RenewRequest,
    SocketPiece,
    methods,
)
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.compression import unpack
from pyswarm.transport.rpc import Stub


class ManagerConnection:
    """Calls the manager with which this node has a session."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._current: tuple[Stub, Stub, str] | None = None
        """The stubs for control and for bulk data, and the session id, while a session is open."""
        self._reconnect = asyncio.Event()
        self.reconnect_reason = ""
        """The reason for a requested reconnect, or "". A requested session starts without backoff."""
        self.clock_offset = 0.0
        """The seconds by which this machine's clock is ahead of the manager's (negative if it is behind), measured at
        the last periodic heartbeat.

        The heartbeat's round-trip time makes the measurement uncertain, so this is the possible value that is closest
        to zero.
        """

    # ------------------------------------------------------------------------------ for the session

    @contextmanager
    def opened(self, stub: Stub, bulk: Stub, session_id: str) -> Generator[None]:
        """Send all calls through this session for the duration of the block."""
        self._current = (stub, bulk, session_id)
        try:
            yield
        finally:
            self._current = None

    async def fail_on_reconnect(self) -> None:
        """Wait until `reconnect` has been called, and then raise Unavailable with its reason."""
        await self._reconnect.wait()
        raise Unavailable(self.reconnect_reason)

    def clear_reconnect(self) -> None:
        """Forget a requested reconnect, because a new session is about to be opened."""
        self.reconnect_reason = ""
        self._reconnect.clear()

    async def periodic_heartbeat(self, timeout: float) -> float:
        """Send a heartbeat, measure `clock_offset`, and return the seconds until the next heartbeat is due."""
        stub, session = self._session()
        sent = self._clock.now()
        response = await stub.unary(methods.HEARTBEAT, HeartbeatRequest(session_id=session), timeout=timeout)
        # The manager read its clock between the request and the response.
        self.clock_offset = min(max(response.now, sent), self._clock.now()) - response.now
        return response.period

    async def leave(self) -> None:
        """Tell the manager that nothing runs on this node any more."""
        stub, _ = self._session()
        await stub.unary(methods.LEAVE, Empty())

    # ------------------------------------------------------------------------------ for the agent's components

    def reconnect(self, reason: str = "this node's role or certificate has changed") -> None:
        """End the session that is open or being opened, and with it all its streams, and begin a new one."""
        self.reconnect_reason = reason
        self._reconnect.set()

    async def heartbeat(self, *, restarting: bool = False) -> bool:
        """Send an extra heartbeat, and return whether a manager answered. `restarting` asks the managers to keep this
        node's tasks while the agent is away."""
        try:
            stub, session = self._session()
            await stub.unary(methods.HEARTBEAT, HeartbeatRequest(session_id=session, restarting=restarting))
        except PyswarmError:
            return False
        return True

    async def renew(self, csr: str) -> IssueResponse:
        """Request a new node certificate. It is issued for the node's desired role, manager or worker."""
        stub, _ = self._session()
        return await stub.unary(methods.RENEW, RenewRequest(csr=csr))

    async def fetch_bundle(self, bundle: str, chunks: Sequence[str]) -> FetchBundleResponse:
        """Fetch a bundle's manifest, or some of its chunks."""
        stub, _ = self._session(bulk=True)
        request = FetchBundleRequest(bundle=bundle, chunks=tuple(chunks))
        return await stub.unary(methods.FETCH_BUNDLE, request, timeout=120)

    async def fetch_image(
        self, reference: str, have: Sequence[str] = (), token: str = ""
    ) -> AsyncGenerator[tuple[str, bytes]]:
        """Stream an image from another node, as (file name, chunk) pairs. Raises NotFound if no node has it."""
        stub, session = self._session(bulk=True)
        request = FetchImageRequest(session_id=session, reference=reference, have=tuple(have), token=token)
        pieces = stub.stream(methods.FETCH_IMAGE, request)
        async with aclosing(pieces):
            async for piece in pieces:
                yield unpack(piece.file, piece.data)

    async def docker_socket(self, pieces: AsyncIterator[bytes], task_id: str) -> AsyncGenerator[bytes]:
        """Relay one connection to the managers' Engine API socket. Raises PermissionDenied if this node may not use
        it."""
        stub, _ = self._session(bulk=True)
        requests = (SocketPiece(data=data, task_id=task_id) async for data in pieces)
        answers = stub.duplex(methods.DOCKER_SOCKET, requests)
        async with aclosing(answers):
            async for piece in answers:
                yield piece.data

    def _session(self, *, bulk: bool = False) -> tuple[Stub, str]:
        if self._current is None:
            raise Unavailable("this node is not connected to a manager")
        control_stub, bulk_stub, session_id = self._current
        return bulk_stub if bulk else control_stub, session_id
