"""The allocator gives networks their subnets, services their virtual IPs and ports, and new tasks their addresses.

A task gets a static IP address if its spec requests one (`ipv4_address`, `ipv6_address`). A task that cannot be
allocated stays NEW, with the reason in `status.err`. The reconciler has three kinds of work key:

- `("network", id)`: allocate a network or delete a removed one, and retry the services and tasks that wait for it.
- `("service", id)`: allocate a service's virtual IPs and ports, and then its NEW tasks, which become PENDING.
- `("ports", "")`: retry the services that wait for a port."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from manager.core.state import Changed, Key, Plan, View
from manager.networks.allocator.addresses import Range, mac_of, to_int
from manager.networks.allocator.ledger import (
    Ledger,
    Owner,
    claims_of,
    holds_addresses,
    is_new,
    ranges_of,
)
from manager.networks.allocator.ports import (
    FIRST_AUTOMATIC_PORT,
    LAST_AUTOMATIC_PORT,
    allocated_for,
    needs_ingress,
    on_different_addresses,
    publishes,
    still_wanted,
)
from manager.networks.allocator.subnets import SubnetAllocator, connected_subnets, has_addresses, has_vips
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.mentions import mention, mention_stack
from pyswarm.identity.workloads import CHANGES_IN_PLACE
from pyswarm.objects import (
    Cluster,
    Endpoint,
    Network,
    NetworkAttachment,
    Node,
    Service,
    Task,
    TaskState,
    VirtualIP,
)
from pyswarm.rules.tasks.states import awaits_addresses_of, live, lost
from pyswarm.specs import EndpointSpec, NetworkAttachmentSpec, PortConfig, TaskSpec, ports_of_slot
from pyswarm.status import reasons
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase

PENDING_MESSAGE = "pending task scheduling"
PORTS: Key = ("ports", "")


class _AllocationBlocked(Exception):
    """Raised when an address or port cannot be allocated yet. The message becomes a task's `status.err`."""


@dataclass(slots=True)
class _Round:
    """The working state of one `Allocator.plan` call: the cluster state, overlaid with the allocations made so far."""

    view: View
    now: float
    plan: Plan = field(default_factory=Plan)
    networks: dict[str, Network] = field(default_factory=dict[str, Network])
    services: dict[str, Service] = field(default_factory=dict[str, Service])
    ranges: dict[str, list[Range]] = field(default_factory=dict[str, list[Range]])
    full: dict[str, str] = field(default_factory=dict[str, str])
    """By network id, for each network that ran out of addresses: the error to give to the other tasks that need one."""
    reasons: dict[str, str] = field(default_factory=dict[str, str])
    """For each network that could not get a subnet, the reason why."""
    ingress_id: str | None = None
    requested: dict[str, set[int]] = field(default_factory=dict[str, set[int]])

    def network(self, target: str) -> Network | None:
        """Return the network whose id or name is `target`, or None.

        Specs normally have network ids. Only a spec that did not go through the control API can still have a name.
        """
        found = self.networks.get(target) or self.view.get(Network, target)
        if found is None and (named := self.view.by_name(Network, target)) is not None:
            found = self.networks.get(named.id, named)
        return found

    def service(self, id: str) -> Service | None:
        return self.services.get(id) or self.view.get(Service, id)

    def ranges_of(self, network: Network) -> list[Range]:
        known = self.ranges.get(network.id)
        if known is None:
            known = self.ranges[network.id] = ranges_of(network)
        return known

    def requested_on(self, network: Network) -> set[int]:
        """Return the static addresses that services request on the network, whether or not their tasks exist yet."""
        if network.id not in self.requested:
            numbers = self.requested[network.id] = set[int]()
            for service in self.view.services_on_network(network.id):
                for request in service.spec.task.networks:
                    if request.addresses and request.target == network.id:
                        with suppress(ValueError):  # reported when the task is allocated
                            numbers.update(map(to_int, request.addresses))
        return self.requested[network.id]

    def ingress(self) -> Network | None:
        """Return the ingress network, or the oldest one if there are two by mistake."""
        if self.ingress_id is None:
            found = [n for n in self.view.networks() if n.spec.ingress and not n.pending_delete]
            self.ingress_id = _oldest_first(found)[0].id if found else ""
        return self.network(self.ingress_id) if self.ingress_id else None


