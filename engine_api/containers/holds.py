"""Stops and starts a replica of a Compose-style stack or a project, which stays stopped in between."""

from dataclasses import replace

from engine_api.containers.replicas import service_of_only_container, tasks_in_slot
from engine_api.containers.view import Container
from engine_api.containers.watch import started, wait_for_exit
from pyswarm.api.node_commands import StopLike
from pyswarm.client import Client
from pyswarm.docker.container_state import is_lost
from pyswarm.errors import Conflict
from pyswarm.identity.workloads import STAYS_STOPPED
from pyswarm.objects import Service, Task
from pyswarm.remote import node_client
from pyswarm.rules.tasks.states import last_made, live, slot_key


def can_hold(task: Task) -> bool:
    """Return whether the managers can keep the task's replica stopped."""
    is_job_run = task.job_iteration is not None
    # Only a standalone container has a `layer`. It is a whole service, which is stopped instead.
    is_standalone = bool(task.layer)
    return STAYS_STOPPED.holds(task) and not is_job_run and not is_standalone


async def stop(client: Client, task: Task, grace: float | None, signal_name: str) -> bool:
    """Stop the task's replica, even between two restarts, and wait until it has exited. Returns False if it is stopped
    already."""
    slot_tasks = await tasks_in_slot(client, task)
    running_tasks = list(filter(_may_be_running, slot_tasks))
    # Between two restarts, nothing runs, but a task is waiting to start.
    if not running_tasks and not any(map(live, slot_tasks)):
        return False
    for running in running_tasks:  # fails if the node is unreachable, before anything has changed
        request = StopLike(task=running.id, signal=signal_name, timeout=grace)
        await node_client.ask(client, request, node=running.node_id)
    await client.hold_replica(task)
    for running in running_tasks:
        await wait_for_exit(client, Container(task=running))
    return True


def _may_be_running(task: Task) -> bool:
    """A task whose node is lost counts, because only that node knows."""
    return Container(task=task).running or is_lost(task.status)


async def start(client: Client, task: Task) -> bool:
    """Start the task's replica as a new task, and wait for its process. Returns False if the replica has been started
    already. Raises Conflict if a stack's replica ended by itself, and NotStarted if it cannot start."""
    slot_tasks = await tasks_in_slot(client, task)
    if any(map(live, slot_tasks)):
        return False
    newest = last_made(slot_tasks)
    if newest is None or not _starts_on_request(newest):
        raise Conflict(
            f"container {task.name} belongs to the service {task.service_name}: "
            "the service starts its containers automatically, or with `pyswarm compose start` in a project"
        )
    service = await _release(client, task)
    successor = last_made(await tasks_in_slot(client, task))
    # A task that waits, such as for a dependency, may take any time to start.
    if successor is not None and not successor.waiting_for:
        await started(client, service, newest, slot=slot_key(task))
    return True


def _starts_on_request(task: Task) -> bool:
    """Return whether a client may start this ended task's replica. Otherwise only its restart policy does."""
    is_project_container = bool(task.replica_container)
    return task.held or is_project_container


async def _release(client: Client, task: Task) -> Service:
    """Let the task's replica start. `compose stop` stops a whole service, which its only container may undo."""
    service = await service_of_only_container(client, task)
    if service is not None and service.spec.stopped:
        return await client.amend(service, lambda spec: replace(spec, stopped=False))
    return await client.release_replica(task)
