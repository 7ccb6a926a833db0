"""Creates task records, and checks for conditions that block tasks: a paused update, or a lost node."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts import replica_volumes, shared_volumes
from pyswarm.identity.container_ids import hexadecimal
from pyswarm.identity.workloads import HAS_DOCKER_ID, KEEPS_HOSTNAME, OUTLIVES_SLOW_CHECKS, RUN, workload_of
from pyswarm.objects import Meta, Node, Service, Task, TaskState, TaskStatus
from pyswarm.rules.tasks import route_ports
from pyswarm.rules.tasks.states import PAUSED_UPDATE, live, lost
from pyswarm.specs import TaskSpec, ports_of_slot


def paused(service: Service) -> bool:
    """Return whether an update or rollback of the service is paused."""
    return service.update_status is not None and service.update_status.state in PAUSED_UPDATE


def node_lost(view: View, node_id: str) -> bool:
    """Return whether the node is down or removed, so that its tasks' state is unknown."""
    return lost(view.get(Node, node_id))


def has_only_replica(service: Service) -> bool:
    """Return `Task.only_replica` for the service's tasks."""
    is_single = service.spec.mode.kind == "replicated" and service.replicas == 1
    return is_single and OUTLIVES_SLOW_CHECKS.holds(service.spec)


def new_task(
    view: View,
    service: Service,
    now: float,
    *,
    slot: int = 0,
    node_id: str = "",
    iteration: int | None = None,
    unproven: bool = False,
    first_start_deadline: float | None = None,
    earlier: Sequence[Task] = (),
    dependencies: tuple[str, ...] = (),
    replica_container: str = "",
) -> Task:
    """Create a task of the service's current spec. Its desired state stays READY (prepared but not started) until
    `slots.release` lets it start. `earlier` are the slot's tasks, oldest first."""
    return replace(
        blank_task(view, service, slot=slot, node_id=node_id),
        id=hexadecimal(view.new_id()) if HAS_DOCKER_ID.holds(service.spec) else view.new_id(),
        meta=Meta(created_at=now, updated_at=now),
        status=TaskStatus(state=TaskState.NEW, timestamp=now, message="created"),
        job_iteration=iteration,
        unproven=unproven,
        dependencies=dependencies,
        only_replica=has_only_replica(service),
        first_start_deadline=first_start_deadline,
        replica_hostname=_replica_hostname(service, slot or node_id, earlier),
        replica_container=replica_container,
        previous_addresses=_last_addresses(earlier) if replica_container else (),
    )


def _last_addresses(earlier: Sequence[Task]) -> tuple[str, ...]:
    """Return the addresses that a replica had last, except on the ingress network. `earlier` are its tasks."""
    for task in reversed(earlier):
        joined = {request.target for request in task.spec.networks}
        addresses = tuple(
            address
            for attachment in task.networks
            if attachment.network_id in joined
            for address in attachment.addresses
        )
        if addresses or task.previous_addresses:
            return addresses or task.previous_addresses
    return ()


def _replica_hostname(service: Service, replica: int | str, earlier: Sequence[Task]) -> str:
    """Return the default host name for a replica's next task, or "" if the task's own id serves.

    `replica` is the slot number, or the node id for a global service. `earlier` are its tasks, oldest first. The name
    of the last one that started is inherited, even if that was named after its id. A new replica's name is
    derived from the service's name, so that it finds its data again after the stack was removed and deployed anew."""
    if not KEEPS_HOSTNAME.holds(service.spec) or workload_of(service.spec) is RUN:
        return ""
    inherited = [task for task in earlier if task.replica_hostname or task.status.started_at]
    if inherited:
        return inherited[-1].default_hostname
    return hexadecimal(hashlib.sha256(f"{service.spec.name}.{replica}".encode()).hexdigest()[:12])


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
        closure=service.closure,
        endpoint=replace(service.spec.endpoint, ports=ports_of_slot(ports, slot)),
        desired_state=TaskState.READY,
        slot_volumes=service.spec.volumes_per_slot,
        inherited_volumes=replica_volumes.of_replica(view, service, slot, node_id),
        shared_mounts=shared_volumes.mounts(view, service, slot),
        layer=service.id if workload_of(service.spec) is RUN else "",
        route_ports=route_ports.of_spec(service.routed_spec),
        tls_ports=route_ports.tls_of_spec(service.routed_spec),
        routes=route_ports.resolve_routes(service.routed_spec),
        proxied=bool(service.routes),
    )


def _with_log_driver(view: View, spec: TaskSpec) -> TaskSpec:
    default = view.settings.default_log_driver
    return replace(spec, log_driver=default) if spec.log_driver is None and default is not None else spec


def preflight_successors(view: View, tasks: Iterable[Task]) -> list[Task]:
    """Return the replacements of `tasks` that need a preflight check.

    The check runs on the old task's node, before the old task is stopped. The node pulls the replacement's image and
    checks its mounts, to find out whether the replacement could start.
    """
    named = (view.get(Task, task.preflight_for) for task in tasks if task.preflight_for and live(task))
    return [successor for successor in named if successor is not None and live(successor)]
