"""Starts and restarts containers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from deployer.projects import specs as local
from deployer.projects import steps
from deployer.projects.scope import Scope
from deployer.projects.secret_versions import reread_files
from deployer.projects.wait import set_stop_timeout, wait_until_started
from pyswarm.api.node_commands import Restart
from pyswarm.compatibility import Feature
from pyswarm.docker.container_state import is_up
from pyswarm.objects import Task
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
    """Restart a service's containers, and wait until all run. They keep their writable layers, unless their secrets
    or configs have changed."""
    service = step.service
    renewed = await reread_files(scope, service.spec) if step.rereads_files else service.spec
    if renewed != service.spec:
        await set_stop_timeout(scope, [service.id], step.grace)
        await scope.amend(service, lambda spec: replace(spec, task=renewed.task, stopped=False), force=True)
        await wait_until_started(scope, [service.id])
        return
    for container in step.running:
        scope.report("Container", container.name, "Restarting")
        request = Restart(task=container.task.id, timeout=step.grace)
        await node_client.ask(scope.client, request, node=container.task.node_id)
        scope.report("Container", container.name, "Started")
    if step.start is not None:
        await start(scope, step.start)
        await wait_until_started(scope, [service.id])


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
