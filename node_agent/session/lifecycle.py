"""Keeps the agent registered with a manager: finds the leader, opens a session, and runs the session's streams.

A session is one TaskGroup. If any part fails, the whole session ends, and a new one starts with any reachable manager
after a backoff of 100 ms to 8 s. Containers are not affected: the worker keeps its assignments and pending reports
while the managers are unreachable. Bulk data has a second connection, so that no heartbeat waits behind it."""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from typing import Protocol

from node_agent.manager_connection import ManagerConnection
from node_agent.report_stream import ReportStream, send_reports
from node_agent.session.requests import RequestServer
from node_agent.session.tasks import TaskSync
from pyswarm.api import SessionMessage, SessionRequest, methods
from pyswarm.errors import Cloned, Contested, NotAdmitted, PyswarmError, Removed, Taken, Unavailable
from pyswarm.host.telemetry import leaves
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import Clock, in_step
from pyswarm.plumbing.concurrency import within
from pyswarm.transport.leader_search import LeaderSearch
from pyswarm.transport.rpc import TLS, Stub, channel

log = logging.getLogger(__name__)

BACKOFF_MIN, BACKOFF_MAX = 0.1, 8.0
MIN_STABLE_SESSION = 1.0
"""Seconds that a session must last to count as stable. When a stable session ends, the agent immediately searches
for the leader again. When a shorter one ends, the agent backs off first.
"""
RPC_TIMEOUT = 15.0
HEARTBEAT_TIMEOUT = 5.0
"""Seconds after which a heartbeat ends the session. Eight round trips are added, for retransmissions."""
SHUTDOWN_ACK_TIMEOUT = 3.0
"""Seconds that a node which is shutting down waits for a manager's acknowledgement."""
MANAGER_TIMEOUT = 10.0
"""Seconds to wait for a manager's first response before trying the next manager."""


@dataclass(frozen=True, slots=True)
class Registration:
    """What the node needs to register with one manager."""

    endpoints: Sequence[str]
    """The addresses at which that manager may answer."""
    tls: TLS
    request: SessionRequest


class RegistrationSource(Protocol):
    """Says where this node registers, and with what."""

    def saved_managers(self) -> Sequence[str]:
        """Return the managers to try until one of them sends the current list."""
        ...

    def local_manager(self) -> str:
        """Return the API address of the manager on this node, or "" on a worker."""
        ...

    async def prepare(self, manager: str) -> Registration: ...


class SessionListener(Protocol):
    """Is told what happens in the sessions. No method may block."""

    def registered(self, manager: str) -> None: ...

    def disconnected(self) -> None:
        """A session, or an attempt to open one, has ended."""

    def refused(self, reason: PyswarmError) -> None:
        """No manager has accepted the registration."""

    def manager_responded(self) -> None:
        """A manager has accepted the registration or answered a periodic heartbeat."""

    def managers_changed(self, managers: Sequence[str]) -> None: ...

    def received(self, message: SessionMessage) -> None:
        """The manager has sent this node's record or the cluster's settings."""


