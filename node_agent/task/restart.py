"""Restarts a task's process in place: for `docker restart`, on new volume data, or while no manager is reachable."""

import asyncio
import logging
from dataclasses import replace
from typing import Any, NamedTuple

from node_agent.interfaces import Exit
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from node_agent.task.hooks import Hooks
from node_agent.task.lifecycle import STOP_PER_SPEC, StepFailed, StopOverrides
from node_agent.task.offline_restart import restart_delay
from node_agent.task.pause import Pauser
from node_agent.task.task_container import TaskContainer
from pyswarm.errors import NotFound, Unavailable
from pyswarm.objects import TaskState
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.tasks import restarts

_log = logging.getLogger(__name__)


class _Remount(NamedTuple):
    """A request to keep a container stopped while the data of a volume that it reads is replaced."""

    stopped: asyncio.Event
    replaced: asyncio.Event


class Restarter:
    """Restarts one container, keeping its writable layer, addresses and ports.

    Any caller may `request` a restart. Only the supervisor carries one out, so that it cannot overlap with a stop.
    """

    def __init__(
        self,
        context: NodeContext,
        assigned: AssignedTask,
        container: TaskContainer,
        hooks: Hooks,
        pauser: Pauser,
    ) -> None:
        self._clock, self._managers = context.clock, context.managers
        self._assigned, self._container, self._hooks, self._pauser = assigned, container, hooks, pauser
        self.requested = asyncio.Event()
        """Set while a request waits for the supervisor."""
        self._request: asyncio.Future[None] | None = None
        """The future that the callers of `request` wait for."""
        self._remounts: list[_Remount] = []
        self._overrides = STOP_PER_SPEC
        self._crashes = assigned.task.backoff
        """The number of consecutive failures, which sets the backoff of `restart_offline`."""

    async def request(self, overrides: StopOverrides) -> None:
        """Ask the supervisor to stop the container's process and start it again, and wait until it has."""
        if self._request is None:
            self._request = asyncio.get_running_loop().create_future()
            self._overrides = overrides
            self.requested.set()
        await asyncio.shield(self._request)

    def request_remount(self, replaced: asyncio.Event) -> asyncio.Event:
        """Ask the supervisor to stop the process until `replaced` is set. Returns an event that says it has stopped."""
        remount = _Remount(stopped=asyncio.Event(), replaced=replaced)
        self._remounts.append(remount)
        self.requested.set()
        return remount.stopped

    async def serve_request(self, waiter: asyncio.Future[Exit]) -> None:
        """Carry out a pending request. `waiter` finishes when the current process exits."""
        if self._remounts:
            await self._serve_remounts(waiter)
        else:
            await self._serve_restart(waiter)
        if self._request is None and not self._remounts:
            self.requested.clear()

    async def _serve_remounts(self, waiter: asyncio.Future[Exit]) -> None:
        with self._container.continuing_log():
            exit_ = await self._stop_process(waiter, STOP_PER_SPEC)
            await self._ensure_prepared()
            while self._remounts:
                remount = self._remounts.pop(0)
                remount.stopped.set()
                await remount.replaced.wait()
            await self._container.rebind_volumes()
            await self._run_again(
                self._assigned.status.state, exit_, message="restarted on a volume's new data"
            )

    async def _ensure_prepared(self) -> None:
        """Prepare a container that a previous agent started. The data needed to create it is kept only in memory."""
        if not self._container.prepared:
            await self._container.prepare()

    async def _stop_process(self, waiter: asyncio.Future[Exit], overrides: StopOverrides) -> Exit:
        await self._pauser.resume_before_stop()
        await self._hooks.pre_stop(waiter)
        return await self._container.terminate(waiter, overrides)

    async def _serve_restart(self, waiter: asyncio.Future[Exit]) -> None:
        assert self._request is not None
        request, self._request = self._request, None
        try:
            with self._container.continuing_log():
                exit_ = await self._stop_process(waiter, self._overrides)
                await self._ensure_prepared()
                await self._run_again(TaskState.RUNNING, exit_, message="restarted")
            request.set_result(None)
        except BaseException as error:
            request.set_exception(
                Unavailable(f"task {self._assigned.id} could not be started again: {error}")
            )
            request.exception()  # the caller may be gone
            raise

    def fail_request(self) -> None:
        """Fail the pending request, if any, because the task has already ended."""
        if self._request is not None:
            self._request.set_exception(NotFound(f"task {self._assigned.id} has ended"))
            self._request.exception()
            self._request = None

    async def restart_offline(self, state: TaskState, exit_: Exit) -> bool:
        """Restart an exited container locally if no manager is reachable. Returns whether it was restarted.

        Normally the managers replace such a task. `state` is the terminal state that the task would otherwise enter.
        """
        assigned = self._assigned
        ended = replace(assigned.status, state=state, exit_code=exit_.code, finished_at=self._clock.now())
        if restarts.is_given_up(replace(assigned.task, status=ended)):
            return False
        stable = self._clock.now() - assigned.status.started_at >= restarts.STABLE
        self._crashes = 0 if state == TaskState.COMPLETE else 1 if stable else self._crashes + 1
        delay = restart_delay(assigned.with_status(), state, self._crashes)
        if delay is None or not await self._managers.may_restart(assigned.id, delay):
            return False
        while await self._container.find_missing_disk():
            # Once a manager answers, the task ends, and its replacement reports the wait.
            if not await self._managers.may_restart(assigned.id, 0.0):
                return False
        _log.warning(
            "task %s exited with %s and no manager is reachable: restarting it", assigned.id, exit_.code
        )
        await self._ensure_prepared()
        message = f"restarted by its node after exit code {exit_.code}, while no manager was reachable"
        count = assigned.status.offline_restarts + 1
        with self._container.continuing_log():
            await unbroken(
                self._run_again(assigned.status.state, exit_, message=message, offline_restarts=count)
            )
        return True

    async def _run_again(self, state: TaskState, exit_: Exit, **changes: Any) -> None:
        pid, started_at = await self._container.start_again()
        if state == TaskState.RUNNING:  # otherwise the `Monitor` runs the hooks and waits for readiness
            if error := await self._hooks.post_start():
                raise StepFailed(error)
            changes["running_since"] = self._clock.now()
        health = "" if self._container.health_policy() is None else "starting"
        self._assigned.set_status(
            state, pid=pid, started_at=started_at, health=health, previous_exit_code=exit_.code, **changes
        )
