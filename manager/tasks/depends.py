"""Evaluates the startup order (`depends_on`): which dependencies a task must wait for before it may start.

A dependency is met when:

- `service_started`: a task of its current spec has been started;
- `service_healthy`: a task of its current spec is RUNNING and not unhealthy (a task with a health check becomes
  RUNNING at its first successful check);
- `service_completed_successfully`: every slot has completed successfully with the current spec (for a job: all
  completions of its current iteration).

A service that others wait for with `service_completed_successfully` is the closest equivalent of an init container, but
it does not run again before every task.

As in Docker Compose, a dependency with zero replicas is not waited for. While a dependency's update is paused, tasks of
its previous spec count too, because they are not going to be replaced. Dependencies only delay a task's start: no task
is stopped because a dependency went away. A replica that has served waits for less: see `_is_awaited`."""

from collections.abc import Iterable

from manager.core.state import View
from manager.mounts import shared_volumes
from manager.tasks.jobs_state import job_complete, tasks_of_iteration
from manager.tasks.records import node_lost, paused
from manager.tasks.unscrubbed import find_hold
from pyswarm.identity.workloads import DEPENDS_ON_HEALTH, is_project_service
from pyswarm.objects import Reason, Service, Task, TaskState
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.services.steps import find_completion
from pyswarm.rules.tasks.states import (
    age_order,
    fits_nowhere,
    holds_resources,
    is_job,
    iteration_of,
    last_runs,
    live,
    running,
    slot_key,
    wanted,
)
from pyswarm.rules.tasks.up_to_date import Matcher
from pyswarm.rules.volumes.volume_groups import namespace_owners
from pyswarm.specs import Dependency
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_CONDITIONS = {
    "service_started": "started",
    "service_healthy": "healthy",
    "service_completed_successfully": "completed successfully",
}


def dependency_ids(view: View, service: Service) -> tuple[str, ...]:
    """Return `Task.dependencies` for the service's tasks."""
    return tuple(sorted(each.id for each in all_dependencies(view, service) if each.id != service.id))


def all_dependencies(view: View, service: Service, *, only_removed: bool = False) -> list[Service]:
    """Return the services that this one depends on, directly or through each other."""
    found: dict[str, Service] = {}
    pending = [service]
    while pending:
        for entry in pending.pop().spec.depends_on:
            dependency = view.by_name(Service, entry.service)
            if dependency and dependency.id not in found and (dependency.pending_delete or not only_removed):
                found[dependency.id] = dependency
                pending.append(dependency)
    return list(found.values())


def dependent_ids(view: View, service: Service, *, only_removed: bool = False) -> list[str]:
    """Return the ids of the services that depend on this one, directly or through each other."""
    ids: set[str] = set()
    pending = [service]
    while pending:
        for dependent in view.services_depending_on(pending.pop().spec.name):
            if dependent.id not in ids and (dependent.pending_delete or not only_removed):
                ids.add(dependent.id)
                pending.append(dependent)
    return sorted(ids)


def find_pause(view: View, service: Service) -> Reason | None:
    """Return a reason if a replacement keeps this service from running."""
    for volume in view.volumes_being_replaced():
        if (replacement := volume.replacement) and service.id in replacement.held_services:
            replaced = view.get(Service, replacement.service_id) or service
            return reason(Code.WAITING_FOR_NEW_DATA, service=replaced.spec.name)
    if hold := find_hold(view, service):
        return hold
    return reason(Code.WAITING_FOR_NEW_DATA, service=service.spec.name) if service.held_until else None


def unmet(view: View, service: Service, task: Task | None = None) -> Reason | None:
    """Return a reason that lists the service's unmet `depends_on` conditions, or None if its tasks may start.

    A renamed service first waits for the tasks that it had under its old name. `volumes_from` also waits for
    the volumes that it shares. A particular `task` may have to wait for less."""
    if pause := find_pause(view, service):
        return pause
    replaced = (old for id in service.replaces for old in view.tasks_of_service(id))
    if any(holds_resources(old) and not node_lost(view, old.node_id) for old in replaced):
        return reason(Code.WAITING_FOR_PREVIOUS_TASK)
    awaited = (dep for dep in service.spec.depends_on if _is_awaited(view, service, dep, task))
    causes = [cause for dep in awaited if (cause := _unmet(view, dep))] or [
        reason(Code.DEPENDENCY_UNMET, service=name, condition=_CONDITIONS["service_started"])
        for name in shared_volumes.awaited(view, service)
    ]
    return reason(Code.WAITING_FOR_DEPENDENCIES, *causes) if causes else None


