"""Starts and restarts containers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from deployer.projects import specs as local
from deployer.projects import steps
from deployer.projects.containers import Container
from deployer.projects.scope import Scope
from deployer.projects.secret_versions import reread_files
from deployer.projects.wait import set_stop_timeout, wait_until_started
from pyswarm.api.node_commands import Restart
from pyswarm.compatibility import Feature
from pyswarm.concurrency import run_all
from pyswarm.docker.container_state import is_up
from pyswarm.objects import Service, Task
from pyswarm.remote import node_client


async def start(scope: Scope, step: steps.Start) -> None:
    """If no container of the service runs, an edited secret or config takes effect, which needs new containers."""
    if step.only is not None:
        with suppress(Feature.SINGLE_COMPOSE_STARTS.refusal):
            for task in step.only:
                await scope.client.release_replica(task)
            return
    service = scope.latest(step.service)
    renewed = await reread_files(scope, service.spec)
    if step.resumes and not service.spec.stopped:
        service = await scope.client.amend(service, local.stopped)
    await scope.amend(
        service, lambda spec: replace(spec, task=renewed.task, stopped=False), force=not step.resumes
    )


async def restart(scope: Scope, step: steps.Restart) -> None:
    """Restart the services' containers together, and wait until all run. They keep their writable layers, unless their
    secrets or configs have changed."""
    renewed = [
        member
        for member in step.members
        if step.rereads_files and await _renew_files(scope, member.service, step.grace)
    ]
    kept = [member for member in step.members if member not in renewed]
    await run_all(_restart_container(scope, each, step.grace) for member in kept for each in member.running)
    for member in kept:
        if member.start is not None:
            await start(scope, member.start)
    if starting := [member.service.id for member in step.members if member.start or member in renewed]:
        await wait_until_started(scope, starting)


async def _renew_files(scope: Scope, service: Service, grace: float | None) -> bool:
    """Replace the service's containers if one of its secrets or configs was edited, and return whether one was."""
    renewed = await reread_files(scope, service.spec)
    if renewed == service.spec:
        return False
    await set_stop_timeout(scope, [service.id], grace)
    await scope.amend(service, lambda spec: replace(spec, task=renewed.task, stopped=False), force=True)
    return True


async def _restart_container(scope: Scope, container: Container, grace: float | None) -> None:
    scope.report("Container", container.name, "Restarting")
    request = Restart(task=container.task.id, timeout=grace)
    await node_client.ask(scope.client, request, node=container.task.node_id)
    scope.report("Container", container.name, "Started")


async def await_start(scope: Scope, step: steps.AwaitStart) -> None:
    if step.restarted:
        await _wait_for_reports(scope, step.restarted)
    await wait_until_started(
        scope, step.service_ids, healthy=step.healthy, timeout=step.timeout, before=step.before
    )


async def _wait_for_reports(scope: Scope, restarted_tasks: Sequence[Task]) -> None:
    """Wait until the managers know of these restarts."""
    previous = {(task.id, task.status.started_at) for task in restarted_tasks}
    while True:
        await scope.refresh()
        if not any(
            is_up(task.status) and (task.id, task.status.started_at) in previous for task in scope.tasks
        ):
            return
        await scope.wait_for_change()
