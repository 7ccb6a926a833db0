"""Pure functions that decide whether a task matches its service's spec, shared by managers, CLI and Engine API.

These changes to a service do not replace its tasks:

- changes outside the task spec, such as scaling or a service label;
- new registry credentials;
- a new restart policy, which the managers apply;
- changed ingress ports, which the nodes apply;
- a new placement that the task's node still satisfies.

Adding a service's first ingress port or domain does replace its tasks, because only a new task can join the ingress
network."""

from dataclasses import dataclass, field, replace
from typing import Protocol

from pyswarm.identity.workloads import CHANGES_IN_PLACE
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.rules.tasks import route_ports
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.states import running_since
from pyswarm.specs import EndpointSpec, PortConfig, ServiceSpec, ports_of_slot


class Lookup(Protocol):
    """Looks up nodes and services. Whether a task is up to date depends on its node, and on the services listed in its
    service's `depends_on`."""

    def node(self, id: str) -> Node | None: ...
    def service_named(self, name: str) -> Service | None: ...


@dataclass(slots=True)
class Known:
    """The nodes and services that a client has fetched from the managers, by id. Implements this module's `Lookup`
    protocol."""

    nodes: dict[str, Node] = field(default_factory=dict[str, Node])
    services: dict[str, Service] = field(default_factory=dict[str, Service])

    def node(self, id: str) -> Node | None:
        return self.nodes.get(id)

    def service_named(self, name: str) -> Service | None:
        return next((each for each in self.services.values() if each.spec.name == name), None)


@dataclass(slots=True)
class Matcher:
    """Checks whether tasks match one service's current spec. The comparison is cached, so tasks that were created from
    the same version of the spec are compared only once."""

    cluster: Lookup
    service: Service
    stale_before: float = field(init=False)
    """Tasks running since before this time must restart, because a dependency with `restart: true` was updated."""
    _equal: dict[int, tuple[bool, bool]] = field(init=False, default_factory=dict[int, tuple[bool, bool]])
    _has_ports_per_slot: bool = field(init=False)

    def __post_init__(self) -> None:
        self._has_ports_per_slot = any(port.slot for port in self.service.spec.endpoint.ports)
        self.stale_before = _stale_before(self.cluster, self.service)

    def clean(self, task: Task) -> bool:
        """Return whether the task is up to date and need not be replaced."""
        if self.stale_before and 0 < running_since(task) < self.stale_before:
            return False
        if _is_current(self.service, task):
            return True
        same, same_placement = self._compared(task)
        return (
            same
            and route_ports.match(task, self.service.routed_spec)
            and (same_placement or self._meets_placement(task))
        )

    def _compared(self, task: Task) -> tuple[bool, bool]:
        known = self._equal.get(task.spec_version)
        if known is None or self._has_ports_per_slot:
            known = self._equal[task.spec_version] = (
                same_work(task, self.service.spec),
                task.spec.placement == self.service.spec.task.placement,
            )
        return known

    def _meets_placement(self, task: Task) -> bool:
        node = self.cluster.node(task.node_id) if task.node_id else None
        return node is not None and meets_placement(self.service.spec.task.placement, node)


def _stale_before(cluster: Lookup, service: Service) -> float:
    """Return a cutoff time: the service's tasks that started before it must be replaced.

    `depends_on` with `restart: true` restarts a service whenever its dependency is created or updated. The cutoff is
    the time of the latest such event. An update counts only once it has completed, but its start time is used, because
    any task that started later has already waited for the dependency's new tasks.
    """
    latest = 0.0
    for dep in service.spec.depends_on:
        other = cluster.service_named(dep.service) if dep.restart else None
        if other is None or other.pending_delete:
            continue
        latest = max(latest, other.meta.created_at)
        status = other.update_status
        if status is not None and status.state in ("completed", "rollback_completed"):
            latest = max(latest, status.started_at)
    return latest


def up_to_date(service: Service, task: Task) -> bool:
    """Return whether the task matches the service's spec, ignoring placement. For callers without cluster state."""
    return _is_current(service, task) or (
        same_work(task, service.spec) and route_ports.match(task, service.routed_spec)
    )


def _is_current(service: Service, task: Task) -> bool:
    """Return whether the task has the spec's version, and is not waiting for the port of a route that has moved."""
    if task.spec_version != service.spec_version:
        return False
    waiting = bool(task.route_ports) and task.status.state < TaskState.RUNNING
    return not waiting or route_ports.match(task, service.routed_spec)


def same_work(task: Task, spec: ServiceSpec) -> bool:
    """Return whether the task matches `spec`, ignoring placement. For a standalone container, resource limits and
    networks are ignored too, because its node can change them without replacing the container."""
    template = spec.task
    if CHANGES_IN_PLACE.holds(task):
        wanted = template.container
        container = replace(task.spec.container, network_mode=wanted.network_mode, links=wanted.links)
        changed = replace(
            task.spec, resources=template.resources, networks=template.networks, container=container
        )
        task = replace(task, spec=changed)
    adjusted = replace(
        task.spec,
        placement=template.placement,
        restart=template.restart,
        registry_auth=template.registry_auth,
        built_image=template.built_image,
        image_env=template.image_env,
        log_driver=template.log_driver if template.log_driver is None else task.spec.log_driver,
    )
    return (
        adjusted == template
        and task.slot_volumes == spec.volumes_per_slot
        and _same_host_ports(task.endpoint.ports, ports_of_slot(spec.endpoint.ports, task.slot))
        and (task.proxied or _publishes(task.endpoint) or not (spec.domains or _publishes(spec.endpoint)))
    )


def _publishes(endpoint: EndpointSpec) -> bool:
    return any(port.publish_mode == "ingress" for port in endpoint.ports)


def _same_host_ports(actual: tuple[PortConfig, ...], desired: tuple[PortConfig, ...]) -> bool:
    current_host = [port for port in actual if port.publish_mode == "host"]
    wanted_host = [port for port in desired if port.publish_mode == "host"]
    if len(current_host) != len(wanted_host):
        return False
    return all(
        current == other or (not other.published_port and replace(current, published_port=0) == other)
        for current, other in zip(current_host, wanted_host, strict=True)
    )
