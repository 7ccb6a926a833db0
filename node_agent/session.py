"""The agent's session with a manager: registration, heartbeats, assignments, status reports and stream requests.

A session is one TaskGroup on one connection. If any part fails, the whole session ends, and a new one starts with any
reachable manager after a backoff of 100 ms to 8 s. Containers are not affected: the worker keeps its assignments and
pending reports while the managers are unreachable."""

from __future__ import annotations

import asyncio
import logging
import random
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Protocol

from node_agent.manager_connection import ManagerConnection
from pyswarm import hostport
from pyswarm.api import (
    AnswerInput,
    AnswerMessage,
    AssignmentsRequest,
    Demand,
    ListenRequest,
    MachineStats,
    SessionMessage,
    SessionRequest,
    UpdateStatusRequest,
    methods,
)
from pyswarm.clock import Clock, in_step
from pyswarm.compatibility import Feature, supports
from pyswarm.concurrency import Background, run_isolated
from pyswarm.errors import Cloned, Contested, NotAdmitted, PyswarmError, Removed, Unavailable
from pyswarm.host.telemetry import leaves
from pyswarm.objects import (
    Assignments,
    ContainerStats,
    Node,
    NodeDescription,
    PathReport,
    ProxyReport,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
)
from pyswarm.transport.leader_search import LeaderSearch
from pyswarm.transport.rpc import TLS, Stub, channel

log = logging.getLogger(__name__)

BACKOFF_MIN, BACKOFF_MAX = 0.1, 8.0
MIN_STABLE_SESSION = 1.0
"""Seconds that a session must last to count as stable. When a stable session ends, the agent immediately searches
for the leader again. When a shorter one ends, the agent backs off first.
"""
STATUS_BATCH = 0.005
"""Seconds that a status report waits to be batched with others."""
INTERMEDIATE_BATCH = 0.1
"""Seconds for which the report of a task state before RUNNING is held back. Such states are only displayed, so the
delay is harmless.

Most tasks reach RUNNING within this time, so starting a task costs only one report, one store write and one update
of the nodes' network tables.
"""
STATS_PERIOD = 5.0
REPORT_RETRY_DELAY = 0.5
RPC_TIMEOUT = 5.0
SHUTDOWN_ACK_TIMEOUT = 3.0
"""Seconds that a node which is shutting down waits for a manager's acknowledgement."""
MANAGER_TIMEOUT = 10.0
"""Seconds to wait for a manager's first response before trying the next manager."""


class AssignmentHandler(Protocol):
    """The receiver of the tasks, secrets and network tables that the managers assign to this node.

    The worker implements it.
    """

    async def apply(self, assignments: Assignments) -> bool:
        """Apply the tasks and network data that the managers sent, and return whether the network data was applied
        successfully."""
        ...

    def statuses(self) -> Sequence[TaskStatusUpdate]:
        """Return the latest status of every task that the worker holds."""
        ...

    def running_tasks(self) -> Sequence[str]:
        """Return the ids of the tasks that are running and have not been told to stop."""
        ...


class RequestHandler(Protocol):
    """Serves the requests that managers send to this node (`Demand`): logs, exec and node commands."""

    def answer(self, demand: Demand, inputs: AsyncIterator[AnswerInput]) -> AsyncIterator[AnswerMessage]: ...


class Outbox:
    """Status reports that no manager has confirmed yet. Only the latest status of each task is kept."""

    def __init__(self) -> None:
        self._pending: dict[str, TaskStatus] = {}
        self._not_empty = asyncio.Event()
        self._urgent = asyncio.Event()
        """Set when a pending status report may require action from the managers, so that it is not delayed for long."""
        self._empty = asyncio.Event()
        self._empty.set()

    def put(self, update: TaskStatusUpdate) -> None:
        self._pending[update.task_id] = update.status
        self._not_empty.set()
        self._empty.clear()
        if update.status.state >= TaskState.RUNNING or update.status.started_at:
            self._urgent.set()

    async def batch(self) -> tuple[TaskStatusUpdate, ...]:
        """Wait for a report, allow a short time for more to arrive, and return all pending reports."""
        await self._not_empty.wait()
        await _wait_with_timeout(INTERMEDIATE_BATCH, self._urgent.wait())
        await asyncio.sleep(STATUS_BATCH)
        self._urgent.clear()
        return tuple(TaskStatusUpdate(task_id=id, status=status) for id, status in self._pending.items())

    def confirm(self, batch: Sequence[TaskStatusUpdate]) -> None:
        """Drop the reports that a manager has committed. Statuses that changed in the meantime stay pending."""
        for update in batch:
            if self._pending.get(update.task_id) is update.status:
                del self._pending[update.task_id]
        if not self._pending:
            self._not_empty.clear()
            self._empty.set()

    async def confirmed(self) -> None:
        """Wait until all reports are confirmed."""
        await self._empty.wait()


