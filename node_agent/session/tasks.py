"""The tasks' side of a session: assignments come from the manager, and task statuses go back."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Protocol

from node_agent.session.report_stream import Reports, send_report
from pyswarm.api import AssignmentsRequest, SessionMessage, UpdateStatusRequest, methods
from pyswarm.concurrency import within
from pyswarm.errors import Unavailable
from pyswarm.objects import Assignments, TaskState, TaskStatus, TaskStatusUpdate
from pyswarm.transport.rpc import Stub

STATUS_BATCH = 0.005
"""Seconds that a status report waits to be batched with others."""
INTERMEDIATE_BATCH = 0.1
"""Seconds for which the report of a task state before RUNNING is held back. Such states are only displayed, so the
delay is harmless.

Most tasks reach RUNNING within this time, so starting a task costs only one report, one store write and one update
of the nodes' network tables.
"""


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
        await within(INTERMEDIATE_BATCH, self._urgent.wait())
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


class TaskSync:
    """Applies the managers' assignments to the worker, and reports the statuses that the worker puts in `outbox`."""

    def __init__(self, worker: AssignmentHandler, outbox: Outbox) -> None:
        self._worker = worker
        self._outbox = outbox

    async def apply_assignments(self, stub: Stub, session_id: str) -> None:
        expected = 0
        stream = stub.stream(methods.WATCH_ASSIGNMENTS, AssignmentsRequest(session_id=session_id))
        async for message in stream:
            if message.sequence != expected:
                raise Unavailable(
                    f"assignment messages {expected} to {message.sequence - 1} from the manager were lost"
                )
            expected += 1
            applied = await self._worker.apply(message)
            if message.acknowledge and applied:
                request = UpdateStatusRequest(session_id=session_id, applied=message.acknowledge)
                await send_report(stub, request)
        raise Unavailable("the manager closed the assignment stream")

    def resend_statuses(self) -> None:
        """Queue the status of every task, because a new session begins with all of them."""
        for update in self._worker.statuses():
            self._outbox.put(update)

    async def status_reports(self, session: SessionMessage) -> Reports:
        while True:
            batch = await self._outbox.batch()
            yield UpdateStatusRequest(session_id=session.session_id, updates=batch)
            self._outbox.confirm(batch)

    async def confirmed(self) -> None:
        """Wait until the leader has stored every status."""
        await self._outbox.confirmed()
