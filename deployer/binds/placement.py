"""Keeps services on the nodes that have their bind sources, and chooses where a missing one is created. Does no I/O.

The result is ordinary placement constraints, which managers of every version enforce. A label records them, so that
later deploys repeat them even while the node is down."""

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from compose.convert import StackSpecs
from deployer.binds.colocation import allows, best_node, connected, is_spread
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import STAYS_WITH_NODE_PATHS, is_project_service
from pyswarm.objects import Node
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.containers.mount_options import FILE_SUFFIXES
from pyswarm.rules.data.mounts import is_system_path
from pyswarm.rules.tasks.node_paths import (
    NODES_LABEL,
    PINNED_LABEL,
    SHARED_LABEL,
    bound_device,
    only_node,
    pinned_node,
    recorded_nodes,
)
from pyswarm.specs import Mount, ServiceSpec, with_container

if TYPE_CHECKING:
    from pyswarm.api.node_commands import PathStatus

_NEVER_CREATED = ("/dev", "/proc", "/sys", "/etc/localtime", "/etc/timezone", "/etc/machine-id")
_DOCKER_DATA = "/var/lib/docker"
"""Every agent maps this directory to its own, so it ties a service to no node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSurvey:
    nodes: Sequence[Node]
    answers: Mapping[str, Mapping[str, PathStatus]]
    """The paths that exist on each node that answered, by node id."""
    homes: Mapping[str, str]
    """The id of each volume's home node."""
    running: Sequence[ServiceSpec]


def node_binds(spec: ServiceSpec) -> list[tuple[str, Mount]]:
    """Return the service's mounts of fixed node paths, each with its normalized path: binds, and `o: bind` volumes."""
    paths = (
        (mount.source if mount.type == "bind" else bound_device(mount.volume_driver), mount)
        for mount in spec.task.container.mounts
    )
    return [
        (str(PurePosixPath(path)), mount)
        for path, mount in paths
        if path and path not in docker_socket.PATHS and "{{" not in path
    ]


def is_within(path: str, *directories: str) -> bool:
    return any(map(PurePosixPath(path).is_relative_to, directories))


def _recorded_nodes(spec: ServiceSpec) -> dict[str, frozenset[str]]:
    """Return the nodes for each path of a running service. A Compose project has its paths on its one node.

    So has a service that was pinned to another node since its deploy, for example after a restore."""
    recorded, node_id = recorded_nodes(spec.labels), pinned_node(spec)
    if not node_id:
        return recorded
    if is_project_service(spec):
        paths = [path for path, _ in node_binds(spec) if not is_within(path, _DOCKER_DATA, *_NEVER_CREATED)]
    else:
        paths = [path for path, ids in recorded.items() if node_id not in ids]
    return recorded | dict.fromkeys(paths, frozenset([node_id]))


