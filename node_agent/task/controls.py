"""Finds a running task of this node and acts on it, without changing which tasks are assigned."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from node_agent.interfaces import added_groups
from node_agent.task.lifecycle import STOP_PER_SPEC, StopOverrides
from node_agent.task.supervisor import Supervisor
from pyswarm.errors import Invalid, NotFound, Unavailable
from pyswarm.identity.container_ids import task_reference
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Task, terminal
from pyswarm.plumbing.concurrency import first_result
from pyswarm.specs import Hook


class TaskControls:
    """Pauses, restarts and inspects the worker's tasks."""

    def __init__(self, supervisors: Mapping[str, Supervisor]) -> None:
        self._supervisors = supervisors
        self.run_watchers: set[Callable[[str], None]] = set()
        """Called before a container's processes start or resume, with the id of its task or standalone container."""

    def assigned_tasks(self) -> Sequence[Task]:
        """Return this node's tasks with their present status. Safe to call from a thread."""
        return [replace(each.task, status=each.status) for each in list(self._supervisors.values())]

    def started(self, task_id: str) -> Supervisor:
        """Return the supervisor of a task whose container is running. Raises NotFound for any other task."""
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or supervisor.container.state != "started" or not supervisor.status.pid:
            raise NotFound(f"task {task_id} does not run on this node")
        return supervisor

    def ended_run(self, task_id: str) -> Task | None:
        """Return the task if it is an ended run of a project's container, which keeps its files."""
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or not supervisor.task.replica_container:
            return None
        return supervisor.task if terminal(supervisor.status.state) else None

    def run_of(self, container: str) -> str:
        """Return the id of the task for the current run of a standalone (`docker run`) container, or "" if it is not
        running."""
        return next((id for id, each in self.runs(container) if each.container.state == "started"), "")

    def runs(self, container: str) -> list[tuple[str, Supervisor]]:
        return [
            (id, supervisor)
            for id, supervisor in self._supervisors.items()
            if supervisor.task.kept_container == container
        ]

    def owner(self, mode: str) -> Supervisor:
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
            if (name in names or task_reference(name) in (task.id, task.layer_owner)) and supervisor.running:
                return supervisor
        raise Invalid(
            f"{mode}: cannot share that namespace, because its container is not running on this node: place both "
            "services on one node and add `depends_on`"
        )

    def added_groups(self, task_id: str) -> tuple[str, ...]:
        """Return the supplementary groups that a task's spec adds to its processes.

        An unknown task has none.
        """
        supervisor = self._supervisors.get(task_id)
        return added_groups(supervisor.task) if supervisor is not None else ()

    def outcomes(self, task_id: str) -> tuple[int, int]:
        """Return the number of health checks run for a task, and how many of them failed."""
        supervisor = self._supervisors.get(task_id)
        passed, failed = supervisor.monitor.health.outcomes if supervisor is not None else (0, 0)
        return passed + failed, failed

    def set_stop_options(self, task_id: str, overrides: StopOverrides) -> None:
        """Set the signal and grace period for the task's next stop.

        Raises NotFound if the task is not running on this node.
        """
        self.started(task_id).stop_overrides = overrides

    async def restart(self, task_id: str, overrides: StopOverrides = STOP_PER_SPEC) -> None:
        """Restart a task's process in its container.

        Raises NotFound if the task is not running on this node.
        """
        supervisor = self._supervisors.get(task_id)
        if supervisor is None or not supervisor.running:
            raise NotFound(f"task {task_id} does not run on this node")
        await supervisor.restarter.request(overrides)

    async def stop_until(self, task_id: str, replaced: asyncio.Event) -> None:
        """Stop a task's process, and start it with its volumes mounted anew once `replaced` is set.

        A task that has yet to start is not waited for: it is restarted when it has."""
        if (supervisor := self._supervisors.get(task_id)) is None or supervisor.gone.is_set():
            return
        stopped = supervisor.restarter.request_remount(replaced)
        if supervisor.status.started_at:
            await first_result(stopped.wait(), supervisor.gone.wait())

    async def pause(self, task_id: str, paused: bool) -> None:
        """Pause or unpause a task's container. Raises NotFound if the task is not running on this node."""
        await self.started(task_id).pauser.pause(paused)

    async def freeze(self, task_id: str, frozen: bool) -> None:
        """Pause a task's container for a volume snapshot, or end that pause; see `Pauser.freeze`.

        Raises NotFound if the task is not running on this node, and Unavailable while its `pre_start` hooks may write.
        """
        if frozen:
            supervisor = self._supervisors.get(task_id)
            if supervisor is not None and supervisor.container.is_in_pre_start:
                raise Unavailable(
                    f"{supervisor.task.service_name} is running its pre_start hooks: try again later"
                )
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

    async def flush(self, task_id: str) -> float | None:
        """Have a task write what it has only in memory; see `Hooks.flush`. Raises NotFound if it is not running."""
        supervisor = self.started(task_id)
        return await supervisor.hooks.flush(supervisor.image)

    async def limit(self, container: Task) -> None:
        """Apply updated resource limits to a standalone (`docker run`) container, if it is running. Raises Invalid if
        the OCI runtime rejects them."""
        if task := self.run_of(container.layer):
            await self._supervisors[task].container.limit(container.spec.resources)
