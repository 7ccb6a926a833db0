"""A project's containers as docker compose sees them: one per slot, its name, and how far it is; pure.

A slot's container is its newest task: the ones before it were replaced.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from cli.compose.local import ONEOFF_LABEL, SERVICE_LABEL
from pyswarm.docker import human
from pyswarm.objects import Service, Task, TaskState, terminal
from pyswarm.specs import STACK_LABEL, ServiceSpec
from pyswarm.status.restarts import followed
from pyswarm.status.tasks import by_slot, last_made

Stage = Literal["waiting", "started", "healthy", "exited", "failed"]
"""`failed` never had a process: its image is missing, a mount cannot be made, ..."""
_DONE = (TaskState.COMPLETE, TaskState.FAILED, TaskState.SHUTDOWN, TaskState.REMOVE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """One of a project's containers."""

    name: str
    """`shop-web-1`, or the name of a one-off."""
    service: str
    """Short name: `web`."""
    task: Task
    owner: Service | None = None
    """The service that it is a container of, where that was asked for."""

    @property
    def short(self) -> str:
        """What stands before its lines of log: `web-1`."""
        return self.name.removeprefix(f"{self.task.service_labels.get(STACK_LABEL, '')}-")

    @property
    def runs(self) -> bool:
        """Whether it has a process, healthy or not."""
        return stage(self.task) in ("started", "healthy")

    @property
    def over(self) -> bool:
        """Whether it has ended for good."""
        return terminal(self.task.status.state) and not self.restarts

    @property
    def restarts(self) -> bool:
        """Whether another container follows this one, which has ended."""
        if self.owner is None or self.task.desired_state > TaskState.RUNNING:
            return False
        return followed(self.task, self.owner)


def short_name(service: Service) -> str:
    """The name of a service in its file."""
    return _short(service.spec)


def _short(spec: ServiceSpec) -> str:
    stack = spec.labels.get(STACK_LABEL, "")
    return spec.labels.get(SERVICE_LABEL) or spec.name.removeprefix(f"{stack}_")


def container_name(spec: ServiceSpec, slot: int) -> str:
    """`shop-web-1`."""
    return f"{spec.labels.get(STACK_LABEL, '')}-{_short(spec)}-{slot}"


def is_one_off(service: Service) -> bool:
    return service.spec.labels.get(ONEOFF_LABEL) == "True"


def containers(services: Sequence[Service], tasks: Iterable[Task]) -> list[Container]:
    """The containers of the services, in natural order of their names."""
    by_id = {service.id: service for service in services}
    newest = map(last_made, by_slot(task for task in tasks if task.service_id in by_id))
    found = [container_of(by_id[task.service_id], task) for task in newest if task is not None]
    return sorted(found, key=lambda each: (human.natural(each.name), each.task.id))


def container_of(service: Service, task: Task) -> Container:
    name = service.spec.name if is_one_off(service) else container_name(service.spec, task.slot or 1)
    return Container(name=name, service=short_name(service), task=task, owner=service)


def stage(task: Task) -> Stage:
    """How far a container is."""
    status = task.status
    if terminal(status.state):
        began = status.started_at or status.container_id or status.exit_code is not None
        return "exited" if began and status.state in _DONE else "failed"
    if status.state == TaskState.RUNNING:
        return "healthy"
    if status.state == TaskState.STARTING and (status.started_at or status.pid or status.health):
        return "started"
    return "waiting"


def exit_code(task: Task) -> int:
    """What the container ended with; 1 for one that failed without a code."""
    if task.status.exit_code is not None:
        return task.status.exit_code
    return 0 if task.status.state in (TaskState.COMPLETE, TaskState.SHUTDOWN, TaskState.REMOVE) else 1


def wants(service: Service) -> int:
    """How many containers the service is to have."""
    return 0 if service.spec.stopped else slots(service)


def slots(service: Service) -> int:
    """How many containers the service has when it is not stopped."""
    return service.spec.mode.replicas if service.spec.mode.kind == "replicated" else 0


def of_service(service: Service, tasks: Sequence[Task]) -> list[Container]:
    """The containers of one service that belong to its slots of now."""
    return [each for each in containers([service], tasks) if each.task.slot <= max(slots(service), 1)]


def ended(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether a service that should have containers has one that ended for good: `up` and `start` begin it
    anew."""
    return wants(service) > 0 and any(each.over for each in of_service(service, tasks))


def colour(index: int) -> str:
    """The escape sequence of the index-th service's colour, in docker compose's order: cyan, yellow, green,
    magenta, blue, then the bright ones."""
    codes = (36, 33, 32, 35, 34, 96, 93, 92, 95, 94)
    return f"\x1b[{codes[index % len(codes)]}m"
