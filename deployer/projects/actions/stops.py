"""Pauses, signals, stops and removes containers."""

from __future__ import annotations

from collections.abc import Sequence

from deployer.projects import anonymous_volumes, steps
from deployer.projects import specs as local
from deployer.projects.containers import containers
from deployer.projects.hooks import hook_failures
from deployer.projects.scope import Scope
from deployer.projects.wait import set_stop_timeout, signal_tasks, wait_until_stopped
from pyswarm.api.node_commands import Pause
from pyswarm.objects import Service, alive
from pyswarm.operations.removal import wait_until_gone
from pyswarm.remote import node_client


async def pause(scope: Scope, step: steps.Pause) -> None:
    task = step.container.task
    await node_client.ask(scope.client, Pause(task=task.id, paused=step.paused), node=task.node_id)
    scope.report("Container", step.container.name, "Paused" if step.paused else "Unpaused")


async def signal(scope: Scope, step: steps.Signal) -> None:
    reached = await signal_tasks(scope, [container.task for container in step.containers], step.name)
    for container in step.containers:
        if container.task.id in reached:
            scope.report("Container", container.name, "Killed")


async def stop(scope: Scope, step: steps.Stop) -> list[str]:
    """Stop each group once the one before has exited, and return the errors of the containers' hooks."""
    running = {task.id for task in scope.tasks if alive(task.status.state)}
    for group in step.groups:
        for name in _exited(scope, group):
            scope.report("Container", name, "Stopped")
        ids = {service.id for service in group}
        await set_stop_timeout(scope, ids, step.grace)
        for service in group:
            await scope.amend(service, local.stopped)
        await wait_until_stopped(scope, ids, grace=step.grace, verb="Stopped")
    services = [service for group in step.groups for service in group]
    return hook_failures(services, (task for task in scope.tasks if task.id in running))


async def remove(scope: Scope, step: steps.Remove) -> None:
    """Remove each group once the one before has exited, and wait until the nodes have deleted the containers."""
    services = [service for group in step.groups for service in group]
    all_ids = {service.id for service in services}
    tasks, exited = [task for task in scope.tasks if task.service_id in all_ids], _exited(scope, services)
    for group in step.groups:
        ids = {service.id for service in group}
        await set_stop_timeout(scope, ids, step.grace)
        for service in group:
            await scope.client.remove("service", service.id)
        await wait_until_stopped(scope, ids, grace=step.grace, verb="Removed")
    await wait_until_gone(scope.client, scope.name, scope.display.explain, scope.clock, services=all_ids)
    await node_client.removal(scope.client, tasks)
    if step.volumes:
        await anonymous_volumes.remove(scope, services, tasks)
    for name in exited:
        scope.report("Container", name, "Removed")


def _exited(scope: Scope, services: Sequence[Service]) -> list[str]:
    return [each.name for each in containers(services, scope.tasks) if not alive(each.task.status.state)]