def _is_awaited(view: View, service: Service, dep: Dependency, task: Task | None) -> bool:
    if task is not None and task.commanded:
        return False
    after = task.resumes_after if task is not None else None
    # A container cannot start without the one whose namespace it joins.
    if after is None or dep.service in namespace_owners(service.spec.task):
        return True
    # A step has completed before the replica served, and no accident runs it again.
    if after == "crash" or dep.condition == "service_completed_successfully":
        return False
    # A dependency that was lost with the same node is worth the wait, but one that cannot start is not.
    return after == "reboot" or _is_on_its_way(view, dep.service)


def _is_on_its_way(view: View, name: str) -> bool:
    """Return whether the service has a task that is about to run, and is not in a crash loop."""
    service = view.by_name(Service, name)
    tasks = view.tasks_of_service(service.id) if service else ()
    return any(
        live(task) and not (running(task) or task.backoff > 1 or fits_nowhere(task) or _awaits_other(task))
        for task in tasks
    )


def _awaits_other(task: Task) -> bool:
    """Return whether a task that has never served waits for a service, which may never become ready."""
    return bool(task.waiting_for) and task.resumes_after is None


def _unmet(view: View, dep: Dependency) -> Reason | None:
    service = view.by_name(Service, dep.service)
    if service is None or service.pending_delete:
        return reason(Code.DEPENDENCY_NOT_DEPLOYED, service=dep.service) if dep.required else None
    if met(view, service, dep) or (service.spec.mode.kind == "replicated" and not service.replicas):
        return None
    if not dep.required and failed(view, service, dep):
        return None
    if find_hold(view, service):  # it starts only after the scrub, for which its dependent is needed
        return None
    return reason(Code.DEPENDENCY_UNMET, service=dep.service, condition=_CONDITIONS[dep.condition])


def met(view: View, service: Service, dep: Dependency) -> bool:
    if dep.condition == "service_completed_successfully":
        # `compose up` stops a step that has run, and then runs it again.
        is_due = service.spec.stopped and is_project_service(service.spec)
        return not is_due and completed(view, service)
    tasks = _current_tasks(view, service)
    if dep.condition == "service_healthy":
        return any(running(t) and t.status.health != "unhealthy" for t in tasks if wanted(t))
    return any(_started(t) for t in tasks)


def failed(view: View, service: Service, dep: Dependency) -> bool:
    """Return whether an optional dependency has failed instead of meeting its condition. `dep` is the `depends_on`
    entry, and `service` is the service that it names."""
    tasks = list(_current_tasks(view, service))
    if dep.condition == "service_healthy" and any(map(_stays_unhealthy, tasks)):
        return True
    states = {t.status.state for t in tasks}
    if dep.condition != "service_completed_successfully" and TaskState.RUNNING in states:
        return False
    return bool(states & {TaskState.FAILED, TaskState.REJECTED})


def _stays_unhealthy(task: Task) -> bool:
    return wanted(task) and task.status.health == "unhealthy" and not DEPENDS_ON_HEALTH.holds(task)


def _current_tasks(view: View, service: Service) -> Iterable[Task]:
    tasks = [t for t in view.tasks_of_service(service.id) if t.desired_state != TaskState.REMOVE]
    if is_job(service):
        return tasks_of_iteration(tasks, iteration_of(service))
    if paused(service):
        return tasks
    matcher = Matcher(view, service)
    # Once a user has started a project's container again, the outcomes of its earlier runs no longer count.
    fresh_starts = {
        t.replica_container: t for t in last_runs(tasks) if t.replica_container and not t.restarts
    }
    return [t for t in tasks if matcher.clean(t) and fresh_starts.get(t.replica_container, t) is t]


def _started(task: Task) -> bool:
    if task.status.state == TaskState.COMPLETE:
        return True
    up = running(task) or (task.status.state == TaskState.STARTING and bool(task.status.started_at))
    return up and wanted(task)


def completed(view: View, service: Service) -> bool:
    """Return whether a job or one-shot service has completed all its work successfully."""
    if is_job(service):
        return job_complete(view, service)
    tasks = (task for task in view.tasks_of_service(service.id) if task.desired_state != TaskState.REMOVE)
    slots = group_by(sorted(tasks, key=age_order, reverse=True), slot_key).values()
    want = service.replicas if service.spec.mode.kind == "replicated" else 1
    matcher = Matcher(view, service)
    return len(slots) >= max(1, want) and all(find_completion(slot, matcher.clean) for slot in slots)
