"""Starts and restarts containers, each service once its dependencies allow it."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from deployer.projects import specs as local
from deployer.projects import steps
from deployer.projects.containers import Container
from deployer.projects.errors import NotStarted
from deployer.projects.placement import Unschedulable
from deployer.projects.refused_recreates import undo_refused_recreates
from deployer.projects.scope import Scope
from deployer.projects.secret_versions import reread_files
from deployer.projects.stopping import set_stop_timeout
from deployer.projects.waiter import Waiter
from deployer.projects.walk import walk
from pyswarm.api.node_commands import Restart
from pyswarm.docker.container_state import is_up
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import Service
from pyswarm.plumbing.concurrency import run_all, unbroken
from pyswarm.remote import node_client
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.tasks.states import fits_nowhere
from pyswarm.specs import ServiceSpec


async def start(scope: Scope, step: steps.Start) -> None:
    """Raises NotStarted at the first container that fails. The services whose turn has not come stay as they are."""
    waiter = Waiter(scope, has_timeout=step.timeout is not None)

    async def visit(id: str) -> None:
        member = step.members[id]
        await run_all(map(waiter.until_met, member.conditions))
        await _start_service(scope, waiter, member)

    async with _withdrawing(scope, step.members):
        try:
            async with asyncio.timeout(step.timeout):
                await walk(step.order, visit)
                if step.healthy:
                    await _wait_until_ready(scope, waiter, step.services)
        except TimeoutError:
            lines = "".join(f"\n  {line}" for line in waiter.pending)
            raise NotStarted(f"application not healthy after {step.timeout:g}s:{lines}") from None


async def _wait_until_ready(scope: Scope, waiter: Waiter, services: Sequence[Service]) -> None:
    completing = find_steps(service.spec for service in scope.services)
    await run_all(
        waiter.until_completed(service) if service.spec.name in completing else waiter.until_healthy(service)
        for service in services
    )


async def _start_service(scope: Scope, waiter: Waiter, member: steps.ServiceStart) -> None:
    for name in member.starting:
        scope.report("Container", name, "Starting")
    if member.is_needed:
        try:
            await unbroken(_request_start(scope, member))
        except NotFound:
            raise NotStarted(f"service {member.service.spec.name} was removed") from None
    await waiter.until_started(member.service, member.earlier, [each.task.id for each in member.running])


async def _request_start(scope: Scope, member: steps.ServiceStart) -> None:
    """Ask the managers to start the containers that do not run. Another command may have done so already."""
    service = scope.latest(member.service)
    renewed = await reread_files(scope, service.spec) if member.rereads_files else service.spec

    def started(spec: ServiceSpec) -> ServiceSpec:
        spec = spec if member.count is None else local.with_replicas(spec, member.count)
        return local.started(spec if renewed == service.spec else replace(spec, task=renewed.task))

    changes = started(service.spec) != service.spec
    if member.exited and not changes:
        await run_all(map(scope.client.release_replica, member.exited))
    else:
        await scope.amend(service, started, force=member.replaces, commanded=True)


@asynccontextmanager
async def _withdrawing(scope: Scope, ids: Collection[str]) -> AsyncGenerator[None]:
    """If the block fails or is interrupted, give up the starts that the managers would otherwise try again: those
    for which the node has no room or port, and the updates that it has refused."""
    try:
        yield
    except NotStarted, Unschedulable, asyncio.CancelledError:
        await scope.refresh()
        for task in scope.tasks:
            if task.service_id in ids and fits_nowhere(task):
                with suppress(NotFound, Conflict):  # an update that keeps the old container serving goes on
                    await scope.client.hold_replica(task)
        await undo_refused_recreates(scope, ids)
        raise


async def restart(scope: Scope, step: steps.Restart) -> None:
    """The containers keep their writable layers, unless their stored secrets or configs have changed."""
    waiter = Waiter(scope)
    awaited = {each.service for member in step.members.values() for each in member.conditions}

    async def visit(id: str) -> None:
        member = step.members[id]
        await run_all(map(waiter.until_met, member.conditions))
        if step.rereads_files and member.running and await _renew_files(scope, member.service, step.grace):
            await waiter.until_started(member.service, member.earlier, ())
            return
        await run_all(_restart_container(scope, container, step.grace) for container in member.running)
        if member.service.spec.name in awaited:
            await _wait_for_reports(scope, member.running)
        if member.is_needed:
            await _start_service(scope, waiter, member)

    async with _withdrawing(scope, step.members):
        await walk(step.order, visit)


async def _renew_files(scope: Scope, service: Service, grace: float | None) -> bool:
    """Replace the service's containers if one of its secrets or configs was edited, and return whether one was."""
    renewed = await reread_files(scope, service.spec)
    if renewed == service.spec:
        return False
    await set_stop_timeout(scope, [service.id], grace)
    await scope.amend(service, lambda spec: replace(spec, task=renewed.task), force=True, commanded=True)
    return True


async def _restart_container(scope: Scope, container: Container, grace: float | None) -> None:
    scope.report("Container", container.name, "Restarting")
    request = Restart(task=container.task.id, timeout=grace)
    await node_client.ask(scope.client, request, node=container.task.node_id)
    scope.report("Container", container.name, "Started")


async def _wait_for_reports(scope: Scope, restarted: Sequence[Container]) -> None:
    """Wait until the managers know of these restarts. Until then they show the previous processes' health."""
    previous = {(each.task.id, each.task.status.started_at) for each in restarted}
    while any(is_up(task.status) and (task.id, task.status.started_at) in previous for task in scope.tasks):
        await scope.await_snapshot()
