"""Filters that decide which nodes a task may run on: availability (a paused node is cordoned), placement constraints,
platform, resource reservations, max replicas per node (`max_replicas_per_node`) and host ports.

A filter takes a task's request and one node, and returns the reason why the node is unsuitable, or None. `STATIC`
filters read only the node's record; `DYNAMIC` filters also read what its tasks have reserved. The first reason found is
reported."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from manager.core.state import Changed, View
from manager.mounts.volume_affinity import Homes, exclusive_volume
from manager.scheduler.closed_tasks import can_close
from manager.scheduler.path_affinity import required_nodes
from manager.scheduler.usage import HostPort, Load, Usage, host_ports, volumes_of
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import FOLLOWS_AVAILABILITY
from pyswarm.objects import Network, Node, NodeState, Reason, Service, Task, TaskState
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.containers.devices import is_name, kind_of, serves
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.rules.tasks.closure import open_command
from pyswarm.rules.tasks.constraints import (
    Constraint,
    has_platform,
    parse_all,
    platform_name,
    required_platforms,
    unmatched,
)
from pyswarm.rules.tasks.states import holds_resources, wanted
from pyswarm.rules.volumes.volume_groups import namespace_owners
from pyswarm.specs import EncryptionMode, GenericResource, Placement, Platform
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

BUILT_IN_DRIVERS = {
    "Volume": frozenset({"", "local"}),
    "Network": frozenset({"", "overlay", "bridge", "host", "none", "null"}),
    "Log": frozenset({"", "none", "json-file", "local", "k8s-file"}),
}
"""Drivers that every agent has, whichever plugins it reports."""


@dataclass(frozen=True, slots=True)
class DeviceRequirement:
    """A request for devices of one kind, which tasks may share (`gpus`, `reservations.devices`)."""

    driver: str
    count: int
    """The number of devices requested; -1 and 0 mean all devices."""
    ids: tuple[str, ...]
    capabilities: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Static:
    """The placement requirements that can be checked against a node's record alone, without its current load. Tasks
    with equal requirements share cached filter results."""

    constraints: tuple[Constraint, ...] = ()
    invalid: str = ""
    """A placement constraint that could not be parsed, if any. No node meets it."""
    platforms: tuple[Platform, ...] = ()
    """An empty tuple allows every platform."""
    plugins: tuple[str, ...] = ()
    """The plugins that the task needs, such as `Volume/nfs` or `Log/fluentd`."""
    encrypted: bool = False
    """Whether the task is on an encrypted network in a cluster with several nodes."""
    devices: tuple[str, ...] = ()
    """The names of the devices that the task needs."""
    device_requests: tuple[DeviceRequirement, ...] = ()
    docker_socket: bool = False
    """Whether the task mounts the Docker socket."""
    follows_availability: bool = True
    """Whether the task must stay off drained and paused nodes."""
    encryption: EncryptionMode | None = None
    """The cluster's encryption mode, if the task is on an overlay network in a cluster with several nodes."""
    avoids_reboots: bool = False
    """Whether the task stays off a node that is about to reboot. One that is tied to its node runs until the end."""
    closed_stack: str | None = None
    """The task's stack, if that is closed."""


@dataclass(frozen=True, slots=True)
class Request:
    """The placement requirements of a group of identical tasks: what each of them needs from a node."""

    service_id: str
    spec_version: int
    static: Static
    nano_cpus: int = 0
    memory: int = 0
    generic: tuple[tuple[str, int], ...] = ()
    max_replicas: int = 0
    ports: tuple[HostPort, ...] = ()
    volumes: tuple[tuple[str, str], ...] = ()
    """The task's volumes that tie it to a node, as (volume name, id of the node that has the data)."""
    paths: tuple[tuple[str, str], ...] = ()
    """The node paths that tie the task to a node, as (path, id of the node that has the data)."""
    uses: tuple[str, ...] = ()
    """The names of all volumes that the task mounts."""
    stopping: frozenset[str] = frozenset()
    """The nodes on which an older task that uses the same exclusive volume is still stopping."""
    namespace_owners: tuple[tuple[str, frozenset[str]], ...] = ()
    """The services whose namespaces the tasks join (as with `network_mode: service:NAME`), each with the nodes on which
    it runs."""


