"""Makes a project's services match its Compose file: the work of `up`, which other commands share."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from cli.compose import anonymous_volumes, networks
from cli.compose.files import settings
from cli.compose.images import prepare
from cli.compose.placement import refuse_leaving_data
from cli.compose.provider import providers, with_provider_variables
from cli.compose.provider import run as provide
from cli.compose.renamed import record_successors
from cli.compose.services import (
    can_resume,
    discard,
    halt,
    has_finished,
    removal_of,
    restarts_with,
    start_exited,
    start_services,
)
from cli.compose.session import Scope, note, report_step, request
from cli.compose.wait import temporary_stop_timeout
from deployer.projects import specs as local
from deployer.projects.containers import (
    container_name,
    containers,
    desired_count,
    has_exited_container,
    is_one_off,
    service_containers,
    short_name,
)
from pyswarm.api import DeployAction
from pyswarm.errors import NotFound
from pyswarm.objects import Service, alive
from pyswarm.rules.tasks import last_runs
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import ServiceSpec
from pyswarm.stack_names import member_key, member_name

if TYPE_CHECKING:
    from compose.convert import StackSpecs


@dataclass(frozen=True, slots=True, kw_only=True)
class UpOptions:
    """Options for bringing services up: the flags of `up` that other commands share."""

    names: Sequence[str] = ()
    """The services named on the command line."""
    providers: Sequence[str] = ()
    """The names of the provider services (those with `provider:`) whose programs are run."""
    build: bool = False
    no_build: bool = False
    pull: str = "policy"
    quiet_build: bool = False
    quiet_pull: bool = False
    scales: Sequence[str] = ()
    no_start: bool = False
    no_recreate: bool = False
    force_recreate: bool = False
    always_recreate_deps: bool = False
    renew_anon_volumes: bool = False
    remove_orphans: bool = False
    timeout: float | None = None

    @classmethod
    def from_flags(cls, **flags: Any) -> UpOptions:
        """Build the options from the command's parsed flags. A flag that is not a field of this class is ignored."""
        return cls(**{each.name: flags[each.name] for each in fields(cls) if each.name in flags})

    def forces(self, service: str, stack: str) -> bool:
        """Return whether a service's containers must be recreated even if nothing changed."""
        selected = not self.names or member_key(stack, service) in self.names
        return self.force_recreate if selected else self.always_recreate_deps

    def renews(self, service: str, stack: str) -> bool:
        """Return whether a service gets new anonymous volumes. `-V` acts on what `--force-recreate` would."""
        return self.renew_anon_volumes and replace(self, force_recreate=True).forces(service, stack)


async def bring_up(scope: Scope, specs: StackSpecs, options: UpOptions) -> list[str]:
    """Do the work of `compose up`, and return the ids of the services.

    This builds and pulls images, runs the plugins of services that have a `provider` attribute, deploys the specs, and
    restarts exited containers.
    """
    await _check_external_networks(scope, specs)
    specs = await _resolve(scope, specs, options)
    if not specs.services and not scope.loaded().all_resources:
        return []
    counts = local.parse_scales(options.scales)
    specs = _apply_flags(scope, local.scaled(specs, counts), options)
    specs = await _clear_the_way(scope, specs, options)
    before = replace(scope)
    recreated = await _deploy(scope, specs, options)
    if settings().dry_run:
        return []
    wanted = {spec.name: spec for spec in specs.services}
    selected = [service for service in scope.services if service.spec.name in wanted]
    await record_successors(scope, selected)
    for service in selected:
        if limits := service.spec.autoscale:  # the deploy has kept its count, even if that is 0
            first = limits.limited(wanted[service.spec.name].mode.replicas)
            count = counts.get(short_name(service), service.replicas or first)
            await scope.amend(service, partial(local.with_replicas, count=count))
    if not options.no_start:
        await _recreate(scope, selected, {task.id for task in before.tasks}, options)
        kept = [service for service in before.services if service.spec.name in wanted.keys() - recreated]
        await _restart_dependents(scope, {service.id for service in kept}, recreated, options.timeout)
    return [each.id for each in selected]


