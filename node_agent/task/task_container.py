"""Prepares, creates, starts, signals and removes the container of one task. The supervisor decides when."""

import asyncio
import logging
from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from node_agent.interfaces import Exit, ImageConfig, Launch, PortInUse
from node_agent.task import cleanup, disks, lifecycle
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext, RunningTask
from node_agent.task.lifecycle import STOP_PER_SPEC, HealthPolicy, StepFailed, StopOverrides, pull_error
from node_agent.task.pre_start import PreStart
from node_agent.task.preparation import SHARED_MODES, Preparation
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Reason, TaskState
from pyswarm.plumbing.concurrency import run_concurrently, until_first, within
from pyswarm.rules.bundles.names import is_project_mount
from pyswarm.rules.tasks.states import awaited_disk
from pyswarm.rules.tasks.stopping import grace_period
from pyswarm.specs import ContainerSpec, PortConfig, ResourceRequirements
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason

_log = logging.getLogger(__name__)

_SLOW_PULL = 0.3
"""Seconds after which a task that is waiting for its image reports the pull in its status."""
_OPTIONAL_CLIENT_WAIT = 10.0
"""Seconds after which a container with a restart policy starts without the client that was to attach."""


class Started(NamedTuple):
    """The result of a container's first start."""

    pid: int
    started_at: float
    ports: tuple[PortConfig, ...]


