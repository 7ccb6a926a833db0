"""The agent's worker: runs the tasks assigned to this node, with one supervisor per task.

The managers send the desired state to `Worker.apply`. The worker carries it out through `node_agent.interfaces`, and
reports the tasks' statuses.

It also works without a manager, because the last assignments are saved on a tmpfs. A restarted agent uses them to adopt
running containers without restarting them, like Docker's live restore. It also collects the exit codes of containers
that have exited."""

from __future__ import annotations

import asyncio
import logging
import os
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from node_agent.bundles.cache import BundleCache
from node_agent.interfaces import (
    ImageConfig,
    ImagePort,
    NetworkPort,
    Paths,
    ProxyPort,
    RuntimePort,
    Spawn,
    StoragePort,
)
from node_agent.task import lifecycle, preflight
from node_agent.task.cleanup import attempt
from node_agent.task.context import Dependencies, NodeContext, WorkerOptions
from node_agent.task.lifecycle import STOP_PER_SPEC, StopOverrides
from node_agent.task.offline_restart import ManagerLink
from node_agent.task.records import Records, SavedTask
from node_agent.task.supervisor import Supervisor
from node_agent.threads import in_thread
from pyswarm.clock import Clock
from pyswarm.concurrency import until_first
from pyswarm.container_ids import task_reference
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.objects import (
    Assignments,
    Network,
    Node,
    PeerTable,
    Task,
    TaskState,
    TaskStatusUpdate,
    Volume,
    terminal,
)
from pyswarm.rules.stopping import grace_period
from pyswarm.specs import Hook
from pyswarm.workloads import CHANGES_IN_PLACE, KEEPS_WRITABLE_LAYER, RUN, workload_of

_log = logging.getLogger(__name__)
CONNECT_TIMEOUT = 10.0
"""Seconds allowed for connecting a running container to another network."""
REMOVAL_TIMEOUT = 10.0
"""Seconds to wait for the cleanup of a task that the managers removed. Its exit was reported earlier."""
CLEANUP_TIMEOUT = 60.0
"""Seconds after a task's end during which its cleanup may hold up commands. A dead NFS server can block it forever."""
SWEEP_TIMEOUT = 5.0
"""Seconds that further assignments wait for the removal of unassigned tasks, which a stalled disk holds up."""


