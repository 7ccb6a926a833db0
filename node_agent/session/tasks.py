"""The tasks' side of a session: assignments come from the manager, and task statuses go back."""

import asyncio
from collections.abc import Sequence
from typing import Protocol

from node_agent.report_stream import Reports, send_report
from pyswarm.api import AssignmentsRequest, SessionMessage, UpdateStatusRequest, methods
from pyswarm.errors import Unavailable
from pyswarm.objects import Assignments, TaskState, TaskStatus, TaskStatusUpdate, terminal
from pyswarm.plumbing.concurrency import within
from pyswarm.transport.rpc import Stub

STATUS_BATCH = 0.005
"""Seconds that a status report waits to be batched with others."""
INTERMEDIATE_BATCH = 0.25
"""Seconds for which a report that is not urgent is held back.

Most tasks reach RUNNING within this time, and tasks that start together are reported together. Each report costs a
store write and an update of the nodes' network tables.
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
        self._changed = asyncio.Event()
        self._creating: set[str] = set()
        """The tasks whose containers are being created and started."""
        self._empty = asyncio.Event()
        self._empty.set()

    def put(self, update: TaskStatusUpdate) -> None:
        self._pending[update.task_id] = update.status
        self._not_empty.set()
        self._empty.clear()
        self._changed.set()
        if update.status.state == TaskState.STARTING and not update.status.started_at:
            self._creating.add(update.task_id)
        else:
            self._creating.discard(update.task_id)

    async def batch(self) -> tuple[TaskStatusUpdate, ...]:
        """Wait for a report, allow a short time for more to arrive, and return all pending reports."""
        await self._not_empty.wait()
        await within(INTERMEDIATE_BATCH, self._until_urgent())
        return tuple(TaskStatusUpdate(task_id=id, status=status) for id, status in self._pending.items())

    async def _until_urgent(self) -> None:
        while True:
            await asyncio.sleep(STATUS_BATCH)
            self._changed.clear()
            if any(map(self._is_urgent, self._pending.values())):
                return
            await self._changed.wait()

    def _is_urgent(self, status: TaskStatus) -> bool:
        """Return whether the managers may be waiting for this status.

        A task stays READY only until they let it start, and an update stops the old task once the new one is READY."""
        if status.state == TaskState.READY or terminal(status.state):
            return True
        return (status.state == TaskState.RUNNING or bool(status.started_at)) and not self._creating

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