def request_of(task: Task, view: View, homes: Homes | None = None) -> Request:
    """Return what `task` requires of a node, for the scheduler's filters to check.

    `homes` tracks which node each volume is on. Pass it if the current scheduling pass has already chosen nodes for
    some volumes.
    """
    reserved = task.spec.resources.reservations
    tied_volumes, tied_paths = (homes or Homes(view)).of(task), required_nodes(view, task)
    return Request(
        service_id=task.service_id,
        spec_version=task.spec_version,
        static=_static(task, view, has_data=bool(tied_volumes or tied_paths)),
        nano_cpus=reserved.nano_cpus,
        memory=reserved.memory,
        generic=_generic(reserved.generic),
        max_replicas=task.spec.placement.max_replicas,
        ports=host_ports(task.endpoint.ports),
        volumes=tied_volumes,
        paths=tied_paths,
        uses=volumes_of(task),
        stopping=_stopping(task, view),
        namespace_owners=_namespace_owners(task, view),
    )


def _static(task: Task, view: View, *, has_data: bool) -> Static:
    constraints: tuple[Constraint, ...] = ()
    invalid = ""
    try:
        constraints = parse_all(task.spec.placement.constraints)
    except Invalid as error:
        invalid = str(error)
    container = task.spec.container
    shared = _shared_networks(task, view)
    return Static(
        constraints,
        invalid,
        required_platforms(task.spec.placement),
        _plugins(task, view),
        any(network.spec.encrypted for network in shared),
        tuple(device.path_on_host for device in container.devices if is_name(device.path_on_host)),
        tuple(
            DeviceRequirement(r.driver, r.count, r.device_ids, r.capabilities)
            for r in container.device_requests
        ),
        bool(docker_socket.mounted(container)),
        FOLLOWS_AVAILABILITY.holds(task),
        view.encryption.send if shared else None,
        avoids_reboots=bool(task.slot) and FOLLOWS_AVAILABILITY.holds(task) and not has_data,
        closed_stack=stack_of(task) if task.closure else None,
    )


def _shared_networks(task: Task, view: View) -> list[Network]:
    """Return the task's networks that can carry traffic to another node."""
    live = (node for node in view.nodes() if node.status.state != NodeState.DOWN)
    if sum(1 for _ in islice(live, 2)) < 2:
        return []
    networks = (view.get(Network, attachment.network_id) for attachment in task.networks)
    return [network for network in networks if network and (network.vni or network.spec.encrypted)]


def _plugins(task: Task, view: View) -> tuple[str, ...]:
    drivers: list[tuple[str, str]] = []
    for mount in task.spec.container.mounts:
        if mount.type in ("volume", "cluster") and mount.volume_driver is not None:
            drivers.append(("Volume", mount.volume_driver.name))
    for attachment in task.networks:
        network = view.get(Network, attachment.network_id)
        if network is not None:
            drivers.append(("Network", network.spec.driver.name))
    if task.spec.log_driver is not None:
        drivers.append(("Log", task.spec.log_driver.name))
    return tuple(
        f"{kind}/{name}" for kind, name in dict.fromkeys(drivers) if name not in BUILT_IN_DRIVERS[kind]
    )


def _generic(resources: tuple[GenericResource, ...]) -> tuple[tuple[str, int], ...]:
    counts: dict[str, int] = {}
    for resource in resources:
        counts[resource.kind] = counts.get(resource.kind, 0) + (resource.value or 1)
    return tuple(sorted(counts.items()))