class Allocator:
    """The reconciler that allocates subnets, addresses and ports. `exclude` lists the hosts' own subnets, which are
    never chosen."""

    def __init__(self, exclude: Sequence[str] = ()) -> None:
        self.ledger = Ledger()
        self._subnets = SubnetAllocator(exclude)
        self._blocked: dict[str, None] = {}
        """The ids of the services whose virtual IPs or ports could not be allocated, to be retried. An outdated entry
        only causes a needless retry."""

    # -------------------------------------------------------------------------------------- keys to reconcile

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Task):
            self.ledger.note("task", obj.id)
            return self._keys_of_task(change, view)
        if isinstance(obj, Service):
            self.ledger.note("service", obj.id)
            return self._keys_of_service(change, view)
        if isinstance(obj, Network):
            self.ledger.note("network", obj.id)
            return self._keys_of_network(change, view)
        if isinstance(obj, Node):
            return [("network", n.id) for n in view.networks() if n.pending_delete] if lost(obj) else ()
        if isinstance(obj, Cluster):
            return [("network", n.id) for n in view.networks() if _unallocated(n)]
        return ()

    def _keys_of_task(self, change: Changed, view: View) -> list[Key]:
        before, after = change.of(Task)
        keys: list[Key] = []
        if after is not None and is_new(after) and not (before is not None and is_new(before)):
            keys.append(("service", after.service_id))
        if before is not None and before.networks and holds_addresses(before):
            gone = after is None or not holds_addresses(after) or live(before) != live(after)
            keys.extend(
                self._keys_after_release(view, (a.network_id for a in before.networks)) if gone else ()
            )
        return keys

    def _keys_after_release(self, view: View, network_ids: Iterable[str]) -> list[Key]:
        """Return a reconciler key, `("network", id)`, for each of these networks that must be reconciled again.

        Each of the networks has just had an address released. That matters only if some task or service is waiting for
        an address, or if the network is being removed.
        """
        waited_for = bool(self.ledger.new_services() or self._blocked)
        keys: list[Key] = []
        for id in network_ids:
            network = view.get(Network, id)
            if network is not None and (waited_for or network.pending_delete):
                keys.append(("network", id))
        return keys

    def _keys_of_service(self, change: Changed, view: View) -> list[Key]:
        before, after = change.of(Service)
        keys: list[Key] = []
        if after is not None and not _same_requests(before, after):
            keys.append(("service", after.id))
        if after is None:
            self._blocked.pop(change.obj.id, None)
        if before is not None:
            kept = claims_of(after)
            old_claims = claims_of(before)
            if old_claims.ports not in ((), kept.ports) and not set(kept.ports).issuperset(old_claims.ports):
                keys.append(PORTS)
            networks = dict.fromkeys(id for id, _ in old_claims.addresses if (id, _) not in kept.addresses)
            networks.update(dict.fromkeys(n.target for n in before.spec.task.networks))
            keys.extend(self._keys_after_release(view, networks))
        return keys

    def _keys_of_network(self, change: Changed, view: View) -> list[Key]:
        before, after = change.of(Network)
        if after is not None:
            same = before is not None and (
                before.spec == after.spec
                and before.pools == after.pools
                and before.pending_delete == after.pending_delete
            )
            return [] if same else [("network", after.id)]
        return [("network", n.id) for n in view.networks() if _unallocated(n)]

    def everything(self, view: View) -> Iterable[Key]:
        self.ledger.rebuild(view)
        self._subnets.forget()
        keys: list[Key] = [("network", network.id) for network in view.networks()]
        keys.extend(("service", service.id) for service in view.services())
        known = {id for kind, id in keys if kind == "service"}
        keys.extend(("service", id) for id in self.ledger.new_services() if id not in known)
        return keys

    # --------------------------------------------------------------------------------------------- deciding

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        self.ledger.sync(view)
        work = _Round(view, now)
        services = {id: None for kind, id in keys if kind == "service"}
        if PORTS in keys:
            services.update(self._blocked)
        networks = [n for kind, id in keys if kind == "network" and (n := view.get(Network, id)) is not None]
        for network in _oldest_first(networks):
            self._plan_network(work, network)
        if networks:
            self._add_waiting(work, networks, services)
        self._plan_services(work, services)
        return work.plan

    def _plan_network(self, work: _Round, network: Network) -> None:
        if network.pending_delete:
            if not _in_use(work.view, network):
                work.plan.delete(network)
        elif _unallocated(network):
            try:
                self._allocate_network(work, network)
            except (Conflict, Invalid) as error:
                work.reasons[network.id] = str(error)

    def _allocate_network(self, work: _Round, network: Network) -> None:
        cluster = work.view.cluster
        pools = network.pools
        if not pools:
            pools = self._subnets.pools(
                [work.networks.get(other.id, other) for other in work.view.networks()],
                network,
                cluster.id if cluster is not None else "",
                work.view.settings,
                connected_subnets(work.view),
            )
        vni = network.vni or self._subnets.vni(self.ledger.vnis)
        allocated = replace(network, pools=pools, vni=vni)
        work.networks[network.id] = allocated
        work.plan.put(allocated)
        self.ledger.assume("network", allocated)

    def _add_waiting(self, work: _Round, networks: Iterable[Network], services: dict[str, None]) -> None:
        """Add the services whose allocation should be retried to `services`, an ordered set of ids.

        All new or blocked services are added. For each of `networks` that has just been allocated, the services that
        use it are added too.
        """
        for id in dict.fromkeys((*self._blocked, *self.ledger.new_services())):
            services[id] = None
        allocated = [network for network in networks if network.id in work.networks]
        for network in allocated:
            services.update((service.id, None) for service in work.view.services_on_network(network.id))
        if any(network.spec.ingress for network in allocated):
            services.update((s.id, None) for s in work.view.services() if needs_ingress(s.spec))

    def _plan_services(self, work: _Round, service_ids: Iterable[str]) -> None:
        services = _oldest_first([s for id in service_ids if (s := work.service(id)) is not None])
        for service in services:
            self._release(work, service)
        reasons = {service.id: self._plan_service(work, service) for service in services}
        for service_id in service_ids:
            self._plan_tasks(work, service_id, reasons.get(service_id, ""))
        for service in services:
            if CHANGES_IN_PLACE.holds(service.spec):
                self._reconnect_standalone(work, service)

    # --------------------------------------------------------------------------------------------- services

    def _release(self, work: _Round, service: Service) -> None:
        """Release the ports and virtual IPs that the service's spec no longer requests. The allocator releases before
        it allocates anything, so that one service can take over another's port in the same transaction."""
        endpoint = service.endpoint
        if endpoint is None:
            self._blocked.pop(service.id, None)
            return
        wanted = {network.id: network for network in self._vip_networks(work, service)}
        kept = replace(
            endpoint,
            ports=() if service.pending_delete else still_wanted(service.spec.endpoint, endpoint),
            virtual_ips=tuple(
                vip
                for vip in endpoint.virtual_ips
                if service.pending_delete or _vip_is_valid(work, vip, wanted.get(vip.network_id))
            ),
        )
        if kept != endpoint:
            work.services[service.id] = replace(service, endpoint=kept)
            self.ledger.assume("service", work.services[service.id])

    def _plan_service(self, work: _Round, stored: Service) -> str:
        """Allocate the service's endpoint. Returns the reason if that fails, otherwise ""."""
        service = work.services.get(stored.id, stored)
        reason = ""
        if not service.pending_delete:
            try:
                endpoint = self._allocate_endpoint(work, service)
            except _AllocationBlocked as error:
                reason = str(error)
                self.ledger.release(("service", service.id))
            else:
                service = replace(service, endpoint=endpoint)
                work.services[service.id] = service
                self.ledger.assume("service", service)
        if reason:
            self._blocked[service.id] = None
        else:
            self._blocked.pop(service.id, None)
        if service.endpoint != stored.endpoint:
            work.plan.put(service)
        else:
            work.services.pop(service.id, None)
        return reason

    def _vip_networks(self, work: _Round, service: Service) -> list[Network]:
        """Return the networks on which the service needs a virtual IP."""
        spec = service.spec
        if spec.endpoint.mode != "vip" or _no_networks(spec.task):
            return []
        networks = [work.network(request.target) for request in spec.task.networks]
        if publishes(spec.endpoint.ports):
            networks.append(work.ingress())
        found = {n.id: n for n in networks if n is not None and has_vips(n.spec)}
        return list(found.values())

    def _allocate_endpoint(self, work: _Round, service: Service) -> Endpoint:
        spec = service.spec
        if needs_ingress(spec) and work.ingress() is None:
            raise _AllocationBlocked(
                f"there is no ingress network for the {'domains' if spec.domains else 'published ports'}: "
                "create one with `pyswarm network create --ingress ingress`"
            )
        endpoint = service.endpoint if service.endpoint is not None else Endpoint()
        ports = self._allocate_ports(work, service, endpoint)
        vips: list[VirtualIP] = []
        for network in self._vip_networks(work, service):
            existing = [vip for vip in endpoint.virtual_ips if vip.network_id == network.id]
            vips += existing or self._allocate_vips(work, service, network)
        return Endpoint(spec=spec.endpoint, ports=ports, virtual_ips=tuple(vips))

    def _allocate_vips(self, work: _Round, service: Service, network: Network) -> list[VirtualIP]:
        """Allocate one virtual IP for each address family of the network."""
        addresses, _ = self._reserve_addresses(work, network, (), ("service", service.id))
        return [VirtualIP(network_id=network.id, addr=address) for address in addresses]

    def _allocate_ports(self, work: _Round, service: Service, endpoint: Endpoint) -> tuple[PortConfig, ...]:
        ports: list[PortConfig] = []
        published: dict[tuple[int, str], list[PortConfig]] = {}
        kept = list(endpoint.ports)
        for wanted in service.spec.endpoint.ports:
            port = _pop_kept(kept, wanted) if not wanted.published_port else None
            if port is None:
                port = self._allocate_port(wanted, ports, kept)
            same_number = published.setdefault((port.published_port, port.protocol), [])
            self._check_port(work, service, port, same_number)
            same_number.append(port)
            ports.append(port)
        # Tasks get these ports, and a long list that is shared with the spec is encoded only once.
        return service.spec.endpoint.ports if tuple(ports) == service.spec.endpoint.ports else tuple(ports)

    def _allocate_port(
        self, wanted: PortConfig, given: Sequence[PortConfig], kept: Sequence[PortConfig]
    ) -> PortConfig:
        if wanted.published_port or wanted.publish_mode == "host":
            return wanted
        taken = [p.published_port for p in (*given, *kept) if p.protocol == wanted.protocol]
        number = self.ledger.free_port(wanted.protocol, taken)
        if number is None:
            raise _AllocationBlocked(
                f"every {wanted.protocol} port from {FIRST_AUTOMATIC_PORT} to {LAST_AUTOMATIC_PORT} is "
                f"published: specify a published port for target {wanted.target_port}"
            )
        return replace(wanted, published_port=number)

    def _check_port(
        self, work: _Round, service: Service, port: PortConfig, same_number: Sequence[PortConfig]
    ) -> None:
        """Check a port for conflicts. `same_number` are the service's other ports with the same number and protocol."""
        if not port.published_port:
            return
        holder = self.ledger.port_holder(port, exclude=service.id)
        if holder is None and not same_number:
            return
        port_name = f"{port.published_port}/{port.protocol}"
        if holder is not None:
            other = work.service(holder)
            name = mention(other) if other is not None else mention_stack("", holder)
            raise _AllocationBlocked(phrase("port {} is already published by service {}", port_name, name))
        if not all(on_different_addresses(other_port, port) for other_port in same_number):
            raise _AllocationBlocked(
                f"service {service.spec.name} publishes port {port_name} twice: remove one of the two entries"
            )

    # ------------------------------------------------------------------------------------------------ tasks

    def _plan_tasks(self, work: _Round, service_id: str, reason: str) -> None:
        service = work.service(service_id) if service_id else None
        if service_id and (service is None or service.pending_delete):
            return
        tasks = [work.view.get(Task, id) for id in self.ledger.new_tasks(service_id)]
        for task in sorted((t for t in tasks if t is not None), key=lambda t: (t.slot, t.id)):
            if not reason and _awaits_previous_addresses(work.view, task):
                continue
            try:
                if reason:
                    raise _AllocationBlocked(reason)
                allocated = self._allocate_task(work, task, service)
            except _AllocationBlocked as error:
                self.ledger.release(("task", task.id))
                why = reasons.reason(Code.ALLOCATION_FAILED, detail=phrase("{}", error))
                if not reasons.same(reasons.task_error(task.status), why):
                    status = reasons.with_error(replace(task.status, timestamp=work.now), why, work.now)
                    work.plan.put(replace(task, status=status))
            else:
                work.plan.put(allocated)
                self.ledger.assume("task", allocated)

    def _reconnect_standalone(self, work: _Round, service: Service) -> None:
        """Allocate addresses for a running standalone container (`docker run`) on the networks that it was newly
        connected to. If an address cannot be allocated, the container's task is left unchanged. The client that
        requested the connection then gets the error."""
        requests = () if _no_networks(service.spec.task) else service.spec.task.networks
        for task in work.view.tasks_of_service(service.id):
            if not CHANGES_IN_PLACE.holds(task) or is_new(task) or not holds_addresses(task):
                continue
            if task.desired_state > TaskState.RUNNING:
                continue
            wanted = {request.target: request for request in requests}
            kept = [each for each in task.networks if each.network_id in wanted]
            attached = {each.network_id for each in kept}
            if len(kept) == len(task.networks) and attached == set(wanted):
                continue
            try:
                new = self._attach_all(
                    work, task, [request for request in requests if request.target not in attached]
                )
            except _AllocationBlocked:
                self.ledger.assume("task", task)
                continue
            container = replace(task.spec.container, links=service.spec.task.container.links)
            spec = replace(task.spec, networks=service.spec.task.networks, container=container)
            moved = replace(task, networks=(*kept, *new), spec=spec)
            work.plan.put(moved)
            self.ledger.assume("task", moved)

    def _allocate_task(self, work: _Round, task: Task, service: Service | None) -> Task:
        endpoint = task.endpoint
        if service is not None and service.endpoint is not None:
            ports = ports_of_slot(service.endpoint.ports, task.slot)
            endpoint = EndpointSpec(mode=service.endpoint.spec.mode, ports=ports)
        requests = [] if _no_networks(task.spec) else list(task.spec.networks)
        ingress = work.ingress() if task.proxied or publishes(endpoint.ports) else None
        if ingress is not None and not _no_networks(task.spec):
            requests.append(NetworkAttachmentSpec(target=ingress.id))
        status = replace(
            task.status,
            state=TaskState.PENDING,
            timestamp=work.now,
            message=PENDING_MESSAGE,
            err="",
            reason=None,
        )
        return replace(
            task, networks=self._attach_all(work, task, requests), endpoint=endpoint, status=status
        )

    def _attach_all(
        self, work: _Round, task: Task, requests: Iterable[NetworkAttachmentSpec]
    ) -> tuple[NetworkAttachment, ...]:
        attachments: dict[str, NetworkAttachment] = {}
        service = work.view.get(Service, task.service_id)
        # A fixed MAC address must be unique, so only a service's first or only task gets it
        gets_fixed_mac = task.slot <= 1 or (service is not None and service.replicas == 1)
        for request in requests:
            network = work.network(request.target)
            if network is None:
                raise _AllocationBlocked(f"network {request.target} does not exist")
            if not has_addresses(network.spec) or network.id in attachments:
                continue
            addresses, first = self._reserve_addresses(
                work, network, request.addresses, ("task", task.id), task.previous_addresses
            )
            requested_mac = request.mac_address.replace("-", ":").lower() if gets_fixed_mac else ""
            if requested_mac and task.rollout in ("replacing", "failed"):
                _check_mac_free(work.view, task, network, requested_mac)
            attachments[network.id] = NetworkAttachment(
                network_id=network.id,
                addresses=tuple(addresses),
                aliases=request.aliases,
                mac_address=requested_mac or mac_of(first),
            )
        return tuple(attachments.values())

    def _reserve_addresses(
        self, work: _Round, network: Network, fixed: Sequence[str], owner: Owner, previous: Sequence[str] = ()
    ) -> tuple[list[str], int]:
        """Reserve an address in each of the network's pools for `owner` (a task or service). `fixed` are the static
        addresses that the user requested, and `previous` ones are preferred. Returns all reserved addresses in CIDR
        notation, and also the first address as an integer."""
        name = network.spec.name or network.id
        if _unallocated(network) and network.id not in work.reasons:
            self._plan_network(work, network)
            network = work.networks.get(network.id, network)
        if not network.pools:
            reason = work.reasons.get(network.id) or "the network is being removed"
            raise _AllocationBlocked(phrase("network {} has no subnet: {}", name, reason))
        if network.id in work.full and not fixed:
            raise _AllocationBlocked(work.full[network.id])
        ranges = work.ranges_of(network)
        requested = _fixed_addresses(ranges, fixed, name)
        taken: list[int] = []
        for position, pool in enumerate(ranges):
            address = requested.get(position)
            if address is not None:
                self._check_free(work, network, pool, address)
            else:
                address = self._choose_address(work, network, pool, previous)
            self.ledger.hold(network.id, address, owner)
            taken.append(address)
        return [pool.cidr(address) for pool, address in zip(ranges, taken, strict=True)], taken[0]

    def _choose_address(self, work: _Round, network: Network, pool: Range, previous: Sequence[str]) -> int:
        static = work.requested_on(network)
        for number in map(to_int, previous):
            is_dynamic = pool.dynamic_first <= number <= pool.dynamic_last and number not in pool.reserved
            if is_dynamic and number not in static and self.ledger.owner(network.id, number) is None:
                return number
        address = self.ledger.free_address(network.id, pool, static)
        if address is None:
            work.full[network.id] = (
                f"network {network.spec.name or network.id} is full: no free address in {pool.subnet}; "
                "remove tasks from it or use a network with a larger subnet"
            )
            raise _AllocationBlocked(work.full[network.id])
        return address

    def _check_free(self, work: _Round, network: Network, pool: Range, number: int) -> None:
        name = network.spec.name or network.id
        text = pool.cidr(number).partition("/")[0]
        if number in pool.reserved:
            raise _AllocationBlocked(f"address {text} of network {name} is reserved: choose another address")
        owner = self.ledger.owner(network.id, number)
        if owner is None:
            return
        kind, id = owner
        obj = work.view.get(kind, id)
        label = obj.name if isinstance(obj, Task) else obj.spec.name if isinstance(obj, Service) else id
        holder = mention(obj, label) if obj is not None else mention_stack("", label)
        raise _AllocationBlocked(
            phrase("address {} of network {} is in use by {} {}", text, name, kind, holder)
        )


