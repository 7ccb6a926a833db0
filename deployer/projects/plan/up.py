"""The plan of `up`, in two parts: the deploy, and then the steps that depend on what it has recreated."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from deployer.projects import specs as local
from deployer.projects.containers import (
    containers,
    desired_count,
    has_exited_container,
    is_one_off,
    short_name,
)
from deployer.projects.observed import Observed, Resources, restarts_with
from deployer.projects.options import ProjectOptions, UpOptions
from deployer.projects.plan import networks
from deployer.projects.plan.starts import start_of
from deployer.projects.plan.stops import plan_removal, stop_of
from deployer.projects.plan.successors import record_successors
from deployer.projects.steps import Amend, Deploy, Start, Step, Warn
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import Service
from pyswarm.objects.anonymous_volumes import ANONYMOUS, SLOT
from pyswarm.rules.node_paths import pinned_node
from pyswarm.rules.tasks import last_runs
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import ServiceSpec
from pyswarm.stack_names import member_key, member_name
from pyswarm.workloads import is_project_service

if TYPE_CHECKING:
    from compose.convert import StackSpecs


def with_flags(
    observed: Observed, specs: StackSpecs, options: UpOptions, general: ProjectOptions
) -> StackSpecs:
    """Return the specs as `--scale`, `--compatibility`, `--no-start` and `--no-recreate` change them."""
    specs = local.scaled(specs, local.parse_scales(options.scales))
    if general.compatibility:
        specs = replace(specs, services=tuple(map(local.with_compose_v1_name, specs.services)))
    if options.no_start:
        specs = replace(specs, services=tuple(_spec_for_create(observed, each) for each in specs.services))
    return _without_changes(observed, specs) if options.no_recreate else specs


def plan_up(
    observed: Observed, resources: Resources, specs: StackSpecs, options: UpOptions, general: ProjectOptions
) -> list[Step]:
    """Remove orphans and outdated networks, and deploy the specs. Raises Conflict or NotFound if that cannot work."""
    steps: list[Step] = [] if options.no_start else [*_check_left_out(observed, specs)]
    for spec in specs.services:
        _refuse_leaving_data(observed, resources, spec)
    steps += plan_orphans(observed, options, general)
    removed = _leftovers(observed) if options.remove_orphans else []
    replaced = networks.plan_replacements(observed, resources, specs, removed)
    for removal in replaced:
        steps += (stop_of(observed, removal.services, options.timeout), removal)
    names = {spec.name for spec in specs.services}
    if not options.no_start:
        steps += _mark_finished_as_stopped(observed, names)
    restarting = _with_restarts(observed, specs, options)
    forced = {name for name in names if options.forces(name, observed.name)}
    return [
        *steps,
        Deploy(restarting, networks.with_old_settings(restarting, replaced), forced, options.timeout),
    ]


def plan_orphans(observed: Observed, options: UpOptions, general: ProjectOptions) -> list[Step]:
    """Warn of orphans, or remove them: a renamed service must not share its volumes with its old self."""
    orphans = _leftovers(observed)
    if options.remove_orphans:
        return plan_removal(observed, orphans, options.timeout)
    if not orphans or general.ignore_orphans:
        return []
    names = ", ".join(sorted(orphan.spec.name for orphan in orphans))
    return [Warn(f"found orphan services ({names}) for this project: use --remove-orphans to remove them")]


def _leftovers(observed: Observed) -> list[Service]:
    """Return the services that are not in the Compose file, and the one-offs that have exited."""
    finished = {
        container.task.service_id
        for container in containers(observed.services, observed.tasks)
        if container.has_finished
    }
    one_offs = [service for service in observed.services if is_one_off(service) and service.id in finished]
    return [*observed.orphans(), *one_offs]


def _check_left_out(observed: Observed, specs: StackSpecs) -> Iterator[Warn]:
    """Raise NotFound if `--no-deps` has left out a service whose network namespace another one needs. Warn if
    it has left out one in `volumes_from`."""
    names = {spec.name for spec in specs.services} | {service.spec.name for service in observed.services}
    for spec in specs.services:
        key = member_key(observed.name, spec.name)
        for source in (entry.partition(":")[0] for entry in observed.loaded().services[key].volumes_from):
            if source in observed.loaded().services and member_name(observed.name, source) not in names:
                yield Warn(f"{key} does not get the anonymous volumes of {source}, which has no container")
        kind, _, owner = spec.task.container.network_mode.partition(":")
        if kind == "service" and owner not in names:
            raise NotFound(
                f"{key} cannot share network namespace with service "
                f"{member_key(observed.name, owner)}: container missing. Leave out --no-deps to create it"
            )


def changes_node(observed: Observed, spec: ServiceSpec) -> bool:
    """Return whether the spec would move a project's service to another node."""
    old = observed.deployed(spec.name)
    return (
        old is not None
        and is_project_service(old.spec)
        and pinned_node(old.spec) not in ("", pinned_node(spec))
    )


