"""Finds the nodes that suit a set of services which must run together. Does no I/O."""

from collections.abc import Callable, Iterable, Mapping, Sequence

from pyswarm.objects import Node, NodeState
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.volumes.volume_groups import namespace_owners, needs_several_nodes, single_home_volumes
from pyswarm.specs import ServiceSpec, VolumeSpec


def is_spread(spec: ServiceSpec) -> bool:
    """Return whether the service cannot be kept on one node."""
    return spec.mode.kind.startswith("global") or needs_several_nodes(spec)


def connected(
    first: Iterable[ServiceSpec],
    services: Sequence[ServiceSpec],
    volumes: Sequence[VolumeSpec],
    paths: Callable[[ServiceSpec], Iterable[str]] = lambda spec: (),
) -> list[ServiceSpec]:
    """Return `first`, and the services that volumes, namespaces or `paths` tie to the same node."""
    by_name = {volume.name: volume for volume in volumes}
    ties = {
        spec.name: {
            *(("service", name) for name in (spec.name, *namespace_owners(spec.task))),
            *(("volume", name) for name in single_home_volumes(spec, by_name.get)),
            *(("path", path) for path in paths(spec)),
        }
        for spec in services
    }
    group = [spec for spec in first if not is_spread(spec)]
    for member in group:  # the list grows during the loop
        group += [
            s for s in services if ties[s.name] & ties[member.name] and not is_spread(s) and s not in group
        ]
    return group


def allows(spec: ServiceSpec, node: Node) -> bool:
    """Return whether the service may run on the node, whatever the node's state and load."""
    return meets_placement(spec.task.placement, node) and (
        docker_socket.found_on(node) or not docker_socket.mounted(spec.task.container)
    )


def best_node(group: Sequence[ServiceSpec], nodes: Iterable[Node], homes: Mapping[str, str]) -> Node | None:
    """Choose a node for new data of these services. `homes` has the node id of each volume that has a home node."""
    mounts = (mount for spec in group for mount in spec.task.container.mounts if mount.type == "volume")
    required = {homes[mount.source] for mount in mounts if mount.source in homes}
    memory = sum(spec.task.resources.reservations.memory * spec.mode.replicas for spec in group)

    def rank(node: Node) -> tuple[bool, bool, int, str]:
        available = node.status.state == NodeState.READY and node.spec.availability == "active"
        volumes = sum(node_id == node.id for node_id in homes.values())
        return not available, node.description.resources.memory < memory, volumes, node.id

    suitable = (node for node in nodes if required <= {node.id} and all(allows(spec, node) for spec in group))
    return min(suitable, key=rank, default=None)
