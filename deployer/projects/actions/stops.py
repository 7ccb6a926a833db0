"""Pauses, signals, stops and removes containers."""

from collections.abc import Sequence
from contextlib import suppress

from deployer.projects import anonymous_volumes, steps
from deployer.projects import specs as local
from deployer.projects.containers import containers
from deployer.projects.hooks import hook_failures
from deployer.projects.scope import Scope
from deployer.projects.stopping import find_unreachable, set_stop_timeout, signal_tasks, wait_until_stopped
from deployer.projects.walk import walk
from pyswarm.api.node_commands import Pause
from pyswarm.errors import NotFound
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
    """Stop each service once its dependents have exited, and return the errors of the containers' hooks."""
    running = {task.id for task in scope.tasks if alive(task.status.state)}
    unreachable = await find_unreachable(scope)

    async def visit(id: str) -> None:
        service = step.services[id]
        for name in _exited(scope, [service]):
            scope.report("Container", name, "Stopped")
        await set_stop_timeout(scope, [id], step.grace)
        with suppress(NotFound):  # another command has removed it
            await scope.amend(service, local.stopped)
        await wait_until_stopped(scope, scope.latest(service), unreachable, grace=step.grace, verb="Stopped")

    await walk(step.order, visit)
    return hook_failures(list(step.services.values()), (task for task in scope.tasks if task.id in running))


async def remove(scope: Scope, step: steps.Remove) -> None:
    """Remove each service once its dependents have exited, and wait until the nodes have deleted the containers."""
    services = list(step.services.values())
    tasks = [task for task in scope.tasks if task.service_id in step.services]
    exited, unreachable = _exited(scope, services), await find_unreachable(scope)

    async def visit(id: str) -> None:
        await set_stop_timeout(scope, [id], step.grace)
        with suppress(NotFound):  # another command has removed it
            await scope.client.remove("service", id)
        await wait_until_stopped(scope, step.services[id], unreachable, grace=step.grace, verb="Removed")

    await walk(step.order, visit)
    await wait_until_gone(
        scope.client, scope.name, scope.display.explain, scope.clock, services=step.services
    )
    await node_client.removal(scope.client, tasks)
    await scope.refresh()
    if step.volumes:
        await anonymous_volumes.remove(scope, services, tasks)
    for name in exited:
        scope.report("Container", name, "Removed")


def _exited(scope: Scope, services: Sequence[Service]) -> list[str]:
    return [each.name for each in containers(services, scope.tasks) if not alive(each.task.status.state)]
