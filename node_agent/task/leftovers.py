"""Handles the containers, network namespaces and files that an earlier agent left on this node."""

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from node_agent.interfaces import (
    ImageConfig,
)
from node_agent.task import lifecycle
from node_agent.task.cleanup import attempt
from node_agent.task.context import NodeContext
from node_agent.task.records import SavedTask
from node_agent.task.supervisor import Supervisor
from pyswarm.errors import PyswarmError
from pyswarm.objects import (
    Task,
    TaskState,
    terminal,
)
from pyswarm.plumbing.retrying import retry

_log = logging.getLogger(__name__)


class Leftovers:
    """Gives each assigned task a supervisor that continues from what is left of it, and removes the other tasks."""

    def __init__(self, context: NodeContext, supervisors: Mapping[str, Supervisor]) -> None:
        self._context = context
        self._supervisors = supervisors
        self._task_ids: set[str] = set()
        """Ids of the tasks that already had a container or network namespace when this agent started. A previous
        agent may have started such a task even if it saved no record of it.
        """
        self._sweeping = asyncio.Lock()
        self._being_swept: Collection[str] = ()
        """The ids of the unassigned tasks and standalone containers that are being removed."""

    async def find(self) -> Collection[str]:
        """Look for leftovers when the agent starts. Returns the ids of the tasks that have a container."""
        containers = set(await self._context.runtime.known())
        self._task_ids = containers | set(await self._context.network.known())
        return containers

    def forget_adopted(self) -> None:
        self._task_ids -= set(self._supervisors)

    async def adopt(self, remembered: SavedTask, exists: bool) -> Supervisor:
        status = remembered.status
        self._context.paths.restarting(remembered.task.id).unlink(
            missing_ok=True
        )  # left by an agent that was killed
        container: lifecycle.Container = "absent"
        if exists:
            container = "started" if status.started_at else "present"
        has_started = status.state >= TaskState.STARTING if remembered.untouched else bool(status.started_at)
        image: ImageConfig | None = None
        if remembered.image_ids and not terminal(status.state):
            with suppress(PyswarmError):
                image = await self._context.images.ensure(f"sha256:{remembered.image_ids[0]}", "never", "")
        return Supervisor(
            self._context,
            remembered.task,
            status,
            container=container,
            lost=container == "absent" and has_started,
            clean=terminal(status.state) and remembered.task.id not in self._task_ids,
            image_ids=remembered.image_ids,
            image=image,
        )

    def new_supervisor(self, task: Task) -> Supervisor:
        """Create a supervisor for a task that this agent has no record of: a new task, or one from before a reboot."""
        known = self._context.records.on_disk.loaded(task.id)
        status = lifecycle.started_before(task.status, known)
        container: lifecycle.Container = "absent"
        if task.id in self._task_ids:
            container = "started" if status.state >= TaskState.RUNNING else "present"
        return Supervisor(
            self._context,
            task,
            status,
            container=container,
            lost=container == "absent" and status.state >= TaskState.STARTING,
            clean=container == "absent" and terminal(status.state),
            reported=terminal(task.status.state),
            image_ids=(status.image_id,) if task.kept_container and status.image_id else (),
        )

    async def unassigned(self) -> Sequence[str]:
        """Return the ids of the tasks and standalone containers of which only files are left, as after a reboot."""
        stored = set(await self._context.storage.known())
        layers = {supervisor.task.kept_container for supervisor in self._supervisors.values()}
        return sorted(stored - set(self._supervisors) - layers - self._task_ids)

    async def release_lost_tasks(self) -> None:
        """Delete the writable layers of tasks from before a reboot, which never run again.

        Logs and volumes stay, and so do the layers of standalone containers, whose directories hold no status."""
        for task_id in await self.unassigned():
            started = await asyncio.to_thread((self._context.paths.task_state(task_id) / "status").exists)
            if started and task_id not in self._supervisors:
                await attempt("remove its layer", task_id, self._context.storage.remove_layer(task_id))

    async def sweep_until_done(self) -> None:
        async with self._sweeping:
            await retry(
                self.sweep,
                (PyswarmError, OSError),
                pause=self._context.options.resource_retry_delay,
                report=lambda error: _log.warning("cannot look for unassigned tasks, will retry: %s", error),
            )

    async def sweep(self) -> None:
        """Remove the containers, network namespaces and files of tasks that are not assigned to this node."""
        found = (
            await self._context.runtime.known(),
            await self._context.network.known(),
            await self._context.storage.known(),
        )
        known = {task_id for each in found for task_id in each}
        layers = {supervisor.task.kept_container for supervisor in self._supervisors.values()}
        self._being_swept = sorted(known - set(self._supervisors) - layers)
        for task_id in self._being_swept:
            _log.info("removing task %s, which is not assigned to this node", task_id)
            await attempt("delete the container", task_id, self._context.runtime.delete(task_id))
            await attempt("delete its network namespace", task_id, self._context.network.detach(task_id))
            await self._context.records.on_disk.forget(task_id)
            await attempt("delete its files", task_id, self._context.storage.forget(task_id))
            self._context.records.forget(task_id)
        self._being_swept = ()
        self._task_ids.clear()

    async def wait_for_sweep(self, supervisor: Supervisor) -> None:
        """Wait for the end of a sweep that began to remove the task before it was assigned."""
        if supervisor.id in self._being_swept or supervisor.task.kept_container in self._being_swept:
            async with self._sweeping:
                pass  # the sweep would remove the new container too
