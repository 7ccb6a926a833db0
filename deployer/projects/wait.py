"""Waits for a project's containers to start, become healthy, exit or be removed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

from deployer.projects import placement
from deployer.projects import specs as local
from deployer.projects.containers import (
    Container,
    container_of,
    short_name,
    stage,
)
from deployer.projects.refused_recreates import undo_refused_recreates
from deployer.projects.scope import Scope
from deployer.projects.startup import (
    depended_on,
    failed_task_ids,
    failure_heading,
    healthy_dependencies,
    obstacles,
    startup_status,
    unstarted,
)
from pyswarm.api.node_commands import Kill, StopLike
from pyswarm.diagnosis.convergence.deadline import BLOCKED_TIMEOUT
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.operations.removal import on_live_nodes
from pyswarm.remote import node_client
from pyswarm.rules.up_to_date import up_to_date

REPORT_DELAY = 5.0
"""Seconds after which the command prints which containers it is still waiting for."""


class NotStarted(PyswarmError):
    """A container failed to start or to become healthy. The message names the container and the reason."""


def _progress_steps(container: Container, before: Mapping[str, Task] | None, healthy: bool) -> Sequence[str]:
    """Return the progress steps that Docker Compose prints for a container that is ready."""
    steps = ["Exited" if stage(container.task) == "exited" else "Healthy"] if healthy else ["Started"]
    if before is None:
        return steps
    if container.name not in before:
        return ["Created", *steps]
    if before[container.name].layer_owner != container.task.layer_owner:
        return ["Recreated", *steps]
    return steps if healthy or before[container.name].id != container.task.id else ()


@asynccontextmanager
async def withdrawing_starts(scope: Scope, ids: Collection[str]) -> AsyncGenerator[None]:
    """If the block fails or is interrupted, stop those of the services that have not started, so that they do not
    start later by themselves."""
    try:
        yield
    except (NotStarted, placement.Unschedulable, asyncio.CancelledError):
        services = [service for service in scope.services if service.id in ids]
        for service in unstarted(services, scope.tasks):
            with suppress(NotFound):
                await scope.amend(service, local.stopped)
        await undo_refused_recreates(scope, ids)
        raise


async def wait_until_started(
    scope: Scope,
    ids: Sequence[str],
    *,
    healthy: bool = False,
    timeout: float | None = None,
    before: Mapping[str, Task] | None = None,
) -> None:
    """Wait until all containers of the services `ids` have started, printing a line for each container.

    Raises NotStarted if a container fails, or if the containers that have not started stay unschedulable or keep
    failing, and Unschedulable if waiting cannot help. What has not started by then stays created.

    `before` maps container names to the tasks that they had before the command changed anything (see
    `containers.tasks_by_name`). With it, the printed lines also report which containers were created or recreated.
    """
    async with withdrawing_starts(scope, ids):
        await _watch_starts(scope, ids, healthy=healthy, timeout=timeout, before=before)


def _awaited(scope: Scope, ids: Collection[str], names: Mapping[str, str]) -> list[Service]:
    """Return the services `ids`. Raises NotStarted if another command has removed one."""
    found = [service for service in scope.services if service.id in ids]
    if removed := sorted(names.get(id, id) for id in set(ids) - {service.id for service in found}):
        raise NotStarted("\n".join(f"service {name} was removed during its start" for name in removed))
    return found


async def _watch_starts(
    scope: Scope,
    ids: Sequence[str],
    *,
    healthy: bool,
    timeout: float | None,
    before: Mapping[str, Task] | None,
) -> None:
    earlier = failed_task_ids(scope.tasks)
    names = {service.id: short_name(service) for service in scope.services}
    reported: set[object] = set()
    last_progress = moved = asyncio.get_running_loop().time()
    last_progress += REPORT_DELAY
    try:
        async with asyncio.timeout(timeout):
            while True:
                await scope.refresh()
                placement.check(scope, ids)
                awaited = _awaited(scope, ids, names)
                dependents = scope.services if healthy else awaited
                found = startup_status(
                    awaited,
                    scope.tasks,
                    healthy=healthy,
                    now=scope.clock.now(),
                    completing=depended_on(dependents, "service_completed_successfully"),
                )
                for container in found.done:
                    if container.name not in reported:
                        reported.add(container.name)
                        for step in _progress_steps(container, before, healthy):
                            scope.report("Container", container.name, step)
                for container in () if healthy else healthy_dependencies(awaited, found.done):
                    if (container.name, "Healthy") not in reported:
                        reported.add((container.name, "Healthy"))
                        scope.report("Container", container.name, "Healthy")
                if problems := obstacles(found, scope.observed, earlier, scope.clock.now(), healthy=healthy):
                    raise NotStarted("\n".join(problems))
                if not found.waiting:
                    return
                reason = failure_heading(
                    [task for task in scope.tasks if task.service_id in ids], scope.clock.now()
                )
                if not reason:
                    moved = asyncio.get_running_loop().time()
                elif timeout is None and asyncio.get_running_loop().time() - moved >= BLOCKED_TIMEOUT:
                    raise NotStarted("\n".join((reason, *found.waiting)))
                if asyncio.get_running_loop().time() >= last_progress:
                    for line in found.waiting:
                        if (key := found.keys.get(line, line)) not in reported:
                            reported.add(key)
                            scope.display.explain(f"waiting for {line}")
                await scope.wait_for_change()
    except TimeoutError:
        left = "\n".join(f"  {line}" for line in found.waiting)  # pyright: ignore[reportPossiblyUnboundVariable]
        raise NotStarted(f"application not healthy after {timeout:g}s:\n{left}") from None


async def set_stop_timeout(scope: Scope, ids: Collection[str], grace: float | None) -> None:
    """Replace the stop grace period of the services' current containers, unless `grace` is None."""
    if grace is not None:
        await _send_stop_timeout(scope, [task for task in scope.tasks if task.service_id in ids], grace)


