"""Waits for a project's containers to start, become healthy, exit or be removed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

from deployer.projects import placement
from deployer.projects.containers import (
    Container,
    container_of,
    containers,
    desired_count,
    exit_code,
    service_containers,
    stage,
)
from deployer.projects.hooks import describe_failed_start
from deployer.projects.scope import Scope
from pyswarm.api.node_commands import Kill, StopLike
from pyswarm.diagnosis.convergence.deadline import BLOCKED_TIMEOUT
from pyswarm.docker.container_state import failed_in_hook
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.grouping import group_by
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.operations.removal import on_live_nodes
from pyswarm.remote import node_client
from pyswarm.rules.pending_reasons import change_key, pending_reason
from pyswarm.rules.restarts import fails_each_time
from pyswarm.rules.tasks import age_order, fits_nowhere, slot_key
from pyswarm.rules.up_to_date import up_to_date

REPORT_DELAY = 5.0
"""Seconds after which the command prints which containers it is still waiting for."""


class NotStarted(PyswarmError):
    """A container failed to start or to become healthy. The message names the container and the reason."""


@dataclass(frozen=True, slots=True)
class StartupStatus:
    """The containers of some services, sorted into those that have started, are still starting, or have failed."""

    done: tuple[Container, ...]
    waiting: tuple[str, ...]
    """One line per container that is not ready yet, with the reason."""
    failed: tuple[str, ...] = ()
    keys: Mapping[str, object] = field(default_factory=dict[str, object])
    """Maps each line of `waiting` to a key with which the caller avoids printing the line twice. The text itself is
    unsuitable, because it may contain a countdown; the key changes only when the reason for waiting does.
    """
    services: Sequence[Service] = ()


def startup_status(
    services: Sequence[Service],
    tasks: Sequence[Task],
    *,
    healthy: bool,
    now: float,
    completing: Collection[str] = (),
) -> StartupStatus:
    """Classify the services' containers as done, waiting or failed.

    A container is done once it has started or, with `healthy`, once it is running and healthy. `completing` names the
    services that are expected to exit; their containers are done only once they exit with 0. Containers that are being
    removed count as waiting until they have stopped.
    """
    done: list[Container] = []
    waiting: list[str] = []
    failed: list[str] = []
    keys: dict[str, object] = {}
    ready = ("healthy",) if healthy else ("started", "healthy", "exited")
    for service in services:
        current = [c for c in service_containers(service, tasks) if up_to_date(service, c.task)]
        must_complete = service.spec.name in completing
        for container in current:
            task = container.task
            completed = must_complete and task.status.state == TaskState.COMPLETE and not exit_code(task)
            problem = "" if completed else _problem(container, healthy)
            if problem:
                failed.append(problem)
            elif completed or (not must_complete and stage(task) in ready and not _awaits_hooks(task)):
                done.append(container)
            else:
                waiting.append(_pending_line(container, now))
                keys[waiting[-1]] = (container.name, task.status.state, change_key(pending_reason(task, now)))
        waiting += [f"{service.spec.name}: no container yet"] * max(0, desired_count(service) - len(current))
        leaving = [t for t in tasks if t.service_id == service.id and t.desired_state == TaskState.REMOVE]
        waiting += [
            f"{container.name}: stopping"
            for container in containers([service], leaving)
            if alive(container.task.status.state)
        ]
    return StartupStatus(tuple(done), tuple(waiting), tuple(failed), keys, services)


def _awaits_hooks(task: Task) -> bool:
    return task.status.awaits_post_start and alive(task.status.state)


def _problem(container: Container, healthy: bool) -> str:
    """Return why this container can never become ready, or "" if it still can."""
    if failed_in_hook(container.task.status):
        return describe_failed_start(container)
    if container.restarts:
        return ""
    err = container.task.status.err
    match stage(container.task):
        case "failed":
            return f"container {container.name}: {err or 'could not be started'}"
        case "exited" if healthy:
            return f"container {container.name} exited ({exit_code(container.task)})"
        case "exited" if container.task.status.exit_code is None and err:
            return f"container {container.name}: {err}"
        case _:
            return ""


def _pending_line(container: Container, now: float) -> str:
    reason = pending_reason(container.task, now)
    return f"{container.name}: {container.task.status.state.name.lower()}" + (f": {reason}" if reason else "")


def blocked(services: Sequence[Service], tasks: Sequence[Task]) -> list[str]:
    """Return an error for each required dependency that can no longer be met because its container exited or failed to
    start."""
    by_name = {each.spec.name: each for each in services}
    found: list[str] = []
    for service in services:
        for dependency in service.spec.depends_on:
            target = by_name.get(dependency.service)
            if target is None or not dependency.required:
                continue
            for container in service_containers(target, tasks):
                if not container.has_finished or not up_to_date(target, container.task):
                    continue
                completed = dependency.condition == "service_completed_successfully"
                if completed and container.task.status.state == TaskState.COMPLETE:
                    continue
                if dependency.condition == "service_started" and stage(container.task) == "exited":
                    continue
                outcome = f"exited ({exit_code(container.task)})"
                if completed:
                    outcome = f"didn't complete successfully: exit {exit_code(container.task)}"
                    outcome += (
                        ", after it was stopped" if container.task.status.state == TaskState.SHUTDOWN else ""
                    )
                elif container.task.status.health == "unhealthy":
                    outcome = "is unhealthy"
                found.append(f"dependency failed to start: container {container.name} {outcome}")
    return list(dict.fromkeys(found))


def _depended_on(services: Iterable[Service], condition: str) -> set[str]:
    """Return the names of the services that others depend on with this condition."""
    return {
        dependency.service
        for service in services
        for dependency in service.spec.depends_on
        if dependency.required and dependency.condition == condition
    }


def _healthy_dependencies(services: Sequence[Service], started: Sequence[Container]) -> list[Container]:
    needed = _depended_on(services, "service_healthy")
    return [c for c in started if c.task.service_name in needed and stage(c.task) == "healthy"]


def unhealthy(
    services: Sequence[Service], tasks: Sequence[Task], before: Collection[str], ids: Collection[str] = ()
) -> list[str]:
    """Return an error for each container that is required to be healthy but is unhealthy.

    Health is required if another service depends on it (`service_healthy`), or if the container's service is in `ids`.

    Ended tasks whose ids are in `before` are ignored: they were already unhealthy when the command began to wait.
    """
    needed = _depended_on(services, "service_healthy")
    found: list[str] = []
    for service in services:
        unhealthy_tasks = [
            task
            for task in tasks
            if task.service_id == service.id
            and task.status.health == "unhealthy"
            and (task.id not in before or alive(task.status.state))
            and up_to_date(service, task)
        ]
        names = sorted({container_of(service, task).name for task in unhealthy_tasks})
        if service.spec.name in needed:
            found += [f"dependency failed to start: container {name} is unhealthy" for name in names]
        elif service.id in ids:
            found += [f"container {name} is unhealthy" for name in names]
    return found


def unhealthy_task_ids(tasks: Iterable[Task]) -> set[str]:
    """Return the ids of the tasks that are unhealthy, were so when they stopped, or were failed by a hook."""
    return {task.id for task in tasks if task.status.health == "unhealthy" or failed_in_hook(task.status)}


def _failed_starts(services: Sequence[Service], tasks: Sequence[Task], before: Collection[str]) -> list[str]:
    """Return an error for each task that a hook has failed, even if its restart policy has already replaced it."""
    failed = [task for task in tasks if failed_in_hook(task.status) and task.id not in before]
    return [
        describe_failed_start(container_of(service, task))
        for service in services
        for task in failed
        if task.service_id == service.id and up_to_date(service, task)
    ]


def obstacles(
    found: StartupStatus,
    services: Sequence[Service],
    tasks: Sequence[Task],
    before: Collection[str],
    ids: Collection[str] = (),
) -> list[str]:
    """Return the errors that make it pointless to keep waiting for the containers to start.

    These are failed containers, dependencies that can no longer be met, and unhealthy containers that must be healthy.
    A container must be healthy if its service is in `ids`, or if another service depends on its health. `before` has
    the ids of the tasks that were unhealthy before the wait began; their health is ignored.
    """
    problems = list(found.failed)
    if found.waiting:
        problems += _failed_starts(found.services, tasks, before)
        problems += [*blocked(services, tasks), *unhealthy(services, tasks, before, ids)]
    return list(dict.fromkeys(problems))


def failure_heading(tasks: Sequence[Task], now: float) -> str:
    """Return the heading of an error message if some container cannot be scheduled or fails on every start.

    Returns "" if all containers may still start.
    """
    slots = group_by(sorted(tasks, key=age_order), slot_key)
    if any(fits_nowhere(slot[-1]) for slot in slots.values()):
        return "no node can run these containers:"
    if any(fails_each_time(slot[-1], slot[-2] if len(slot) > 1 else None, now) for slot in slots.values()):
        return "these containers fail on every start:"
    return ""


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
    failing, and Unschedulable if waiting cannot help.

    `before` maps container names to the tasks that they had before the command changed anything (see
    `containers.tasks_by_name`). With it, the printed lines also report which containers were created or recreated.
    """
    already_unhealthy = unhealthy_task_ids(scope.tasks)
    reported: set[object] = set()
    last_progress = moved = asyncio.get_running_loop().time()
    last_progress += REPORT_DELAY
    try:
        async with asyncio.timeout(timeout):
            while True:
                await scope.refresh()
                placement.check(scope, ids)
                awaited = [service for service in scope.services if service.id in ids]
                dependents = scope.services if healthy else awaited
                found = startup_status(
                    awaited,
                    scope.tasks,
                    healthy=healthy,
                    now=scope.clock.now(),
                    completing=_depended_on(dependents, "service_completed_successfully"),
                )
                for container in found.done:
                    if container.name not in reported:
                        reported.add(container.name)
                        for step in _progress_steps(container, before, healthy):
                            scope.report("Container", container.name, step)
                for container in () if healthy else _healthy_dependencies(awaited, found.done):
                    if (container.name, "Healthy") not in reported:
                        reported.add((container.name, "Healthy"))
                        scope.report("Container", container.name, "Healthy")
                if problems := obstacles(
                    found, scope.services, scope.tasks, already_unhealthy, ids if healthy else ()
                ):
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