class Session:
    """Keeps this node registered with one of the managers until the node leaves the cluster."""

    def __init__(
        self,
        connection: ManagerConnection,
        *,
        worker: AssignmentHandler,
        request_handler: RequestHandler,
        outbox: Outbox,
        managers: Sequence[str],
        tls: Callable[[], TLS],
        describe: Callable[[], NodeDescription],
        stats: Callable[[], Awaitable[Sequence[ContainerStats]]],
        clock: Clock,
        addr: str,
        data_path_addr: str,
        remember_managers: Callable[[Sequence[str]], None],
        registered: Callable[[str], None] = lambda manager: None,
        on_node: Callable[[Node | None, str], None] = lambda node, roots: None,
        on_data_port: Callable[[int], None] = lambda port: None,
        manager_addresses: Callable[[], tuple[str, str]] = lambda: ("", ""),
        refused: Callable[[PyswarmError], None] = lambda reason: None,
        on_contact: Callable[[], None] = lambda: None,
        machine_stats: Callable[[], MachineStats | None] = lambda: None,
        refresh: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0),
        proxy_reports: Callable[[], AsyncIterator[ProxyReport]] | None = None,
        path_reports: Callable[[], AsyncIterator[PathReport]] | None = None,
        boot_id: str = "",
        moved_to: Callable[[], str] = lambda: "",
        is_clone: Callable[[], bool] = lambda: False,
        local_addrs: Callable[[], tuple[str, ...]] = lambda: (),
        remember_hosts: Callable[[Mapping[str, Sequence[str]]], None] = lambda hosts: None,
        endpoints_of: Callable[[str], Sequence[str]] = lambda manager: (manager,),
    ) -> None:
        """Set up the agent's session with the managers. The callbacks include:

        - `registered`: called with the manager's address when a session starts, and with "" when it ends.
        - `refused`: called with the reason when no manager accepted the registration.
        - `refresh`: awaited before `tls` and `describe` are called, to read the files that they need.
        - `on_contact`: called whenever a manager responds.
        - `on_node`: called with this node's record and the root CA certificates to trust, as they arrive.
        - `on_data_port`: called with the UDP port for overlay traffic between nodes.
        - `endpoints_of`: returns the addresses to try for a manager, which `remember_hosts` has received.
        - `manager_addresses`: returns the join and API addresses of the manager on this node."""
        self._connection = connection
        self._worker = worker
        self._request_handler = request_handler
        self._outbox = outbox
        self._managers = list(managers)
        self._refresh = refresh
        self._requests = Background()
        self._tls = tls
        self._describe = describe
        self._stats = stats
        self._machine_stats = machine_stats
        self._proxy_reports = proxy_reports
        self._path_reports = path_reports
        self._clock = clock
        self._addr = addr
        self._boot_id = boot_id
        self._moved_to = moved_to
        self._is_clone = is_clone
        self._local_addrs = local_addrs
        self._remember_hosts = remember_hosts
        self._endpoints_of = endpoints_of
        self._data_path_addr = data_path_addr
        self._remember_managers = remember_managers
        self._registered = registered
        self._on_node = on_node
        self._on_data_port = on_data_port
        self._manager_addresses = manager_addresses
        self._refused = refused
        self._on_contact = on_contact
        self._accepted_at: float | None = None
        """The monotonic time at which the most recently tried manager accepted this node, or None if it refused."""
        self._description_changed = asyncio.Event()
        self.reported: NodeDescription | None = None
        """The node description last reported in the current session."""
        self._shutting_down = False
        self._shutdown_acknowledged = asyncio.Event()
        """Set once a manager has acknowledged that this machine is shutting down."""
        self._shutdown_announced = False
        """Whether the node has told the managers that it is shutting down, so that no new session may start."""
        self._period = 1.0
        self._random = random.Random()

    async def run(self) -> None:
        try:
            await self._stay_connected()
        finally:
            await self._requests.end()

    async def _stay_connected(self) -> None:
        backoff = BACKOFF_MIN
        while not self._shutdown_announced:
            started = self._clock.monotonic()
            self._connection.clear_reconnect()
            reasons: list[PyswarmError] = []
            search = LeaderSearch(self._candidate_addresses())
            for manager in search:
                self._accepted_at = None
                try:
                    await run_isolated(self._connect(manager))
                except* PyswarmError as group:
                    if (
                        self._accepted_at is not None
                        and self._clock.monotonic() - self._accepted_at >= MIN_STABLE_SESSION
                    ):
                        search.lost(manager, self._candidate_addresses())
                        reasons.clear()
                    reasons.append(_reason(group))
                    search.refused(reasons[-1])
                    level = logging.INFO if self._connection.reconnect_reason else logging.WARNING
                    log.log(level, "session with manager %s ended: %s", manager, reasons[-1])
                if self._connection.reconnect_reason or self._shutdown_announced:
                    backoff, started = BACKOFF_MIN, self._clock.monotonic()
                    break
                if reasons and isinstance(reasons[-1], (Cloned, Contested, NotAdmitted)):
                    del reasons[:-1]
                    break  # the leader has answered, and a clone must not turn to its own copy of a manager
            if reasons and not self._connection.reconnect_reason and not self._shutdown_announced:
                self._refused(next((each for each in reasons if isinstance(each, Removed)), reasons[0]))
            if self._clock.monotonic() - started > BACKOFF_MAX:
                backoff = BACKOFF_MIN
            await asyncio.sleep(backoff * self._random.uniform(0.5, 1.0))
            backoff = min(backoff * 2, BACKOFF_MAX)

    def _candidate_addresses(self) -> list[str]:
        """Return the manager addresses to try, in order: the list last received from the managers, then the manager
        on this node, if there is one.

        The local manager is added because the other managers may not know about it yet. Its loopback address is
        added too, because the machine may have lost its IP address temporarily.
        """
        _, local_manager = self._manager_addresses()
        own_addresses = (
            [local_manager, hostport.with_host(local_manager, "127.0.0.1")] if local_manager else []
        )
        return [*self._managers, *own_addresses]

    async def _connect(self, manager: str) -> None:
        await self._refresh()
        connection = channel(hostport.grpc_target(self._endpoints_of(manager)), tls=self._tls())
        try:
            stub = Stub(connection, RPC_TIMEOUT)
            join_addr, api_addr = self._manager_addresses()
            self._description_changed.clear()
            request = SessionRequest(
                description=self._describe(),
                addr=self._addr,
                data_path_addr=self._data_path_addr,
                join_addr=join_addr,
                api_addr=api_addr,
                going_down=self._shutting_down,
                boot_id=self._boot_id,
                clone=self._is_clone(),
                moved_to=self._moved_to(),
                local_addrs=self._local_addrs(),
                running_tasks=tuple(self._worker.running_tasks()),
            )
            stream = stub.stream(methods.SESSION, request)
            async with aclosing(stream) as messages:
                first = await self._first_message(manager, messages)
                self._handle_session_message(first)
                self._accepted_at = self._clock.monotonic()
                self._on_contact()
                log.info("registered with manager %s", manager)
                self._registered(manager)
                self.reported = request.description
                if request.going_down:
                    self._shutdown_acknowledged.set()
                await self._serve(stub, first, messages, is_local=manager == api_addr)
        finally:
            self.reported = None
            self._registered("")
            await connection.close(None)

    async def _first_message(self, manager: str, messages: AsyncIterator[SessionMessage]) -> SessionMessage:
        try:
            async with asyncio.timeout(MANAGER_TIMEOUT):
                first = await anext(messages, None)
        except TimeoutError:
            raise Unavailable(f"manager {manager} did not answer in {MANAGER_TIMEOUT:.0f} s") from None
        if first is None:
            raise Unavailable(f"manager {manager} closed the session before sending its first message")
        return first

    def _handle_session_message(self, message: SessionMessage) -> None:
        self._period = message.heartbeat_period
        if message.managers and list(message.managers) != self._managers:
            self._managers = list(message.managers)
            self._remember_managers(self._managers)
        if message.manager_hosts:  # a 0.3.0 leader sends none
            self._remember_hosts(
                {manager.api: list(manager.hosts) for manager in message.manager_hosts if manager.hosts}
            )
        self._on_node(message.node, message.root_ca)
        self._on_data_port(message.data_path_port)

    def update_description(self) -> None:
        """Send the managers this node's current description. The session and its streams (exec, logs) continue."""
        self._description_changed.set()

    def reconnect(self, reason: str = "this node's role or certificate has changed") -> None:
        self._connection.reconnect(reason)

    async def announce_restart(self) -> None:
        """Tell the managers that the agent is about to exit, but that its containers will keep running."""
        await _wait_with_timeout(SHUTDOWN_ACK_TIMEOUT, self._connection.heartbeat(restarting=True))

    async def announce_shutdown(self) -> None:
        """Notify the managers that this machine is shutting down, and wait for their response or a timeout."""
        self._shutting_down = True
        self.reconnect("this machine is shutting down")
        await _wait_with_timeout(SHUTDOWN_ACK_TIMEOUT, self._shutdown_acknowledged.wait())

    async def leave(self) -> None:
        """Send the pending status reports, notify the managers that nothing runs on this node any more, and
        make `run` return.
        """
        await _wait_with_timeout(SHUTDOWN_ACK_TIMEOUT, self._outbox.confirmed())
        self._shutdown_announced = True
        with suppress(PyswarmError):
            await self._connection.leave()
        self.reconnect("this machine is shutting down")

    async def _serve(
        self,
        stub: Stub,
        first: SessionMessage,
        messages: AsyncIterator[SessionMessage],
        *,
        is_local: bool,
    ) -> None:
        for update in self._worker.statuses():
            self._outbox.put(update)
        session = first.session_id
        with self._connection.opened(stub, session):
            async with asyncio.TaskGroup() as group:
                group.create_task(self._connection.fail_on_reconnect())
                group.create_task(self._watch_session(messages))
                group.create_task(self._send_heartbeats(is_local=is_local))
                group.create_task(self._assignments(stub, session))
                group.create_task(self._report(stub, session))
                group.create_task(self._report_stats(stub, session))
                group.create_task(self._report_description(stub, first))
                group.create_task(self._report_proxy(stub, session))
                group.create_task(self._report_paths(stub, session))
                group.create_task(self._listen(stub, session))

    async def _watch_session(self, messages: AsyncIterator[SessionMessage]) -> None:
        async for message in messages:
            self._handle_session_message(message)
        raise Unavailable("the manager ended the session")

    async def _send_heartbeats(self, *, is_local: bool) -> None:
        """Send heartbeats to the manager.

        If the manager is on this machine (`is_local`), the heartbeats are aligned with the manager's timers, so
        that an idle machine wakes up less often. Otherwise they get jitter, so that the nodes do not all send at
        the same time.
        """
        while True:
            period = self._period
            await asyncio.sleep(in_step(period) if is_local else period * self._random.uniform(0.9, 1.0))
            self._period = await self._connection.periodic_heartbeat()
            self._on_contact()

    async def _assignments(self, stub: Stub, session: str) -> None:
        expected = 0
        stream = stub.stream(methods.WATCH_ASSIGNMENTS, AssignmentsRequest(session_id=session))
        async for message in stream:
            if message.sequence != expected:
                raise Unavailable(
                    f"assignment messages {expected} to {message.sequence - 1} from the manager were lost"
                )
            expected += 1
            applied = await self._worker.apply(message)
            if message.acknowledge and applied:
                request = UpdateStatusRequest(session_id=session, applied=message.acknowledge)
                await _send_status(stub, request)
        raise Unavailable("the manager closed the assignment stream")

    async def _report(self, stub: Stub, session: str) -> None:
        while True:
            batch = await self._outbox.batch()
            await _send_status(stub, UpdateStatusRequest(session_id=session, updates=batch))
            self._outbox.confirm(batch)

    async def _report_description(self, stub: Stub, first: SessionMessage) -> None:
        while True:
            await self._description_changed.wait()
            if not supports(first, Feature.DESCRIPTION_UPDATES):
                self.reconnect(
                    "this node's description has changed, and the manager runs an older version that "
                    "accepts a new description only in a new session"
                )
                return
            self._description_changed.clear()
            await self._refresh()
            request = UpdateStatusRequest(session_id=first.session_id, description=self._describe())
            await _send_status(stub, request)
            self.reported = request.description

    async def _report_stats(self, stub: Stub, session: str) -> None:
        while True:
            await asyncio.sleep(in_step(STATS_PERIOD))
            stats, machine = tuple(await self._stats()), await asyncio.to_thread(self._machine_stats)
            if stats or machine:
                await _send_status(
                    stub,
                    UpdateStatusRequest(session_id=session, stats=stats, machine=machine),
                )

    async def _report_proxy(self, stub: Stub, session: str) -> None:
        if self._proxy_reports is not None:
            async for report in self._proxy_reports():
                await _send_status(stub, UpdateStatusRequest(session_id=session, proxy=report))

    async def _report_paths(self, stub: Stub, session: str) -> None:
        if self._path_reports is not None:
            async for report in self._path_reports():
                await _send_status(stub, UpdateStatusRequest(session_id=session, paths=report))

    async def _listen(self, stub: Stub, session: str) -> None:
        demands = stub.stream(methods.LISTEN, ListenRequest(session_id=session))
        try:
            async for demand in demands:
                self._requests.start(self._serve_request(stub, demand), f"request {demand.id}")
            raise Unavailable("the manager closed the request stream")
        finally:
            self._requests.cancel()  # The next session must not wait for a request that waits for the disk.

    async def _serve_request(self, stub: Stub, demand: Demand) -> None:
        """Serve one request from the manager (logs, exec or a node command).

        A failure affects only that request, not the session.
        """
        inputs = Inputs()

        async def answers() -> AsyncIterator[AnswerMessage]:
            try:
                yield AnswerMessage(demand_id=demand.id)
                async for message in self._request_handler.answer(demand, inputs):
                    yield message
            finally:
                inputs.close()

        try:
            async for message in stub.duplex(methods.ANSWER, answers()):
                await inputs.put(message)
        except PyswarmError as error:
            log.info(
                "the manager's request %s (logs, exec or a node command) was interrupted: %s",
                demand.id,
                error,
            )
        finally:
            inputs.close()