async def _resolve(scope: Scope, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Complete the specs with their images, their node, their anonymous volumes and the providers' variables."""
    images = await prepare(
        scope,
        specs,
        build=options.build,
        no_build=options.no_build,
        pull=options.pull,
        quiet_build=options.quiet_build,
        quiet_pull=options.quiet_pull,
    )
    project = scope.loaded()
    specs = local.localized(specs, project, await scope.node(), images)
    specs = await anonymous_volumes.name_anonymous_volumes(
        scope, specs, images, renew=partial(options.renews, stack=scope.name)
    )
    found = [] if options.no_start else providers(project, options.providers)
    if found:
        specs = with_provider_variables(specs, project, await provide(project, found, "up"))
    return specs


def _apply_flags(scope: Scope, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    if settings().compatibility or settings().is_on("COMPOSE_COMPATIBILITY"):
        specs = replace(specs, services=tuple(map(local.with_compose_v1_name, specs.services)))
    if options.no_start:
        specs = replace(specs, services=tuple(_spec_for_create(scope, each) for each in specs.services))
    else:
        _check_left_out(scope, specs)
    return _without_changes(scope, specs) if options.no_recreate else specs


async def _clear_the_way(scope: Scope, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Check the deploy, and remove orphans and outdated networks. Returns the specs to deploy: in a dry run, the old
    networks are still there, so the specs keep their settings."""
    for spec in specs.services:
        await refuse_leaving_data(scope, spec)
    removed = _leftovers(scope) if options.remove_orphans else []
    outdated = [] if options.no_recreate else await networks.find_outdated(scope, specs, removed)
    checkable = networks.with_old_settings(specs, outdated)
    await scope.client.expect([*map(removal_of, removed), request(checkable)])
    await handle_orphans(scope, options)
    for network in outdated:
        await halt(scope, network.services, options.timeout)
        await networks.remove(scope, network)
    return checkable if settings().dry_run else specs


async def _deploy(scope: Scope, specs: StackSpecs, options: UpOptions) -> set[str]:
    """Submit the specs and report the changes. Returns the names of the services whose containers are recreated."""
    before = replace(scope)
    wanted = {spec.name: spec for spec in specs.services}
    if not options.no_start and not settings().dry_run:
        await _mark_finished_as_stopped(scope, wanted)
    async with temporary_stop_timeout(scope, wanted, None if settings().dry_run else options.timeout):
        response = await scope.client.deploy(request(_with_restarts(scope, specs, options)))
    await scope.refresh()
    recreated: set[str] = set()
    for each in response.actions:
        if each.kind != "service":
            _report(each)
        elif (spec := wanted.get(each.name)) is not None:
            if options.forces(each.name, scope.name) or _is_recreated(before, scope, spec, each):
                recreated.add(each.name)
            _report_containers(before, spec, recreated=each.name in recreated)
    for text in (*map(str, response.image_warnings), *response.other_warnings, *map(str, response.left_data)):
        note(text)
    return recreated


async def _check_external_networks(scope: Scope, specs: StackSpecs) -> None:
    """Raise NotFound, before anything is built, if one of the services joins an external network that is missing."""
    joined = {attachment.target for spec in specs.services for attachment in spec.task.networks}
    external = joined.intersection(specs.external_networks)
    if not external:
        return
    existing = {ref for network in await scope.client.networks() for ref in (network.id, network.spec.name)}
    if missing := sorted(external - existing):
        raise NotFound(
            f"network {missing[0]} declared as external, but could not be found: "
            f"create it with `pyswarm network create {missing[0]}`"
        )


def _check_left_out(scope: Scope, specs: StackSpecs) -> None:
    """Raise NotFound if `--no-deps` has left out a service whose network namespace another one needs. Warn if
    it has left out one in `volumes_from`."""
    names = {spec.name for spec in specs.services} | {service.spec.name for service in scope.services}
    for spec in specs.services:
        key = member_key(scope.name, spec.name)
        for source in (entry.partition(":")[0] for entry in scope.loaded().services[key].volumes_from):
            if source in scope.loaded().services and member_name(scope.name, source) not in names:
                note(f"{key} does not get the anonymous volumes of {source}, which has no container")
        kind, _, owner = spec.task.container.network_mode.partition(":")
        if kind == "service" and owner not in names:
            raise NotFound(
                f"{key} cannot share network namespace with service "
                f"{member_key(scope.name, owner)}: container missing. Leave out --no-deps to create it"
            )


_PROGRESS_VERBS = {"create": "Created", "update": "Recreated", "remove": "Removed"}


def _report(action: DeployAction) -> None:
    if (action.kind, action.action) == ("network", "update"):  # only its labels have changed
        report_step("Network", action.name, "Updated")
    elif action.action != "unchanged":
        report_step(action.kind.capitalize(), action.name, _PROGRESS_VERBS[action.action])


def _is_recreated(before: Scope, after: Scope, spec: ServiceSpec, action: DeployAction) -> bool:
    """Return whether a deploy replaces a service's containers. A new label or replica count does not."""
    old, new = _deployed(before, spec.name), _deployed(after, spec.name)
    if old is None or new is None or action.action == "unchanged":
        return False
    if settings().dry_run:
        return old.spec.task != spec.task
    return not all(up_to_date(new, container.task) for container in service_containers(old, before.tasks))


def _deployed(scope: Scope, name: str) -> Service | None:
    return next((service for service in scope.services if service.spec.name == name), None)


def _report_containers(before: Scope, spec: ServiceSpec, *, recreated: bool) -> None:
    """Print what happens to each container of a service. For a stopped service, that is complete already."""
    previous = _deployed(before, spec.name)
    tasks = {c.task.slot: c.task for c in service_containers(previous, before.tasks)} if previous else {}
    for slot in range(1, spec.mode.replicas + 1):
        report = partial(report_step, "Container", container_name(spec, slot))
        if slot not in tasks or recreated:
            begun, done = ("Recreate", "Recreated") if slot in tasks else ("Creating", "Created")
            report(begun)
            if spec.stopped:
                report(done)
        elif not spec.stopped:
            report("Running" if alive(tasks[slot].status.state) else "Starting")


def _spec_for_create(scope: Scope, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec as `create` deploys it: unchanged if the service is already running, and stopped otherwise."""
    running = _deployed(scope, spec.name)
    is_running = running is not None and desired_count(running) and not has_finished(scope, running)
    return spec if is_running else local.stopped(spec)


async def _mark_finished_as_stopped(scope: Scope, names: Collection[str]) -> None:
    """Make the coming deploy start the services whose containers have all exited. If they started after it, a
    migration's previous run would meanwhile let its dependents start."""
    for service in scope.services:
        if service.spec.name in names and has_finished(scope, service) and can_resume(scope, service):
            await scope.amend(service, local.stopped)


async def _restart_dependents(
    scope: Scope, ids: Collection[str], recreated: Collection[str], grace: float | None
) -> None:
    """Restart those of the services `ids` that depend on a recreated one with `restart: true`. The managers would do
    so only after the command has returned."""
    running = {c.task.service_id for c in containers(scope.services, scope.tasks) if c.is_running}
    dependents = {
        service.id: service
        for service in scope.services
        if service.id in ids and service.id in running and restarts_with(service, recreated)
    }
    await halt(scope, list(dependents.values()), grace)
    await start_services(scope, [service for service in scope.services if service.id in dependents])


def _without_changes(scope: Scope, specs: StackSpecs) -> StackSpecs:
    """Return `specs` adjusted for `--no-recreate`: a service that already exists keeps its deployed spec. Only its
    replica count and whether it is stopped are taken from `specs`."""
    existing = {service.spec.name: service.spec for service in scope.services}
    services = tuple(
        replace(existing[spec.name], mode=spec.mode, stopped=spec.stopped) if spec.name in existing else spec
        for spec in specs.services
    )
    return replace(specs, services=services)


def _with_restarts(scope: Scope, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Return specs that also replace forced containers, and exited dependencies that cannot resume (see
    `_mark_finished_as_stopped`)."""
    wanted = {spec.name: spec for spec in specs.services}
    awaited = {dependency.service for spec in specs.services for dependency in spec.depends_on}
    for service in scope.services:
        name, members = service.spec.name, service_containers(service, scope.tasks)
        reruns = (
            not options.no_start
            and name in awaited
            and has_finished(scope, service)
            and not can_resume(scope, service)
        )
        if members and name in wanted and (reruns or options.forces(name, scope.name)):
            task = replace(wanted[name].task, force_update=service.spec.task.force_update + 1)
            wanted[name] = replace(wanted[name], task=task)
    return replace(specs, services=tuple(wanted.values()))


def _leftovers(scope: Scope) -> list[Service]:
    """Return the services that are not in the Compose file, and the one-offs that have exited."""
    finished = {
        container.task.service_id
        for container in containers(scope.services, scope.tasks)
        if container.has_finished
    }
    one_offs = [service for service in scope.services if is_one_off(service) and service.id in finished]
    return [*scope.orphans(), *one_offs]


async def handle_orphans(scope: Scope, options: UpOptions) -> None:
    """Warn of orphans, or remove them and wait: a renamed service must not share its volumes with its old self."""
    orphans = _leftovers(scope)
    if options.remove_orphans:
        await discard(scope, orphans, options.timeout)
    elif orphans and not settings().is_on("COMPOSE_IGNORE_ORPHANS"):
        names = ", ".join(sorted(orphan.spec.name for orphan in orphans))
        note(f"found orphan services ({names}) for this project: use --remove-orphans to remove them")


async def _recreate(
    scope: Scope, services: Sequence[Service], previous: Collection[str], options: UpOptions
) -> None:
    """After the deploy, start the containers that have exited, or recreate all if `options` force that.

    `previous` holds the task ids from before the deploy. A service that kept none of those tasks is skipped, because
    the deploy has already given it new containers. Managers before 0.7.0 ignore `_with_restarts`.
    """
    for service in services:
        tasks = (task for task in scope.tasks if task.service_id == service.id and task.id in previous)
        if not any(up_to_date(service, task) for task in tasks):
            continue
        if options.forces(service.spec.name, scope.name):
            await scope.amend(service, lambda spec: spec, force=True)
        elif has_exited_container(service, [task for task in last_runs(scope.tasks) if task.id in previous]):
            await start_exited(scope, service)
    await scope.refresh()
