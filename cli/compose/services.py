"""The operations of `pyswarm compose` on a project's services: bring up, start, restart, stop and remove."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from cli.compose import anonymous_volumes
from cli.compose import local as local
from cli.compose.files import settings
from cli.compose.images import prepare
from cli.compose.provider import providers, with_provider_variables
from cli.compose.provider import run as provide
from cli.compose.session import Scope, note, report_step
from cli.compose.state import (
    container_name,
    containers,
    desired_count,
    has_exited_container,
    is_one_off,
    service_containers,
    short_name,
)
from cli.compose.wait import wait_until_started, wait_until_stopped
from cli.pruning import confirm_risks
from cli.removal import wait_until_gone
from pyswarm.api import DeployAction, DeployRequest
from pyswarm.api.node_commands import Restart
from pyswarm.objects import Service, alive
from pyswarm.remote import node_client
from pyswarm.remote.change_risks import check_openings
from pyswarm.remote.volume_warnings import check_writers, without_announced
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import ServiceSpec
from pyswarm.stack_names import member_key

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
    yes: bool = False

    @classmethod
    def from_flags(cls, **flags: Any) -> UpOptions:
        """Build the options from the command's parsed flags. A flag that is not a field of this class is ignored."""
        return cls(**{each.name: flags[each.name] for each in fields(cls) if each.name in flags})

    def forces(self, service: str, stack: str) -> bool:
        """Return whether a service's containers must be recreated even if nothing changed."""
        selected = not self.names or member_key(stack, service) in self.names
        return self.force_recreate if selected else self.always_recreate_deps


async def bring_up(scope: Scope, specs: StackSpecs, options: UpOptions) -> list[str]:
    """Do the work of `compose up`, and return the ids of the services.

    This builds and pulls images, runs the plugins of services that have a `provider` attribute, deploys the specs, and
    restarts exited containers.
    """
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
        scope, specs, images, renew=_volume_renewal(options)
    )
    found = [] if options.no_start else providers(project, options.providers)
    if found:
        specs = with_provider_variables(specs, project, await provide(project, found, "up"))
    if not specs.services:
        return []
    counts = local.parse_scales(options.scales)
    specs = local.scaled(specs, counts)
    local.check_ports(specs)
    if options.no_start:
        specs = replace(specs, services=tuple(_spec_for_create(scope, each) for each in specs.services))
    if options.no_recreate:
        specs = _without_changes(scope, specs)
    risks = await check_writers(scope.client, *specs.services)
    if any(spec.domains for spec in (*specs.services, *(service.spec for service in scope.services))):
        risks += await check_openings(scope.client, specs.services)
    confirm_risks(risks, yes=options.yes or settings().dry_run)
    previous = {task.id for task in scope.tasks}
    response = await scope.client.deploy(request(specs))
    wanted = {each.name: each for each in specs.services}
    for each in response.actions:
        if each.kind != "service":
            _report(each)
        elif (spec := wanted.get(each.name)) is not None:
            forced = options.forces(each.name, scope.name)
            _report_containers(scope, spec, changed=each.action != "unchanged", forced=forced)
    for text in without_announced(response, risks).warnings:
        note(text)
    await _orphans(scope, options.remove_orphans)
    if settings().dry_run:
        return []
    await scope.refresh()
    selected = [service for service in scope.services if service.spec.name in wanted]
    for service in selected:
        if limits := service.spec.autoscale:  # the deploy has kept its count, even if that is 0
            first = limits.limited(wanted[service.spec.name].mode.replicas)
            count = counts.get(short_name(service), service.replicas or first)
            await scope.amend(service, partial(local.with_replicas, count=count))
    if not options.no_start:
        await _recreate(scope, selected, previous, options)
    return [each.id for each in selected]


def _volume_renewal(options: UpOptions) -> anonymous_volumes.Renewed:
    """Return which containers get new anonymous volumes, according to the flags of `compose up`. The result is "never"
    (none), "changed" (those that are replaced anyway) or "always" (all)."""
    if not options.renew_anon_volumes:
        return "never"
    return "always" if options.force_recreate else "changed"


def request(specs: StackSpecs) -> DeployRequest:
    """Build the deploy request for the specs, honoring --dry-run."""
    from compose.deployment import request_of

    return replace(request_of(specs, resolve_image="never"), dry_run=settings().dry_run)


_PROGRESS_VERBS = {"create": "Created", "update": "Recreated", "remove": "Removed"}


def _report(action: DeployAction) -> None:
    if action.action != "unchanged":
        report_step(action.kind.capitalize(), action.name, _PROGRESS_VERBS[action.action])


def _report_containers(scope: Scope, spec: ServiceSpec, *, changed: bool, forced: bool) -> None:
    """Print one line per container of a service, showing what will happen to it."""
    previous = next((service for service in scope.services if service.spec.name == spec.name), None)
    previous_containers = (
        {container.name: container for container in service_containers(previous, scope.tasks)}
        if previous is not None
        else {}
    )
    unchanged = previous is not None and not forced and (not changed or previous.spec.task == spec.task)
    for slot in range(1, spec.mode.replicas + 1):
        current = previous_containers.get(container_name(spec, slot))
        if current is None:
            verb = "Creating"
        elif not unchanged:
            verb = "Recreate"
        else:
            verb = "Running" if alive(current.task.status.state) else "Starting"
        report_step("Container", container_name(spec, slot), verb)


