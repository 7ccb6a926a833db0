"""The agent's worker: runs the tasks assigned to this node, with one supervisor per task.

The managers send the desired state to `Worker.apply`. The worker carries it out through `node_agent.interfaces`, and
reports the tasks' statuses.

It also works without a manager, because the last assignments are saved on a tmpfs. A restarted agent uses them to adopt
running containers without restarting them, like Docker's live restore. It also collects the exit codes of containers
that have exited."""

import asyncio
import logging
import os
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from node_agent.interfaces import (
    Spawn,
)
from node_agent.task import preflight
from node_agent.task.cleanup import attempt
from node_agent.task.context import Dependencies, NodeContext, NodeParts
from node_agent.task.controls import TaskControls
from node_agent.task.leftovers import Leftovers
from node_agent.task.lifecycle import StopOverrides
from node_agent.task.network_sync import NetworkSync
from node_agent.task.records import Records
from node_agent.task.supervisor import Supervisor
from node_agent.threads import in_thread
from pyswarm.errors import PyswarmError
from pyswarm.objects import (
    Assignments,
    Task,
    TaskState,
    TaskStatusUpdate,
    Volume,
    terminal,
)
from pyswarm.plumbing.concurrency import until_first
from pyswarm.rules.tasks.stopping import grace_period, stops_before

_log = logging.getLogger(__name__)
REMOVAL_TIMEOUT = 10.0
"""Seconds to wait for the cleanup of a task that the managers removed. Its exit was reported earlier."""
CLEANUP_TIMEOUT = 60.0
"""Seconds after a task's end during which its cleanup may hold up commands. A dead NFS server can block it forever."""
SWEEP_TIMEOUT = 5.0
"""Seconds that further assignments wait for the removal of unassigned tasks, which a stalled disk holds up."""