def _refuse_leaving_data(observed: Observed, resources: Resources, spec: ServiceSpec) -> None:
    """Raise Conflict if the spec would move a project's service away from the data of a volume that it keeps."""
    if (deployed := observed.deployed(spec.name)) is None or not changes_node(observed, spec):
        return
    old, home = deployed.spec, pinned_node(deployed.spec)
    anonymous = {mount.source for mount in old.task.container.mounts if ANONYMOUS in mount.volume_labels}
    recorded = {volume.spec.name: volume.node_id for volume in resources.volumes}
    # A record comes first: the volume may have been moved or restored.
    left = {name for name in (*anonymous, *recorded) if recorded.get(name.replace(SLOT, "1"), home) == home}
    if paths := [mount.target for mount in spec.task.container.mounts if mount.source in left]:
        raise Conflict(f"{spec.name} has the data of {paths[0]} on node {home}: connect to that manager")


def _spec_for_create(observed: Observed, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec as `create` deploys it: unchanged if the service is already running, and stopped otherwise."""
    running = observed.deployed(spec.name)
    is_running = running is not None and desired_count(running) and not observed.has_finished(running)
    return spec if is_running else local.stopped(spec)


def _without_changes(observed: Observed, specs: StackSpecs) -> StackSpecs:
    """Return `specs` adjusted for `--no-recreate`: a service that already exists keeps its deployed spec. Only its
    replica count and whether it is stopped are taken from `specs`."""
    existing = {service.spec.name: service.spec for service in observed.services}
    services = tuple(
        replace(existing[spec.name], mode=spec.mode, stopped=spec.stopped) if spec.name in existing else spec
        for spec in specs.services
    )
    return replace(specs, services=services)


def _mark_finished_as_stopped(observed: Observed, names: Collection[str]) -> Iterator[Amend]:
    """Make the coming deploy start the services whose containers have all exited. If they started after it, a
    migration's previous run would meanwhile let its dependents start."""
    for service in observed.services:
        if service.spec.name in names and observed.has_finished(service) and observed.can_resume(service):
            yield Amend(service, local.stopped)


def _with_restarts(observed: Observed, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Return specs that also replace forced containers, and exited dependencies that cannot resume (see
    `_mark_finished_as_stopped`)."""
    wanted = {spec.name: spec for spec in specs.services}
    awaited = {dependency.service for spec in specs.services for dependency in spec.depends_on}
    for service in observed.services:
        name, members = service.spec.name, observed.containers_of(service)
        reruns = (
            not options.no_start
            and name in awaited
            and observed.has_finished(service)
            and not observed.can_resume(service)
        )
        if members and name in wanted and (reruns or options.forces(name, observed.name)):
            task = replace(wanted[name].task, force_update=service.spec.task.force_update + 1)
            wanted[name] = replace(wanted[name], task=task)
    return replace(specs, services=tuple(wanted.values()))


# ------------------------------------------------------------------------------------------- after the deploy


def plan_after_deploy(
    observed: Observed, before: Observed, specs: StackSpecs, options: UpOptions, recreated: Collection[str]
) -> list[Step]:
    """Return what the deploy of `specs` has left to do. `before` is the snapshot from just before it."""
    wanted, counts = {spec.name: spec for spec in specs.services}, local.parse_scales(options.scales)
    selected = [service for service in observed.services if service.spec.name in wanted]
    steps: list[Step] = [*record_successors(observed, selected)]
    for service in selected:
        if limits := service.spec.autoscale:  # the deploy has kept its count, even if that is 0
            first = limits.limited(wanted[service.spec.name].mode.replicas)
            count = counts.get(short_name(service), service.replicas or first)
            steps.append(Amend(service, partial(local.with_replicas, count=count)))
    if options.no_start:
        return steps
    previous = {task.id for task in before.tasks}
    steps += (step for service in selected for step in _start_kept(observed, service, previous, options))
    kept = [
        service
        for service in selected
        if before.deployed(service.spec.name) and service.spec.name not in recreated
    ]
    return [*steps, *_restart_dependents(observed, kept, recreated, options.timeout)]


def _start_kept(
    observed: Observed, service: Service, previous: Collection[str], options: UpOptions
) -> Iterator[Step]:
    """Start the exited containers that the deploy has kept, or recreate all if `options` force that.

    `previous` holds the task ids from before the deploy. Managers before 0.7.0 ignore `_with_restarts`."""
    tasks = (task for task in observed.tasks if task.service_id == service.id and task.id in previous)
    if not any(up_to_date(service, task) for task in tasks):
        return
    if options.forces(service.spec.name, observed.name):
        yield Amend(service, lambda spec: spec, force=True)
    elif has_exited_container(service, [task for task in last_runs(observed.tasks) if task.id in previous]):
        yield start_of(observed, service)


def _restart_dependents(
    observed: Observed, kept: Collection[Service], recreated: Collection[str], grace: float | None
) -> Iterator[Step]:
    """Restart the services that depend on a recreated one with `restart: true`. The managers would do so only after
    the command has returned."""
    running = {
        each.task.service_id for each in containers(observed.services, observed.tasks) if each.is_running
    }
    if dependents := [
        service for service in kept if service.id in running and restarts_with(service, recreated)
    ]:
        yield stop_of(observed, dependents, grace)
        yield from (Start(service, observed.can_resume(service)) for service in dependents)
