"""Whether a task is what its service asks for: one answer for managers, command line and Engine API; pure.

No reason to replace a task are another version of an equal task spec (a scaling, a label of the service), the
registry's credentials, the restart policy (the managers apply it), ports in ingress mode (the nodes apply them), and a
placement that the task's node meets.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Protocol

from pyswarm.objects import Node, Service, Task
from pyswarm.specs import PortConfig, ServiceSpec
from pyswarm.status.tasks import running_since
from pyswarm.validation.constraints import node_matches


class Cluster(Protocol):
    """What else decides: the nodes, and the services that one depends on."""

    def node(self, id: str) -> Node | None: ...
    def service_named(self, name: str) -> Service | None: ...


@dataclass(slots=True)
class Known:
    """The same for those who have asked the managers: nodes and services by id."""

    nodes: dict[str, Node] = field(default_factory=dict[str, Node])
    services: dict[str, Service] = field(default_factory=dict[str, Service])

    def node(self, id: str) -> Node | None:
        return self.nodes.get(id)

    def service_named(self, name: str) -> Service | None:
        return next((each for each in self.services.values() if each.spec.name == name), None)


@dataclass(slots=True)
class Matcher:
    """Tells of tasks whether they are what one service wants now, comparing each version of its spec only once."""

    cluster: Cluster
    service: Service
    stale_before: float = field(init=False)
    """Tasks that run since before this time follow a dependency that was updated (`restart: true`)."""
    _equal: dict[int, tuple[bool, bool]] = field(init=False, default_factory=dict[int, tuple[bool, bool]])

    def __post_init__(self) -> None:
        self.stale_before = _stale_before(self.cluster, self.service)

    def clean(self, task: Task) -> bool:
        """Whether the task may stay as it is."""
        if self.stale_before and 0 < running_since(task) < self.stale_before:
            return False
        if task.spec_version == self.service.spec_version:
            return True
        same, same_placement = self._compared(task)
        return same and (same_placement or self._placed_well(task))

    def _compared(self, task: Task) -> tuple[bool, bool]:
        known = self._equal.get(task.spec_version)
        if known is None:
            known = self._equal[task.spec_version] = (
                same_work(task, self.service.spec),
                task.spec.placement == self.service.spec.task.placement,
            )
        return known

    def _placed_well(self, task: Task) -> bool:
        node = self.cluster.node(task.node_id) if task.node_id else None
        return node is not None and node_matches(self.service.spec.task.placement.constraints, node)


def _stale_before(cluster: Cluster, service: Service) -> float:
    """When the last completed update of a dependency with `restart: true` began (its own tasks were replaced since,
    and ours that started later have waited for them), or when the dependency was created anew."""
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
    """Whether the task does what the service asks for, wherever it runs: for those who know nothing else."""
    return task.spec_version == service.spec_version or same_work(task, service.spec)


def same_work(task: Task, spec: ServiceSpec) -> bool:
    """Whether the task does what `spec` says, its placement aside. A container made by hand goes on with other limits
    and on other networks: its node changes them in place."""
    said = spec.task
    if task.layer:
        wanted = said.container
        own = replace(task.spec.container, network_mode=wanted.network_mode, links=wanted.links)
        changed = replace(task.spec, resources=said.resources, networks=said.networks, container=own)
        task = replace(task, spec=changed)
    ours = replace(
        task.spec,
        placement=said.placement,
        restart=said.restart,
        registry_auth=said.registry_auth,
        log_driver=said.log_driver if said.log_driver is None else task.spec.log_driver,
    )
    return (
        ours == said
        and task.slot_volumes == spec.volumes_per_slot
        and _same_host_ports(task.endpoint.ports, spec.endpoint.ports)
    )


def _same_host_ports(have: tuple[PortConfig, ...], want: tuple[PortConfig, ...]) -> bool:
    ours = [port for port in have if port.publish_mode == "host"]
    theirs = [port for port in want if port.publish_mode == "host"]
    if len(ours) != len(theirs):
        return False
    return all(
        mine == other or (not other.published_port and replace(mine, published_port=0) == other)
        for mine, other in zip(ours, theirs, strict=True)
    )
