"""Gives the containers of a Compose-style stack or a project the names that Docker Compose would give them, and finds
a replica's current container."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet

from pyswarm.client import Client
from pyswarm.docker.container_state import has_container
from pyswarm.docker.replica_names import FullNames, compose_names
from pyswarm.errors import Conflict
from pyswarm.identity.stack_names import IN_ANY_STACK, stack_of
from pyswarm.identity.workloads import ANSWERS_TO_EARLIER_IDS, HAS_COMPOSE_NAMES
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.tasks.states import age_order, by_slot, holds_resources, slot_key
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import ServiceSpec


class ComposeNames:
    """The Compose names of some services. A name leads to a container only if its stack alone has a claim to it."""

    def __init__(self, services: Sequence[Service]) -> None:
        self._specs = {
            service.id: service.spec for service in services if HAS_COMPOSE_NAMES.holds(service.spec)
        }
        self._full_names = FullNames((stack_of(service.spec), service.spec.name) for service in services)
        self._chosen: dict[str, set[str]] = {}
        for spec in self._specs.values():
            self._chosen.setdefault(_names(spec, 1)[0], set()).add(stack_of(spec))

    def stacks(self, name: str) -> AbstractSet[str]:
        """Return the stacks with a claim to the name, even without replicas. A full name beats a `container_name`."""
        return self._full_names.owners(name) or self._chosen.get(name, frozenset())

    def services(self, name: str) -> list[str]:
        """Return the ids of the services of which a replica may have the name."""
        stacks, first = self.stacks(name), f"{name.rpartition('-')[0]}-1"
        return [
            id
            for id, spec in self._specs.items()
            if stack_of(spec) in stacks and {name, first} & {*_names(spec, 1)}
        ]

    def wanted(self, tasks: Iterable[Task]) -> Iterator[tuple[Task, tuple[str, ...]]]:
        """Yield each replica's current container, with the names that its service asks for."""
        created = (
            task for task in tasks if task.service_id in self._specs and task.slot and has_container(task)
        )
        return ((task, _names(self._specs[task.service_id], task.slot)) for task in _current(created))

    def by_task(self, tasks: Iterable[Task]) -> Mapping[str, Sequence[str]]:
        """Return the names that lead to each replica's current container, by task id."""
        return {
            task.id: [name for name in names if self.stacks(name) == {stack_of(self._specs[task.service_id])}]
            for task, names in self.wanted(tasks)
        }


def _current(tasks: Iterable[Task]) -> Iterator[Task]:
    """Yield the task that stands for each replica: the newest one with a process, or else the last one that ran.
    A project's container counts from its creation."""

    def rank(task: Task) -> tuple[object, ...]:
        started = bool(task.status.started_at)
        return started and holds_resources(task), started or bool(task.replica_container), age_order(task)

    kept = (task for task in tasks if task.desired_state < TaskState.REMOVE)
    return (max(slot, key=rank) for slot in by_slot(kept))


async def tasks_in_slot(client: Client, task: Task) -> list[Task]:
    tasks = await client.tasks([("service", task.service_id)])
    return [other for other in tasks if slot_key(other) == slot_key(task)]


async def run_ids(client: Client, task: Task) -> tuple[str, ...]:
    """Return the ids of the recorded runs of the task's container."""
    slot = await tasks_in_slot(client, task) if task.replica_container else ()
    return tuple(run.id for run in slot if run.replica_container == task.replica_container) or (task.id,)


async def service_of_only_container(client: Client, task: Task | None) -> Service | None:
    """Return the task's service if it belongs to a Compose project and has no other container."""
    if task is None or not task.replica_container:
        return None
    service = await client.get(Service, task.service_id)
    is_only = service.replicas == 1 and task.desired_state < TaskState.REMOVE and up_to_date(service, task)
    return service if is_only else None


async def current_run(client: Client, task: Task) -> Task:
    """Return the task that now stands for an ended task's replica. Each run of a job stands for itself."""
    if alive(task.status.state) or task.job_iteration is not None or not ANSWERS_TO_EARLIER_IDS.holds(task):
        return task
    created = (other for other in await tasks_in_slot(client, task) if has_container(other))
    return next(_current(created), task)


def _names(spec: ServiceSpec, slot: int) -> tuple[str, ...]:
    return compose_names(spec.labels, spec.name, slot)


async def named(client: Client, name: str) -> Task | None:
    """Return the current task of the replica with this Compose name, among those that the client may see. Raises
    Conflict if several replicas or stacks have the name."""
    names = ComposeNames(await client.services([IN_ANY_STACK]))
    filters = [("service", id) for id in names.services(name)]
    tasks = await client.tasks(filters) if filters else ()
    matches = [task for task, wanted in names.wanted(tasks) if name in wanted]
    if len(matches) > 1:
        choices = ", ".join(sorted(task.name for task in matches))
        raise Conflict(f"container name {name} is ambiguous: use one of {choices}")
    if matches and len(stacks := names.stacks(name)) > 1:
        raise Conflict(
            f"container name {name} is ambiguous, because the stacks {', '.join(sorted(stacks))} have it: "
            "use SERVICE.N or the container's id"
        )
    return matches[0] if matches else None
