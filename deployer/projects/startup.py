"""Judges the starts that a command has asked for: which have succeeded, failed or not begun. Does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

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
from deployer.projects.observed import Observed
from pyswarm.docker.container_state import failed_in_hook
from pyswarm.grouping import group_by
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.pending_reasons import change_key, pending_reason
from pyswarm.rules.restarts import fails_each_time, followed
from pyswarm.rules.tasks import age_order, fits_nowhere, live, slot_key
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.workloads import is_project_service

CRASH_LOOP = 3
"""After this many crashes in a row, a command no longer waits for a container's health. Docker Compose, which polls,
overlooks the first short restart delays too."""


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


def depended_on(services: Iterable[Service], condition: str) -> set[str]:
    """Return the names of the services that others depend on with this condition."""
    return {
        dependency.service
        for service in services
        for dependency in service.spec.depends_on
        if dependency.required and dependency.condition == condition
    }


def healthy_dependencies(services: Sequence[Service], started: Sequence[Container]) -> list[Container]:
    needed = depended_on(services, "service_healthy")
    return [c for c in started if c.task.service_name in needed and stage(c.task) == "healthy"]


def _must_be_healthy(services: Sequence[Service], ids: Collection[str]) -> Iterator[tuple[Service, str]]:
    """Yield the services on whose health another one depends, and those in `ids`, each with its errors' prefix."""
    needed = depended_on(services, "service_healthy")
    for service in services:
        if service.spec.name in needed:
            yield service, "dependency failed to start: "
        elif service.id in ids:
            yield service, ""


def unhealthy(
    services: Sequence[Service], tasks: Sequence[Task], before: Collection[str], ids: Collection[str] = ()
) -> list[str]:
    """Return an error for each container that is required to be healthy but is unhealthy.

    Health is required if another service depends on it (`service_healthy`), or if the container's service is in `ids`.

    Ended tasks whose ids are in `before` are ignored: they were already unhealthy when the command began to wait.
    """
    found: list[str] = []
    for service, prefix in _must_be_healthy(services, ids):
        unhealthy_tasks = [
            task
            for task in tasks
            if task.service_id == service.id
            and task.status.health == "unhealthy"
            and (task.id not in before or alive(task.status.state))
            and up_to_date(service, task)
        ]
        names = sorted({container_of(service, task).name for task in unhealthy_tasks})
        found += [f"{prefix}container {name} is unhealthy" for name in names]
    return found


def crashing(
    services: Sequence[Service], tasks: Sequence[Task], now: float, ids: Collection[str] = ()
) -> list[str]:
    """Like `unhealthy`, for the containers that keep crashing, and now wait for their next restart."""
    found: list[str] = []
    for service, prefix in _must_be_healthy(services, ids):
        for container in service_containers(service, tasks):
            task = container.task
            if (
                live(task)
                and task.backoff >= CRASH_LOOP
                and task.not_before > now
                and up_to_date(service, task)
            ):
                runs = [
                    run for run in tasks if slot_key(run) == slot_key(task) and not alive(run.status.state)
                ]
                code = f" ({exit_code(max(runs, key=age_order))})" if runs else ""
                found.append(f"{prefix}container {container.name} exited{code} {task.backoff} times in a row")
    return found


def failed_task_ids(tasks: Iterable[Task]) -> set[str]:
    """Return the ids of the tasks that are unhealthy, were so when they stopped, or have failed to start.

    A command reads them before it waits, so that it does not answer for earlier failures."""
    return {
        task.id
        for task in tasks
        if task.status.health == "unhealthy" or failed_in_hook(task.status) or _could_not_run(task)
    }


def _could_not_run(task: Task) -> bool:
    """Return whether the task failed before its program ran, for example because the program does not exist."""
    status = task.status
    has_failed = status.state in (TaskState.FAILED, TaskState.REJECTED) and bool(status.err)
    return has_failed and status.exit_code is None and not status.lost_at and not failed_in_hook(status)


def _failed_starts(services: Sequence[Service], tasks: Sequence[Task], before: Collection[str]) -> list[str]:
    """Return an error for each start that has failed, even if the restart policy has already begun another."""
    found: list[str] = []
    for service in services:
        for task in tasks:
            if task.service_id != service.id or task.id in before or not up_to_date(service, task):
                continue
            if failed_in_hook(task.status):
                found.append(describe_failed_start(container_of(service, task)))
            elif _could_not_run(task):
                found.append(f"container {container_of(service, task).name}: {task.status.err}")
    return found


def obstacles(
    found: StartupStatus, observed: Observed, before: Collection[str], now: float, *, healthy: bool = False
) -> list[str]:
    """Return the errors that fail the start of the services in `found`.

    These are failed containers, dependencies that can no longer be met, and unhealthy containers that must be healthy.
    A container must be healthy with `healthy`, or if another of the services depends on its health. `before` has
    the `failed_task_ids` from before the wait.
    """
    tasks = observed.tasks
    ids = {service.id for service in found.services} if healthy else ()
    problems = [*found.failed, *unhealthy(found.services, tasks, before, ids)]
    if found.waiting:
        involved = observed.with_dependencies(found.services)
        problems += _failed_starts(found.services, tasks, before)
        problems += blocked(involved, tasks)
        problems += [*unhealthy(involved, tasks, before, ids), *crashing(involved, tasks, now, ids)]
    return list(dict.fromkeys(problems))


def unstarted(services: Sequence[Service], tasks: Sequence[Task]) -> list[Service]:
    """Return the services of which nothing runs, and that the managers would start once an obstacle has gone.

    A start that is under way on the node is left to finish, and so is the restart of a container that has run."""

    def is_held(service: Service) -> bool:
        own = [task for task in tasks if task.service_id == service.id]
        if any(stage(task) in ("started", "healthy") for task in own):
            return False
        ended = [task for task in own if not alive(task.status.state) and up_to_date(service, task)]
        if ended and _could_not_run(last := max(ended, key=age_order)) and followed(last, service):
            return True
        return any(live(task) and (task.waiting_for or fits_nowhere(task)) for task in own)

    return [
        each for each in services if is_project_service(each.spec) and desired_count(each) and is_held(each)
    ]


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
