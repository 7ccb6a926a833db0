"""Stops and starts a replica of a Compose-style stack or a project, which stays stopped in between."""

from __future__ import annotations

from dataclasses import replace

from engine_api.containers.replicas import service_of_only_container, tasks_in_slot
from engine_api.containers.view import Container
from engine_api.containers.watch import started, wait_for_exit
from pyswarm.api.node_commands import StopLike
from pyswarm.client import Client
from pyswarm.docker.container_state import is_lost
from pyswarm.errors import Conflict
from pyswarm.objects import Service, Task
from pyswarm.remote import node_client
from pyswarm.rules.tasks import last_made, live, slot_key
from pyswarm.workloads import STAYS_STOPPED


def can_hold(task: Task) -> bool:
    return STAYS_STOPPED.holds(task) and task.job_iteration is None and not task.layer


async def stop(client: Client, task: Task, grace: float | None, signal_name: str) -> bool:
    """Stop the task's replica, even between two restarts, and wait until it has exited. Returns False if it is stopped
    already."""
    slot = await tasks_in_slot(client, task)
    running = [other for other in slot if Container(task=other).running or is_lost(other.status)]
    for other in running:  # fails if the node is unreachable, before anything has changed
        request = StopLike(task=other.id, signal=signal_name, timeout=grace)
        await node_client.ask(client, request, node=other.node_id)
    if not running and not any(map(live, slot)):
        return False
    await client.hold_replica(task)
    for other in running:
        await wait_for_exit(client, Container(task=other))
    return True


async def start(client: Client, task: Task) -> bool:
    """Start the task's replica as a new task, and wait for its process. Returns False if the replica has been started
    already. Raises Conflict if a stack's replica ended by itself, and NotStarted if it cannot start."""
    slot = await tasks_in_slot(client, task)
    if any(map(live, slot)):
        return False
    newest = last_made(slot)
    if newest is None or not (newest.held or newest.replica_container):
        raise Conflict(
            f"container {task.name} belongs to the service {task.service_name}: "
            "the service starts its containers automatically, or with `pyswarm compose start` in a project"
        )
    service = await _release(client, task)
    successor = last_made(await tasks_in_slot(client, task))
    if successor is not None and not successor.waiting_for:
        await started(client, service, newest, slot=slot_key(task))
    return True


async def _release(client: Client, task: Task) -> Service:
    """Let the task's replica start. `compose stop` stops a whole service, which its only container may undo."""
    service = await service_of_only_container(client, task)
    if service is not None and service.spec.stopped:
        return await client.amend(service, lambda spec: replace(spec, stopped=False))
    return await client.release_replica(task)
