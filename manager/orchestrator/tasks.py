"""Creates task records, and checks for conditions that block tasks: a paused update, or a lost node."""

from __future__ import annotations

from dataclasses import replace

from manager.state import View
from pyswarm.objects import Meta, Node, Service, Task, TaskState, TaskStatus
from pyswarm.specs import TaskSpec
from pyswarm.status import route_ports
from pyswarm.status.tasks import PAUSED_UPDATE, lost
from pyswarm.workloads import RUN, workload_of


def paused(service: Service) -> bool:
    """Return whether an update or rollback of the service is paused."""
    return service.update_status is not None and service.update_status.state in PAUSED_UPDATE


def node_lost(view: View, node_id: str) -> bool:
    """Return whether the node is down or removed, so that its tasks' state is unknown."""
    return lost(view.get(Node, node_id))


def new_task(
    view: View,
    service: Service,
    now: float,
    *,
    slot: int = 0,
    node_id: str = "",
    iteration: int | None = None,
    first_start_deadline: float | None = None,
) -> Task:
    """Create a task of the service's current spec. Its desired state stays READY (prepared but not started) until
    `slots.release` lets it start."""
    return replace(
        blank_task(view, service, slot=slot, node_id=node_id),
        id=view.new_id(),
        meta=Meta(created_at=now, updated_at=now),
        status=TaskStatus(state=TaskState.NEW, timestamp=now, message="created"),
        job_iteration=iteration,
        first_start_deadline=first_start_deadline,
    )


def blank_task(view: View, service: Service, *, slot: int, node_id: str) -> Task:
    """Build a task from the service's current spec, leaving its id and timestamps unset."""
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
        layer=service.id if workload_of(service.spec) is RUN else "",
        route_ports=route_ports.of_spec(service.routed_spec),
        tls_ports=route_ports.tls_of_spec(service.routed_spec),
        proxied=bool(service.routes),
    )


def _with_log_driver(view: View, spec: TaskSpec) -> TaskSpec:
    default = view.settings.default_log_driver
    return replace(spec, log_driver=default) if spec.log_driver is None and default is not None else spec