def _spec_for_create(scope: Scope, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec as `create` deploys it: unchanged if the service is already running, and stopped otherwise."""
    running = next((service for service in scope.services if service.spec.name == spec.name), None)
    return spec if running is not None and desired_count(running) else local.stopped(spec)


def _without_changes(scope: Scope, specs: StackSpecs) -> StackSpecs:
    """Return `specs` adjusted for `--no-recreate`: a service that already exists keeps its deployed spec. Only its
    replica count and whether it is stopped are taken from `specs`."""
    existing = {service.spec.name: service.spec for service in scope.services}
    services = tuple(
        replace(existing[spec.name], mode=spec.mode, stopped=spec.stopped) if spec.name in existing else spec
        for spec in specs.services
    )
    return replace(specs, services=services)


async def _confirm_removal(scope: Scope, services: Sequence[Service]) -> None:
    """Say which private paths would fall to another service, and ask at a terminal."""
    if any(service.spec.domains for service in services):
        risks = await check_openings(scope.client, removed=[service.id for service in services])
        confirm_risks(risks, yes=settings().dry_run)


async def _orphans(scope: Scope, remove: bool) -> None:

    found = [each for each in scope.orphans() if not is_one_off(each)]
    if not found:
        return
    if not remove:
        names = ", ".join(sorted(each.spec.name for each in found))
        note(f"found orphan services ({names}) for this project: use --remove-orphans to remove them")
        return
    await _confirm_removal(scope, found)
    for orphan in found:
        if not settings().dry_run:
            await scope.client.remove("service", orphan.id)
        report_step("Service", short_name(orphan), "Removed")


async def _recreate(
    scope: Scope, services: Sequence[Service], previous: Collection[str], options: UpOptions
) -> None:
    """Recreate containers after `compose up` has deployed the project. A service's containers are recreated if one of
    them has exited, or if `options` force recreation.

    `previous` holds the task ids from before the deploy. A service that kept none of those tasks is skipped, because
    the deploy has already given it new containers.
    """
    for service in services:
        kept = [
            t
            for t in scope.tasks
            if t.service_id == service.id and t.id in previous and up_to_date(service, t)
        ]
        if not kept:
            continue
        if options.forces(service.spec.name, scope.name) or has_exited_container(service, scope.tasks):
            await scope.amend(service, lambda spec: spec, force=True)
    await scope.refresh()


def with_dependencies(scope: Scope, services: Sequence[Service]) -> list[Service]:
    """Return the services and their dependencies within the project, dependencies first."""
    left = {each.spec.name: each for each in (*scope.services, *services)}
    found: list[Service] = []

    def visit(name: str) -> None:
        if (service := left.pop(name, None)) is not None:
            for dependency in service.spec.depends_on:
                visit(dependency.service)
            found.append(service)

    for service in reversed(services):
        visit(service.spec.name)
    return found


async def start_services(scope: Scope, services: Sequence[Service]) -> list[str]:
    """Start the services, and return their ids. If a service has an exited container, its containers are recreated."""
    ids: list[str] = []
    for service in services:
        needs_start = service.spec.stopped or has_exited_container(service, scope.tasks)
        if settings().dry_run:
            report_step("Service", short_name(service), "Starting")
            continue
        await scope.amend(service, local.started, force=needs_start)
        ids.append(service.id)
    return ids


async def restarted(scope: Scope, service: Service, grace: float | None = None) -> None:
    """Restart a service's containers and wait until all are running. Running containers keep their writable layer."""
    members = service_containers(service, scope.tasks)
    running = [each for each in members if each.is_running]
    if service.spec.stopped or len(running) < max(1, len(members)):
        old = {each.task.id for each in members}
        await scope.amend(service, local.started, force=True)
        if grace is not None:
            await wait_until_stopped(scope, [service.id], grace=grace, verb="Stopped", tasks=old)
        await wait_until_started(scope, [service.id])
        return
    for container in running:
        report_step("Container", container.name, "Restarting")
        await node_client.ask(
            scope.client, Restart(task=container.task.id, timeout=grace), node=container.task.node_id
        )
        report_step("Container", container.name, "Started")


async def halt(scope: Scope, services: Sequence[Service], grace: float | None) -> None:
    """Stop services in reverse dependency order. They keep their replica counts."""
    ids: list[str] = []
    for each in reversed(with_dependencies(scope, services)):
        if each not in services or each.spec.mode.kind != "replicated":
            continue
        if not settings().dry_run:
            await scope.amend(each, local.stopped)
        else:
            report_step("Service", short_name(each), "Stopping")
        ids.append(each.id)
    if not settings().dry_run:
        await wait_until_stopped(scope, ids, grace=grace, verb="Stopped")


async def discard(
    scope: Scope, services: Sequence[Service], timeout: float | None = None, *, volumes: bool = False
) -> None:
    """Remove services, dependents first, and wait until their containers are gone. Their anonymous volumes are deleted
    only with `volumes`."""
    ordered = list(reversed(with_dependencies(scope, services)))
    ids = {service.id for service in services}
    tasks = [task for task in scope.tasks if task.service_id in ids]
    exited = [
        container.name for container in containers(services, tasks) if not alive(container.task.status.state)
    ]
    await _confirm_removal(scope, services)
    for service in [each for each in ordered if each in services]:
        if settings().dry_run:
            report_step("Service", short_name(service), "Removing")
            continue
        await scope.client.remove("service", service.id)
    if services and not settings().dry_run:
        await wait_until_stopped(scope, ids, grace=timeout, verb="Removed")
        await wait_until_gone(scope.client, scope.name, services=ids)
        await node_client.removal(scope.client, tasks)
        if volumes:
            await anonymous_volumes.remove(scope, services, tasks)
        for name in exited:
            report_step("Container", name, "Removed")
