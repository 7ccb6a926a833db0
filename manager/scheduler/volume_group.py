"""Chooses one home node for the volumes that services connect.

If one service mounts two volumes, both must be on one node, and so must every other service that mounts either, with
its sidecars. The first task to be placed therefore decides for the whole group.

A tmpfs volume connects its services too. It has no home node: its tasks follow each other."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts.volume_affinity import Homes, is_unbound, spread_out, writers
from manager.scheduler.filters import Request, dynamic_reason, ports, request_of, resources, static_reason
from manager.scheduler.usage import Usage
from pyswarm.identity.mentions import mention
from pyswarm.identity.workloads import WAITS_FOR_SHARED_TMPFS
from pyswarm.objects import Node, Service, Task
from pyswarm.objects.anonymous_volumes import sharing_partners
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.volume_groups import namespace_owners, needs_several_nodes
from pyswarm.status.phrases import phrase


class VolumeGroups:
    """Looks up groups during one scheduling pass."""

    def __init__(self, view: View, homes: Homes, usage: Usage) -> None:
        self._view = view
        self._homes = homes
        self._usage = usage

    def preferred_nodes(self, request: Request, nodes: Mapping[str, None]) -> Mapping[str, None]:
        """Narrow `nodes` to those that suit the task's whole group. A requirement that no node meets is skipped, so
        that one service which cannot run does not hold up the others. Only a shared tmpfs outranks a node's load."""
        service = self._view.get(Service, request.service_id)
        if service is None or request.volumes or not _stays_together(service):
            return nodes
        if service.replicas > 1 and not self._volumes(service):
            return nodes
        group, volumes = self._group(service)
        if len(group) == 1 or not (volumes or sharing_partners(service.spec.task.container)):
            return nodes
        if WAITS_FOR_SHARED_TMPFS.holds(service.spec) and not request.paths:
            nodes = {node_id: None for node_id in self._tmpfs_nodes(service) if node_id in nodes} or nodes
        candidates = [node for node_id in nodes if (node := self._view.node(node_id))]
        candidates = [node for node in candidates if not dynamic_reason(request, node, self._usage)]
        if not candidates:
            return nodes
        nodes = dict.fromkeys(node.id for node in candidates)
        for suitable in self._requirements(group, volumes, candidates):
            nodes = {node_id: None for node_id in nodes if node_id in suitable} or nodes
        if self._shared_tmpfs(service):  # no home node will gather the replicas
            return {min(nodes, key=lambda node_id: (len(self._view.tasks_of_node(node_id)), node_id)): None}
        return nodes

    def _requirements(
        self, group: Sequence[Service], volumes: set[str], nodes: Sequence[Node]
    ) -> Iterator[set[str]]:
        """Yield the ids of the nodes that meet each of the group's requirements, the most important first."""
        usage, requests = self._usage, [_request(self._view, self._homes, service) for service in group]
        records = filter(None, map(self._homes.record, volumes))
        yield {volume.move.to if volume.move else volume.node_id for volume in records}
        yield {node_id for request in requests for _, node_id in request.paths}
        # The first service's own tasks come last, so that it rejoins the others if they have been separated.
        for service in (*group[1:], group[0]):
            if self._shared_tmpfs(service):
                yield set(usage.service_counts(service.id))
        for request in requests[1:]:
            yield {node.id for node in nodes if not static_reason(request.static, node)}
        owners = {name for service in group for name in namespace_owners(service.spec.task)}
        owners.update(service.spec.name for service in group if service.spec.task.container.shared_with)
        yield from (set(usage.service_counts(service.id)) for service in group if service.spec.name in owners)
        unplaced = [
            (request, max(service.replicas - sum(usage.service_counts(service.id).values()), 0))
            for service, request in zip(group, requests, strict=True)
        ]
        total = replace(
            requests[0],
            nano_cpus=sum(request.nano_cpus * count for request, count in unplaced),
            memory=sum(request.memory * count for request, count in unplaced),
            generic=tuple(resource for request, count in unplaced if count for resource in request.generic),
            ports=tuple(port for request, count in unplaced if count for port in request.ports),
        )
        yield {node.id for node in nodes if _has_room(total, node, usage)}

    def _group(self, first: Service) -> tuple[list[Service], set[str]]:
        """Return the services that must share a node, starting with `first`, and the names of their volumes."""
        view, group, seen, volumes = self._view, [first], {first.id}, set[str]()
        for service in group:  # the list grows during the loop
            name, added = service.spec.name, sorted(self._volumes(service) - volumes)
            volumes.update(added)
            for other in (
                *(user for volume in added for user in view.services_with_volume(volume)),
                *map(view.service_named, namespace_owners(service.spec.task)),
                *map(view.service_named, sharing_partners(service.spec.task.container)),
                *(s for s in view.services_depending_on(name) if name in namespace_owners(s.spec.task)),
            ):
                if other is not None and other.id not in seen and _stays_together(other):
                    seen.add(other.id)
                    group.append(other)
        return group, volumes

    def _volumes(self, service: Service) -> set[str]:
        """Return the service's volumes that have a home node, or will get one, and its shared tmpfs volumes."""
        names = self._shared_tmpfs(service)
        for mount in service.spec.task.container.mounts:
            name, record = mount.source, self._homes.record(mount.source)
            if mount.type != "volume" or not name or is_unbound(record, mount):
                continue
            if (record and record.node_id) or (
                writers(self._view, name) and not spread_out(self._view, name, record)
            ):
                names.add(name)
        return names

    def _shared_tmpfs(self, service: Service) -> set[str]:
        """Return the service's tmpfs volumes that another service mounts too."""
        names = _tmpfs_volumes(service, self._homes)
        return {
            name for name in names if sum(map(_stays_together, self._view.services_with_volume(name))) > 1
        }

    def _tmpfs_nodes(self, service: Service) -> list[str]:
        """Return the ids of the nodes on which other services use the service's tmpfs volumes."""
        users = (
            user for name in self._shared_tmpfs(service) for user in self._view.services_with_volume(name)
        )
        others = (user for user in users if user.id != service.id and _stays_together(user))
        return sorted({node_id for other in others for node_id in self._usage.service_counts(other.id)})