class PathPlacement:
    """Decides on construction. Raises Invalid if a service would be separated from its data."""

    def __init__(self, specs: StackSpecs, cluster: NodeSurvey, must_exist: Collection[str] = ()) -> None:
        """`must_exist` are the sources with `create_host_path: false`."""
        self._specs = specs
        self._cluster = cluster
        self._must_exist = {str(PurePosixPath(path)) for path in must_exist}
        self._running = {spec.name: spec for spec in cluster.running}
        self._recorded = {p: ids for spec in cluster.running for p, ids in _recorded_nodes(spec).items()}
        self._pinned = {
            spec.name for spec in cluster.running if is_project_service(spec) or PINNED_LABEL in spec.labels
        }
        self._exempt = {volume.name for volume in specs.volumes if volume.per_node is not None}
        self._users: dict[str, list[tuple[ServiceSpec, Mount]]] = {}
        for spec in specs.services:
            for path, mount in self._binds(spec):
                self._users.setdefault(path, []).append((spec, mount))
        self._nodes = {path: ids for path in self._users if (ids := self._existing_nodes(path))}
        self._missing = {path for path in self._users if path not in self._nodes and self._is_missing(path)}
        self.created: dict[str, Node] = {}
        """The node on which each missing directory will be created."""
        self.chosen: dict[str, Node] = {}
        """The node whose directory the services begin to write to, where several nodes have that directory."""
        for path in sorted(filter(self._needs_choice, self._users)):
            self._choose_among_existing(path)
        for path in sorted(self._missing):
            self._choose_node(path)

    def specs(self) -> StackSpecs:
        return replace(self._specs, services=tuple(map(self._placed, self._specs.services)))

    def _binds(self, spec: ServiceSpec) -> list[tuple[str, Mount]]:
        """Return `node_binds`, except the volumes whose `per_node` leaves their placement to the scheduler."""
        return [(path, mount) for path, mount in node_binds(spec) if mount.source not in self._exempt]

    def _statuses(self, path: str) -> dict[str, PathStatus]:
        return {node_id: paths[path] for node_id, paths in self._cluster.answers.items() if path in paths}

    def _existing_nodes(self, path: str) -> frozenset[str]:
        """Return the nodes to which an existing path restricts its services; none if it does not."""
        cluster, statuses = self._cluster, self._statuses(path)
        recorded = self._recorded.get(path, frozenset())
        users = [spec for spec, _ in self._users[path] if not is_spread(spec)]
        if not cluster.answers or is_within(path, _DOCKER_DATA):
            return recorded
        written = any(not mount.read_only for _, mount in self._users[path])
        creates = any(self._created_before(spec, path) for spec in users)
        shared = all(SHARED_LABEL in spec.labels for spec in users)
        pinned = any(spec.name in self._pinned for spec in users) and not is_within(path, *_NEVER_CREATED)
        if len(recorded) == 1 and not shared and (written or creates or pinned):
            return self._pinned_node(path, users)
        if not statuses or len(statuses) == len(cluster.nodes):
            return frozenset() if statuses else recorded
        if len(statuses) == len(cluster.answers) and not recorded:
            return frozenset()
        return frozenset(statuses) | recorded.difference(cluster.answers)

    def _pinned_node(self, path: str, users: Sequence[ServiceSpec]) -> frozenset[str]:
        """Keep a path's node. If that is gone or excluded, another node takes over only if it has the path."""
        recorded, statuses = self._recorded[path], self._statuses(path)
        allowed = {node.id for node in self._cluster.nodes if all(allows(spec, node) for spec in users)}
        if recorded <= allowed:
            return recorded
        if successors := sorted(allowed.intersection(statuses)):
            return frozenset([max(successors, key=lambda node_id: statuses[node_id]["has_content"])])
        hosts = (node.description.hostname for node in self._cluster.nodes if node.id in recorded)
        raise Invalid(
            f"{path} is on {next(hosts, 'a node that has left the cluster')}, where {_names(users)} can no longer "
            "run: copy the directory to the node that should take over, and deploy again"
        )

    def _is_in_use(self, path: str) -> bool:
        return any(path in dict(node_binds(spec)) for spec in self._cluster.running)

    def _needs_choice(self, path: str) -> bool:
        """Return whether services begin to write to a path that several nodes have, and not just any node will do.

        The scheduler keeps a service on its first node, but sees neither the directories nor their other users."""
        users, statuses = self._users[path], self._statuses(path)
        writers = [(spec, mount) for spec, mount in users if not mount.read_only]
        if not writers or len(statuses) < 2 or self._is_in_use(path):
            return False
        for spec, _ in writers:
            if is_spread(spec) or SHARED_LABEL in spec.labels or not STAYS_WITH_NODE_PATHS.holds(spec):
                return False
        if any(mount.type == "volume" for _, mount in writers):
            return True
        differ = len({status["has_content"] for status in statuses.values()}) > 1
        single = all(spec.mode.replicas <= 1 for spec, _ in writers)
        return single and not is_system_path(path) and (differ or len({spec.name for spec, _ in users}) > 1)

    def _choose_among_existing(self, path: str) -> None:
        """Keep the path's services on one node that has it, preferring a directory with content."""
        statuses = self._statuses(path)
        having = [node for node in self._cluster.nodes if node.id in statuses]
        filled = [node for node in having if statuses[node.id]["has_content"]]
        if node := self._best_node(path, filled)[0] or self._best_node(path, having)[0]:
            self._nodes[path], self.chosen[path] = frozenset([node.id]), node

    def _is_missing(self, path: str) -> bool:
        """Return whether the path is a directory to create."""
        cluster = self._cluster
        in_use = self._is_in_use(path)
        # A running service's data may be on the node that did not answer.
        known = len(cluster.answers) == len(cluster.nodes) or not in_use
        mapped = in_use and is_within(path, _DOCKER_DATA)
        return known and not mapped and not self._statuses(path) and self._may_create(path)

    def _may_create(self, path: str) -> bool:
        if not self._cluster.answers or path in self._must_exist or is_within(path, *_NEVER_CREATED):
            return False
        if all(mount.type != "bind" for _, mount in self._users[path]):
            return False  # as in Docker, a volume's device must exist
        if statuses := self._statuses(path):
            return all(status["is_directory"] for status in statuses.values())
        return PurePosixPath(path).suffix.lower() not in FILE_SUFFIXES

    def _best_node(self, path: str, nodes: Iterable[Node]) -> tuple[Node | None, list[ServiceSpec]]:
        """Return the best of `nodes` for the path, and the services that must run there."""
        local = [
            other for other in (path, *self._nodes, *self._missing) if not is_within(other, _DOCKER_DATA)
        ]

        def local_paths(spec: ServiceSpec) -> list[str]:
            return [outer for source, _ in self._binds(spec) for outer in local if is_within(source, outer)]

        users = [spec for spec, _ in self._users[path]]
        group = connected(users, self._specs.services, self._specs.volumes, local_paths)
        limits = [self._nodes[other] for spec in group for other in local_paths(spec) if other in self._nodes]
        candidates = (node for node in nodes if all(node.id in ids for ids in limits))
        return best_node(group, candidates, self._cluster.homes), group

    def _choose_node(self, path: str) -> None:
        if is_within(path, _DOCKER_DATA) or all(is_spread(spec) for spec, _ in self._users[path]):
            return
        node, group = self._best_node(path, self._cluster.nodes)
        if node is None:
            raise Invalid(
                f"{path} cannot be created, because no node suits the constraints, volumes and bind mounts of "
                f"{_names(group)}: change them, or create the directory yourself"
            )
        self._nodes[path], self.created[path] = frozenset([node.id]), node

    def _running_mount(self, spec: ServiceSpec, path: str) -> Mount | None:
        return dict(node_binds(self._running[spec.name])).get(path) if spec.name in self._running else None

    def _created_before(self, spec: ServiceSpec, path: str) -> bool:
        mount = self._running_mount(spec, path)
        return mount is not None and mount.type == "bind" and mount.bind_create_host_path

    def _restricts(self, spec: ServiceSpec, path: str) -> bool:
        """A service that already runs without a restriction keeps its spec."""
        if path not in self._nodes or is_spread(spec):
            return False
        is_new = self._running_mount(spec, path) is None or path in self._missing
        running = self._running.get(spec.name, spec)
        return is_new or is_project_service(running) or path in recorded_nodes(running.labels)

    def _creates(self, spec: ServiceSpec, path: str) -> bool:
        """A service that can change nodes never creates its directory, or it would start on an empty one."""
        pinned = self._restricts(spec, path) and len(self._nodes[path]) == 1
        if path in self._must_exist or not (pinned or is_spread(spec) or is_within(path, _DOCKER_DATA)):
            return False
        if path in self._missing or self._created_before(spec, path):
            return True
        lacking = is_spread(spec) and len(self._statuses(path)) < len(self._cluster.answers)
        return lacking and self._running_mount(spec, path) is None and self._may_create(path)

    def _placed(self, spec: ServiceSpec) -> ServiceSpec:
        creating = [
            mount for path, mount in node_binds(spec) if mount.type == "bind" and self._creates(spec, path)
        ]
        mounts = (
            replace(m, bind_create_host_path=True) if m in creating else m for m in spec.task.container.mounts
        )
        spec = with_container(spec, mounts=tuple(mounts))
        limits = {
            path: sorted(self._nodes[path]) for path, _ in self._binds(spec) if self._restricts(spec, path)
        }
        if not limits:
            return spec
        added = sorted({constraint for ids in limits.values() for constraint in self._constraints(ids)})
        placement = replace(spec.task.placement, constraints=(*spec.task.placement.constraints, *added))
        labels = {**spec.labels, NODES_LABEL: json.dumps(limits, sort_keys=True)}
        if spec.name in self._pinned:
            labels[PINNED_LABEL] = "true"
        return replace(spec, labels=labels, task=replace(spec.task, placement=placement))

    def _constraints(self, node_ids: Sequence[str]) -> list[str]:
        """Constraints have no "or", so several nodes are selected by excluding the others."""
        if len(node_ids) == 1:
            return [only_node(node_ids[0])]
        return [f"node.id!={node.id}" for node in self._cluster.nodes if node.id not in node_ids]


def _names(services: Iterable[ServiceSpec]) -> str:
    return ", ".join(sorted({spec.name for spec in services}))
