"""Gives the containers of a Compose-style stack the names that Docker Compose would give them, and finds a replica's
current container."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from pyswarm.client import Client
from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.errors import Conflict
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.specs import STACK_LABEL, ServiceSpec
from pyswarm.status.tasks import age_order, by_slot, holds_resources, slot_key
from pyswarm.workloads import ANSWERS_TO_EARLIER_IDS, HAS_COMPOSE_NAMES


def compose_names(services: Iterable[Service], tasks: Iterable[Task]) -> Mapping[str, tuple[str, ...]]:
    """Return the Compose names of each replica's current container, by task id."""
    specs = {service.id: service.spec for service in services if HAS_COMPOSE_NAMES.holds(service.spec)}
    created = (task for task in tasks if task.service_id in specs and task.slot and task.status.container_id)
    return {task.id: _names(specs[task.service_id], task.slot) for task in _current(created)}


def _current(tasks: Iterable[Task]) -> Iterator[Task]:
    """Yield the task that stands for each replica: the newest one with a process, or else the last one that ran."""

    def rank(task: Task) -> tuple[object, ...]:
        started = bool(task.status.started_at)
        return started and holds_resources(task), started, age_order(task)

    kept = (task for task in tasks if task.desired_state < TaskState.REMOVE)
    return (max(slot, key=rank) for slot in by_slot(kept))


async def tasks_in_slot(client: Client, task: Task) -> list[Task]:
    tasks = await client.tasks([("service", task.service_id)])
    return [other for other in tasks if slot_key(other) == slot_key(task)]


async def current_run(client: Client, task: Task) -> Task:
    """Return the task that now stands for an ended task's replica. Each run of a job stands for itself."""
    if alive(task.status.state) or task.job_iteration is not None or not ANSWERS_TO_EARLIER_IDS.holds(task):
        return task
    created = (other for other in await tasks_in_slot(client, task) if other.status.container_id)
    return next(_current(created), task)


def _names(spec: ServiceSpec, slot: int) -> tuple[str, ...]:
    numbered, chosen = f"{_prefix(spec)}{slot}", spec.labels.get(CONTAINER_NAME_LABEL)
    return (chosen, numbered) if chosen else (numbered,)


def _prefix(spec: ServiceSpec) -> str:
    stack = spec.labels.get(STACK_LABEL, "")
    return f"{stack}-{spec.name.removeprefix(f'{stack}_')}-"


async def named(client: Client, name: str) -> Task | None:
    """Return the current task of the replica with this Compose name, among those that the client may see. Raises
    Conflict if several have the name."""
    services = [
        service
        for service in await client.services([("label", STACK_LABEL)])
        if name == service.spec.labels.get(CONTAINER_NAME_LABEL) or name.startswith(_prefix(service.spec))
    ]
    tasks = await client.tasks([("service", service.id) for service in services]) if services else ()
    names = compose_names(services, tasks)
    matches = [task for task in tasks if name in names.get(task.id, ())]
    if len(matches) > 1:
        choices = ", ".join(task.name for task in matches)
        raise Conflict(f"container name {name} is ambiguous: use one of {choices}")
    return matches[0] if matches else None