def _stopping(task: Task, view: View) -> frozenset[str]:
    """Return the ids of the nodes on which `task` must wait for an older task of the same replica to stop.

    This applies only if the service has a volume that allows one task at a time. The old task may still be stopping
    when its node comes back after being down.

    The result is empty while the desired state of `task` is READY, because the task is then only prepared, not started.
    """
    service = view.get(Service, task.service_id) if task.desired_state >= TaskState.RUNNING else None
    if service is None or not exclusive_volume(view, service):
        return frozenset()
    stopped = (t for t in view.tasks_of_slot(task) if not wanted(t))
    return frozenset(t.node_id for t in stopped if holds_resources(t))


def _namespace_owners(task: Task, view: View) -> tuple[tuple[str, frozenset[str]], ...]:
    found: list[tuple[str, frozenset[str]]] = []
    for name in dict.fromkeys(namespace_owners(task.spec)):
        service = view.by_name(Service, name)
        tasks = view.tasks_of_service(service.id) if service is not None else ()
        found.append((name, frozenset(t.node_id for t in tasks if t.status.state == TaskState.RUNNING)))
    return tuple(found)


# ----------------------------------------------------------------------------- static filters (node record)

_refusal = lru_cache(maxsize=1024)(reason)
"""A cached `reason`, because the same few reasons are given for thousands of nodes."""
_NOT_READY = {
    NodeState.UNKNOWN: Code.NODE_NOT_READY,
    NodeState.DOWN: Code.NODE_DOWN,
    NodeState.DISCONNECTED: Code.NODE_DISCONNECTED,
}
_NOT_ACTIVE = {"pause": Code.NODE_PAUSED, "drain": Code.NODE_DRAINED}


def ready(static: Static, node: Node) -> Reason | None:
    """Require the node to be READY and active, and to have no severe problem reported by its health checks."""
    inactive = _NOT_ACTIVE.get(node.spec.availability) if static.follows_availability else None
    if code := _NOT_READY.get(node.status.state) or inactive:
        return _refusal(Code.NODE_EXPECTED_BACK if node.is_expected_back and not inactive else code)
    if node.reboot and static.avoids_reboots and node.leaves_for_reboot:
        return _refusal(Code.NODE_REBOOTING)
    for finding in node.description.findings:
        if finding.severe:
            return _refusal(Code.NODE_UNHEALTHY, check=finding.check)
    return None


def constraints(static: Static, node: Node) -> Reason | None:
    """Require the node to meet every placement constraint."""
    if static.invalid:
        return _refusal(Code.CONSTRAINT_INVALID, detail=static.invalid)
    failed = unmatched(static.constraints, node)
    if failed is None:
        return None
    wants_label = failed.operator == "==" and failed.key.startswith("node.labels.")
    label = f"{failed.key.removeprefix('node.labels.')}={failed.value}" if wants_label else ""
    return _refusal(Code.CONSTRAINT_UNMET, constraint=str(failed), label=label)


def platform(static: Static, node: Node) -> Reason | None:
    """Require one of the image's platforms to match the node's."""
    if has_platform(static.platforms, node):
        return None
    return _refusal(Code.WRONG_PLATFORM, platforms=" or ".join(map(platform_name, static.platforms)))


def plugins(static: Static, node: Node) -> Reason | None:
    """Require the node to have every driver that the task requests. If the node reports no plugins of some kind (such
    as `Volume` or `Log`), drivers of that kind are not checked."""
    for plugin in static.plugins:
        kind = plugin.partition("/")[0] + "/"
        known = [p.removesuffix(":latest") for p in node.description.plugins if p.startswith(kind)]
        if known and plugin.removesuffix(":latest") not in known:
            return _refusal(Code.MISSING_PLUGIN, plugin=plugin)
    return None


def wireguard(static: Static, node: Node) -> Reason | None:
    """Require WireGuard on the node if the task is on an encrypted network, or all of the node's paths are."""
    tunnel_only = static.encryption is not None and needs_tunnel(static.encryption, node)
    if (static.encrypted or tunnel_only) and not node.description.wireguard_key:
        return _refusal(Code.MISSING_WIREGUARD)
    return None


