"""Computes each network's members (the tasks attached to it) and their DNS names, and the targets of published ports.

A service's task starts to get traffic when it reaches the state RUNNING, which its agent reports only once it is
ready. It stops getting traffic when it is told to stop or its node is down. It is removed from DNS and from
every VIP before it gets its stop signal. A starting task may be a fallback for a service without a healthy task."""

from collections.abc import Iterable
from typing import NamedTuple

from manager.core.state import View
from pyswarm.docker.gotemplate.executor import Allowance, Template
from pyswarm.docker.labels import project_of
from pyswarm.docker.replica_names import numbered_name
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import (
    DEPENDS_ON_HEALTH,
    HAS_COMPOSE_NAMES,
    OWNS_SERVICE_NAME,
    REACHABLE_WHILE_STARTING,
    RESOLVES_TO_CONTAINERS,
)
from pyswarm.objects import (
    IngressTarget,
    Member,
    Network,
    NetworkAttachment,
    Node,
    NodeState,
    Service,
    ServiceEntry,
    Task,
    TaskState,
)
from pyswarm.rules.containers.templating import task_context
from pyswarm.rules.tasks import readiness, startup
from pyswarm.rules.tasks.closure import closed_group
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.tasks.states import holds_resources, running, wanted


def healthy(task: Task) -> bool:
    """Return whether the task may receive load-balanced connections."""
    if not DEPENDS_ON_HEALTH.holds(task) and not task.proxied:  # a domain's visitors always wait for health
        return wanted(task) and holds_resources(task) and bool(task.status.started_at or running(task))
    return (
        task.status.state == TaskState.RUNNING
        and task.desired_state <= TaskState.COMPLETE
        and (task.status.health != "unhealthy" or startup.runs_with_slow_checks(task))
    )


def _without_prefix(cidr: str) -> str:
    return cidr.partition("/")[0]


def _by_family(cidrs: Iterable[str]) -> tuple[str, str]:
    """Return a pair of addresses from `cidrs`, without prefix lengths: (IPv4, IPv6) if there are both kinds.

    If there is only one kind, the pair is (address, ""). If there are no addresses, it is ("", "").
    """
    found = sorted(map(_without_prefix, cidrs), key=lambda address: ":" in address)
    ipv6 = next((address for address in found[1:] if ":" in address), "")
    return (found[0], ipv6 if ":" not in found[0] else "") if found else ("", "")


def member_of(view: View, task: Task, network_id: str) -> Member | None:
    """Return the task's entry in the network's table of members (addresses and DNS names), or None if the task is not a
    member."""
    if not holds_resources(task):
        return None
    attachment = next((a for a in task.networks if a.network_id == network_id), None)
    node = view.get(Node, task.node_id)
    if attachment is None or not attachment.addresses or node is None:
        return None
    network = view.get(Network, network_id)
    address, address6 = _by_family(attachment.addresses)
    down = node.status.state == NodeState.DOWN
    ingress = network is not None and network.spec.ingress
    return Member(
        task_id=task.id,
        service_id=task.service_id,
        node_id=task.node_id,
        node_addr=node.node_addr,
        address=address,
        address6=address6,
        mac_address=attachment.mac_address,
        healthy=healthy(task) and not down,
        starting=wanted(task) and task.status.state < TaskState.RUNNING and not down,
        names=() if ingress else _member_names(view, task, node, attachment),
        lost=down and not node.status.answers,
        stack="" if task.service_id else project_of(task),
        fallback=_is_fallback(task) and not down and not ingress,
        awaits_ports=readiness.awaits_ports(task) and not down and not ingress,
        closed_group=closed_group(task),
    )


def _is_fallback(task: Task) -> bool:
    if readiness.awaits_ports(task):
        return True
    return REACHABLE_WHILE_STARTING.holds(task) and (startup.starting(task) or startup.runs_unhealthy(task))


def _member_names(view: View, task: Task, node: Node, attachment: NetworkAttachment) -> tuple[str, ...]:
    """Return the DNS names that resolve to this individual task, rather than to its whole service.

    They are the task's name, `SERVICE.N` for replica number N, the container's host name, and the task's short id. A
    task that has no service also gets its network aliases.
    """
    names: dict[str, None] = {}
    if task.service_name:
        names[task.name] = None
        if task.slot:
            names[f"{task.service_name}.{task.slot}"] = None
        if task.slot and HAS_COMPOSE_NAMES.holds(task):
            names[numbered_name(task.service_labels, task.service_name, task.slot)] = None
    if hostname := _hostname(task, node):
        names[hostname] = None
    names[task.short_id] = None
    if not task.service_id:
        names.update(dict.fromkeys(attachment.aliases))
        return tuple(names)
    service_names = {task.service_name, *attachment.aliases}
    service = view.get(Service, task.service_id) if task.slot == 1 else None
    if service is not None and (alias := name_ownership(service).first_replica_alias):
        names[alias] = None
        service_names.discard(alias)
    return tuple(name for name in names if name not in service_names)