@asynccontextmanager
async def temporary_stop_timeout(
    scope: Scope, names: Collection[str], grace: float | None
) -> AsyncGenerator[None]:
    """Apply `grace` to the containers of the named services that the block replaces or removes."""
    try:
        await set_stop_timeout(scope, [s.id for s in scope.services if s.spec.name in names], grace)
        yield
    finally:
        if grace is not None:
            services = {service.id: service for service in await scope.client.services(scope.label)}
            running = [
                t for t in await scope.client.tasks(scope.label) if t.desired_state == TaskState.RUNNING
            ]
            kept = [t for t in running if t.service_id in services and up_to_date(services[t.service_id], t)]
            await _send_stop_timeout(scope, kept, None)


async def _send_stop_timeout(scope: Scope, tasks: Sequence[Task], grace: float | None) -> None:
    for task in await on_live_nodes(scope.client, tasks):
        if stage(task) in ("started", "healthy"):
            with suppress(NotFound):
                await node_client.ask(scope.client, StopLike(task=task.id, timeout=grace), node=task.node_id)


async def wait_until_stopped(scope: Scope, ids: Collection[str], *, grace: float | None, verb: str) -> None:
    """Wait until all containers of the services have stopped, printing a line for each.
    Containers still running after `grace` seconds are killed. Those on a node that is down are not waited for."""
    loop = asyncio.get_running_loop()
    kill_at = None if grace is None else loop.time() + grace
    services = [service for service in scope.services if service.id in ids]
    names: dict[str, str] = {}
    all_tasks = await on_live_nodes(scope.client, scope.tasks)
    while True:
        live = _live_tasks(services, all_tasks)
        left = {each.task.id for each in live}
        for task_id in sorted(set(names) - left, key=names.__getitem__):
            scope.report("Container", names.pop(task_id), verb)
        names |= {each.task.id: each.name for each in live}
        if not live:
            break
        if kill_at is not None and loop.time() >= kill_at:
            kill_at = None
            # The grace period begins after the `pre_stop` hooks, so only the node knows when it ends.
            overdue = [each.task for each in live if not each.task.spec.container.pre_stop]
            await signal_tasks(scope, overdue, "SIGKILL")
        with suppress(TimeoutError):
            async with asyncio.timeout_at(kill_at):
                await scope.wait_for_change()
        all_tasks = await on_live_nodes(scope.client, await scope.client.tasks(scope.label))
    await scope.refresh()


def _live_tasks(services: Sequence[Service], tasks: Sequence[Task]) -> list[Container]:
    """Return a `Container` for each task of the services that is running a process or may soon start one.

    An older task that has been replaced is included too, until it has stopped.
    """
    by_id = {service.id: service for service in services}
    service_tasks = (task for task in tasks if task.service_id in by_id)
    return [container_of(by_id[task.service_id], task) for task in service_tasks if alive(task.status.state)]


async def signal_tasks(scope: Scope, tasks: Sequence[Task], signal: str) -> list[str]:
    """Send a signal to the tasks' main processes, and return the ids of those that received it. Raises Conflict if a
    node cannot send it."""
    reached: list[str] = []
    for task in tasks:
        if not task.node_id or task.status.state < TaskState.STARTING:
            continue
        try:
            await node_client.ask(scope.client, Kill(task=task.id, signal=signal), node=task.node_id)
            reached.append(task.id)
        except NotFound:
            continue
    return reached