class TaskContainer:
    """The container of one task, with its image, mounts and network namespace."""

    def __init__(
        self,
        context: NodeContext,
        assigned: AssignedTask,
        state: lifecycle.Container,
        *,
        torn_down: bool,
        image_ids: tuple[str, ...],
        image: ImageConfig | None,
    ) -> None:
        self._context, self._runtime, self._assigned = context, context.runtime, assigned
        self._id, self._disks = assigned.id, context.storage.disks
        self._preparation = Preparation(context)
        self._pre_start = PreStart(context, assigned, self.announce_run)
        self.state: lifecycle.Container = state
        self.image = image
        """The task's image; None until it is known."""
        self.image_ids = image_ids
        """Ids of the images that the task has mounted: its own, then those of its volumes and hooks."""
        self.connected = frozenset(attachment.network_id for attachment in assigned.task.networks)
        """The ids of the networks that the container is currently connected to."""
        self._launch: Launch | None = None
        self._data_paths: Sequence[Path] | None = None
        self._torn_down = torn_down
        """Whether the container and its network namespace have been removed."""

    @property
    def prepared(self) -> bool:
        """Whether this agent process has everything that it needs to create the container."""
        return self._launch is not None

    @property
    def has_project_files(self) -> bool:
        return any(map(is_project_mount, self._assigned.task.spec.container.mounts))

    @property
    def can_create_ahead(self) -> bool:
        """Whether the container is missing, and its start has no step that must precede its creation."""
        has_hooks = bool(self._assigned.task.spec.container.pre_start)
        return self.state == "absent" and not self.has_project_files and not has_hooks

    @property
    def is_in_pre_start(self) -> bool:
        """Whether the task's container may be that of a `pre_start` hook."""
        return (
            self.state == "present"
            and not self._torn_down
            and bool(self._assigned.task.spec.container.pre_start)
        )

    def health_policy(self) -> HealthPolicy | None:
        """Return the health check that the spec and the image define together, if any."""
        spec = self._assigned.task.spec.container.healthcheck
        if self.image is None:
            return lifecycle.health_policy(spec, None)
        return lifecycle.health_policy(spec, self.image.healthcheck, self.image.shell)

    def network_owner(self) -> RunningTask | None:
        """Return the task whose network namespace this container shares, if any. Raises Invalid if it is unknown."""
        mode = self._assigned.task.spec.container.network_mode
        if not mode.startswith(SHARED_MODES):
            return None
        return self._preparation.network_owner or self._context.dependencies.owner(mode)

    # ------------------------------------------------------------------------------------ prepare

    async def prepare(self) -> ImageConfig:
        """Set up everything needed to create the container, and return its image. Safe to repeat."""
        task, variables = self._preparation.expanded_task(self._assigned.task)
        image = await self._ensure_image(
            await self._preparation.pinned_to_layer_image(task), task.spec.registry_auth
        )
        if task.inherited_volumes:
            task, variables = self._preparation.expanded_task(self._assigned.task, image)
        self.image = image
        self.image_ids = (image.id,)
        self.health_policy()  # An invalid health check rejects the task before it starts.
        task = await self._preparation.with_image_mounts(task, self._use_image)
        self.image_ids = (*self.image_ids, *await self._pre_start.prepare())
        self._context.records.save_images(self._id, self.image_ids)
        await self._wait_for_disks()
        await self._preparation.fetch_project_files(task)
        async with self._context.slots:
            self._launch = await self._preparation.launch(task, image, variables)
        return image

    def _use_image(self, image_id: str) -> None:
        self.image_ids = (*self.image_ids, image_id)

    async def _ensure_image(self, spec: ContainerSpec, auth: str) -> ImageConfig:
        """Make sure that the image is present. A slow pull is shown in the task's status."""
        async with run_concurrently(self._context.images.ensure(spec.image, spec.pull_policy, auth)) as (
            pull,
        ):
            await until_first(pull, timeout=_SLOW_PULL)
            if not pull.done():
                name = spec.image.partition("@")[0]
                self._assigned.set_status(TaskState.PREPARING, message=f"pulling image {name}")
                await self._assigned.report_transfer(pull, self._context.images)
            try:
                return await pull
            except PyswarmError as error:
                raise StepFailed(pull_error(error, spec.image)) from error

    # ------------------------------------------------------------------------------------ disks

    async def _list_data_paths(self) -> Sequence[Path]:
        if self._data_paths is None and self.image is not None:
            self._data_paths = await self._preparation.list_data_paths(self._assigned.task, self.image)
        return self._data_paths or ()

    async def find_missing_disk(self) -> Reason | None:
        """Return why the container cannot have its mounts now."""
        return await disks.find_missing_disk(self._disks, await self._list_data_paths())

    async def _wait_for_disks(self) -> None:
        assigned = self._assigned
        if assigned.status.started_at:  # a task that counts as running cannot wait, but its replacement can
            if missing := await self.find_missing_disk():
                raise StepFailed(missing)
        else:
            await disks.wait_for_disks(self._disks, await self._list_data_paths(), assigned.show_obstacle)
            if awaited_disk(assigned.with_status()):  # the previous agent may have reported it
                assigned.set_status_and_error(assigned.status.state, None)

    async def _record_disks(self) -> None:
        """Raise StepFailed if a disk has gone since the mounts were prepared."""
        if missing := await self._disks.record_start(await self._list_data_paths()):
            raise StepFailed(missing)

    async def watch_for_data(self) -> None:
        """Have the node record the first data in the running container's mounts."""
        await disks.watch_for_data(self._disks, await self._list_data_paths())

    # ------------------------------------------------------------------------------------ start

    async def create_ahead(self) -> None:
        """Create the container before its start. A failure is left for `start` to report."""
        try:
            async with self._context.slots:
                self.state = "present"
                await self._create()
        except PyswarmError as error:
            self.state = "absent"
            _log.info(
                "task %s: cannot create its container in advance, will retry at its start: %s",
                self._id,
                error,
            )

    async def start(self) -> Started:
        """Run the `pre_start` hooks, publish the ports, create the container and start its process."""
        assert self._launch is not None
        await self._record_disks()
        if self._launch.task.spec.container.mounts or self._launch.image.volumes:
            await self._context.storage.refill_volumes(self._id)
        if self.has_project_files:
            self.announce_run()  # A volume snapshot that overlaps these writes must be repeated.
            try:
                await self._preparation.mount_project_files(self._launch)
            finally:
                self.announce_run()
        if not self._assigned.task.spec.container.pre_start:
            return await self._publish_and_start()
        with self.continuing_log():
            self.state = "present"
            await self._pre_start.run(self._launch)
            return await self._publish_and_start()

    async def _publish_and_start(self) -> Started:
        assert self._launch is not None
        async with self._context.slots:
            self.state = "present"
            try:
                ports = await self._context.network.publish(self._launch.task)
            except Conflict as error:
                program = error.program if isinstance(error, PortInUse) else ""
                raise StepFailed(
                    reason(Code.PORT_IN_USE, detail=phrase("{}", error), program=program)
                ) from error
            pid = await self._create()
            # Start the container without releasing the start semaphore; otherwise the task would queue behind
            # the creation of all the other containers.
            started_at = None if self._expects_client else await self._start_process()
        if started_at is None:
            await self._wait_for_attach()
            started_at = await self._start_process()
        return Started(pid, started_at, tuple(ports))

    async def start_again(self) -> tuple[int, float]:
        """Start a new process in the container that has exited, keeping its writable layer, addresses and ports.
        Returns the pid and the start time."""
        self.state = "present"
        await self._runtime.delete(self._id)
        await self._record_disks()
        pid = await self._create()
        return pid, await self._start_process()

    @contextmanager
    def continuing_log(self) -> Generator[None]:
        """Tell clients that follow the log (`docker logs -f`) that an exit during the block does not end the task."""
        marker = self._context.paths.restarting(self._id)
        with suppress(OSError):
            marker.touch(0o600)
        try:
            yield
        finally:
            marker.unlink(missing_ok=True)

    async def rebind_volumes(self) -> None:
        """Make the next start mount the volumes' present data."""
        assert self._launch is not None
        await self._context.storage.rebind_subpaths(self._launch.task)

    async def _create(self) -> int:
        assert self._launch is not None
        await self._context.network.persist_resolvers()
        spec = self._assigned.task.spec.container
        return await self._runtime.create(self._preparation.with_shared_namespaces(self._launch, spec))

    @property
    def _expects_client(self) -> bool:
        """Whether a client is about to attach. None is when the restart policy has started the task."""
        task = self._assigned.task
        return task.spec.container.attach_first and not task.restarts

    async def _wait_for_attach(self) -> None:
        """Wait for the client to attach to the container."""
        timeout = self._context.options.attach_timeout
        if self._assigned.task.spec.restart.condition != "none":
            # It is meant to run unattended, and its client may be long gone, as after its node's outage.
            await within(min(timeout, _OPTIONAL_CLIENT_WAIT), self._runtime.attached(self._id))
        elif not await within(timeout, self._runtime.attached(self._id)):
            raise Unavailable(
                f"the container was not started, because no client attached to it within {timeout:.0f} seconds"
            )

    async def _start_process(self) -> float:
        """Start the container's process. Returns the time just before the start, which clients use as `since` for
        logs."""
        await self._context.records.on_disk.flush(self._id)  # or a power cut could make the task run twice
        before = self._context.clock.now()
        self.announce_run()
        await self._runtime.start(self._id)
        self.state = "started"
        return before

    def announce_run(self) -> None:
        """Tell the volume snapshots in progress that this container may write to its volumes."""
        for watcher in self._context.run_watchers:
            watcher(self._assigned.task.layer or self._id)

    # ------------------------------------------------------------------------------------ update

    async def reconnect(self) -> None:
        """Connect the running container to the networks that its task now lists."""
        await self._context.network.reconnect(self._preparation.linked(self._assigned.task)[0])
        networks = self._assigned.task.networks
        self.connected = frozenset(attachment.network_id for attachment in networks)
        if self._launch is not None:
            self._launch = replace(self._launch, task=replace(self._launch.task, networks=networks))

    async def limit(self, resources: ResourceRequirements) -> None:
        """Change the resource limits of the running container. Raises Invalid."""
        task = self._assigned.task
        await self._runtime.limit(replace(task, spec=replace(task.spec, resources=resources)))
        if self._launch is not None:
            spec = replace(self._launch.task.spec, resources=resources)
            self._launch = replace(self._launch, task=replace(self._launch.task, spec=spec))

    # ------------------------------------------------------------------------------------ stop

    async def terminate(self, waiter: asyncio.Future[Exit], overrides: StopOverrides = STOP_PER_SPEC) -> Exit:
        """Send the stop signal, then SIGKILL after the grace period, and return the exit status."""
        spec = self._assigned.task.spec
        signal = (
            overrides.signal
            or spec.container.stop_signal
            or (self.image.stop_signal if self.image else "")
            or "SIGTERM"
        )
        grace = grace_period(self._assigned.task) if overrides.grace is None else overrides.grace
        await self._signal(signal)
        done, _ = await asyncio.wait((waiter,), timeout=grace if grace >= 0 else None)
        if done:
            return await waiter
        while not done:
            await self._signal("SIGKILL")
            done, _ = await asyncio.wait((waiter,), timeout=5.0)
        return replace(await waiter, killed_after=grace)

    async def _signal(self, signal: str) -> None:
        try:
            await self._runtime.kill(self._id, signal)
        except NotFound:
            pass
        except PyswarmError as error:
            _log.warning("task %s: cannot send signal %s: %s", self._id, signal, error)

    def mark_ended(self) -> None:
        """Record that the container, if there is one, will not run again."""
        if self.state != "absent":
            self.state = "ended"

    async def tear_down(self) -> None:
        """Remove the container and its network namespace, which frees its host ports and addresses."""
        if self._torn_down:
            return
        delay = self._context.options.resource_retry_delay
        await asyncio.gather(
            cleanup.retry("delete the container", self._id, self._runtime.delete, delay),
            cleanup.retry("delete its network namespace", self._id, self._context.network.detach, delay),
        )
        self._torn_down = True

    async def release(self) -> None:
        """Release the mounts and images of a container that has been torn down."""
        storage = self._context.storage
        await cleanup.attempt("release its storage", self._id, storage.release(self._id, keep_layer=False))
        if self._data_paths and self._assigned.status.started_at:
            recording = self._disks.record_end(self._data_paths)
            await within(disks.ANSWER_TIME, cleanup.attempt("record its disks", self._id, recording))
        self._launch = None
        self.image = None
        # A kept container's writable layer remains, and still needs the image.
        if not self._assigned.task.kept_container:
            self.image_ids = ()