def _awaits_previous_addresses(view: View, task: Task) -> bool:
    """Return whether a predecessor still has addresses that the task should take over."""
    return bool(task.previous_addresses) and any(
        awaits_addresses_of(task, old)
        for old in view.tasks_of_slot(task)
        if holds_addresses(old) and not lost(view.node(old.node_id))
    )


def _check_mac_free(view: View, successor: Task, network: Network, mac: str) -> None:
    """Raise _AllocationBlocked if the new task `successor` cannot have the fixed MAC address `mac` yet.

    That is the case during an update, while the task that it replaces still uses that address on `network`.
    """
    for old in filter(live, view.tasks_of_slot(successor)):
        if any((each.network_id, each.mac_address) == (network.id, mac) for each in old.networks):
            raise _AllocationBlocked(
                f"MAC address {mac} on network {network.spec.name} is in use by task {old.name}"
            )


def _oldest_first[Aged: (Network, Service)](objects: Sequence[Aged]) -> list[Aged]:
    return sorted(objects, key=lambda obj: (obj.meta.created_at, obj.id))


def _unallocated(network: Network) -> bool:
    return not network.pending_delete and has_addresses(network.spec) and not (network.pools and network.vni)


def _no_networks(spec: TaskSpec) -> bool:
    return spec.container.network_mode in ("host", "none")