def _hostname(task: Task, node: Node) -> str:
    """Return the container's host name with its template expanded, or "" if that fails. The agent reports the error."""
    text = task.spec.container.hostname or task.default_hostname
    if "{{" not in text:
        return text
    try:
        return Template(text).execute(task_context(task, node), Allowance())
    except Invalid:
        return ""


def service_entries(view: View, network: Network) -> tuple[ServiceEntry, ...]:
    """Return a `ServiceEntry`, with the virtual IP and DNS names, for each service on the network, sorted by name."""
    services = {service.id: service for service in view.services_on_network(network.id)}
    if network.spec.ingress:
        services.update((s.id, s) for s in view.services() if _vips_on(s, network.id)[0])
    entries = [entry for s in services.values() if (entry := _service_entry(s, network)) is not None]
    return tuple(sorted(entries, key=lambda entry: (entry.name, entry.service_id)))


def _vips_on(service: Service, network_id: str) -> tuple[str, str]:
    vips = service.endpoint.virtual_ips if service.endpoint is not None else ()
    return _by_family(vip.addr for vip in vips if vip.network_id == network_id)


class NameOwnership(NamedTuple):
    """The part of a service's `ServiceEntry` that depends on neither its endpoint nor its networks."""

    single_replica: bool = False
    hostname: str = ""
    first_replica_alias: str = ""
    """`PROJECT-SERVICE-1` while there are several replicas. Otherwise that alias has the service's stable address."""
    resolves_to_tasks: bool = False


def name_ownership(service: Service) -> NameOwnership:
    spec = service.spec
    several = HAS_COMPOSE_NAMES.holds(spec) and spec.mode.kind == "replicated" and service.replicas > 1
    alias = numbered_name(spec.labels, spec.name, 1) if several else ""
    if not OWNS_SERVICE_NAME.holds(spec) or spec.mode.kind != "replicated" or spec.mode.replicas > 1:
        return NameOwnership(first_replica_alias=alias, resolves_to_tasks=RESOLVES_TO_CONTAINERS.holds(spec))
    hostname = spec.task.container.hostname
    return NameOwnership(
        single_replica=True, hostname="" if "{{" in hostname else hostname, first_replica_alias=alias
    )


def _service_entry(service: Service, network: Network) -> ServiceEntry | None:
    endpoint = service.endpoint
    if endpoint is None:
        return None
    vip, vip6 = _vips_on(service, network.id)
    mode = endpoint.spec.mode
    if mode == "vip" and not vip:
        return None
    names: dict[str, None] = {} if network.spec.ingress else {service.spec.name: None}
    static: list[str] = []
    for attachment in service.spec.task.networks:
        if attachment.target == network.id:
            names.update(dict.fromkeys(attachment.aliases))
            static += map(_without_prefix, attachment.addresses)
    single, hostname, replica_alias, to_tasks = name_ownership(service) if names else NameOwnership()
    names.pop(replica_alias, None)
    # A static address replaces its family's virtual IP.
    candidates = filter(None, (*reversed(static), vip, vip6))
    stable = tuple(filter(None, _by_family(candidates))) if single and vip else ()
    return ServiceEntry(
        service_id=service.id,
        name=service.spec.name,
        mode=mode,
        vip=vip,
        vip6=vip6,
        names=tuple(names),
        stack=stack_of(service),
        preview_of=service.preview_of,
        resolves_to_self=single,
        replica_addresses=stable,
        replica_hostname=hostname if stable else "",
        resolves_to_tasks=to_tasks,
    )


def serves_ingress(view: View, node: Node | None) -> bool:
    """Return whether the node accepts connections on ingress ports, and so runs the proxy for domains."""
    return node is not None and node_matches(view.settings.ingress_node_selector, node)


def ingress_network(view: View) -> Network | None:
    """Return the network that carries the routing mesh."""
    found = [network for network in view.networks() if network.spec.ingress and network.pools]
    return min(found, key=lambda network: (network.meta.created_at, network.id), default=None)


def ingress_target(view: View, task: Task, network_id: str) -> IngressTarget | None:
    """Return the task as a target of its service's ingress ports, or None if it may not get connections."""
    member = member_of(view, task, network_id)
    if member is None or not member.healthy or view.unscrubbed_volumes(stack_of(task)):
        return None
    return IngressTarget(
        address=member.address,
        node_addr=member.node_addr,
        mac_address=member.mac_address,
        node_id=member.node_id,
    )


def node_addresses(view: View) -> tuple[str, ...]:
    """Return the VXLAN endpoints of all nodes, since any node may accept an ingress connection."""
    return tuple(sorted({node.node_addr for node in view.nodes() if node.data_path_addr}))
