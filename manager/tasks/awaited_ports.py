"""Chooses the ports that a new task has to open, from those on which its service's other tasks have listened."""

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property

from manager.core.state import View
from pyswarm.identity.workloads import AWAITS_PUBLISHED_PORT, PROVES_IT_SERVES
from pyswarm.objects import Service, Task
from pyswarm.rules.services.convergence.progress import progress_deadline
from pyswarm.rules.tasks.readiness import (
    BUSY_FACTOR,
    FIRST_RANDOM_PORT,
    declared_ports,
    list_retargeted_ports,
    serving_ports,
)
from pyswarm.rules.tasks.states import is_job, live, running, running_since
from pyswarm.rules.tasks.up_to_date import up_to_date

MIN_PATIENCE = 60.0
"""Seconds that a new task gets to start serving, unless its predecessor needed more than half of them."""
_GRPC_PORT = 50051
"""The usual port of gRPC servers lies in the range of random ones."""


class PortEvidence:
    """What one service's tasks show about its ports. It reads all of them only if a task's own slot is not enough."""

    def __init__(self, view: View, service: Service) -> None:
        self._view, self._service = view, service

    def complete(self, task: Task, earlier: Sequence[Task], *, starts_first: bool) -> Task:
        """Return the new task with its `awaited_ports` and `patience`. `earlier` are its slot's tasks, oldest first."""
        if not PROVES_IT_SERVES.holds(task) or is_job(self._service):
            return task
        model = self._find_predecessor(earlier) or self._sibling
        if model is None or (model.status.listening_ports is None and not task.routes):
            return self._complete_first(task)
        ports = self._choose_ports(task, model)
        if ports is None and not task.routes:
            return task
        if ports and self._service.replicas == 1 and not starts_first:
            # No other task serves meanwhile, so visitors must not wait for a port that they do not use.
            ports = tuple(port for port in ports if port in self._published | declared_ports(task)) or ports
        return replace(task, awaited_ports=ports, patience=self._patience(model))

    def _complete_first(self, task: Task) -> Task:
        """Give a task that follows no other the time to open a published port, unless a sidecar may be the server."""
        if not AWAITS_PUBLISHED_PORT.holds(task) or not serving_ports(task) or self._has_sidecar:
            return task
        return replace(task, patience=min(MIN_PATIENCE, self._longest_wait / BUSY_FACTOR))

    def _find_predecessor(self, earlier: Sequence[Task]) -> Task | None:
        """Return the slot's last task that has been ready, preferably one that has reported its ports.

        After a rollback, a task of the restored version knows them best."""
        were_ready = [task for task in earlier if running_since(task)]
        reported = [task for task in were_ready if task.status.listening_ports is not None]
        alike = [task for task in reported if up_to_date(self._service, task)]
        return (alike or reported or were_ready)[-1] if were_ready else None

    def _choose_ports(self, task: Task, model: Task) -> tuple[int, ...] | None:
        if model.status.listening_ports is None:
            return None
        ports = {port for port in model.status.listening_ports if self._is_fixed(port, model)}
        if not up_to_date(self._service, model):
            ports = self._follow_published_ports(ports, model)
        if not ports:
            ports = self._published - declared_ports(model)
        if ports and model.spec_version != task.spec_version:
            ports -= self._given_up_ports - self._published
        if ports and self._has_sidecar:
            return None
        return tuple(sorted(ports))

    def _follow_published_ports(self, ports: set[int], model: Task) -> set[int]:
        """Replace each of the model's `ports` whose published port now leads elsewhere with that new target."""
        spec, previous = self._service.spec, self._service.previous_spec
        # Ingress ports change without a new task, so the model's own may be outdated.
        earlier = (model.endpoint, previous.endpoint) if previous else (model.endpoint,)
        changes = (port for endpoint in earlier for port in list_retargeted_ports(endpoint, spec.endpoint))
        served = [port for port in changes if port.old_target in ports]
        given_up = {port.old_target for port in served} - self._published
        return (ports - given_up) | {port.new_target for port in served}

    def _is_fixed(self, port: int, task: Task) -> bool:
        """Return whether the task listens on the port by choice, so that its successor will too."""
        if port < FIRST_RANDOM_PORT or port == _GRPC_PORT:
            return True
        return port in declared_ports(task) or port in task.status.image_ports or self._listeners[port] > 1

    def _patience(self, model: Task) -> float:
        status = model.status
        needed = max(status.listening_since, status.running_since) - status.started_at
        return min(max(MIN_PATIENCE, 2 * needed), self._longest_wait)

    @property
    def _longest_wait(self) -> float:
        """A wait must end well before the update would fail for its lack of progress."""
        return progress_deadline(self._service) / 2 or math.inf

    @cached_property
    def _published(self) -> set[int]:
        return {port.target_port for port in self._service.spec.endpoint.ports if port.protocol == "tcp"}

    @cached_property
    def _tasks(self) -> list[Task]:
        return self._view.tasks_of_service(self._service.id)

    @cached_property
    def _sibling(self) -> Task | None:
        """The running task that has been listening for the longest time."""
        listening = (t for t in self._tasks if live(t) and running(t) and t.status.listening_ports)
        return min(listening, key=lambda task: (task.status.listening_since, task.id), default=None)

    @cached_property
    def _listeners(self) -> Counter[int]:
        """For each port, the number of tasks that have listened on it."""
        return Counter(port for task in self._tasks for port in task.status.listening_ports or ())

    @cached_property
    def _given_up_ports(self) -> set[int]:
        """The ports for which a task of the current spec has waited in vain. The other replicas need not wait again."""
        current = (task for task in self._tasks if task.spec_version == self._service.spec_version)
        return {
            port
            for task in current
            for port in task.status.missed_ports
            if port not in (task.status.listening_ports or ())
        }

    @cached_property
    def _has_sidecar(self) -> bool:
        """Whether another service shares the tasks' network. Its ports look like theirs, but open after theirs."""
        mode = f"service:{self._service.spec.name}"
        return any(other.spec.task.container.network_mode == mode for other in self._view.services())
