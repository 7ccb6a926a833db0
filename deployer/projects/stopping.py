"""Sets how long a project's containers may take to stop, and waits until they have."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager, suppress

from deployer.projects.containers import (
    Container,
    container_of,
    stage,
)
from deployer.projects.scope import Scope
from pyswarm.api.node_commands import Kill, StopLike
from pyswarm.docker.container_state import has_ended
from pyswarm.errors import NotFound
from pyswarm.objects import Service, Task, TaskState
from pyswarm.operations.removal import on_live_nodes
from pyswarm.plumbing.concurrency import within
from pyswarm.remote import node_client
from pyswarm.rules.tasks.states import wanted
from pyswarm.rules.tasks.up_to_date import up_to_date


async def set_stop_timeout(scope: Scope, ids: Collection[str], grace: float | None) -> None:
    """Replace the stop grace period of the services' current containers, unless `grace` is None."""
    if grace is not None:
        await _send_stop_timeout(scope, [task for task in scope.tasks if task.service_id in ids], grace)


@asynccontextmanager
async def temporary_stop_timeout(
    scope: Scope, names: Collection[str], grace: float | None
) -> AsyncGenerator[None]:
    """Apply `grace` to the containers of the named services that the block replaces or removes."""
    try:
        await set_stop_timeout(scope, [s.id for s in scope.services if s.spec.name in names], grace)
        yield
    finally:
        if grace is not None:
            services = {service.id: service for service in await scope.client.services(scope.label)}
            running = [
                t for t in await scope.client.tasks(scope.label) if t.desired_state == TaskState.RUNNING
            ]
            kept = [t for t in running if t.service_id in services and up_to_date(services[t.service_id], t)]
            await _send_stop_timeout(scope, kept, None)


async def _send_stop_timeout(scope: Scope, tasks: Sequence[Task], grace: float | None) -> None:
    for task in await on_live_nodes(scope.client, tasks):
        if stage(task) in ("started", "healthy"):
            with suppress(NotFound):
                await node_client.ask(scope.client, StopLike(task=task.id, timeout=grace), node=task.node_id)


async def find_unreachable(scope: Scope) -> set[str]:
    """Return the ids of the project's tasks on nodes that are down. Nobody will confirm their end."""
    reachable = await on_live_nodes(scope.client, scope.tasks)
    return {task.id for task in scope.tasks} - {task.id for task in reachable}


async def wait_until_stopped(
    scope: Scope,
    service: Service,
    unreachable: Collection[str],
    *,
    grace: float | None = None,
    verb: str = "",
) -> None:
    """Wait until the containers of a stopped or removed service have exited, and report each with `verb`, if given.
    Those that still run after `grace` seconds are killed."""
    loop = asyncio.get_running_loop()
    kill_at = None if grace is None else loop.time() + grace
    stopping = _live_containers(scope, service, unreachable)
    while stopping:
        if kill_at is not None and loop.time() >= kill_at:
            kill_at = None
            # The grace period begins after the `pre_stop` hooks, so only the node knows when it ends.
            overdue = [each.task for each in stopping if not each.task.spec.container.pre_stop]
            await signal_tasks(scope, overdue, "SIGKILL")
        await within(None if kill_at is None else kill_at - loop.time(), scope.await_snapshot())
        earlier, stopping = stopping, _live_containers(scope, service, unreachable)
        if _was_started_again(scope, service):
            stopping = [each for each in stopping if not wanted(each.task)]
        for name in (
            sorted({each.name for each in earlier} - {each.name for each in stopping}) if verb else ()
        ):
            scope.report("Container", name, verb)


def _was_started_again(scope: Scope, service: Service) -> bool:
    """Return whether another command has started the service since this one stopped it."""
    return service.spec.stopped and not scope.latest(service).spec.stopped


def _live_containers(scope: Scope, service: Service, unreachable: Collection[str]) -> list[Container]:
    """Return a `Container` for each task of the service that has a process or may soon start one, even if it has been
    replaced."""
    return [
        container_of(service, task)
        for task in scope.tasks
        if task.service_id == service.id and not has_ended(task.status) and task.id not in unreachable
    ]


async def signal_tasks(scope: Scope, tasks: Sequence[Task], signal: str) -> list[str]:
    """Send a signal to the tasks' main processes, and return the ids of those that received it. Raises Conflict if a
    node cannot send it."""
    reached: list[str] = []
    for task in tasks:
        if not task.node_id or task.status.state < TaskState.STARTING:
            continue
        try:
            await node_client.ask(scope.client, Kill(task=task.id, signal=signal), node=task.node_id)
            reached.append(task.id)
        except NotFound:
            continue
    return reached
