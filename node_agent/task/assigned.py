"""Holds a task that is assigned to this node, and saves and reports its status."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from node_agent.interfaces import Exit, ImagePort
from node_agent.task import lifecycle
from node_agent.task.records import Records
from pyswarm.objects import PreflightResult, Reason, Task, TaskState, TaskStatus, TaskStatusUpdate, terminal
from pyswarm.objects.tasks import HookResult
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import until_first
from pyswarm.status.reasons import same, task_error
from pyswarm.transport.meter import TransferMeter


class AssignedTask:
    """A task as the managers last sent it, and its status on this node. Only this class changes the status."""

    def __init__(
        self,
        task: Task,
        status: TaskStatus,
        records: Records,
        report: Callable[[TaskStatusUpdate], None],
        clock: Clock,
        *,
        reported: bool,
    ) -> None:
        self.id = task.id
        self.task = task
        self.status = status
        self.reported = reported
        """Whether the terminal status has been reported to the managers."""
        self._records, self._report, self._clock = records, report, clock
        self._updated = asyncio.Event()
        """Set and replaced when the task or its state changes."""

    def update(self, task: Task) -> None:
        """Replace the task with a newer version from the managers. The status on this node is kept."""
        self.task = task
        self._announce()

    async def updated(self) -> None:
        """Wait until the managers send a newer version of the task, or it enters another state."""
        await self._updated.wait()

    def _announce(self) -> None:
        self._updated.set()
        self._updated = asyncio.Event()

    def with_status(self) -> Task:
        """Return the task with its status on this node, which the managers may not know yet."""
        return replace(self.task, status=self.status)

    def set_status(self, state: TaskState, **changes: Any) -> None:
        """Update the task's status, save it, and report it to the managers. The state never goes backwards.

        A terminal status is saved but not yet reported. Saving it now records the exit code before the container is
        removed. `report_end` reports it later, once the container, its network namespace and its ports are gone.
        """
        continues = state == self.status.state and changes.keys() in (
            {"paused"},
            {"hooks"},
            {"preflight"},
            {"image_transfer"},
            {"written_volumes"},
            {"changed_files"},
        )
        since = self.status.timestamp if continues else self._clock.now()
        if state != self.status.state:
            self._announce()
        self._store(replace(self.status, state=state, timestamp=since, **changes))

    def note(self, **observed: Any) -> None:
        """Add observations about the container to the status. Its state and its timestamp stay."""
        self._store(replace(self.status, **observed))

    def _store(self, change: TaskStatus) -> None:
        self.status = lifecycle.advance(self.status, change)
        self._records.save_status(self.id, self.status)
        if not terminal(self.status.state):
            self._report(TaskStatusUpdate(task_id=self.id, status=self.status))

    def set_status_and_error(self, state: TaskState, error: Reason | None, **changes: Any) -> None:
        """Update the status like `set_status`, and show `error` in it. None clears the previous error."""
        cause = error and replace(error, since=self._clock.now())
        self.set_status(state, reason=cause, err=error.text if error else "", **changes)

    def show_obstacle(self, cause: Reason) -> None:
        """Report what keeps the task from its next state, unless the status says so already."""
        if not same(cause, task_error(self.status)):
            self.set_status_and_error(self.status.state, cause)

    def report_preflight(self, result: PreflightResult) -> None:
        """Add to the status the result of checking whether the replacement task could start (the preflight)."""
        if not terminal(self.status.state):
            self.set_status(self.status.state, preflight=result)

    async def report_transfer(self, pull: asyncio.Future[Any], images: ImagePort) -> None:
        """Show in the status how much has arrived from other nodes, until `pull` is done."""

        def report(amount: str) -> None:
            if amount != self.status.image_transfer and not terminal(self.status.state):
                self.set_status(self.status.state, image_transfer=amount)

        meter = TransferMeter(report, interval=5.0, clock=self._clock)  # the managers store each report
        try:
            while not pull.done():
                meter.update(images.count_arriving_bytes())
                await until_first(pull, timeout=1.0)
        finally:
            report("")

    def record_hook(self, result: HookResult) -> None:
        """Add a hook's result to the status, in place of the one from before a restart."""
        others = (earlier for earlier in self.status.hooks if earlier.name != result.name)
        self.set_status(self.status.state, hooks=(*others, result))

    def fail(self, error: Reason) -> None:
        """Fail the task: REJECTED before the start, FAILED after it."""
        finished_at = self._clock.now() if self.status.started_at else 0.0
        self.set_status_and_error(lifecycle.failure_state(self.status.state), error, finished_at=finished_at)

    def record_exit(self, state: TaskState, error: Reason | None, exit_: Exit) -> None:
        """End a task whose container has exited without a stop request."""
        message = "finished" if state == TaskState.COMPLETE else self.status.message
        self.set_status_and_error(state, error, message=message, paused=False, **self._exit_fields(exit_))

    def record_shutdown(self, exit_: Exit | None) -> None:
        """End a task that was told to stop. `exit_` is None if its container was not running."""
        fields = self._exit_fields(exit_) if exit_ else {}
        killed_after = exit_.killed_after if exit_ else 0.0
        message = "killed after its stop grace period" if killed_after else "shutdown"
        self.set_status_and_error(
            TaskState.SHUTDOWN, None, message=message, killed_after=killed_after, **fields
        )

    def report_end(self) -> None:
        """Report the terminal status, unless it has been reported already."""
        if not self.reported:
            self.reported = True
            self._report(TaskStatusUpdate(task_id=self.id, status=self.status))

    def _exit_fields(self, exit_: Exit) -> Mapping[str, Any]:
        return {
            "exit_code": exit_.code,
            "oom_killed": exit_.oom_killed,
            "finished_at": exit_.finished_at or self._clock.now(),
        }