class Worker:
    """Runs the tasks assigned to this node. Use as `async with worker:`. Leaving the block stops supervising the
    containers, but they keep running."""

    def __init__(
        self,
        *,
        paths: Paths,
        node: Node,
        runtime: RuntimePort,
        images: ImagePort,
        storage: StoragePort,
        bundles: BundleCache,
        network: NetworkPort,
        clock: Clock,
        report: Callable[[TaskStatusUpdate], None],
        managers: ManagerLink,
        proxy: ProxyPort,
        disk_stalled: Callable[[float], Awaitable[bool]],
        options: WorkerOptions | None = None,
    ) -> None:
        """Create the worker. `report` is called on each change of a task's status, and must not block.

        It receives only changes. When a new session with a manager starts, call the method `statuses` to get the
        status of every task.
        """
        self._paths = paths
        self._runtime = runtime
        self._images = images
        self._storage = storage
        self._network = network
        self._proxy = proxy
        self._options = options or WorkerOptions()
        self._records = Records(paths)
        self._dependencies = Dependencies(owner=self._owner)
        self.run_watchers: set[Callable[[str], None]] = set()
        """Called before a container's processes start or resume, with the id of its task or standalone container."""
        self.before_removal: list[Callable[[Task, Spawn], Awaitable[None]]] = []
        """Awaited after a removed task has ended, and before its log and other files are deleted."""
        self.bundles = bundles
        self._context = NodeContext(
            paths=paths,
            node=node,
            runtime=runtime,
            images=images,
            storage=storage,
            bundles=self.bundles,
            network=network,
            clock=clock,
            report=report,
            options=self._options,
            records=self._records,
            slots=asyncio.Semaphore(self._options.parallel_starts or 2 * (os.cpu_count() or 1)),
            dependencies=self._dependencies,
            run_watchers=self.run_watchers,
            managers=managers,
            disk_stalled=disk_stalled,
        )
        self._supervisors: dict[str, Supervisor] = {}
        """The supervisor of each assigned task, by task id."""
        self._preflights: dict[str, asyncio.Task[None]] = {}
        """The running or finished preflight checks, by the id of the task that they check. A preflight tests
        whether a replacement task could start before the old task is stopped.
        """
        self._leftovers: set[str] = set()
        """Ids of the tasks that already had a container or network namespace when this agent started. A previous
        agent may have started such a task even if it saved no record of it.
        """
        self._shutting_down = False
        self._sweeping = asyncio.Lock()
        self._being_swept: Collection[str] = ()
        """The ids of the unassigned tasks and standalone containers that are being removed."""
        self._unsaved = asyncio.Event()
        self._assignments_changed = asyncio.Event()
        """Wakes the callers of `connected` each time the networks of standalone containers have been updated. To wake
        them, the event is set and then replaced with a new one.
        """
        self._task_removed = asyncio.Event()
        """Wakes its waiters whenever a task has been removed completely: the event is set and then replaced with a
        new one.
        """
        self._group = asyncio.TaskGroup()
        self._running: set[asyncio.Task[None]] = set()

    # ------------------------------------------------------------------------------------ for the session

    async def __aenter__(self) -> Worker:
        """Adopt the containers and networks that the previous agent left."""
        await self._group.__aenter__()
        try:
            await self._network.start()
            await self._adopt()
        except BaseException:
            await self.__aexit__(None, None, None)
            raise
        self._spawn(self._resync_loop(), "resync")
        self._spawn(self._release_images_loop(), "release images")
        self._spawn(self._save_loop(), "save assignment")
        return self

    async def __aexit__(self, *_: object) -> None:
        """Cancel the supervisors. The containers keep running."""
        for task in list(self._running):
            task.cancel()
        await self._group.__aexit__(None, None, None)
        await self._records.on_disk.flush_all()

    def statuses(self) -> Sequence[TaskStatusUpdate]:
        """Return the current status of every task, sorted by id, for the start of a new session.

        A task that has ended but is still being cleaned up is left out; its status is reported later.
        """
        return [
            TaskStatusUpdate(task_id=supervisor.id, status=supervisor.status)
            for _, supervisor in sorted(self._supervisors.items())
            if supervisor.status.state >= TaskState.ACCEPTED
            and (supervisor.assigned.reported or not terminal(supervisor.status.state))
        ]

    def running_tasks(self) -> Sequence[str]:
        """Return the ids of the tasks that are running and have not been told to stop."""
        return sorted(id for id, supervisor in self._supervisors.items() if supervisor.running)

    def started(self, task_id: str) -> Supervisor:
        """Return the supervisor of a task whose container is running. Raises NotFound for any other task."""
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or supervisor.container.state != "started" or not supervisor.status.pid:
            raise NotFound(f"task {task_id} does not run on this node")
        return supervisor

    def added_groups(self, task_id: str) -> tuple[str, ...]:
        """Return the supplementary groups that a task's spec adds to its processes.

        An unknown task has none.
        """
        supervisor = self._supervisors.get(task_id)
        return lifecycle.added_groups(supervisor.task) if supervisor is not None else ()

    def outcomes(self, task_id: str) -> tuple[int, int]:
        """Return the number of health checks run for a task, and how many of them failed."""
        supervisor = self._supervisors.get(task_id)
        passed, failed = supervisor.monitor.health.outcomes if supervisor is not None else (0, 0)
        return passed + failed, failed

    def tasks(self) -> Mapping[str, Task]:
        """Return the assigned tasks with their current status, by id."""
        return {
            key: supervisor.assigned.with_status() for key, supervisor in sorted(self._supervisors.items())
        }

    async def apply(self, assignments: Assignments) -> bool:
        """Apply the assignments (tasks and network data) that the managers sent, which are either a complete set or a
        delta. Returns whether the network data was applied.

        The call returns once each task's supervisor has been notified; the supervisors start and stop containers in
        the background. Calls must be made one at a time, in the order in which the assignments arrived.
        """
        for task_id in assignments.released:
            if (supervisor := self._supervisors.get(task_id)) is not None:
                supervisor.released.set()
        if assignments == Assignments(
            complete=False, sequence=assignments.sequence, released=assignments.released
        ):
            return True
        self._take_over(assignments)
        if assignments.peers is not None:  # the next agent must not start from a table that encrypts less
            self._records.save_assignment(self._dependencies.as_assignments())
        for task in assignments.tasks:
            self._assign(task)
        gone = set(assignments.removed_tasks)
        if assignments.complete:
            gone |= set(self._supervisors) - {task.id for task in assignments.tasks}
        applied = await self._apply_network() and await self._wait_for_proxy(assignments)
        await self._reconnect()
        for supervisor in self._supervisors.values():
            if supervisor.runner is None and not self._shutting_down:
                self._start(supervisor)
        for task_id in sorted(gone & set(self._supervisors)):
            self._unassign(self._supervisors[task_id])
        for supervisor in self._supervisors.values():
            self._wake(supervisor)
        self._run_preflights(assignments.successors)
        if assignments.complete:
            await until_first(self._spawn(self._sweep_until_done(), "sweep"), timeout=SWEEP_TIMEOUT)
        return applied

    def set_stop_options(self, task_id: str, overrides: StopOverrides) -> None:
        """Set the signal and grace period for the task's next stop.

        Raises NotFound if the task is not running on this node.
        """
        self.started(task_id).stop_overrides = overrides

    def stop_task(
        self, task_id: str, grace: float, why: str = "no manager has been reachable for too long (fencing)"
    ) -> None:
        """Stop a task that the managers will reschedule elsewhere, with a grace period of at most `grace` seconds."""
        supervisor = self._supervisors[task_id]
        configured = grace_period(supervisor.task.spec)
        supervisor.stop_overrides = StopOverrides(grace=min(grace, configured) if configured >= 0 else grace)
        if supervisor.advance_to(TaskState.SHUTDOWN):
            _log.warning("stopping task %s: %s", task_id, why)
            self._wake(supervisor)

    async def stop_and_wait(self, task_id: str, overrides: StopOverrides) -> None:
        """Stop a task without the managers, and wait until it is cleaned up. Does nothing for an unknown task."""
        if (supervisor := self._supervisors.get(task_id)) is None:
            return
        supervisor.stop_overrides = overrides
        supervisor.advance_to(TaskState.SHUTDOWN)
        supervisor.released.set()
        self._wake(supervisor)
        if supervisor.runner is not None:
            await asyncio.wait((supervisor.runner,))

    async def unassigned(self) -> Sequence[str]:
        """Return the ids of the tasks and standalone containers of which only files are left, as after a reboot."""
        stored = set(await self._storage.known())
        layers = {supervisor.task.layer for supervisor in self._supervisors.values()}
        return sorted(stored - set(self._supervisors) - layers - self._leftovers)

    async def release_lost_tasks(self) -> None:
        """Delete the writable layers of tasks from before a reboot, which never run again.

        Logs and volumes stay, and so do the layers of standalone containers, whose directories hold no status."""
        for task_id in await self.unassigned():
            started = await asyncio.to_thread((self._paths.task_state(task_id) / "status").exists)
            if started and task_id not in self._supervisors:
                await attempt("remove its layer", task_id, self._storage.remove_layer(task_id))

    def networks(self) -> Sequence[Network]:
        """Return the networks of this node's tasks."""
        return [table.network for table in self._dependencies.tables.networks.values()]

    def peers(self) -> PeerTable:
        return self._dependencies.tables.peers or PeerTable()

    def volumes(self) -> Collection[Volume]:
        """Return the volumes of this node's tasks, as sent by the managers."""
        return self._dependencies.volumes.values()

    async def restart(self, task_id: str, overrides: StopOverrides = STOP_PER_SPEC) -> None:
        """Restart a task's process in its container.

        Raises NotFound if the task is not running on this node.
        """
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or not supervisor.running:
            raise NotFound(f"task {task_id} does not run on this node")
        await supervisor.restarter.request(overrides)

    async def pause(self, task_id: str, paused: bool) -> None:
        """Pause or unpause a task's container. Raises NotFound if the task is not running on this node."""
        await self.started(task_id).pauser.pause(paused)

    async def freeze(self, task_id: str, frozen: bool) -> None:
        """Pause a task's container for a volume snapshot, or end that pause; see `Pauser.freeze`.

        Raises NotFound if the task is not running on this node.
        """
        if frozen:
            await self.started(task_id).pauser.freeze()
        elif task_id in self._supervisors:  # its container may have been killed during the freeze
            await self._supervisors[task_id].pauser.unfreeze()

    async def thaw(self, task_id: str) -> None:
        """Unpause a task that a previous agent paused for a volume snapshot.

        Raises NotFound if the task is not running on this node.
        """
        await self.started(task_id).pauser.thaw()

    async def hook(self, task_id: str, hook: Hook, where: str) -> str:
        """Run a hook command in a task's container, and return an error message or "". Raises NotFound if the
        task is not running on this node.
        """
        return await self.started(task_id).hooks.run(hook, where)

    async def limit(self, container: Task) -> None:
        """Apply updated resource limits to a standalone (`docker run`) container, if it is running. Raises Invalid if
        the OCI runtime rejects them."""
        if task := self.run_of(container.layer):
            await self._supervisors[task].container.limit(container.spec.resources)

    async def shut_down(self) -> None:
        """Stop every container as its service specifies, for a machine shutdown. No task starts afterwards."""
        self._shutting_down = True
        for supervisor in self._supervisors.values():
            supervisor.advance_to(TaskState.SHUTDOWN)
            self._wake(supervisor)
        running = [each.runner for each in self._supervisors.values() if each.runner]
        await asyncio.gather(*running, return_exceptions=True)

    def run_of(self, container: str) -> str:
        """Return the id of the task for the current run of a standalone (`docker run`) container, or "" if it is not
        running."""
        return next((id for id, each in self._runs(container) if each.container.state == "started"), "")

    def _runs(self, container: str) -> list[tuple[str, Supervisor]]:
        return [
            (id, supervisor)
            for id, supervisor in self._supervisors.items()
            if supervisor.task.layer == container
        ]

    async def remove_all(self) -> None:
        """Stop and remove every task and the network, because the node is leaving its cluster."""
        for supervisor in list(self._supervisors.values()):
            self._unassign(supervisor)
            self._wake(supervisor)
        running = [each.runner for each in self._supervisors.values() if each.runner]
        await asyncio.gather(*running, return_exceptions=True)
        await self._sweep()
        await self._images.release(())
        await self._proxy.remove()
        await self._network.stop(remove=True)

    # ------------------------------------------------------------------------------------ assignments

    async def _reconnect(self) -> None:
        """Update the interfaces of running standalone containers whose networks have changed."""
        for id, supervisor in self._supervisors.items():
            networks = frozenset(attachment.network_id for attachment in supervisor.task.networks)
            if (
                CHANGES_IN_PLACE.holds(supervisor.task)
                and supervisor.running
                and networks != supervisor.container.connected
            ):
                await attempt("change its networks", id, supervisor.container.reconnect())
        self._assignments_changed.set()
        self._assignments_changed = asyncio.Event()

    async def connected(self, container: str, networks: Collection[str]) -> None:
        """Wait until a standalone container, if running, is on exactly these networks. Raises Unavailable on
        timeout."""
        wanted = frozenset(networks)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                while (task := self.run_of(container)) and self._supervisors[
                    task
                ].container.connected != wanted:
                    await self._assignments_changed.wait()
        except TimeoutError:
            raise Unavailable(
                f"container {container} could not be connected to its networks within {CONNECT_TIMEOUT:.0f} s"
            ) from None

    def _take_over(self, assignments: Assignments) -> None:
        self._dependencies.update(assignments)
        self._unsaved.set()

    def _assign(self, task: Task) -> None:
        """Register a task that the managers assigned to this node, or update it if it is already known.

        This does not start the task's container: `apply` does that after it has updated the network. If that `apply`
        call is interrupted, the next one starts the container."""
        supervisor = self._supervisors.get(task.id)
        if supervisor is None:
            self._supervisors[task.id] = self._new(task)
            self._records.save_task(task)
            return
        if supervisor.advance_to(task.desired_state):
            self._records.save_task(task)
        supervisor.assigned.update(task)

    def _run_preflights(self, successors: Sequence[Task]) -> None:
        """Start a preflight check for each replacement task in `successors`, and cancel the checks that are
        no longer requested. A preflight tests whether the replacement could start on this node.
        """
        preflights = {
            supervisor.task.preflight_for: supervisor
            for supervisor in self._supervisors.values()
            if not supervisor.stopping
        }
        for successor_id in self._preflights.keys() - preflights.keys():
            self._preflights.pop(successor_id).cancel()
        for successor in successors:
            if (old := preflights.get(successor.id)) is not None and successor.id not in self._preflights:
                work = preflight.run(self._context, successor, old.assigned.report_preflight)
                self._preflights[successor.id] = self._spawn(work, f"preflight {successor.id}")

    def _new(self, task: Task) -> Supervisor:
        """Create a supervisor for a task that this agent has no record of: a new task, or one from before a reboot."""
        known = self._records.on_disk.loaded(task.id)
        status = lifecycle.started_before(task.status, known)
        container: lifecycle.Container = "absent"
        if task.id in self._leftovers:
            container = "started" if status.state >= TaskState.RUNNING else "present"
        return Supervisor(
            self._context,
            task,
            status,
            container=container,
            lost=container == "absent" and status.state >= TaskState.STARTING,
            clean=container == "absent" and terminal(status.state),
            reported=terminal(task.status.state),
            image_ids=(status.image_id,) if KEEPS_WRITABLE_LAYER.holds(task) and status.image_id else (),
        )

    def _unassign(self, supervisor: Supervisor) -> None:
        supervisor.removed = True
        supervisor.advance_to(TaskState.REMOVE)

    def _wake(self, supervisor: Supervisor) -> None:
        """Notify a task's supervisor that the task's desired state may have changed."""
        supervisor.wake()
        if supervisor.removed and (supervisor.runner is None or supervisor.runner.done()):
            self._start(supervisor)

    def _start(self, supervisor: Supervisor) -> None:
        supervisor.runner = self._spawn(self._supervise(supervisor), f"task {supervisor.id}")

    async def _supervise(self, supervisor: Supervisor) -> None:
        """Run the supervisor until the task ends, and remove the task if it is no longer assigned."""
        if supervisor.id in self._being_swept or supervisor.task.layer in self._being_swept:
            async with self._sweeping:
                pass  # the sweep would remove the new container too
        await supervisor.run()
        if supervisor.removed:
            await self._forget(supervisor)

    def _spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = self._group.create_task(work, name=name)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    async def _apply_network(self) -> bool:
        local = {key: e.task for key, e in sorted(self._supervisors.items()) if not terminal(e.status.state)}
        tables = self._dependencies.tables
        try:
            await self._network.apply(dict(tables.networks), tables.ingress, local, tables.peers)
        except (PyswarmError, OSError):
            _log.exception("cannot apply the network configuration; will retry")
            return False
        self._proxy.take(tables.proxy)
        return True

    async def _wait_for_proxy(self, assignments: Assignments) -> bool:
        """Wait until this node's HTTP proxy no longer sends requests to tasks that are about to stop, on any node.

        Returns False if the wait times out."""
        stopping = any(task.desired_state > TaskState.COMPLETE for task in assignments.tasks)
        if assignments.proxy is None or not (stopping or assignments.acknowledge):
            return True
        return await self._proxy.settled()

    async def _sweep_until_done(self) -> None:
        async with self._sweeping:
            while True:
                try:
                    return await self._sweep()
                except (PyswarmError, OSError) as error:
                    _log.warning("cannot look for unassigned tasks, will retry: %s", error)
                await asyncio.sleep(self._options.resource_retry_delay)

    async def _sweep(self) -> None:
        """Remove the containers, network namespaces and files of tasks that are not assigned to this node."""
        found = (
            await self._runtime.known(),
            await self._network.known(),
            await self._storage.known(),
        )
        known = {task_id for each in found for task_id in each}
        layers = {supervisor.task.layer for supervisor in self._supervisors.values()}
        self._being_swept = sorted(known - set(self._supervisors) - layers)
        for task_id in self._being_swept:
            _log.info("removing task %s, which is not assigned to this node", task_id)
            await attempt("delete the container", task_id, self._runtime.delete(task_id))
            await attempt("delete its network namespace", task_id, self._network.detach(task_id))
            await self._records.on_disk.forget(task_id)
            await attempt("delete its files", task_id, self._storage.forget(task_id))
            self._records.forget(task_id)
        self._being_swept = ()
        self._leftovers.clear()

    def _owner(self, mode: str) -> Supervisor:
        """Return the supervisor of the running task that a namespace mode such as `service:db` or `container:NAME`
        refers to. See `Dependencies.owner`.
        """
        kind, _, name = mode.partition(":")
        for _, supervisor in sorted(self._supervisors.items()):
            task = supervisor.task
            names = (
                (task.service_name, task.service_name.partition("_")[2])
                if kind == "service"
                else (task.id, task.name, task.layer, task.service_name if workload_of(task) is RUN else "")
            )
            if (name in names or task_reference(name) == task.id) and supervisor.running:
                return supervisor
        raise Invalid(
            f"{mode}: cannot share that namespace, because its container is not running on this node: place both "
            "services on one node and add `depends_on`"
        )

    # ------------------------------------------------------------------------------------ adoption

    async def _adopt(self) -> None:
        await in_thread(self._records.on_disk.load)
        running = set(await self._runtime.known())
        self._leftovers = running | set(await self._network.known())
        kept = self._records.load_assignment()
        if kept is not None:
            self._take_over(kept)
        for task_id, remembered in self._records.load().items():
            self._supervisors[task_id] = await self._adopt_task(remembered, task_id in running)
        tables = self._dependencies.tables
        if self._supervisors or tables.proxy.services or tables.peers is not None:
            await self._apply_network()
        for supervisor in list(self._supervisors.values()):
            self._start(supervisor)
        self._leftovers -= set(self._supervisors)

    async def _adopt_task(self, remembered: SavedTask, exists: bool) -> Supervisor:
        status = remembered.status
        self._paths.restarting(remembered.task.id).unlink(missing_ok=True)  # left by an agent that was killed
        container: lifecycle.Container = "absent"
        if exists:
            container = "started" if status.started_at else "present"
        has_started = status.state >= TaskState.STARTING if remembered.untouched else bool(status.started_at)
        image: ImageConfig | None = None
        if remembered.image_ids and not terminal(status.state):
            with suppress(PyswarmError):
                image = await self._images.ensure(f"sha256:{remembered.image_ids[0]}", "never", "")
        return Supervisor(
            self._context,
            remembered.task,
            status,
            container=container,
            lost=container == "absent" and has_started,
            clean=terminal(status.state) and remembered.task.id not in self._leftovers,
            image_ids=remembered.image_ids,
            image=image,
        )

    async def removal(self, owners: Collection[str]) -> None:
        """Wait until removed tasks or standalone containers have been cleaned up. `owners` are their ids. Gives up
        silently after REMOVAL_TIMEOUT."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REMOVAL_TIMEOUT):
                while any(
                    id in owners or supervisor.task.layer in owners
                    for id, supervisor in self._supervisors.items()
                ):
                    await self._task_removed.wait()

    async def wait_for_cleanup(self) -> None:
        """Wait until the tasks whose end was reported have released their volumes and images; see CLEANUP_TIMEOUT."""
        for supervisor in list(self._supervisors.values()):
            if (
                supervisor.assigned.reported
                and supervisor.runner is not None
                and not supervisor.runner.done()
            ):
                age = max(0.0, self._context.clock.now() - supervisor.status.timestamp)
                await until_first(supervisor.runner, timeout=max(0.0, CLEANUP_TIMEOUT - age))

    async def _forget(self, supervisor: Supervisor) -> None:
        for prepare in self.before_removal:
            await prepare(
                supervisor.assigned.with_status(), partial(self._spawn, name=f"remove {supervisor.id}")
            )
        await self._records.on_disk.forget(supervisor.id)
        await attempt("delete its files", supervisor.id, self._storage.forget(supervisor.id))
        self._records.forget(supervisor.id)
        layer = supervisor.task.layer
        if layer and all(other is supervisor for _, other in self._runs(layer)):
            await attempt("delete its container's files", supervisor.id, self._storage.forget(layer))
        if self._supervisors.get(supervisor.id) is supervisor:
            del self._supervisors[supervisor.id]
        self._task_removed.set()
        self._task_removed = asyncio.Event()

    # ------------------------------------------------------------------------------------ in the background

    async def _resync_loop(self) -> None:
        while True:
            await asyncio.sleep(self._options.resync_interval)
            self._records.catch_up()
            await self._apply_network()
            await self._reconnect()
            await self._repair_network()

    async def _release_images_loop(self) -> None:
        while True:
            await asyncio.sleep(self._options.resync_interval)
            await self.release_images()

    async def _repair_network(self) -> None:
        try:
            for drift in await self._network.repair():
                _log.warning("repaired an unexpected change to this node's network configuration: %s", drift)
        except (PyswarmError, OSError):
            _log.exception("cannot check or repair this node's network configuration")

    def tasks_per_image(self) -> Mapping[str, int]:
        """Return how many of this node's tasks use each image, by image id."""
        return Counter(
            image for each in self._supervisors.values() for image in set(each.container.image_ids)
        )

    async def release_images(self) -> None:
        """Unmount the images that no task on this node uses."""
        try:
            await self._images.release(sorted(self.tasks_per_image()))
        except (PyswarmError, OSError):
            _log.exception("unused images could not be unmounted")

    async def _save_loop(self) -> None:
        """Save the assignments whenever they change, so that they survive an agent restart. They may be large, so they
        are saved at most twice a second."""
        while True:
            await self._unsaved.wait()
            self._unsaved.clear()
            self._records.save_assignment(self._dependencies.as_assignments())
            await asyncio.sleep(0.5)