async def _send_status(stub: Stub, request: UpdateStatusRequest) -> None:
    """Send a report until the leader has stored it. Ending the session over a slow disk would end its builds too,
    and heartbeats detect a lost connection or leader."""
    while True:
        with suppress(Unavailable):
            await stub.unary(methods.UPDATE_STATUS, request)
            return
        await asyncio.sleep(REPORT_RETRY_DELAY)


class Inputs:
    """A bounded queue that carries a stream request's input to its handler. Either side can close it. After that,
    queued messages can still be read and new ones are dropped."""

    def __init__(self, size: int = 64) -> None:
        self._size = size
        self._messages: deque[AnswerInput] = deque()
        self._changed = asyncio.Event()
        self._closed = False

    async def put(self, message: AnswerInput) -> None:
        """Queue a message, waiting while the queue is full. Drops the message if the queue is closed."""
        while len(self._messages) >= self._size and not self._closed:
            await self._changed.wait()
        if not self._closed:
            self._messages.append(message)
            self._notify_waiters()

    def close(self) -> None:
        self._closed = True
        self._notify_waiters()

    def __aiter__(self) -> AsyncIterator[AnswerInput]:
        return self

    async def __anext__(self) -> AnswerInput:
        while not self._messages and not self._closed:
            await self._changed.wait()
        if not self._messages:
            raise StopAsyncIteration
        self._notify_waiters()
        return self._messages.popleft()

    def _notify_waiters(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()


async def _wait_with_timeout(seconds: float, event: Awaitable[object]) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event


def _reason(group: BaseExceptionGroup[PyswarmError]) -> PyswarmError:
    """Return the first error of an exception group; the other errors are its consequences."""
    return next(error for error in leaves(group) if isinstance(error, PyswarmError))
