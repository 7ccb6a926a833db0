"""Starts, restarts, stops and removes a project's existing services."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from cli.compose import anonymous_volumes
from cli.compose.files import settings
from cli.compose.secret_versions import reread_files
from cli.compose.session import Scope, report_step
from cli.compose.wait import set_stop_timeout, wait_until_started, wait_until_stopped
from cli.removal import wait_until_gone
from deployer.projects import specs as local
from deployer.projects.containers import (
    containers,
    has_exited_container,
    service_containers,
    short_name,
)
from deployer.projects.hooks import hook_failures
from pyswarm.api import RemoveRequest
from pyswarm.api.node_commands import Restart
from pyswarm.compatibility import Feature
from pyswarm.docker.container_state import is_up
from pyswarm.objects import Service, Task, alive
from pyswarm.remote import node_client
from pyswarm.specs import ServiceSpec
from pyswarm.stack_names import member_name
from pyswarm.workloads import is_project_service


def has_finished(scope: Scope, service: Service) -> bool:
    members = service_containers(service, scope.tasks)
    return bool(members) and all(container.has_finished for container in members)


def can_resume(scope: Scope, service: Service) -> bool:
    """Return whether the managers start the service's containers again when it is no longer marked as stopped. Those
    of a stack, or from a release up to 0.7.0, have to be replaced."""
    return all(container.task.replica_container for container in service_containers(service, scope.tasks))


def restarts_with(service: Service, names: Collection[str]) -> bool:
    return any(dependency.restart and dependency.service in names for dependency in service.spec.depends_on)


def with_restarting_dependents(scope: Scope, services: Sequence[Service]) -> list[Service]:
    """Return the services and those that were deployed to restart with them."""
    chosen = {service.spec.name: service for service in services}
    for service in with_dependencies(scope, scope.chosen(())):
        if restarts_with(service, chosen):
            chosen[service.spec.name] = service
    return list(chosen.values())


async def start_exited(scope: Scope, service: Service) -> None:
    """Start a service's containers that have exited or were stopped. If none runs, an edited secret or config takes
    effect, which needs new containers."""
    members = service_containers(service, scope.tasks)
    exited = [container.task for container in members if container.has_finished]
    if (
        any(container.is_running for container in members)
        and not service.spec.stopped
        and is_project_service(service.spec)
    ):
        with suppress(Feature.SINGLE_COMPOSE_STARTS.refusal):
            for task in exited:
                await scope.client.release_replica(task)
            return
    renewed = await reread_files(scope, service.spec)
    resumes = can_resume(scope, service)
    if resumes and not service.spec.stopped:
        service = await scope.client.amend(service, local.stopped)
    await scope.amend(
        service, lambda spec: replace(spec, task=renewed.task, stopped=False), force=not resumes
    )


def with_dependencies(scope: Scope, services: Sequence[Service]) -> list[Service]:
    """Return the services and their dependencies within the project, dependencies first."""
    left = {each.spec.name: each for each in (*scope.services, *services)}
    found: list[Service] = []

    def visit(name: str) -> None:
        if (service := left.pop(name, None)) is not None:
            for dependency in service.spec.depends_on:
                visit(dependency.service)
            declared = scope.project.services.get(short_name(service)) if scope.project else None
            for key in declared.depends_on if declared else ():  # `up --no-deps` stores none
                visit(member_name(scope.name, key))
            found.append(service)

    for service in reversed(services):
        visit(service.spec.name)
    return found


async def start_services(scope: Scope, services: Sequence[Service]) -> list[str]:
    """Start the services, and return their ids."""
    ids: list[str] = []
    for service in services:
        if settings().dry_run:
            report_step("Service", short_name(service), "Starting")
            continue
        if service.spec.stopped or has_exited_container(service, scope.tasks):
            await start_exited(scope, service)
        ids.append(service.id)
    return ids


async def restart_in_order(scope: Scope, services: Sequence[Service], grace: float | None) -> None:
    """Restart services, given with dependencies first. A dependent with `restart: true` waits for their health."""
    awaited = {
        dependency.service
        for service in services
        for dependency in service.spec.depends_on
        if dependency.restart and dependency.required and dependency.condition == "service_healthy"
    }
    for service in services:
        running = [c.task for c in service_containers(service, scope.tasks) if c.is_running]
        await restarted(scope, service, grace, await reread_files(scope, service.spec))
        if service.spec.name in awaited:
            await _wait_for_reports(scope, running)
            await wait_until_started(scope, [service.id], healthy=True)


async def _wait_for_reports(scope: Scope, restarted_tasks: Sequence[Task]) -> None:
    """Wait until the managers know of these restarts. Until then, they show the previous processes' health."""
    previous = {(task.id, task.status.started_at) for task in restarted_tasks}
    while True:
        await scope.refresh()
        if not any(
            is_up(task.status) and (task.id, task.status.started_at) in previous for task in scope.tasks
        ):
            return
        await scope.wait_for_change()


