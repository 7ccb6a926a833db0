"""The supervisor, which drives one task on this node through its states, from ACCEPTED to a terminal state.

`node_agent.task.lifecycle` chooses each step. A step succeeds, fails the task with a reason, or is cancelled by a stop
request; errors never escape the supervisor. Progress is saved in the agent's run directory, a tmpfs, so that a
restarted agent resumes where the previous one stopped.

A stop request starts a graceful shutdown: connection draining, the `pre_stop` hooks, the stop signal, and SIGKILL if
the container is still running after `stop_grace_period`.
"""

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any

from node_agent.interfaces import Exit, ImageConfig
from node_agent.task import contents, lifecycle, traffic, written_volumes
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from node_agent.task.hooks import Hooks
from node_agent.task.lifecycle import STOP_PER_SPEC, Step, StepFailed
from node_agent.task.monitor import Monitor
from node_agent.task.pause import Pauser
from node_agent.task.restart import Restarter
from node_agent.task.task_container import TaskContainer
from pyswarm.errors import PyswarmError
from pyswarm.host.limits import lacking
from pyswarm.objects import Task, TaskState, TaskStatus, terminal
from pyswarm.plumbing.concurrency import run_concurrently, unbroken, until_first
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_log = logging.getLogger(__name__)


class Supervisor:
    """Supervises one task on this node.

    It owns the desired state and the order of the steps. Each of its parts owns the state of one job, and depends only
    on parts that the constructor builds before it.
    """

    def __init__(
        self,
        context: NodeContext,
        task: Task,
        status: TaskStatus,
        *,
        container: lifecycle.Container = "absent",
        lost: bool = False,
        clean: bool = False,
        reported: bool = False,
        image_ids: tuple[str, ...] = (),
        image: ImageConfig | None = None,
    ) -> None:
        """Create the supervisor of a task.

        Set `lost` if the task had already started, but the agent has since lost its runtime state, as happens in a
        reboot. Such a task is not run again. Set `clean` if the task's container and network namespace have already
        been removed. Set `reported` if the task's terminal status has already been reported to the managers.
        """
        self._context = context
        self.assigned = AssignedTask(
            task, status, context.records, context.report, context.clock, reported=reported
        )
        self.container = TaskContainer(
            context, self.assigned, container, torn_down=clean, image_ids=image_ids, image=image
        )
        self.hooks = Hooks(context, self.assigned)
        self.pauser = Pauser(self.assigned, context.runtime, self.container.announce_run)
        self.monitor = Monitor(context, self.assigned, self.container, self.hooks, self.pauser.unpaused)
        self.restarter = Restarter(context, self.assigned, self.container, self.hooks, self.pauser)
        self._desired = task.desired_state
        self.stop_overrides = STOP_PER_SPEC
        self.removed = False
        """Whether the managers have removed the task from this node's assignments."""
        self.runner: asyncio.Task[None] | None = None
        """The asyncio task that executes the `run` method, or that last did so."""
        self.released = asyncio.Event()
        """Set when no other node sends traffic to the task any more."""
        self.gone = asyncio.Event()
        """Set when the container has exited. Tasks that share its network namespace have then lost their network."""
        self._lost = lost
        self._changed = asyncio.Event()
        self._current_step: asyncio.Future[None] | None = None
        """The current step, if a stop request may cancel it."""

    @property
    def id(self) -> str:
        return self.assigned.id

    @property
    def task(self) -> Task:
        return self.assigned.task

    @property
    def status(self) -> TaskStatus:
        return self.assigned.status

    @property
    def image(self) -> ImageConfig | None:
        return self.container.image

    @property
    def desired(self) -> TaskState:
        return self._desired

    def advance_to(self, state: TaskState) -> bool:
        """Raise the desired state, which only moves forward, and return whether it changed. Call `wake` afterwards."""
        before, self._desired = self._desired, max(self._desired, state)
        return self._desired != before

    @property
    def stopping(self) -> bool:
        return lifecycle.stopping(self.desired)

    @property
    def running(self) -> bool:
        """Whether the container has started, has not exited, and has not been told to stop."""
        return self.container.state == "started" and not self.stopping and not terminal(self.status.state)

    def wake(self) -> None:
        """Wake the supervisor, because the task's desired state may have changed."""
        self._changed.set()
        if self.stopping and self._current_step is not None:
            self._current_step.cancel()

    async def run(self) -> None:
        """Drive the task from its current state to a terminal one, and then release its resources.

        The agent's saved record of the task's status is kept.
        """
        while (step := self._next_step()) is not Step.CLEAN:
            try:
                await self._run_step(step)
            except StepFailed as failure:
                self.assigned.fail(failure.reason)
            except PyswarmError as error:
                self.assigned.fail(lifecycle.start_error(error))
            except Exception as error:  # any error fails only this task
                if lacking(error):
                    await self._handle_resource_error(step, error)
                    continue
                _log.exception("task %s: step %s failed unexpectedly", self.id, step.value)
                self.assigned.fail(reason(Code.AGENT_ERROR, step=step.value, detail=repr(error)))
        await self._clean()

    async def _handle_resource_error(self, step: Step, error: Exception) -> None:
        """Handle a step that failed because the machine ran out of a resource.

        For a started container the step is retried after a pause. A task that has not started fails, so that it can be
        scheduled on another node."""
        _log.warning(
            "task %s: step %s failed because the node ran out of file descriptors, processes, memory or "
            "disk space: %s",
            self.id,
            step.value,
            error,
        )
        if self.container.state == "started":
            await asyncio.sleep(self._context.options.resource_retry_delay)
        else:
            self.assigned.fail(reason(Code.NODE_EXHAUSTED, detail=error))

    def _next_step(self) -> Step:
        if self._lost and not terminal(self.status.state):
            return Step.STOP if self.stopping else Step.LOST
        return lifecycle.next_step(
            self.desired, self.status.state, self.container.state, self.container.prepared
        )

    async def _run_step(self, step: Step) -> None:
        if step is Step.ACCEPT:
            self.assigned.set_status(TaskState.ACCEPTED, message="accepted")
        elif step is Step.PREPARE:
            await self._run_cancellable(self._prepare())
        elif step is Step.HOLD:
            await self._wait_for_start()
        elif step is Step.START:
            await self._run_cancellable(self._start())
        elif step is Step.WATCH:
            await self._run_cancellable(self._watch())
        elif step is Step.STOP:
            await self._stop()
        else:
            self.assigned.fail(reason(Code.CONTAINER_LOST))

    async def _run_cancellable(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a step that a stop request may cancel. Cancellation of the supervisor itself still propagates."""
        async with run_concurrently(work) as (step,):
            self._current_step = step
            await until_first(step)
        self._current_step = None
        if not (step.cancelled() and self.stopping):
            step.result()

    # ------------------------------------------------------------------------------------ the steps

    async def _prepare(self) -> None:
        self.assigned.set_status(TaskState.PREPARING, message="preparing")
        image = await self.container.prepare()
        found_database, held_file = await contents.look_for_database(self.assigned, image, self._context)
        self.assigned.set_status(
            TaskState.READY,
            message="prepared",
            image_id=image.id,
            image_volumes=tuple(image.volumes),
            image_ports=image.tcp_ports,
            found_database=found_database,
            held_file=held_file,
        )

    async def _wait_for_start(self) -> None:
        """Wait until the task is allowed to start.

        If the start is expected soon, the container is created during the wait, because creating it takes most of the
        startup time.
        """
        if self.container.can_create_ahead and lifecycle.starts_soon(self.task, self._context.clock.now()):
            await self._run_cancellable(self.container.create_ahead())
        self._changed.clear()
        if self._next_step() is Step.HOLD:
            await self._changed.wait()

    async def _start(self) -> None:
        self.assigned.set_status(TaskState.STARTING, message="starting")
        started = await self.container.start()
        ready = self.monitor.ready_at_start
        self.assigned.set_status(
            TaskState.RUNNING if ready else TaskState.STARTING,
            message="started" if ready else "starting container",
            container_id=self.id,
            pid=started.pid,
            ports=started.ports,
            started_at=started.started_at,
            running_since=started.started_at if ready else 0.0,
            health="" if self.container.health_policy() is None else "starting",
            awaits_post_start=bool(self.task.spec.container.post_start),
        )

    async def _watch(self) -> None:
        """Watch the container until it exits, is stopped for being unhealthy, or is restarted."""
        async with (
            run_concurrently(self._context.runtime.wait(self.id)) as (waiter,),
            run_concurrently(self.monitor.run()) as (monitor,),
            run_concurrently(self.container.watch_for_data()),
            run_concurrently(written_volumes.watch(self.assigned, self._context.storage)),
            run_concurrently(contents.watch(self.assigned, self.container.image, self._context)),
        ):
            async with run_concurrently(self.restarter.requested.wait()) as (restart_requested,):
                await until_first(waiter, monitor, restart_requested)
            if not restart_requested.cancelled() and not waiter.done() and not monitor.done():
                monitor.cancel()
                await unbroken(self.restarter.serve_request(waiter))
                return
            if not waiter.done() and (error := await monitor):
                exit_, state = await self.container.terminate(waiter), TaskState.FAILED
            else:
                exit_ = await waiter
                state, error = lifecycle.exit_state(exit_), lifecycle.exit_error(exit_)
                if error is None and self.monitor.awaits_ports:
                    state, error = TaskState.FAILED, reason(Code.EXITED_BEFORE_SERVING)
        if not await self.restarter.restart_offline(state, exit_):
            self.container.mark_ended()
            self.assigned.record_exit(state, error, exit_)

    async def _stop(self) -> None:
        """Stop the container: drain, pre_stop hooks, stop signal, grace period, SIGKILL."""
        exit_: Exit | None = None
        if self.container.state == "started":
            async with run_concurrently(self._context.runtime.wait(self.id)) as (waiter,):
                await self.pauser.resume_before_stop()
                await self.monitor.routes.answer_before_stop()
                await self._drain(waiter)
                await self.hooks.pre_stop(waiter)
                exit_ = await self.container.terminate(waiter, self.stop_overrides)
        self.container.mark_ended()
        self.assigned.record_shutdown(exit_)

    async def _drain(self, waiter: asyncio.Future[Exit]) -> None:
        """Wait until the task has no more traffic, or its container exits."""
        if self.status.state != TaskState.RUNNING:
            return
        draining = traffic.drain(
            self._context,
            self.assigned.with_status(),
            self.released,
            lambda: self.stop_overrides.grace is not None,
        )
        async with run_concurrently(draining) as (drained,):
            await until_first(waiter, drained)

    async def _clean(self) -> None:
        self.gone.set()
        self.restarter.fail_request()
        # The replacement task may need the host ports and addresses, so they are freed before the end is reported.
        await self.container.tear_down()
        await written_volumes.check(self.assigned, self._context.storage)
        self.assigned.report_end()
        await self.container.release()
