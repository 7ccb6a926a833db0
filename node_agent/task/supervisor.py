"""The supervisor, which drives one task on this node through its states, from ACCEPTED to a terminal state.

`node_agent.task.lifecycle` chooses each step. A step succeeds, fails the task with a reason, or is cancelled by a stop
request; errors never escape the supervisor. Progress is saved in the agent's run directory, a tmpfs, so that a
restarted agent resumes where the previous one stopped.

A stop request starts a graceful shutdown: connection draining, the `pre_stop` hooks, the stop signal, and SIGKILL if
the container is still running after `stop_grace_period`.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Coroutine, Generator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any

from node_agent.interfaces import Exit, ImageConfig, Launch
from node_agent.task import hooks, lifecycle, offline_restart, traffic
from node_agent.task import readiness as readiness_probe
from node_agent.task.container_health import ContainerHealth
from node_agent.task.context import NodeContext
from node_agent.task.lifecycle import Health, HealthPolicy, Step, StopOverrides
from node_agent.task.preparation import SHARED_MODES, Preparation
from pyswarm.bundles import is_project_mount
from pyswarm.concurrency import first_result, run_concurrently, unbroken, until_first
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.host.limits import lacking
from pyswarm.objects import PreflightResult, Reason, Task, TaskState, TaskStatus, TaskStatusUpdate, terminal
from pyswarm.specs import ContainerSpec, Hook, ResourceRequirements
from pyswarm.status import external, restarts, standalone
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.stopping import grace_period

_log = logging.getLogger(__name__)

STOP_PER_SPEC = StopOverrides()
"""The stop options without overrides: the container is stopped as its spec specifies."""
_SLOW_PULL = 0.3
"""Seconds after which a task that is waiting for its image reports the pull in its status."""


class _Failed(PyswarmError):
    """A step failed for a known reason."""

    def __init__(self, cause: Reason) -> None:
        super().__init__(cause.text)
        self.reason = cause


class Supervisor:
    """Supervises one task on this node.

    Only the `run` method changes the attributes `status` and `container`, with two exceptions: pausing or unpausing the
    container, and reporting a preflight result, also update `status`.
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
        self.task = task
        self.status = status
        self.container: lifecycle.Container = container
        self.desired = task.desired_state
        self.removed = False
        """Whether the managers have removed the task from this node's assignments."""
        self.reported = reported
        self.image_ids = image_ids
        """Ids of the images that the task has mounted: its own, then those mounted as volumes."""
        self.runner: asyncio.Task[None] | None = None
        """The asyncio task that executes the `run` method, or that last did so."""
        self.released = asyncio.Event()
        """Set when no other node sends traffic to the task any more."""
        self._context, self._paths = context, context.paths
        self._clock, self._options = context.clock, context.options
        self._runtime, self._images = context.runtime, context.images
        self._storage, self._network = context.storage, context.network
        self._records, self._report, self._slots = context.records, context.report, context.slots
        self._dependencies = context.dependencies
        self._managers = context.managers
        self._run_watchers = context.run_watchers
        self._crashes = task.backoff
        """The number of consecutive failures. It sets the backoff when this node restarts the container itself because
        no manager is reachable.
        """
        self._preparation = Preparation(context)
        self._lost = lost
        self._torn_down = clean
        """Whether the container and its network namespace have been removed."""
        self.image = image
        """The task's image; None until it is known."""
        self._launch: Launch | None = None
        self._changed = asyncio.Event()
        self._unpaused = asyncio.Event()
        """Set while the container is not paused."""
        if not status.paused:
            self._unpaused.set()
        self._pause_lock = asyncio.Lock()
        """Held while the container is being paused or unpaused, and throughout a freeze."""
        self._frozen = False
        self._passed_check = asyncio.Event()
        self.health = ContainerHealth(context.runtime, context.clock, task.id, context.disk_stalled)
        self._current_step: asyncio.Future[None] | None = None
        """The current step, if a stop request may cancel it."""
        self.gone = asyncio.Event()
        """Set when the container has exited. Tasks that share its network namespace have then lost their network."""
        self._restart_requested = asyncio.Event()
        """Set when a restart of the container's process is requested."""
        self._restarting: asyncio.Future[None] | None = None
        """The future that callers of `restart` wait for."""
        self._restart_stop_overrides = STOP_PER_SPEC
        self.stop_overrides = STOP_PER_SPEC
        self.connected = frozenset(attachment.network_id for attachment in task.networks)
        """The ids of the networks that the container is currently connected to."""

    @property
    def id(self) -> str:
        return self.task.id

    @property
    def grace(self) -> float:
        """Seconds from the stop signal to SIGKILL, according to the task's spec."""
        return grace_period(self.task.spec)

    @property
    def added_groups(self) -> tuple[str, ...]:
        """The supplementary groups that the task's spec gives to every process in the container."""
        spec = self.task.spec.container
        return (*spec.groups, *spec.group_add)

    @property
    def stopping(self) -> bool:
        return lifecycle.stopping(self.desired)

    @property
    def running(self) -> bool:
        """Whether the container has started, has not exited, and has not been told to stop."""
        return self.container == "started" and not self.stopping and not terminal(self.status.state)

    @property
    def _awaits_ports(self) -> bool:
        return bool(self.task.route_ports) and self.status.state < TaskState.RUNNING

    def wake(self) -> None:
        """Wake the supervisor, because the task's desired state may have changed."""
        self._changed.set()
        if self.stopping and self._current_step is not None:
            self._current_step.cancel()

    def report_preflight(self, result: PreflightResult) -> None:
        """Add to this task's status the result of checking whether its replacement task could start (the preflight)."""
        if not terminal(self.status.state):
            self._set(self.status.state, preflight=result)

    async def run(self) -> None:
        """Drive the task from its current state to a terminal one, and then release its resources.

        The agent's saved record of the task's status is kept.
        """
        while (step := self._next_step()) is not Step.CLEAN:
            try:
                await self._run_step(step)
            except _Failed as failure:
                self._fail(failure.reason)
            except PyswarmError as error:
                self._fail(lifecycle.start_error(error))
            except Exception as error:  # any error fails only this task
                if lacking(error):
                    await self._handle_resource_error(step, error)
                    continue
                _log.exception("task %s: step %s failed unexpectedly", self.id, step.value)
                self._fail(reason(Code.AGENT_ERROR, step=step.value, detail=repr(error)))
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
        if self.container == "started":
            await asyncio.sleep(self._options.resource_retry_delay)
        else:
            self._fail(reason(Code.NODE_EXHAUSTED, detail=error))

    def _next_step(self) -> Step:
        if self._lost and not terminal(self.status.state):
            return Step.STOP if self.stopping else Step.LOST
        return lifecycle.next_step(self.desired, self.status.state, self.container, self._launch is not None)

    async def _run_step(self, step: Step) -> None:
        if step is Step.ACCEPT:
            self._set(TaskState.ACCEPTED, message="accepted")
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
            self._fail(reason(Code.CONTAINER_LOST))

    async def _run_cancellable(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a step that a stop request may cancel. Cancellation of the supervisor itself still propagates."""
        async with run_concurrently(work) as (step,):
            self._current_step = step
            await until_first(step)
        self._current_step = None
        if not (step.cancelled() and self.stopping):
            step.result()

    def _set(self, state: TaskState, **changes: Any) -> None:
        """Update the task's status, save it, and report it to the managers. The state never goes backwards.

        A terminal status is saved but not yet reported. Saving it now records the exit code before the container is
        removed. The method `_clean` reports it later, once the container, its network namespace and its ports are gone.
        """
        continues = state == self.status.state and changes.keys() in ({"paused"}, {"preflight"})
        since = self.status.timestamp if continues else self._clock.now()
        change = replace(self.status, state=state, timestamp=since, **changes)
        status = lifecycle.advance(self.status, change)
        self.status = status
        self._records.save_status(self.id, status)
        if not terminal(status.state):
            self._report(TaskStatusUpdate(task_id=self.id, status=status))

    # ------------------------------------------------------------------------------------ prepare

    async def _prepare(self) -> None:
        self._set(TaskState.PREPARING, message="preparing")
        image = await self._prepare_launch()
        self._set(
            TaskState.READY,
            message="prepared",
            image_id=image.id,
            image_volumes=tuple(image.volumes),
            image_ports=image.tcp_ports,
        )

    async def _prepare_launch(self) -> ImageConfig:
        """Set up everything needed to create the container, and return its image. Safe to repeat."""
        task, variables = self._preparation.expanded_task(self.task)
        image = await self._have_image(
            await self._preparation.pinned_to_layer_image(task), task.spec.registry_auth
        )
        self.image = image
        self.image_ids = (image.id,)
        self._health_policy()
        task = await self._preparation.with_image_mounts(task, self._use_image)
        self._records.save_images(self.id, self.image_ids)
        await self._preparation.fetch_project_files(task)
        async with self._slots:
            self._launch = await self._preparation.launch(task, image, variables)
        return image

    def _use_image(self, image_id: str) -> None:
        self.image_ids = (*self.image_ids, image_id)

    async def _have_image(self, spec: ContainerSpec, auth: str) -> ImageConfig:
        """Make sure that the image is present. A slow pull is shown in the task's status."""
        async with run_concurrently(self._images.ensure(spec.image, spec.pull_policy, auth)) as (pulling,):
            await until_first(pulling, timeout=_SLOW_PULL)
            if not pulling.done():
                self._set(TaskState.PREPARING, message=f"pulling image {spec.image.partition('@')[0]}")
            try:
                return await pulling
            except PyswarmError as error:
                raise _Failed(reason(external.pull_error(str(error)), detail=error)) from error

    async def _wait_for_start(self) -> None:
        """Wait until the task is allowed to start.

        If the start is expected soon, the container is created during the wait, because creating it takes most of the
        startup time.
        """
        can_create = self.container == "absent" and not self._has_project_files()
        if can_create and lifecycle.starts_soon(self.task, self._clock.now()):
            await self._run_cancellable(self._create_ahead())
        self._changed.clear()
        if self._next_step() is Step.HOLD:
            await self._changed.wait()

    def _has_project_files(self) -> bool:
        return any(map(is_project_mount, self.task.spec.container.mounts))

    async def _mount_project_files(self) -> None:
        assert self._launch is not None
        if self._has_project_files():
            self._announce_run()  # A volume snapshot that overlaps these writes must be repeated.
            try:
                await self._preparation.mount_project_files(self._launch)
            finally:
                self._announce_run()

    def _others_joined(self) -> Launch:
        assert self._launch is not None
        return self._preparation.with_shared_namespaces(self._launch, self.task.spec.container)

    async def _create_ahead(self) -> None:
        try:
            async with self._slots:
                self.container = "present"
                await self._runtime.create(self._others_joined())
        except PyswarmError as error:
            self.container = "absent"
            _log.info(
                "task %s: cannot create its container in advance, will retry at its start: %s", self.id, error
            )

    # ------------------------------------------------------------------------------------ start and watch

    async def _start(self) -> None:
        assert self._launch is not None
        self._set(TaskState.STARTING, message="starting")
        await self._mount_project_files()
        async with self._slots:
            self.container = "present"
            try:
                ports = await self._network.publish(self._launch.task)
            except Conflict as error:
                raise _Failed(reason(Code.PORT_IN_USE, detail=error)) from error
            pid = await self._runtime.create(self._others_joined())
            # Start the container without releasing the start semaphore; otherwise the task would queue behind
            # the creation of all the other containers.
            started_at = None if self.task.spec.container.attach_first else await self._start_process()
        if started_at is None:
            await self._wait_for_attach()
            started_at = await self._start_process()
        done = (
            self._health_policy() is None
            and not self.task.spec.container.post_start
            and self._readiness() is None
            and not self.task.route_ports
        )
        self._set(
            TaskState.RUNNING if done else TaskState.STARTING,
            message="started" if done else "starting container",
            container_id=self.id,
            pid=pid,
            ports=tuple(ports),
            started_at=started_at,
            running_since=started_at if done else 0.0,
            health="" if self._health_policy() is None else "starting",
        )

    async def _start_process(self) -> float:
        """Start the container's process. Returns the time just before the start, which clients use as `since` for
        logs."""
        await self._records.on_disk.flush(self.id)  # or a power cut could make the task run twice
        before = self._clock.now()
        self._announce_run()
        await self._runtime.start(self.id)
        self.container = "started"
        return before

    def _announce_run(self) -> None:
        for watcher in self._run_watchers:
            watcher(self.task.layer or self.id)

    def _readiness(self) -> readiness_probe.ReadinessProbe | None:
        return readiness_probe.readiness(
            self.task, self.image.exposed_ports if self.image is not None else ()
        )

    async def _wait_for_attach(self) -> None:
        """Wait for the client to attach to the container."""
        try:
            async with asyncio.timeout(self._options.attach_timeout):
                await self._runtime.attached(self.id)
        except TimeoutError:
            waited = f"{self._options.attach_timeout:.0f} seconds"
            raise Unavailable(
                f"the container was not started, because no client attached to it within {waited}"
            ) from None

    def _health_policy(self) -> HealthPolicy | None:
        spec = self.task.spec.container.healthcheck
        if self.image is None:
            return lifecycle.health_policy(spec, None)
        return lifecycle.health_policy(spec, self.image.healthcheck, self.image.shell)

    async def pause(self, paused: bool) -> None:
        """Pause or unpause the container, like `docker pause` and `docker unpause`. Health checks are suspended while
        the container is paused, and stopping a paused container unpauses it first.

        If the container is frozen for a volume snapshot, this waits until the snapshot releases it. Raises Conflict if
        the container is already in the requested state.
        """
        async with self._pause_lock:
            if self.status.paused == paused:
                raise Conflict(f"container {self.task.name} is {'already' if paused else 'not'} paused")
            await unbroken(self._pause(paused))

    async def _pause(self, paused: bool) -> None:
        if paused:
            self._unpaused.clear()
        else:
            self._announce_run()
        try:
            await self._runtime.pause(self.id, paused)
            self._set(self.status.state, paused=paused)
        finally:
            if not self.status.paused:
                self._unpaused.set()

    async def freeze(self) -> None:
        """Pause the container for a volume snapshot, until `unfreeze` is called or the task is stopped.

        Unlike a user's `docker pause`, this pause does not show in the task's status, and execs wait for it to end
        instead of failing. Raises Conflict if a user has already paused the container.
        """
        await self._pause_lock.acquire()
        try:
            if self.status.paused:
                raise Conflict(f"container {self.task.name} is already paused")
            await unbroken(self._freeze())
        finally:
            if not self._frozen:
                self._pause_lock.release()

    async def _freeze(self) -> None:
        await self._runtime.freeze(self.id, True)
        self._frozen = True

    async def unfreeze(self) -> None:
        """Resume the container if `freeze` has paused it for a volume snapshot."""
        if not self._frozen:
            return
        self._frozen = False
        self._announce_run()
        try:
            await unbroken(self._runtime.freeze(self.id, False))
        finally:
            self._pause_lock.release()

    async def thaw(self) -> None:
        """Unpause a container that was paused for a volume snapshot before the agent restarted.

        This works whether or not the task's status shows the container as paused.
        """
        try:
            await self.pause(False)
        except Conflict:
            with suppress(PyswarmError):
                await self._runtime.pause(self.id, False)

    async def reconnect(self) -> None:
        """Connect the running container to the networks that its task now lists."""
        await self._network.reconnect(self._preparation.linked(self.task)[0])
        self.connected = frozenset(attachment.network_id for attachment in self.task.networks)
        if self._launch is not None:
            self._launch = replace(self._launch, task=replace(self._launch.task, networks=self.task.networks))

    async def limit(self, resources: ResourceRequirements) -> None:
        """Change the resource limits of the running container. Raises Invalid."""
        task = replace(self.task, spec=replace(self.task.spec, resources=resources))
        await self._runtime.limit(task)
        if self._launch is not None:
            spec = replace(self._launch.task.spec, resources=resources)
            self._launch = replace(self._launch, task=replace(self._launch.task, spec=spec))

    async def _resume_before_stop(self) -> None:
        await attempt("unfreeze the container", self.id, self.unfreeze())
        if self.status.paused:
            await attempt("unpause the container", self.id, self.pause(False))

    async def restart(self, overrides: StopOverrides = STOP_PER_SPEC) -> None:
        """Stop the container's process and start it again, keeping its writable layer, addresses and ports.

        Raises Unavailable if the task was started before the agent last restarted, because the data needed to create
        its container again is kept only in memory.
        """
        if self._launch is None:
            raise Unavailable(
                f"task {self.id} was started before the agent restarted, and cannot be restarted in place: "
                "replace it with `pyswarm service update --force`"
            )
        if self._restarting is None:
            self._restarting = asyncio.get_running_loop().create_future()
            self._restart_stop_overrides = overrides
            self._restart_requested.set()
        await asyncio.shield(self._restarting)

    async def _restart(self, waiter: asyncio.Future[Exit]) -> None:
        assert self._launch is not None and self._restarting is not None
        requested, self._restarting = self._restarting, None
        self._restart_requested.clear()
        try:
            with self._marked_restarting():
                await self._resume_before_stop()
                await self._pre_stop(waiter)
                exit_ = await self._terminate(waiter, self._restart_stop_overrides)
                await self._run_again(TaskState.RUNNING, exit_, message="restarted")
            requested.set_result(None)
        except BaseException as error:
            requested.set_exception(Unavailable(f"task {self.id} could not be started again: {error}"))
            requested.exception()  # the caller may be gone
            raise

    @contextmanager
    def _marked_restarting(self) -> Generator[None]:
        """Create a marker file that exists for the duration of the block, while the container restarts.

        It tells clients that follow the log (`docker logs -f`) that the container's exit does not end the task.
        """
        mark = self._paths.restarting(self.id)
        with suppress(OSError):
            mark.touch(0o600)
        try:
            yield
        finally:
            mark.unlink(missing_ok=True)

    async def _run_again(self, state: TaskState, exit_: Exit, **changes: Any) -> None:
        """Start a new process in the container that has exited, keeping its writable layer, addresses and ports."""
        self.container = "present"
        await self._runtime.delete(self.id)
        pid = await self._runtime.create(self._others_joined())
        started_at = await self._start_process()
        if state == TaskState.RUNNING:  # otherwise `_monitor` runs the hooks and waits for readiness
            if error := await self._post_start():
                raise _Failed(error)
            changes["running_since"] = self._clock.now()
        health = "" if self._health_policy() is None else "starting"
        self._set(
            state, pid=pid, started_at=started_at, health=health, previous_exit_code=exit_.code, **changes
        )

    async def _restart_offline(self, state: TaskState, exit_: Exit) -> bool:
        """Restart an exited container locally if no manager is reachable. Returns whether it was restarted.

        Normally the managers replace such a task. `state` is the terminal state that the task would otherwise enter.
        """
        stable = self._clock.now() - self.status.started_at >= restarts.STABLE
        self._crashes = 0 if state == TaskState.COMPLETE else 1 if stable else self._crashes + 1
        delay = offline_restart.restart_delay(replace(self.task, status=self.status), state, self._crashes)
        if self._managers is None or delay is None or not await self._managers.may_restart(self.id, delay):
            return False
        _log.warning("task %s exited with %s and no manager is reachable: restarting it", self.id, exit_.code)
        if self._launch is None:  # it was started by a previous agent
            await self._prepare_launch()
        message = f"restarted by its node after exit code {exit_.code}, while no manager was reachable"
        with self._marked_restarting():
            await unbroken(
                self._run_again(
                    self.status.state,
                    exit_,
                    message=message,
                    offline_restarts=self.status.offline_restarts + 1,
                )
            )
        return True

    async def _watch(self) -> None:
        """Watch the container until it exits, is stopped for being unhealthy, or is restarted."""
        async with (
            run_concurrently(self._runtime.wait(self.id)) as (waiter,),
            run_concurrently(self._monitor_with_network_owner()) as (monitor,),
        ):
            async with run_concurrently(self._restart_requested.wait()) as (restart_requested,):
                await until_first(waiter, monitor, restart_requested)
            if not restart_requested.cancelled() and not waiter.done() and not monitor.done():
                monitor.cancel()
                await unbroken(self._restart(waiter))
                return
            if not waiter.done() and (error := await monitor):
                exit_, state = await self._terminate(waiter), TaskState.FAILED
            else:
                exit_ = await waiter
                state, error = lifecycle.exit_state(exit_), lifecycle.exit_error(exit_)
                if error is None and self._awaits_ports:
                    state, error = TaskState.FAILED, reason(Code.EXITED_BEFORE_SERVING)
        if not await self._restart_offline(state, exit_):
            self._record_exit(state, error, exit_)

    def _record_exit(self, state: TaskState, error: Reason | None, exit_: Exit) -> None:
        self.container = "ended"
        self._set(
            state,
            message="finished" if state == TaskState.COMPLETE else self.status.message,
            **self._error_fields(error),
            paused=False,
            **_exit_fields(exit_, self._clock.now()),
        )

    async def _monitor_with_network_owner(self) -> Reason:
        """Run the container's hooks and health checks (`_monitor`), and return the reason why it must be stopped.

        A container can share another container's network namespace. If that other container exits, this one is left
        without a network, and this method returns early.
        """
        mode = self.task.spec.container.network_mode
        if not mode.startswith(SHARED_MODES) or not standalone.stops_with_network_owner(self.task):
            return await self._monitor()
        owner = self._preparation.network_owner or self._dependencies.owner(mode)
        error = await first_result(self._monitor(), owner.gone.wait())
        return reason(Code.NETWORK_OWNER_STOPPED, task=owner.task.name) if error is None else error

    async def _monitor(self) -> Reason:
        """Bring a started container to RUNNING (hooks, readiness, first health check), and keep checking its health.

        Returns the reason why it must be stopped. Never returns for a healthy container."""
        if self.status.state < TaskState.RUNNING and (error := await self._post_start()):
            return error
        policy = self._health_policy()
        if policy is None:
            if self._awaits_ports:
                await self._run_once_ports_open()
            elif self.status.state < TaskState.RUNNING:
                if readiness := self._readiness():
                    await readiness_probe.opened(self.status.pid, readiness)
                self._set(TaskState.RUNNING, message="started", running_since=self._clock.now())
            await asyncio.Event().wait()
        assert policy is not None
        if self.task.first_start_deadline is not None and self.status.state < TaskState.RUNNING:
            policy = replace(policy, first_start_deadline=self.task.first_start_deadline or math.inf)
        forever = not standalone.depends_on_health(self.task)
        checks = self.health.until_unhealthy(
            policy, self.status, self._unpaused, self._show_health, forever=forever
        )
        async with run_concurrently(checks) as (unhealthy,):
            if self._awaits_ports:
                await first_result(self._run_once_ports_open(), until_first(unhealthy))
            return await unhealthy

    async def _run_once_ports_open(self) -> None:
        """Report the task as RUNNING once it has passed its health check, if any, and its routes' ports are open."""
        if self.status.health not in ("", "healthy"):
            self._passed_check.clear()
            await self._passed_check.wait()
        await traffic.wait_for_ports(
            self._context, replace(self.task, status=self.status), self._show_closed_port
        )
        self._set(
            TaskState.RUNNING, message="started", running_since=self._clock.now(), **self._error_fields(None)
        )

    def _show_closed_port(self, cause: Reason) -> None:
        if cause.text != self.status.err:
            self._set(self.status.state, **self._error_fields(cause))

    def _show_health(self, policy: HealthPolicy, health: Health) -> None:
        """Report a change in the container's health, or in the reason why it is not healthy yet."""
        state, message = self.status.state, self.status.message
        if health.state == "healthy" and self._awaits_ports:
            self._passed_check.set()
            message = "starting container"
        elif health.state == "healthy" and state < TaskState.RUNNING:
            now = self._clock.now()
            self._set(TaskState.RUNNING, message="started", health="healthy", running_since=now)
            return
        elif state < TaskState.RUNNING:
            message = lifecycle.waiting_message(policy, health)
        if health.state != self.status.health or message != self.status.message:
            self._set(state, message=message, health=health.state)

    async def hook(self, hook: Hook, where: str) -> str:
        """Run a lifecycle hook in the container. Returns an error message, or "" on success."""
        return await hooks.run(
            self._runtime, self.id, hook, where, self._options.hook_timeout, self.added_groups
        )

    async def _post_start(self) -> Reason | None:
        """Run the post_start hooks until one fails, and return that failure."""
        for number, hook in enumerate(self.task.spec.container.post_start):
            if error := await self.hook(hook, f"post_start[{number}]"):
                return reason(Code.HOOK_FAILED, detail=error)
        return None

    async def _pre_stop(self, waiter: asyncio.Future[Exit]) -> None:
        """Run the pre_stop hooks while the container is alive. A failing hook does not prevent the stop."""
        for number, hook in enumerate(self.task.spec.container.pre_stop):
            if not waiter.done() and (error := await self.hook(hook, f"pre_stop[{number}]")):
                _log.warning("task %s: stopping it despite a failed hook: %s", self.id, error)

    # ------------------------------------------------------------------------------------ stop

    async def _stop(self) -> None:
        """Stop the container: drain, pre_stop hooks, stop signal, grace period, SIGKILL."""
        exit_: Exit | None = None
        if self.container == "started":
            async with run_concurrently(self._runtime.wait(self.id)) as (waiter,):
                await self._resume_before_stop()
                await self._drain(waiter)
                await self._pre_stop(waiter)
                exit_ = await self._terminate(waiter, self.stop_overrides)
        self.container = "ended" if self.container != "absent" else "absent"
        fields = _exit_fields(exit_, self._clock.now()) if exit_ else {}
        self._set(TaskState.SHUTDOWN, message="shutdown", **fields, **self._error_fields(None))

    async def _drain(self, waiter: asyncio.Future[Exit]) -> None:
        """Wait until the task has no more traffic, or its container exits."""
        if self.status.state != TaskState.RUNNING:
            return
        task = replace(self.task, status=self.status)
        draining = traffic.drain(
            self._context, task, self.released, lambda: self.stop_overrides.grace is not None
        )
        async with run_concurrently(draining) as (drained,):
            await until_first(waiter, drained)

    def _fail_restart_request(self) -> None:
        """Fail a pending restart request, because the task has already ended."""
        if self._restarting is not None:
            self._restarting.set_exception(NotFound(f"task {self.id} has ended"))
            self._restarting.exception()
            self._restarting = None

    async def _terminate(
        self, waiter: asyncio.Future[Exit], overrides: StopOverrides = STOP_PER_SPEC
    ) -> Exit:
        """Send the stop signal, then SIGKILL after the grace period, and return the exit status."""
        spec = self.task.spec.container
        signal = (
            overrides.signal
            or spec.stop_signal
            or (self.image.stop_signal if self.image else "")
            or "SIGTERM"
        )
        grace = self.grace if overrides.grace is None else overrides.grace
        await self._signal(signal)
        done, _ = await asyncio.wait((waiter,), timeout=grace if grace >= 0 else None)
        while not done:
            await self._signal("SIGKILL")
            done, _ = await asyncio.wait((waiter,), timeout=5.0)
        return await waiter

    async def _signal(self, signal: str) -> None:
        try:
            await self._runtime.kill(self.id, signal)
        except NotFound:
            pass
        except PyswarmError as error:
            _log.warning("task %s: cannot send signal %s: %s", self.id, signal, error)

    async def _tear_down(self) -> None:
        """Remove the container and its namespace, which frees its host ports and addresses. The replacement task may
        need them, so this happens before the terminal status is reported."""
        await asyncio.gather(
            self._retry_cleanup("delete the container", lambda: self._runtime.delete(self.id)),
            self._retry_cleanup("delete its network namespace", lambda: self._network.detach(self.id)),
        )

    async def _retry_cleanup(self, description: str, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a cleanup step, and retry it while it fails for lack of memory, disk space or a similar resource.

        Any other error is logged, and ends the step.
        """
        while True:
            try:
                return await work()
            except Exception as error:  # only log the error, as `attempt` does
                if not lacking(error):
                    return _log.exception("task %s: cannot %s", self.id, description)
                _log.warning("task %s: cannot %s yet: %s", self.id, description, error)
            await asyncio.sleep(self._options.resource_retry_delay)

    def _error_fields(self, error: Reason | None) -> Mapping[str, Any]:
        return {
            "reason": error and replace(error, since=self._clock.now()),
            "err": error.text if error else "",
        }

    def _fail(self, error: Reason) -> None:
        """Fail the task: REJECTED before the start, FAILED after it."""
        self._set(
            lifecycle.failure_state(self.status.state),
            **self._error_fields(error),
            finished_at=self._clock.now() if self.status.started_at else 0.0,
        )

    async def _clean(self) -> None:
        self.gone.set()
        self._fail_restart_request()
        if not self._torn_down:
            await self._tear_down()
            self._torn_down = True
        if not self.reported:
            self.reported = True
            self._report(TaskStatusUpdate(task_id=self.id, status=self.status))
        await attempt("release its storage", self.id, self._storage.release(self.id, keep_layer=False))
        self._launch = None
        self.image = None
        # A standalone container's writable layer remains, and still needs the image.
        if not standalone.is_standalone(self.task):
            self.image_ids = ()


async def attempt(description: str, task_id: str, work: Coroutine[Any, Any, None]) -> None:
    """Run a cleanup step, and log any error instead of raising it, so that the task can still end.

    The agent later removes whatever a failed step has left behind.
    """
    try:
        await work
    except Exception:  # No error may crash the supervisor, which would also crash the agent.
        _log.exception("task %s: cannot %s", task_id, description)


def _exit_fields(exit_: Exit, now: float) -> Mapping[str, Any]:
    return {
        "exit_code": exit_.code,
        "oom_killed": exit_.oom_killed,
        "finished_at": exit_.finished_at or now,
    }