class Worker:
    """Runs the tasks assigned to this node. Use as `async with worker:`. Leaving the block stops supervising the
    containers, but they keep running."""

    def __init__(self, parts: NodeParts) -> None:
        self._supervisors: dict[str, Supervisor] = {}
        """The supervisor of each assigned task, by task id. Only the worker changes it."""
        self.controls = TaskControls(self._supervisors)
        self._context = NodeContext(
            **vars(parts),
            records=Records(parts.paths),
            slots=asyncio.Semaphore(parts.options.parallel_starts or 2 * (os.cpu_count() or 1)),
            dependencies=Dependencies(owner=self.controls.owner),
            assigned_tasks=self.controls.assigned_tasks,
            run_watchers=self.controls.run_watchers,
        )
        self.leftovers = Leftovers(self._context, self._supervisors)
        self.network_sync = NetworkSync(self._context, self._supervisors, self.controls)
        self.bundles = parts.bundles
        self.before_removal: list[Callable[[Task, Spawn], Awaitable[None]]] = []
        """Awaited after a removed task has ended, and before its log and other files are deleted."""
        self._preflights: dict[str, asyncio.Task[None]] = {}
        """The running or finished preflight checks, by the id of the task that they check. A preflight tests
        whether a replacement task could start before the old task is stopped.
        """
        self._shutting_down = False
        self._unsaved = asyncio.Event()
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
            await self._context.network.start()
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
        if self._unsaved.is_set():
            self._save_assignment()
        await self._context.records.on_disk.flush_all()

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
        # The next agent must not start from a table that encrypts less, or without the names of a task's network.
        has_closed = any(m.closed_group for change in assignments.network_changes for m in change.members)
        if assignments.peers is not None or assignments.networks or has_closed:
            self._save_assignment()
        for task in assignments.tasks:
            self._assign(task)
        gone = set(assignments.removed_tasks)
        if assignments.complete:
            gone |= set(self._supervisors) - {task.id for task in assignments.tasks}
        applied = await self.network_sync.apply() and await self.network_sync.wait_for_proxy(assignments)
        await self.network_sync.reconnect()
        for supervisor in self._supervisors.values():
            if supervisor.runner is None and not self._shutting_down:
                self._start(supervisor)
        for task_id in sorted(gone & set(self._supervisors)):
            self._unassign(self._supervisors[task_id])
        for supervisor in self._supervisors.values():
            self._wake(supervisor)
        self._run_preflights(assignments.successors)
        if assignments.complete:
            await until_first(self._spawn(self.leftovers.sweep_until_done(), "sweep"), timeout=SWEEP_TIMEOUT)
        return applied

    def stop_task(
        self, task_id: str, grace: float, why: str = "no manager has been reachable for too long (fencing)"
    ) -> None:
        """Stop a task that the managers will reschedule elsewhere, with a grace period of at most `grace` seconds."""
        supervisor = self._supervisors[task_id]
        configured = grace_period(supervisor.task)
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

    def volumes(self) -> Collection[Volume]:
        """Return the volumes of this node's tasks, as sent by the managers."""
        return self._context.dependencies.volumes.values()

    def begin_shutdown(self) -> None:
        """Start no more tasks, and leave all stops to `shut_down`, so that no manager can overtake its order."""
        self._shutting_down = True

    async def shut_down(self) -> None:
        """Stop every container as its service specifies, each after those that depend on it."""
        self.begin_shutdown()
        tasks = self.tasks().values()
        async with asyncio.TaskGroup() as group:
            for task in tasks:
                dependents = [self._supervisors[other.id] for other in tasks if stops_before(other, task)]
                group.create_task(self._stop_after(self._supervisors[task.id], dependents))

    async def _stop_after(self, supervisor: Supervisor, dependents: Sequence[Supervisor]) -> None:
        for dependent in dependents:
            if dependent.runner is not None:
                await dependent.gone.wait()
        if supervisor.advance_to(TaskState.SHUTDOWN):
            self._wake(supervisor)
        if supervisor.runner is not None:
            await asyncio.wait((supervisor.runner,))

    async def remove_all(self) -> None:
        """Stop and remove every task and the network, because the node is leaving its cluster."""
        for supervisor in list(self._supervisors.values()):
            self._unassign(supervisor)
            self._wake(supervisor)
        running = [each.runner for each in self._supervisors.values() if each.runner]
        await asyncio.gather(*running, return_exceptions=True)
        await self.leftovers.sweep()
        await self._context.images.release(())
        await self._context.proxy.remove()
        await self._context.network.stop(remove=True)

    # ------------------------------------------------------------------------------------ assignments

    def _take_over(self, assignments: Assignments) -> None:
        self._context.dependencies.update(assignments)
        self._unsaved.set()

    def _assign(self, task: Task) -> None:
        """Register a task that the managers assigned to this node, or update it if it is already known.

        This does not start the task's container: `apply` does that after it has updated the network. If that `apply`
        call is interrupted, the next one starts the container."""
        supervisor = self._supervisors.get(task.id)
        if supervisor is None:
            self._supervisors[task.id] = self.leftovers.new_supervisor(task)
            self._context.records.save_task(task)
            return
        advanced = not self._shutting_down and supervisor.advance_to(task.desired_state)
        known = supervisor.task
        has_new_names = task.dependencies != known.dependencies or task.reserved_names != known.reserved_names
        if advanced or has_new_names or task.closure != known.closure:
            self._context.records.save_task(task)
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
                work = preflight.run(self._context, successor, old.assigned)
                self._preflights[successor.id] = self._spawn(work, f"preflight {successor.id}")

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
        await self.leftovers.wait_for_sweep(supervisor)
        await supervisor.run()
        if supervisor.removed:
            await self._forget(supervisor)

    def _spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = self._group.create_task(work, name=name)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    # ------------------------------------------------------------------------ adoption and removal

    async def _adopt(self) -> None:
        await in_thread(self._context.records.on_disk.load)
        running = await self.leftovers.find()
        kept = self._context.records.load_assignment()
        if kept is not None:
            self._take_over(kept)
        for task_id, remembered in self._context.records.load().items():
            self._supervisors[task_id] = await self.leftovers.adopt(remembered, task_id in running)
        tables = self._context.dependencies.tables
        if self._supervisors or tables.proxy.services or tables.peers is not None:
            await self.network_sync.apply()
        for supervisor in list(self._supervisors.values()):
            self._start(supervisor)
        self.leftovers.forget_adopted()

    async def removal(self, owners: Collection[str]) -> None:
        """Wait until removed tasks or standalone containers have been cleaned up. `owners` are their ids. Gives up
        silently after REMOVAL_TIMEOUT."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REMOVAL_TIMEOUT):
                while any(
                    id in owners or supervisor.task.kept_container in owners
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
        await self._context.records.on_disk.forget(supervisor.id)
        await attempt("delete its files", supervisor.id, self._context.storage.forget(supervisor.id))
        self._context.records.forget(supervisor.id)
        layer = supervisor.task.kept_container
        if layer and all(other is supervisor for _, other in self.controls.runs(layer)):
            await attempt("delete its container's files", supervisor.id, self._context.storage.forget(layer))
        if self._supervisors.get(supervisor.id) is supervisor:
            del self._supervisors[supervisor.id]
        self._task_removed.set()
        self._task_removed = asyncio.Event()

    # ------------------------------------------------------------------------------------ in the background

    async def _resync_loop(self) -> None:
        while True:
            await asyncio.sleep(self._context.options.resync_interval)
            self._context.records.catch_up()
            await self.network_sync.apply()
            await self.network_sync.reconnect()
            await self.network_sync.repair()

    async def _release_images_loop(self) -> None:
        while True:
            await asyncio.sleep(self._context.options.resync_interval)
            await self.release_images()

    def bundles_in_use(self) -> set[str]:
        mounts = (mount for task in self.tasks().values() for mount in task.spec.container.mounts)
        return {mount.bundle for mount in mounts if mount.bundle}

    def tasks_per_image(self) -> Mapping[str, int]:
        """Return how many of this node's tasks use each image, by image id."""
        return Counter(
            image for each in self._supervisors.values() for image in set(each.container.image_ids)
        )

    async def release_images(self) -> None:
        """Unmount the images that no task on this node uses."""
        try:
            await self._context.images.release(sorted(self.tasks_per_image()))
        except PyswarmError, OSError:
            _log.exception("unused images could not be unmounted")

    async def _save_loop(self) -> None:
        """Save the assignments whenever they change, so that they survive an agent restart. They may be large, so they
        are saved at most twice a second."""
        while True:
            await self._unsaved.wait()
            self._save_assignment()
            await asyncio.sleep(0.5)

    def _save_assignment(self) -> None:
        self._unsaved.clear()
        self._context.records.save_assignment(self._context.dependencies.as_assignments())