def _same_requests(before: Service | None, after: Service) -> bool:
    """Return whether all service fields that the allocator reads are unchanged."""
    return (
        before is not None
        and before.spec.endpoint == after.spec.endpoint
        and before.spec.task.networks == after.spec.task.networks
        and before.spec.task.container.network_mode == after.spec.task.container.network_mode
        and before.endpoint == after.endpoint
        and before.pending_delete == after.pending_delete
    )


def _pop_kept(kept: list[PortConfig], request: PortConfig) -> PortConfig | None:
    for port in kept:
        if allocated_for(port, request):
            kept.remove(port)
            return port
    return None


def _vip_is_valid(work: _Round, vip: VirtualIP, network: Network | None) -> bool:
    if network is None:
        return False
    number = to_int(vip.addr)
    return any(pool.contains(number) and number not in pool.reserved for pool in work.ranges_of(network))


def _in_use(view: View, network: Network) -> bool:
    """Return whether the network is still in use, and so cannot be removed.

    It is in use if a service refers to it, or if an attached task may still have a container. A task on a node that is
    down does not count once it has been told to stop, because the node will stop it on returning.
    """
    if view.services_on_network(network.id):
        return True
    return any(
        holds_addresses(task) and (live(task) or not lost(view.node(task.node_id)))
        for task in view.tasks_of_network(network.id)
    )


def _fixed_addresses(ranges: Sequence[Range], fixed: Sequence[str], name: str) -> dict[int, int]:
    """Return the static IP addresses that the user requested (`fixed`), each under the index of the pool in `ranges`
    that contains it."""
    requested: dict[int, int] = {}
    for text in fixed:
        try:
            number = to_int(text)
        except ValueError:
            raise _AllocationBlocked(f"invalid IP address {text!r} requested on network {name}") from None
        position = next((i for i, pool in enumerate(ranges) if pool.contains(number)), None)
        if position is None:
            subnets = ", ".join(pool.subnet for pool in ranges)
            raise _AllocationBlocked(
                f"the requested address {text} is outside the subnets of network {name} ({subnets}): choose "
                "an address in one of them"
            )
        requested[position] = number
    return requested