def tmpfs_obstacles(view: View, service: Service) -> Iterator[tuple[str, str]]:
    """Yield each of the service's tmpfs volumes whose users cannot be kept on one node, with the reason."""
    homes = Homes(view)
    for name in sorted(_tmpfs_volumes(service, homes)):
        users = [user for user in view.services_with_volume(name) if not user.pending_delete]
        if len(users) > 1 and len(list(view.nodes())) > 1 and (obstacle := _obstacle(view, homes, users)):
            yield name, obstacle


def _obstacle(view: View, homes: Homes, users: Sequence[Service]) -> str:
    if all(user.spec.mode.kind == "global" for user in users):
        return ""  # each node has its own set of tasks
    if apart := sorted(mention(user) for user in users if not _stays_together(user)):
        return phrase("{} runs on several nodes, and each node has its own tmpfs", apart[0])
    requests = [_request(view, homes, user) for user in users]
    if len({node_id for request in requests for _, node_id in (*request.volumes, *request.paths)} - {""}) > 1:
        return "their other volumes or bind mounts are on different nodes"
    if not any(all(meets_placement(u.spec.task.placement, node) for u in users) for node in view.nodes()):
        return "no node meets the placement constraints of all of them"
    tasks = (task for user in users for task in view.tasks_of_service(user.id) if live(task))
    if len({task.node_id for task in tasks} - {""}) > 1:
        return "their tasks run on different nodes until they are next replaced"
    return ""


def _tmpfs_volumes(service: Service, homes: Homes) -> set[str]:
    """Return the service's tmpfs volumes, except those whose `per_node` decides their placement."""
    names: set[str] = set()
    for mount in service.spec.task.container.mounts:
        record = homes.record(mount.source)
        if mount.type != "volume" or not mount.source or (record and record.spec.per_node is not None):
            continue
        driver = record.spec.driver if record is not None else mount.volume_driver
        if driver is not None and driver.options.get("type") == "tmpfs":
            names.add(mount.source)
    return names


def _request(view: View, homes: Homes, service: Service) -> Request:
    task = Task(id="", service_id=service.id, slot=1, spec=service.spec.task, endpoint=service.spec.endpoint)
    return request_of(task, view, homes)


def _stays_together(service: Service) -> bool:
    spec = service.spec
    apart = spec.mode.kind.startswith("global") or spec.volumes_per_slot or needs_several_nodes(spec)
    return not apart and not service.pending_delete


def _has_room(request: Request, node: Node, usage: Usage) -> bool:
    return not any(check(request, node, usage.load(node.id), 0) for check in (resources, ports))
