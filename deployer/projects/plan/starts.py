"""The plans of `start`, `restart` and `scale`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from deployer.projects import specs as local
from deployer.projects.containers import container_name, has_exited_container, short_name, tasks_by_name
from deployer.projects.events import Status
from deployer.projects.observed import Observed
from deployer.projects.plan.successors import select_startable
from deployer.projects.steps import AwaitStart, Restart, Scale, ServiceRestart, Start, Step
from pyswarm.errors import NotFound
from pyswarm.objects import Service, alive
from pyswarm.workloads import is_project_service


def plan_start(
    observed: Observed, names: Sequence[str], *, healthy: bool, timeout: float | None
) -> list[Step]:
    """Start the named services, or all, and their dependencies. Raises NotFound if there are none."""
    chosen, warnings = select_startable(observed, names)
    if not chosen:
        raise NotFound(f"project {observed.name} has no containers to start: create them with `compose up`")
    services = observed.with_dependencies(chosen)
    ids = [service.id for service in services]
    return [*warnings, *_start_exited(observed, services), AwaitStart(ids, healthy, timeout)]


def _start_exited(observed: Observed, services: Sequence[Service]) -> Iterator[Start]:
    for service in services:
        if service.spec.stopped or has_exited_container(service, observed.tasks):
            yield start_of(observed, service)


def start_of(observed: Observed, service: Service) -> Start:
    """Return the step that starts a service's containers that have exited or were stopped."""
    members = observed.containers_of(service)
    some_run = any(container.is_running for container in members) and not service.spec.stopped
    exited = [container.task for container in members if container.has_finished]
    only = exited if some_run and is_project_service(service.spec) else None
    return Start(service, observed.can_resume(service), only)


def plan_restart(
    observed: Observed, names: Sequence[str], *, no_deps: bool, grace: float | None
) -> list[Step]:
    """Restart services, dependencies first. A dependent with `restart: true` waits for their health."""
    chosen, warnings = select_startable(observed, names)
    if observed.project is not None and names and not no_deps:
        dependents = local.dependents(observed.project, names)
        chosen = [each for each in observed.chosen(()) if short_name(each) in dependents]
    elif names and not no_deps:
        chosen = observed.with_restarting_dependents(chosen)
    awaited = {
        dependency.service
        for service in chosen
        for dependency in service.spec.depends_on
        if dependency.restart and dependency.required and dependency.condition == "service_healthy"
    }
    steps: list[Step] = [*warnings]
    for group in reversed(observed.dependents_first(chosen)):
        steps.append(restart := restart_of(observed, group, grace, rereads_files=True))
        if needed := [member for member in restart.members if member.service.spec.name in awaited]:
            restarted = [each.task for member in needed for each in member.running]
            steps.append(AwaitStart([each.service.id for each in needed], healthy=True, restarted=restarted))
    return steps


def restart_of(
    observed: Observed, services: Sequence[Service], grace: float | None, *, rereads_files: bool
) -> Restart:
    return Restart([_service_restart(observed, service) for service in services], grace, rereads_files)


def _service_restart(observed: Observed, service: Service) -> ServiceRestart:
    members = observed.containers_of(service)
    running = [each for each in members if each.is_running and not service.spec.stopped]
    start = start_of(observed, service) if not running or len(running) < len(members) else None
    return ServiceRestart(service, running, start)


def plan_scale(observed: Observed, counts: Mapping[str, int], *, no_deps: bool) -> list[Step]:
    """Scale services, and start their dependencies with the file's counts. Raises NotFound."""
    chosen = observed.chosen(list(counts))
    if missing := sorted(set(counts) - {short_name(each) for each in chosen}):
        raise NotFound(f"service {missing[0]} has no containers yet: create them with `compose up --scale`")
    involved = chosen if no_deps else observed.with_dependencies(chosen)
    counts = {**({} if no_deps else _restored_counts(observed, involved)), **counts}
    scaled = [service for service in involved if short_name(service) in counts]
    linked = [service for service in involved if service not in scaled]
    before = tasks_by_name(observed.services, observed.tasks)
    steps: list[Step] = []
    for service in scaled:
        count = counts[short_name(service)]
        for name in (container_name(service.spec, slot) for slot in range(1, count + 1)):
            is_running = name in before and alive(before[name].status.state)
            steps.append(Status("Container", name, "Running" if is_running else "Creating"))
        steps.append(Scale(service, count))
    ids = [service.id for service in (*scaled, *linked)]
    return [*steps, *_start_exited(observed, linked), AwaitStart(ids, before=before)]


def _restored_counts(observed: Observed, services: Sequence[Service]) -> dict[str, int]:
    """Return the Compose file's replica count for each of these services that was scaled by hand."""
    counts: dict[str, int] = {}
    for service in services:
        declared = observed.project.services.get(short_name(service)) if observed.project else None
        if declared is None or service.spec.autoscale or service.spec.cron:
            continue
        stated = (declared.scale, declared.deploy.replicas if declared.deploy else None)
        count = next((number for number in stated if number is not None), 1)
        if count != service.replicas:
            counts[short_name(service)] = count
    return counts