class Session:
    """Keeps this node registered with one of the managers until the node leaves the cluster."""

    def __init__(
        self,
        connection: ManagerConnection,
        *,
        registration: RegistrationSource,
        listener: SessionListener,
        tasks: TaskSync,
        requests: RequestServer,
        reports: Sequence[ReportStream],
        clock: Clock,
    ) -> None:
        self._connection = connection
        self._registration = registration
        self._listener = listener
        self._tasks = tasks
        self._requests = requests
        self._reports = reports
        self._clock = clock
        self._managers = list(registration.saved_managers())
        self._accepted_at: float | None = None
        """The monotonic time at which the most recently tried manager accepted this node, or None if it refused."""
        self._shutting_down = False
        self._shutdown_acknowledged = asyncio.Event()
        """Set once a manager has acknowledged that this machine is shutting down."""
        self._has_left = False
        """Whether the node has told the managers that nothing runs on it, so that no new session may start."""
        self._period = 1.0
        self._random = random.Random()

    async def run(self) -> None:
        try:
            await self._stay_connected()
        finally:
            await self._requests.end()

    async def announce_restart(self) -> None:
        """Tell the managers that the agent is about to exit, but that its containers will keep running."""
        await within(SHUTDOWN_ACK_TIMEOUT, self._connection.heartbeat(restarting=True))

    async def announce_shutdown(self) -> None:
        """Notify the managers that this machine is shutting down, and wait for their response or a timeout."""
        self._shutting_down = True
        self._connection.reconnect("this machine is shutting down")
        await within(SHUTDOWN_ACK_TIMEOUT, self._shutdown_acknowledged.wait())

    async def leave(self) -> None:
        """Send the pending status reports, notify the managers that nothing runs on this node any more, and
        make `run` return.
        """
        await within(SHUTDOWN_ACK_TIMEOUT, self._tasks.confirmed())
        self._has_left = True
        with suppress(PyswarmError):
            await self._connection.leave()
        self._connection.reconnect("this machine is shutting down")

    # ------------------------------------------------------------------------------ finding the leader

    async def _stay_connected(self) -> None:
        backoff = BACKOFF_MIN
        while not self._has_left:
            started = self._clock.monotonic()
            self._connection.clear_reconnect()
            reasons = await self._try_managers()
            if self._ended_on_request():
                backoff = BACKOFF_MIN
            elif reasons:
                self._listener.refused(next((why for why in reasons if isinstance(why, Removed)), reasons[0]))
            if self._clock.monotonic() - started > BACKOFF_MAX:
                backoff = BACKOFF_MIN
            await asyncio.sleep(backoff * self._random.uniform(0.5, 1.0))
            backoff = min(backoff * 2, BACKOFF_MAX)

    async def _try_managers(self) -> Sequence[PyswarmError]:
        """Run sessions until no manager is left to try, or a reconnect is requested. Returns the errors since the
        last stable session."""
        reasons: list[PyswarmError] = []
        search = LeaderSearch(self._candidate_addresses())
        for manager in search:
            self._accepted_at = None
            try:
                await self._connect(manager)
            except* PyswarmError as group:
                if self._was_stable():
                    search.lost(manager, self._candidate_addresses())
                    reasons.clear()
                reasons.append(_reason(group))
                search.refused(reasons[-1])
                level = logging.INFO if self._connection.reconnect_reason else logging.WARNING
                log.log(level, "session with manager %s ended: %s", manager, reasons[-1])
            if self._ended_on_request():
                break
            if reasons and isinstance(reasons[-1], (Cloned, Contested, NotAdmitted, Taken)):
                # The leader has answered, and a clone must not turn to its own copy of a manager.
                return reasons[-1:]
        return reasons

    def _was_stable(self) -> bool:
        accepted_at = self._accepted_at
        return accepted_at is not None and self._clock.monotonic() - accepted_at >= MIN_STABLE_SESSION

    def _ended_on_request(self) -> bool:
        return bool(self._connection.reconnect_reason) or self._has_left

    def _candidate_addresses(self) -> list[str]:
        """Return the manager addresses to try, in order: the list last received from the managers, then the manager
        on this node, if there is one.

        The local manager is added because the other managers may not know about it yet. Its loopback address is
        added too, because the machine may have lost its IP address temporarily.
        """
        local = self._registration.local_manager()
        return [*self._managers, *([local, hostport.with_host(local, "127.0.0.1")] if local else [])]

    # ------------------------------------------------------------------------------ one session

    async def _connect(self, manager: str) -> None:
        registration = await self._registration.prepare(manager)
        request = replace(registration.request, going_down=self._shutting_down)
        target = hostport.grpc_target(registration.endpoints)
        control, bulk = channel(target, tls=registration.tls), channel(target, tls=registration.tls)
        is_local = manager == request.api_addr
        try:
            stub = Stub(control, RPC_TIMEOUT)
            bulk_stub = stub if is_local else Stub(bulk, RPC_TIMEOUT)  # it connects on first use
            stream = stub.stream(methods.SESSION, request)
            async with aclosing(stream) as messages:
                first = await _first_message(manager, messages)
                self._receive(first)
                self._accepted_at = self._clock.monotonic()
                self._listener.manager_responded()
                log.info("registered with manager %s", manager)
                self._listener.registered(manager)
                if request.going_down:
                    self._shutdown_acknowledged.set()
                with self._connection.opened(stub, bulk_stub, first.session_id):
                    await self._serve(stub, bulk_stub, first, messages, is_local=is_local)
        finally:
            self._listener.disconnected()
            await control.close(None)
            await bulk.close(None)

    async def _serve(
        self,
        stub: Stub,
        bulk: Stub,
        first: SessionMessage,
        messages: AsyncIterator[SessionMessage],
        *,
        is_local: bool,
    ) -> None:
        self._tasks.resend_statuses()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._connection.fail_on_reconnect())
            group.create_task(self._watch_session(messages))
            group.create_task(self._send_heartbeats(is_local=is_local))
            group.create_task(self._tasks.apply_assignments(stub, first.session_id))
            for stream in (self._tasks.status_reports, *self._reports):
                group.create_task(send_reports(stub, stream(first)))
            group.create_task(self._requests.serve(stub, bulk, first.session_id))

    async def _watch_session(self, messages: AsyncIterator[SessionMessage]) -> None:
        async for message in messages:
            self._receive(message)
        raise Unavailable("the manager ended the session")

    def _receive(self, message: SessionMessage) -> None:
        self._period = message.heartbeat_period
        if message.managers and list(message.managers) != self._managers:
            self._managers = list(message.managers)
            self._listener.managers_changed(self._managers)
        self._listener.received(message)

    async def _send_heartbeats(self, *, is_local: bool) -> None:
        """Send heartbeats to the manager.

        If the manager is on this machine (`is_local`), the heartbeats are aligned with the manager's timers, so
        that an idle machine wakes up less often. Otherwise they get jitter, so that the nodes do not all send at
        the same time.
        """
        round_trip = 0.0
        while True:
            period = self._period
            await asyncio.sleep(in_step(period) if is_local else period * self._random.uniform(0.9, 1.0))
            sent, timeout = self._clock.monotonic(), min(HEARTBEAT_TIMEOUT + 8 * round_trip, RPC_TIMEOUT)
            self._period = await self._connection.periodic_heartbeat(timeout)
            round_trip = self._clock.monotonic() - sent
            self._listener.manager_responded()


async def _first_message(manager: str, messages: AsyncIterator[SessionMessage]) -> SessionMessage:
    try:
        async with asyncio.timeout(MANAGER_TIMEOUT):
            first = await anext(messages, None)
    except TimeoutError:
        raise Unavailable(f"manager {manager} did not answer in {MANAGER_TIMEOUT:.0f} s") from None
    if first is None:
        raise Unavailable(f"manager {manager} closed the session before sending its first message")
    return first


def _reason(group: BaseExceptionGroup[PyswarmError]) -> PyswarmError:
    """Return the first error of an exception group; the other errors are its consequences."""
    return next(error for error in leaves(group) if isinstance(error, PyswarmError))