def devices(static: Static, node: Node) -> Reason | None:
    """Require the node to have the named devices, and enough devices of each requested kind."""
    available = node.description.devices
    for name in static.devices:
        if name not in available:
            return _refusal(Code.MISSING_DEVICE, device=f"device {name}")
    for request in static.device_requests:
        if not _has_device(node, request):
            label = request.driver or "/".join(request.capabilities) or "device"
            return _refusal(
                Code.MISSING_DEVICE, device=f"{', '.join(request.ids) or max(request.count, 1)} {label}"
            )
    return None


def socket(static: Static, node: Node) -> Reason | None:
    """Require the node to provide the Docker socket if the task mounts it."""
    if static.docker_socket and not docker_socket.found_on(node):
        return _refusal(Code.MISSING_DOCKER_SOCKET, label=docker_socket.NODE_LABEL)
    return None


def closing(static: Static, node: Node) -> Reason | None:
    """Keep a closed stack off the nodes of 0.10.0, which would run it open."""
    if static.closed_stack is not None and not can_close(node):
        return _refusal(Code.NODE_CANNOT_CLOSE, opening=open_command(static.closed_stack))
    return None


def _has_device(node: Node, wanted: DeviceRequirement) -> bool:
    available = node.description.devices
    if wanted.driver == "cdi":
        return set(wanted.ids) <= set(available)
    for kind in dict.fromkeys(map(kind_of, available)):
        if serves(kind, wanted.driver, wanted.capabilities):
            offered = sum(1 for resource in node.description.resources.generic if resource.kind == kind)
            return offered >= wanted.count and all(f"{kind}={id}" in available for id in wanted.ids)
    return False


STATIC: tuple[Callable[[Static, Node], Reason | None], ...] = (
    ready,
    constraints,
    platform,
    plugins,
    wireguard,
    devices,
    socket,
    closing,
)


def same_for_placement(change: Changed) -> bool:
    """Return whether a node's change leaves everything that affects placement as it was."""
    before, after = change.of(Node)
    return (
        before is not None
        and after is not None
        and before.spec == after.spec
        and before.status.state == after.status.state
        and before.status.addr == after.status.addr
        and (before.data_path_addr, before.addresses) == (after.data_path_addr, after.addresses)
        and before.role == after.role
        and (before.reboot and before.reboot.phase) == (after.reboot and after.reboot.phase)
        and (before.description is after.description or before.description == after.description)
    )


def static_reason(static: Static, node: Node) -> Reason | None:
    """Return the reason from the first static filter that rejects the node, or None."""
    for check in STATIC:
        if found := check(static, node):
            return found
    return None


# ----------------------------------------------------------------------------- dynamic filters (node load)


