"""Reads from a container's tasks whether it has started, is healthy or has completed. Does no I/O.

Each check returns whether the container is there yet, and raises NotStarted if it cannot get there."""

from collections.abc import Collection, Sequence

from deployer.projects.containers import Container, container_of, exit_code, service_containers, slots, stage
from deployer.projects.errors import NotStarted
from deployer.projects.hooks import describe_failed_start
from pyswarm.docker.container_state import began, failed_in_hook
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.services.convergence.deadline import BLOCKED_TIMEOUT
from pyswarm.rules.services.steps import find_completion
from pyswarm.rules.tasks.states import age_order, by_slot, fits_nowhere, live, slot_key
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import Dependency
from pyswarm.status.codes import Code

CRASH_LOOP = 3
"""After this many crashes in a row, a command no longer waits for a container's health. Docker Compose, which polls,
overlooks the first short restart delays too."""


def find_attempts(service: Service, tasks: Sequence[Task], earlier: Collection[str]) -> list[Container]:
    """Return each replica's first run after the `earlier` tasks, even if the restart policy has begun another."""
    runs = (
        task
        for task in tasks
        if task.service_id == service.id
        and 0 < task.slot <= slots(service)
        and task.id not in earlier
        and up_to_date(service, task)
        and not _is_only_created(task)
    )
    return [container_of(service, min(slot, key=age_order)) for slot in by_slot(runs)]


def _is_only_created(task: Task) -> bool:
    return task.status.state == TaskState.SHUTDOWN and not (task.commanded or began(task.status))


def find_current(service: Service, tasks: Sequence[Task]) -> list[Container]:
    """Return the service's containers that have its current spec."""
    found = service_containers(service, tasks) if slots(service) else ()
    return [container for container in found if up_to_date(service, container.task)]


def has_started(container: Container, tasks: Sequence[Task]) -> bool:
    """Return whether this run has had a process, and its `post_start` hooks have succeeded."""
    task, status = container.task, container.task.status
    if task.restarts:  # the container has run before, and this run is its restart policy's
        return True
    if failed_in_hook(status):
        raise NotStarted(describe_failed_start(container))
    if not alive(status.state):
        if not began(status):
            raise NotStarted(f"container {container.name}: {status.err or 'stopped before it had started'}")
        return True
    if _lacks_port(task, tasks):
        raise NotStarted(f"container {container.name}: {status.err}")
    return stage(task) != "waiting" and not status.awaits_post_start


def _lacks_port(task: Task, tasks: Sequence[Task]) -> bool:
    """Return whether the task's host port is in use, other than by the task that it replaces."""
    causes = task.status.reason.causes if task.status.reason and fits_nowhere(task) else ()
    is_taken = any(cause.code == Code.HOST_PORT_IN_USE for cause in causes)
    return is_taken and not any(alive(run.status.state) for run in _other_runs(task, tasks))


def is_healthy(container: Container, tasks: Sequence[Task], now: float) -> bool:
    """Return whether the container runs, and has passed its health check if it has one."""
    task = container.task
    if container.has_finished and not began(task.status):
        raise NotStarted(f"container {container.name}: {task.status.err or 'not started'}")
    if task.status.health == "unhealthy":
        raise NotStarted(f"container {container.name} is unhealthy")
    if container.has_finished:
        raise NotStarted(f"container {container.name} exited ({exit_code(task)})")
    if live(task) and task.backoff >= CRASH_LOOP and task.not_before > now:
        raise _crash_loop(container, tasks)
    return stage(task) == "healthy" and not task.status.awaits_post_start


def has_completed(container: Container, tasks: Sequence[Task], now: float) -> bool:
    """Return whether the container has exited with 0. Its restart policy may retry it, until the delays get long."""
    task = container.task
    if container.has_finished:
        if code := exit_code(task) if began(task.status) else 1:
            raise NotStarted(f"container {container.name} didn't complete successfully: exit {code}")
        return True
    runs = sorted((task, *_other_runs(task, tasks)), key=age_order, reverse=True)
    if find_completion(runs, lambda run: run.layer_owner == task.layer_owner or run.spec == task.spec):
        return True
    if task.backoff and task.not_before > now + BLOCKED_TIMEOUT:
        raise _crash_loop(container, tasks)
    return False


def check_dependency(dependency: Dependency, container: Container, tasks: Sequence[Task], now: float) -> None:
    """Raise NotStarted if this container of a dependency cannot meet its condition."""
    try:
        if dependency.condition == "service_healthy":
            is_healthy(container, tasks, now)
        elif dependency.condition == "service_completed_successfully":
            has_completed(container, tasks, now)
    except NotStarted as error:
        raise dependency_failure(error) from None


def dependency_failure(cause: NotStarted) -> NotStarted:
    return NotStarted(f"dependency failed to start: {cause}")


def _other_runs(task: Task, tasks: Sequence[Task]) -> list[Task]:
    return [run for run in tasks if run.id != task.id and slot_key(run) == slot_key(task)]


def _crash_loop(container: Container, tasks: Sequence[Task]) -> NotStarted:
    last = max(_other_runs(container.task, tasks), key=age_order, default=None)
    code = f" ({exit_code(last)})" if last else ""
    return NotStarted(f"container {container.name} exited{code} {container.task.backoff} times in a row")