async def restarted(
    scope: Scope, service: Service, grace: float | None = None, renewed: ServiceSpec | None = None
) -> None:
    """Restart a service's containers and wait until all are running. The containers keep their writable layer,
    unless the spec `renewed` has other secrets or configs, which only a new container can mount."""
    members = service_containers(service, scope.tasks)
    running = [each for each in members if each.is_running and not service.spec.stopped]
    if renewed not in (None, service.spec):
        await set_stop_timeout(scope, [service.id], grace)
        task = (renewed or service.spec).task
        await scope.amend(service, lambda spec: replace(spec, task=task, stopped=False), force=True)
        await wait_until_started(scope, [service.id])
        return
    for container in running:
        report_step("Container", container.name, "Restarting")
        await node_client.ask(
            scope.client, Restart(task=container.task.id, timeout=grace), node=container.task.node_id
        )
        report_step("Container", container.name, "Started")
    if not running or len(running) < len(members):
        await start_exited(scope, service)
        await wait_until_started(scope, [service.id])


async def _stop_in_order(
    scope: Scope, services: Sequence[Service], grace: float | None, *, remove: bool
) -> None:
    """Stop or remove services, each once the containers that depend on it have exited."""
    left = list(services)
    while left:
        needed = {other.id for service in left for other in with_dependencies(scope, [service])[:-1]}
        group = [service for service in left if service.id not in needed] or left  # a cycle has no order
        ids = {service.id for service in group}
        left = [service for service in left if service.id not in ids]
        if settings().dry_run:
            for service in group:
                report_step("Service", short_name(service), "Removing" if remove else "Stopping")
            continue
        for container in containers(group, scope.tasks):
            if not remove and not alive(container.task.status.state):
                report_step("Container", container.name, "Stopped")
        await set_stop_timeout(scope, ids, grace)
        for service in group:
            if remove:
                await scope.client.remove("service", service.id)
            else:
                await scope.amend(service, local.stopped)
        await wait_until_stopped(scope, ids, grace=grace, verb="Removed" if remove else "Stopped")


async def halt(scope: Scope, services: Sequence[Service], grace: float | None) -> list[str]:
    """Stop services in reverse dependency order, and return their hooks' errors. They keep their replica counts."""
    running = {task.id for task in scope.tasks if alive(task.status.state)}
    replicated = [service for service in services if service.spec.mode.kind == "replicated"]
    await _stop_in_order(scope, replicated, grace, remove=False)
    return hook_failures(services, (task for task in scope.tasks if task.id in running))


def removal_of(service: Service) -> RemoveRequest:
    return RemoveRequest(kind="service", ref=service.id)


async def discard(
    scope: Scope, services: Sequence[Service], timeout: float | None = None, *, volumes: bool = False
) -> list[str]:
    """Remove services, dependents first, and wait until their containers are gone. Their anonymous volumes are deleted
    only with `volumes`. Returns the errors of their `pre_stop` hooks."""
    await scope.client.expect(map(removal_of, services))
    # The results of hooks are deleted with their tasks, so they must be read between the stop and the removal.
    has_hooks = any(service.spec.task.container.pre_stop for service in services)
    failures = await halt(scope, services, timeout) if has_hooks else []
    ids = {service.id for service in services}
    tasks = [task for task in scope.tasks if task.service_id in ids]
    exited = [
        container.name for container in containers(services, tasks) if not alive(container.task.status.state)
    ]
    await _stop_in_order(scope, services, timeout, remove=True)
    if services and not settings().dry_run:
        await wait_until_gone(scope.client, scope.name, services=ids)
        await node_client.removal(scope.client, tasks)
        if volumes:
            await anonymous_volumes.remove(scope, services, tasks)
        for name in exited:
            report_step("Container", name, "Removed")
    return failures