def volumes(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require the node to hold the data of the task's volumes. Volumes that are not yet tied to a node are ignored.

    The node is also rejected while an old task that has not stopped yet blocks one of the volumes there.
    """
    for name, node_id in request.volumes:
        if node_id != node.id:
            return _refusal(Code.VOLUME_ELSEWHERE, volume=name)
    if node.id in request.stopping:
        return _refusal(Code.PREVIOUS_TASK_STOPPING)
    for (name, service_id), count in load.abandoned.items():
        if count > 0 and name in request.uses and service_id != request.service_id:
            return _refusal(Code.VOLUME_BUSY, volume=name)
    return None


def node_paths(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require the node on which the service has written to the task's node paths."""
    for path, node_id in request.paths:
        if node_id != node.id:
            return _refusal(Code.PATH_ELSEWHERE, source=path)
    return None


def shared_namespaces(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require the services whose namespaces the task joins (as with `network_mode: service:NAME`) to run on this
    node."""
    for name, nodes in request.namespace_owners:
        if node.id not in nodes:
            return _refusal(Code.NAMESPACE_OWNER_ELSEWHERE, service=name)
    return None


def resources(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require enough unreserved resources for one more task."""
    total = node.description.resources
    if request.nano_cpus and total.nano_cpus - load.nano_cpus < request.nano_cpus:
        return _refusal(Code.INSUFFICIENT_CPU)
    if request.memory and total.memory - load.memory < request.memory:
        return _refusal(Code.INSUFFICIENT_MEMORY)
    for kind, count in request.generic:
        if free_generic(node, load, kind) < count:
            return _refusal(Code.INSUFFICIENT_RESOURCE, kind=kind)
    return None


def max_replicas(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require the node to have fewer than `max_replicas_per_node` tasks of the service."""
    if request.max_replicas and replicas_on_node >= request.max_replicas:
        return _refusal(Code.MAX_REPLICAS, limit=request.max_replicas)
    return None


def ports(request: Request, node: Node, load: Load, replicas_on_node: int) -> Reason | None:
    """Require the task's host-mode ports to be unused by other tasks on the node."""
    if not request.ports:
        return None
    taken = {(port, protocol) for (port, protocol, _), count in load.ports.items() if count > 0}
    for port, protocol, address in request.ports:
        if (port, protocol) in taken and (
            not address or load.ports[port, protocol, ""] > 0 or load.ports[port, protocol, address] > 0
        ):
            return _refusal(Code.HOST_PORT_IN_USE, port=f"{port}/{protocol}")
    return None


DYNAMIC: tuple[Callable[[Request, Node, Load, int], Reason | None], ...] = (
    volumes,
    node_paths,
    shared_namespaces,
    resources,
    max_replicas,
    ports,
)
"""The filters that depend on a node's current load. Each gets that load and the number of the service's own tasks on
the node."""


def dynamic_reason(request: Request, node: Node, usage: Usage) -> Reason | None:
    """Return the reason from the first dynamic filter that rejects the node, or None."""
    load, replicas_on_node = usage.load(node.id), usage.service_counts(request.service_id).get(node.id, 0)
    for check in DYNAMIC:
        if found := check(request, node, load, replicas_on_node):
            return found
    return None


def reason_against(request: Request, node: Node, usage: Usage) -> Reason | None:
    """Return why the node cannot run one more task of this request, or None."""
    return static_reason(request.static, node) or dynamic_reason(request, node, usage)


# ------------------------------------------------------------------------------------- generic resources


def free_generic(node: Node, load: Load, kind: str) -> int:
    """Return how many units of a generic resource are unclaimed on the node."""
    offered = [r for r in node.description.resources.generic if r.kind == kind]
    names = [r.string_value for r in offered if r.string_value]
    if names:
        return sum(1 for name in names if load.named[kind, name] <= 0)
    return sum(r.value for r in offered) - load.discrete[kind]


def claim_generic(node: Node, load: Load, wanted: tuple[tuple[str, int], ...]) -> tuple[GenericResource, ...]:
    """Choose which of the node's generic resources a task gets. `wanted` has (kind, count) pairs.

    If the node names the units of a kind, such as GPUs by UUID, the task gets the first free names. Otherwise it just
    gets the count.
    """
    claimed: list[GenericResource] = []
    for kind, count in wanted:
        names = [
            r.string_value for r in node.description.resources.generic if r.kind == kind and r.string_value
        ]
        if names:
            free = [name for name in names if load.named[kind, name] <= 0]
            claimed.extend(GenericResource(kind=kind, string_value=name) for name in free[:count])
        else:
            claimed.append(GenericResource(kind=kind, value=count))
    return tuple(claimed)


def node_reason(placements: Iterable[Placement], node: Node | None) -> Reason | None:
    """Return why tasks with these placements cannot all be placed on the node, judging only by the node's record."""
    if node is None:
        return _refusal(Code.NODE_GONE)
    statics = (Static(parse_all(p.constraints), platforms=required_platforms(p)) for p in placements)
    refusals = (constraints(static, node) or platform(static, node) for static in statics)
    return ready(Static(()), node) or next(filter(None, refusals), None)
