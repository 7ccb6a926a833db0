"""How the managers make a task, and what keeps them from going on with one."""

from __future__ import annotations

from dataclasses import replace

from manager.state import View
from pyswarm.objects import Meta, Node, Service, Task, TaskState, TaskStatus
from pyswarm.specs import TaskSpec
from pyswarm.status.tasks import PAUSED_UPDATE, lost


def paused(service: Service) -> bool:
    """Whether an update or a rollback of the service has been paused."""
    return service.update_status is not None and service.update_status.state in PAUSED_UPDATE


def node_lost(view: View, node_id: str) -> bool:
    """Whether nobody can say any more what the node does."""
    return lost(view.get(Node, node_id))


def new_task(
    view: View,
    service: Service,
    now: float,
    *,
    slot: int = 0,
    node_id: str = "",
    iteration: int | None = None,
) -> Task:
    """A task of the service's present spec, held at READY until `slots.release` lets it go."""
    return replace(
        blank_task(view, service, slot=slot, node_id=node_id),
        id=view.new_id(),
        meta=Meta(created_at=now, updated_at=now),
        status=TaskStatus(state=TaskState.NEW, timestamp=now, message="created"),
        job_iteration=iteration,
    )


def blank_task(view: View, service: Service, *, slot: int, node_id: str) -> Task:
    """What a task of the service's present spec would be, without an id and a time of its own."""
    ports = service.endpoint.ports if service.endpoint is not None else service.spec.endpoint.ports
    return Task(
        id="",
        service_id=service.id,
        slot=slot,
        node_id=node_id,
        spec=_with_log_driver(view, service.spec.task),
        spec_version=service.spec_version,
        service_name=service.spec.name,
        service_labels=service.spec.labels,
        endpoint=replace(service.spec.endpoint, ports=ports),
        desired_state=TaskState.READY,
        slot_volumes=service.spec.volumes_per_slot,
        layer=service.id if service.spec.standalone else "",
    )


def _with_log_driver(view: View, spec: TaskSpec) -> TaskSpec:
    default = view.settings.default_log_driver
    return replace(spec, log_driver=default) if spec.log_driver is None and default is not None else spec
