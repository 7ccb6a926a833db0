"""The agent's worker: what is assigned to this node, with one supervisor per task.

The managers say what is to be here (`apply`), the worker makes it so through its ports and reports what
became of it. It needs no manager to go on: what it was told last is on the tmpfs, so that an agent that was
killed takes its containers over, running ones without a restart, ended ones with their exit code.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from node_agent.interfaces import ImageConfig, ImagePort, NetworkPort, Paths, RuntimePort, StoragePort
from node_agent.task import lifecycle
from node_agent.task.context import Dependencies, NodeContext, WorkerOptions
from node_agent.task.lifecycle import Stopping
from node_agent.task.offline_restart import ManagerLink
from node_agent.task.records import Records, Remembered
from node_agent.task.supervisor import AS_IT_SAYS, Supervisor, attempt
from pyswarm.clock import Clock
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Assignments, Node, Task, TaskState, TaskStatusUpdate, Volume, terminal
from pyswarm.specs import Hook

_log = logging.getLogger(__name__)
CONNECT_TIMEOUT = 10.0
"""Seconds that a container which runs has to come onto another network."""
REMOVAL_TIMEOUT = 10.0
"""Seconds that a task may be here after the managers have removed it: its end was reported before."""


class Worker:
    """Everything assigned to this node. Use as `async with worker:`; leaving the block ends the supervisors
    and leaves the containers running."""

    def __init__(
        self,
        *,
        paths: Paths,
        node: Node,
        runtime: RuntimePort,
        images: ImagePort,
        storage: StoragePort,
        network: NetworkPort,
        clock: Clock,
        report: Callable[[TaskStatusUpdate], None],
        options: WorkerOptions | None = None,
        managers: ManagerLink | None = None,
    ) -> None:
        """`report` is called, without blocking, with each change of a task's status; `statuses` has them
        all for a new session."""
        self._paths = paths
        self._runtime = runtime
        self._images = images
        self._storage = storage
        self._network = network
        self._options = options or WorkerOptions()
        self._records = Records(paths)
        self._dependencies = Dependencies(owner=self._owner)
        self._context = NodeContext(
            paths=paths,
            node=node,
            runtime=runtime,
            images=images,
            storage=storage,
            network=network,
            clock=clock,
            report=report,
            options=self._options,
            records=self._records,
            slots=asyncio.Semaphore(self._options.parallel_starts or 2 * (os.cpu_count() or 1)),
            dependencies=self._dependencies,
            managers=managers,
        )
        self._supervisors: dict[str, Supervisor] = {}
        """By task id."""
        self._leftovers: set[str] = set()
        """Task ids that the ports knew at the start: what is unknown now may be older than this agent."""
        self._images_in_use: tuple[str, ...] | None = None
        """As it was at the last release; None before the first, when a former agent's may be mounted."""
        self._going_down = False
        self._unsaved = asyncio.Event()
        self._told = asyncio.Event()
        """Set, and replaced, when the managers have said something new."""
        self._left = asyncio.Event()
        """Set, and replaced, when nothing is left here of a task."""
        self._group = asyncio.TaskGroup()
        self._running: set[asyncio.Task[None]] = set()

    # ------------------------------------------------------------------------------------ for the session

    async def __aenter__(self) -> Worker:
        """Take over what the former agent left."""
        await self._group.__aenter__()
        try:
            await self._network.start()
            await self._adopt()
        except BaseException:
            await self.__aexit__(None, None, None)
            raise
        self._spawn(self._resync_loop(), "resync")
        self._spawn(self._save_loop(), "save assignment")
        return self

    async def __aexit__(self, *_: object) -> None:
        """End the supervisors; containers go on."""
        for task in list(self._running):
            task.cancel()
        await self._group.__aexit__(None, None, None)

    def statuses(self) -> Sequence[TaskStatusUpdate]:
        """The present status of every task here, by id: a new session starts with them. An end that is not
        cleared away yet comes later, as a report."""
        return [
            TaskStatusUpdate(task_id=supervisor.id, status=supervisor.status)
            for _, supervisor in sorted(self._supervisors.items())
            if supervisor.status.state >= TaskState.ACCEPTED
            and (supervisor.reported or not terminal(supervisor.status.state))
        ]

    def running_tasks(self) -> Sequence[str]:
        """Return the ids of the tasks that are running and have not been told to stop."""
        return sorted(id for id, supervisor in self._supervisors.items() if supervisor.running)

    def started(self, task_id: str) -> Supervisor:
        """Of a task whose container has a process. Raises NotFound for a task that does not run here."""
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or supervisor.container != "started" or not supervisor.status.pid:
            raise NotFound(f"task {task_id} does not run on this node")
        return supervisor

    def outcomes(self, task_id: str) -> tuple[int, int]:
        """Health checks of a task here, and how many of them failed."""
        supervisor = self._supervisors.get(task_id)
        well, failed = supervisor.health.outcomes if supervisor is not None else (0, 0)
        return well + failed, failed

    def tasks(self) -> Mapping[str, Task]:
        """The assigned tasks with their present status, by id."""
        return {
            key: replace(supervisor.task, status=supervisor.status)
            for key, supervisor in sorted(self._supervisors.items())
        }

    async def apply(self, assignments: Assignments) -> bool:
        """Make what is here agree with the managers' wish: the complete set, or a delta. Returns when the
        supervisors know, who work on by themselves, and the network's tables are in place: or else False. One
        call at a time, in the order of the stream."""
        for task_id in assignments.released:
            if (supervisor := self._supervisors.get(task_id)) is not None:
                supervisor.released.set()
        if assignments == Assignments(
            complete=False, sequence=assignments.sequence, released=assignments.released
        ):
            return True
        self._take_over(assignments)
        for task in assignments.tasks:
            self._assign(task)
        gone = set(assignments.removed_tasks)
        if assignments.complete:
            gone |= set(self._supervisors) - {task.id for task in assignments.tasks}
        applied = await self._apply_network()
        await self._reconnect()
        for supervisor in self._supervisors.values():
            if supervisor.walk is None and not self._going_down:
                self._start(supervisor)
        for task_id in sorted(gone & set(self._supervisors)):
            self._unassign(self._supervisors[task_id])
        for supervisor in self._supervisors.values():
            self._notice(supervisor)
        if assignments.complete:
            await self._sweep()
        return applied

    def say_how_to_stop(self, task_id: str, how: Stopping) -> None:
        """For when the managers tell a task to stop. Raises NotFound for one that does not run here."""
        self.started(task_id).how_to_stop = how

    def end(self, task_id: str, grace: float) -> None:
        """Stop a task that the managers will want elsewhere; its process has so many seconds at most."""
        supervisor = self._supervisors[task_id]
        if supervisor.desired < TaskState.SHUTDOWN:
            _log.warning("stopping task %s: no manager was heard of for too long", task_id)
            own = supervisor.grace
            supervisor.how_to_stop = Stopping(grace=min(grace, own) if own >= 0 else grace)
            supervisor.desired = TaskState.SHUTDOWN
            self._notice(supervisor)

    def volumes(self) -> Collection[Volume]:
        """Those that tasks here have, as the managers told them."""
        return self._dependencies.volumes.values()

    async def restart(self, task_id: str, how: Stopping = AS_IT_SAYS) -> None:
        """Start a task's process anew, see `Supervisor.restart`. Raises NotFound for a task that does not run here."""
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or not supervisor.running:
            raise NotFound(f"task {task_id} does not run on this node")
        await supervisor.restart(how)

    async def pause(self, task_id: str, paused: bool) -> None:
        """Freeze a task's processes or let them go on, see `Supervisor.pause`. Raises NotFound for a task that does not
        run here."""
        await self.started(task_id).pause(paused)

    async def thaw(self, task_id: str) -> None:
        """Let a task's processes go on that a former agent froze. Raises NotFound for a task that does not run here."""
        await self.started(task_id).thaw()

    async def hook(self, task_id: str, hook: Hook, where: str) -> str:
        """Run a command in a task's container, see `Supervisor.hook`. Raises NotFound for a task that does not run
        here."""
        return await self.started(task_id).hook(hook, where)

    async def limit(self, container: Task) -> None:
        """Give a container made by hand the limits that its spec has now, if it runs. Raises Invalid."""
        if task := self.run_of(container.layer):
            await self._supervisors[task].limit(container.spec.resources)

    async def shut_down(self) -> None:
        """Stop every container as its service says, since the machine goes down. Nothing new starts any more."""
        self._going_down = True
        for supervisor in self._supervisors.values():
            supervisor.desired = max(supervisor.desired, TaskState.SHUTDOWN)
            self._notice(supervisor)
        running = [each.walk for each in self._supervisors.values() if each.walk]
        await asyncio.gather(*running, return_exceptions=True)

    def run_of(self, container: str) -> str:
        """The task that runs in a container made by hand; "" if none does."""
        return next((id for id, each in self._runs(container) if each.container == "started"), "")

    def _runs(self, container: str) -> list[tuple[str, Supervisor]]:
        return [(id, each) for id, each in self._supervisors.items() if each.task.layer == container]

    async def remove_all(self) -> None:
        """Stop and forget every task and the network: the node leaves its cluster."""
        for supervisor in list(self._supervisors.values()):
            self._unassign(supervisor)
            self._notice(supervisor)
        running = [each.walk for each in self._supervisors.values() if each.walk]
        await asyncio.gather(*running, return_exceptions=True)
        await self._sweep()
        await self._images.release(())
        await self._network.stop(remove=True)

    # ------------------------------------------------------------------------------------ assignments

    async def _reconnect(self) -> None:
        """Have the containers follow that were connected to other networks while they run."""
        for id, supervisor in self._supervisors.items():
            networks = frozenset(each.network_id for each in supervisor.task.networks)
            if supervisor.task.layer and supervisor.running and networks != supervisor.connected:
                await attempt("change its networks", id, supervisor.reconnect())
        self._told.set()
        self._told = asyncio.Event()

    async def connected(self, container: str, networks: Collection[str]) -> None:
        """Returns when a container made by hand, if it runs, is on these networks and no others. Raises Unavailable
        if it does not come to that."""
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                while (task := self.run_of(container)) and self._supervisors[task].connected != frozenset(
                    networks
                ):
                    await self._told.wait()
        except TimeoutError:
            raise Unavailable(
                f"container {container} could not be connected within {CONNECT_TIMEOUT:.0f} s"
            ) from None

    def _take_over(self, assignments: Assignments) -> None:
        self._dependencies.take(assignments)
        self._unsaved.set()

    def _assign(self, task: Task) -> None:
        """Take in a task. A new one is started by `apply` once the network knows it, or by the next `apply`
        if this one is broken off."""
        supervisor = self._supervisors.get(task.id)
        if supervisor is None:
            self._supervisors[task.id] = self._new(task)
            self._records.save_task(task)
            return
        if task.desired_state > supervisor.desired:
            supervisor.desired = task.desired_state
            self._records.save_task(task)
        supervisor.task = task

    def _new(self, task: Task) -> Supervisor:
        """For a task that this agent has no record of: new, or older than a reboot."""
        known = self._records.status_on_disk(task.id)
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
            image_ids=(status.image_id,) if task.layer and status.image_id else (),
        )

    def _unassign(self, supervisor: Supervisor) -> None:
        supervisor.removed = True
        supervisor.desired = TaskState.REMOVE

    def _notice(self, supervisor: Supervisor) -> None:
        """Tell it that what is wanted may have changed."""
        supervisor.notice()
        if supervisor.removed and (supervisor.walk is None or supervisor.walk.done()):
            self._start(supervisor)

    def _start(self, supervisor: Supervisor) -> None:
        supervisor.walk = self._spawn(self._supervise(supervisor), f"task {supervisor.id}")

    async def _supervise(self, supervisor: Supervisor) -> None:
        """To the task's end, and forget it once it is no longer assigned."""
        await supervisor.run()
        self._images_in_use = None  # its image may have come and gone between two looks at what is in use
        if supervisor.removed:
            await self._forget(supervisor)

    def _spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = self._group.create_task(work, name=name)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    async def _apply_network(self) -> bool:
        local = {key: e.task for key, e in sorted(self._supervisors.items()) if not terminal(e.status.state)}
        try:
            await self._network.apply(
                dict(self._dependencies.tables.networks), self._dependencies.tables.ingress, local
            )
        except (PyswarmError, OSError):
            _log.exception("the network's tables could not be applied; they are tried again")
            return False
        return True

    async def _sweep(self) -> None:
        """Remove every container, namespace and layer that is not assigned to this node."""
        found = (
            await self._runtime.known(),
            await self._network.known(),
            await self._storage.known(),
        )
        known = {task_id for each in found for task_id in each}
        layers = {each.task.layer for each in self._supervisors.values()}
        unknown = sorted(known - set(self._supervisors) - layers)
        for task_id in unknown:
            _log.info("removing task %s, which is not assigned to this node", task_id)
            await attempt("delete the container", task_id, self._runtime.delete(task_id))
            await attempt("drop the namespace", task_id, self._network.detach(task_id))
            await attempt("forget it", task_id, self._storage.forget(task_id))
            self._records.forget(task_id)
        self._leftovers.clear()

    def _owner(self, mode: str) -> Supervisor:
        """See `Dependencies.owner`."""
        kind, _, name = mode.partition(":")
        for _, supervisor in sorted(self._supervisors.items()):
            task = supervisor.task
            names = (
                (task.service_name, task.service_name.partition("_")[2])
                if kind == "service"
                else (task.id, task.name, task.layer, task.service_name if task.layer else "")
            )
            if name in names and supervisor.running:
                return supervisor
        raise Invalid(
            f"{mode}: no such task runs on this node, whose namespace this one could share; place both services on one "
            "node and let this one depend on the other"
        )

    # ------------------------------------------------------------------------------------ adoption

    async def _adopt(self) -> None:
        running = set(await self._runtime.known())
        self._leftovers = running | set(await self._network.known())
        kept = self._records.load_assignment()
        if kept is not None:
            self._take_over(kept)
        for task_id, remembered in self._records.load().items():
            self._supervisors[task_id] = await self._adopted(remembered, task_id in running)
        if self._supervisors:
            await self._apply_network()
        for supervisor in list(self._supervisors.values()):
            self._start(supervisor)
        self._leftovers -= set(self._supervisors)

    async def _adopted(self, remembered: Remembered, exists: bool) -> Supervisor:
        status = remembered.status
        self._paths.restarting(remembered.task.id).unlink(missing_ok=True)  # of an agent that was killed
        container: lifecycle.Container = "absent"
        if exists:
            container = "started" if status.started_at else "present"
        began = status.state >= TaskState.STARTING if remembered.untouched else bool(status.started_at)
        image: ImageConfig | None = None
        if remembered.image_ids and not terminal(status.state):
            with suppress(PyswarmError):
                image = await self._images.ensure(f"sha256:{remembered.image_ids[0]}", "never", "")
        return Supervisor(
            self._context,
            remembered.task,
            status,
            container=container,
            lost=container == "absent" and began,
            clean=terminal(status.state) and remembered.task.id not in self._leftovers,
            image_ids=remembered.image_ids,
            image=image,
        )

    async def removal(self, owners: Collection[str]) -> None:
        """Returns when nothing is left here of tasks, or containers made by hand, that the managers have removed; after
        REMOVAL_TIMEOUT anyway."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REMOVAL_TIMEOUT):
                while any(
                    id in owners or each.task.layer in owners for id, each in self._supervisors.items()
                ):
                    await self._left.wait()

    async def _forget(self, supervisor: Supervisor) -> None:
        await attempt("forget it", supervisor.id, self._storage.forget(supervisor.id))
        self._records.forget(supervisor.id)
        layer = supervisor.task.layer
        if layer and all(other is supervisor for _, other in self._runs(layer)):
            await attempt("forget its container", supervisor.id, self._storage.forget(layer))
        if self._supervisors.get(supervisor.id) is supervisor:
            del self._supervisors[supervisor.id]
        self._left.set()
        self._left = asyncio.Event()

    # ------------------------------------------------------------------------------------ in the background

    async def _resync_loop(self) -> None:
        while True:
            await asyncio.sleep(self._options.resync_interval)
            self._records.catch_up()
            await self._apply_network()
            await self._reconnect()
            await self._repair_network()
            await self._release_images()

    async def _repair_network(self) -> None:
        try:
            for drift in await self._network.repair():
                _log.warning("network: corrected %s", drift)
        except (PyswarmError, OSError):
            _log.exception("the network could not be compared with what it should be")

    async def release_images(self) -> None:
        """Let go of the images that no task here uses, now."""
        self._images_in_use = None
        await self._release_images()

    async def _release_images(self) -> None:
        used = {image for supervisor in self._supervisors.values() for image in supervisor.image_ids}
        in_use = tuple(sorted(used))
        if in_use == self._images_in_use:
            return
        try:
            await self._images.release(in_use)
            self._images_in_use = in_use
        except (PyswarmError, OSError):
            _log.exception("unused images could not be unmounted")

    async def _save_loop(self) -> None:
        """Keep the tables for a successor; at most twice a second, since they may be large."""
        while True:
            await self._unsaved.wait()
            self._unsaved.clear()
            self._records.save_assignment(self._dependencies.whole())
            await asyncio.sleep(0.5)
