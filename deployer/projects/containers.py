"""Presents a project's tasks as Docker Compose's containers: one per replica, with a name and a lifecycle stage.

A replica's container is its newest task; earlier tasks are its earlier runs. This module does no I/O.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from deployer.projects.specs import SERVICE_LABEL
from pyswarm.docker import container_state, human
from pyswarm.docker.labels import PROJECT_LABEL, is_compose_run
from pyswarm.docker.replica_names import compose_names
from pyswarm.identity.container_ids import container_id
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.identity.workloads import ONE_OFF, RUN, workload_of
from pyswarm.objects import Service, Task, TaskState, terminal
from pyswarm.rules.tasks.restarts import followed
from pyswarm.rules.tasks.states import by_slot, last_made
from pyswarm.specs import ServiceSpec

Stage = Literal["waiting", "started", "healthy", "exited", "failed"]
"""A container's lifecycle stage. `failed` means that it never had a process, for example because of a missing
image or a failed mount.
"""
_DONE = (TaskState.COMPLETE, TaskState.FAILED, TaskState.SHUTDOWN, TaskState.REMOVE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """One of a project's containers."""

    name: str
    """The container's name, such as `shop-web-1`, or the name of a one-off container."""
    service: str
    """The service's name in the Compose file, such as `web`."""
    task: Task
    owner: Service | None = None
    """The service that the container belongs to, if the caller supplied it."""

    @property
    def id(self) -> str:
        """Return the id that commands print."""
        task = self.task
        return container_id(task) if task.replica_container else task.status.container_id or task.id

    @property
    def short(self) -> str:
        """Return the container's name without the project, such as `web-1`, which prefixes its log lines."""
        return self.name.removeprefix(f"{stack_of(self.task)}-")

    @property
    def is_running(self) -> bool:
        """Return whether the container has a running process, healthy or not."""
        return stage(self.task) in ("started", "healthy") and not container_state.is_lost(self.task.status)

    @property
    def has_finished(self) -> bool:
        """Return whether the container has exited and will not be restarted."""
        return terminal(self.task.status.state) and not self.restarts

    @property
    def restarts(self) -> bool:
        """Return whether the container has exited and a new container will replace it."""
        if self.owner is None or self.task.desired_state > TaskState.RUNNING:
            return False
        return followed(self.task, self.owner)


def short_name(service: Service) -> str:
    """Return the service's name in its Compose file."""
    return _short(service.spec)


def _short(spec: ServiceSpec) -> str:
    return spec.labels.get(SERVICE_LABEL) or member_key(stack_of(spec), spec.name)


def container_name(spec: ServiceSpec, slot: int) -> str:
    """Return a container's name: its `container_name`, or one such as `shop-web-1`."""
    return compose_names(spec.labels, spec.name, slot)[0]


def is_one_off(service: Service) -> bool:
    return is_compose_run(service.spec.labels)


def containers(services: Sequence[Service], tasks: Iterable[Task]) -> list[Container]:
    """Return the services' containers, in natural sort order of their names."""
    by_id = {service.id: service for service in services}
    newest = map(last_made, by_slot(task for task in tasks if task.service_id in by_id))
    found = [container_of(by_id[task.service_id], task) for task in newest if task is not None]
    return sorted(found, key=lambda each: (human.natural(each.name), each.task.id))


def container_of(service: Service, task: Task) -> Container:
    name = container_name(service.spec, task.slot or 1)
    return Container(name=name, service=short_name(service), task=task, owner=service)


def stage(task: Task) -> Stage:
    """Return the lifecycle stage that a container has reached."""
    status = task.status
    if terminal(status.state):
        has_started = status.started_at or status.container_id or status.exit_code is not None
        return "exited" if has_started and status.state in _DONE else "failed"
    if status.state == TaskState.RUNNING:
        return "started" if status.health in ("starting", "unhealthy") else "healthy"
    if status.state == TaskState.STARTING and (status.started_at or status.pid or status.health):
        return "started"
    return "waiting"


def exit_code(task: Task) -> int:
    """Return the container's exit code, or 1 if it failed without one."""
    if task.status.exit_code is not None or task.status.lost_at or task.previous_exit_code:
        return container_state.last_exit_code(task)
    return 0 if task.status.state in (TaskState.COMPLETE, TaskState.SHUTDOWN, TaskState.REMOVE) else 1


def desired_count(service: Service) -> int:
    """Return the number of containers that the service should be running."""
    return 0 if service.spec.stopped else slots(service)


def slots(service: Service) -> int:
    """Return the number of containers that the service has when it is not stopped."""
    return service.spec.mode.replicas if service.spec.mode.kind == "replicated" else 0


def service_containers(service: Service, tasks: Sequence[Task]) -> list[Container]:
    """Return the service's containers, leaving out those beyond its current replica count."""
    return [
        container
        for container in containers([service], tasks)
        if container.task.slot <= max(slots(service), 1)
    ]


def stack_services(services: Sequence[Service]) -> set[str]:
    """Return the ids of those services of a project that belong to a stack."""
    # `compose` and `migrate` set the project label on a project's services. A stack may have it on containers only.
    return {
        service.id
        for service in services
        if workload_of(service.spec) not in (RUN, ONE_OFF) and PROJECT_LABEL not in service.spec.labels
    }


def tasks_by_name(services: Sequence[Service], tasks: Iterable[Task]) -> dict[str, Task]:
    """Map each container's name to its newest task."""
    return {container.name: container.task for container in containers(services, tasks)}
