"""The plans of `start`, `restart` and `scale`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from deployer.projects import specs as local
from deployer.projects.containers import container_name, short_name, slots, tasks_by_name
from deployer.projects.events import Status
from deployer.projects.observed import Observed
from deployer.projects.plan.successors import select_startable
from deployer.projects.startup import find_current
from deployer.projects.steps import Restart, ServiceStart, Start, Step
from pyswarm.errors import NotFound
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Service, alive
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.volume_groups import namespace_owners
from pyswarm.specs import Dependency


def plan_start(
    observed: Observed, names: Sequence[str], *, healthy: bool, timeout: float | None
) -> list[Step]:
    """Start the named services, or all, and their dependencies. Raises NotFound if there are none."""
    chosen, warnings = select_startable(observed, names)
    if not chosen:
        raise NotFound(f"project {observed.name} has no containers to start: create them with `compose up`")
    start = start_of(observed, observed.with_dependencies(chosen), rereads_files=True)
    return [*warnings, replace(start, healthy=healthy, timeout=timeout)]


def start_of(
    observed: Observed,
    services: Sequence[Service],
    *,
    rereads_files: bool = False,
    counts: Mapping[str, int] | None = None,
) -> Start:
    """Return the step that starts these services' containers, and gives them the `counts`, by short name.

    A dependency that is not among them is not awaited, unless it has no containers at all: that fails the step."""
    names = {service.spec.name for service in services}
    members: dict[str, ServiceStart] = {}
    for service in services:
        conditions = [
            dependency
            for dependency in observed.dependencies(service)
            if dependency.service in names or _is_missing(observed, service, dependency)
        ]
        count = (counts or {}).get(short_name(service))
        members[service.id] = _service_start(observed, service, conditions, rereads_files, count)
    return Start(members, observed.start_order(services))


def _is_missing(observed: Observed, service: Service, dependency: Dependency) -> bool:
    is_awaited = dependency.required and dependency.condition != "service_started"
    return is_awaited and dependency in service.spec.depends_on and not observed.deployed(dependency.service)


def _service_start(
    observed: Observed,
    service: Service,
    conditions: Sequence[Dependency],
    rereads_files: bool,
    count: int | None = None,
) -> ServiceStart:
    is_stopped = service.spec.stopped
    members = find_current(service, observed.tasks)
    running = [each for each in members if each.is_running and not is_stopped]
    exited = [each for each in members if each.has_finished]
    # These run, or the managers are starting them.
    active = {each.task.slot for each in members if not (each.has_finished or is_stopped)}
    numbers = range(1, (slots(service) if count is None else count) + 1)
    is_needed = is_stopped or bool(exited) or count is not None
    own = (task for task in observed.tasks if task.service_id == service.id)
    return ServiceStart(
        service=service,
        conditions=conditions,
        is_needed=is_needed,
        starting=[container_name(service.spec, slot) for slot in numbers if is_needed and slot not in active],
        running=running,
        exited=[each.task for each in exited if is_project_service(service.spec)],
        earlier={task.id for task in own if is_stopped or not live(task)},
        replaces=(is_stopped or bool(exited)) and not observed.can_resume(service),
        rereads_files=rereads_files and not running,
        count=count,
    )


def plan_restart(
    observed: Observed, names: Sequence[str], *, no_deps: bool, grace: float | None
) -> list[Step]:
    chosen, warnings = select_startable(observed, names)
    if observed.project is not None and names and not no_deps:
        dependents = local.dependents(observed.project, names)
        chosen = [each for each in observed.chosen(()) if short_name(each) in dependents]
    elif names and not no_deps:
        chosen = observed.with_restarting_dependents(chosen)
    return [*warnings, restart_of(observed, chosen, grace, rereads_files=True)]


def restart_of(
    observed: Observed, services: Sequence[Service], grace: float | None, *, rereads_files: bool
) -> Restart:
    """Restart services together. One waits only for a dependency with `restart: true`, or whose namespace it joins."""
    ids = {service.spec.name: service.id for service in services}
    members: dict[str, ServiceStart] = {}
    order: dict[str, set[str]] = {}
    for id, dependencies in observed.start_order(services).items():
        service = next(each for each in services if each.id == id)
        conditions = [
            dependency
            for dependency in observed.dependencies(service)
            if ids.get(dependency.service) in dependencies
            and (dependency.restart or dependency.service in namespace_owners(service.spec.task))
        ]
        members[id] = _service_start(observed, service, conditions, rereads_files)
        order[id] = {ids[dependency.service] for dependency in conditions}
    return Restart(members, order, grace, rereads_files)


def plan_scale(observed: Observed, counts: Mapping[str, int], *, no_deps: bool) -> list[Step]:
    """Scale services, and start their dependencies with the file's counts. Raises NotFound."""
    chosen = observed.chosen(list(counts))
    if missing := sorted(set(counts) - {short_name(each) for each in chosen}):
        raise NotFound(f"service {missing[0]} has no containers yet: create them with `compose up --scale`")
    involved = chosen if no_deps else observed.with_dependencies(chosen)
    counts = {**({} if no_deps else _restored_counts(observed, involved)), **counts}
    existing = tasks_by_name(observed.services, observed.tasks)
    statuses: list[Step] = []
    for service in involved:
        for slot in range(1, counts.get(short_name(service), 0) + 1):
            name = container_name(service.spec, slot)
            if name not in existing:
                statuses.append(Status("Container", name, "Creating"))
            elif alive(existing[name].status.state):
                statuses.append(Status("Container", name, "Running"))
    return [*statuses, start_of(observed, involved, rereads_files=True, counts=counts)]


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
