"""An incremental cache of which object owns each address, port and VXLAN network identifier.

Allocations have no records of their own: an address is in use because a task or service in the store has it. `note`
marks an object as changed, and `sync` reads the marked objects from the cluster state. The cache therefore stays
correct even if a transaction was rolled back, or changes were reported twice or out of order."""

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass

from manager.core.state import View
from manager.networks.allocator.addresses import Range, ipam_of, range_of, to_int
from manager.networks.allocator.ports import FIRST_AUTOMATIC_PORT, LAST_AUTOMATIC_PORT, conflicts
from pyswarm.objects import Kind, Network, Object, Service, Task, TaskState, alive
from pyswarm.specs import PortConfig

Owner = tuple[Kind, str]
PortKey = tuple[str, int]
"""Identifies a published port as (protocol, port number)."""


@dataclass(frozen=True, slots=True)
class _Claims:
    """The resources that one object owns."""

    addresses: tuple[tuple[str, int], ...] = ()
    """The IP addresses that the object owns, as (network id, address as an integer)."""
    ports: tuple[PortConfig, ...] = ()
    """The service's published ports, except those that have not been assigned a port number yet."""
    vni: int = 0
    pending_service_id: str | None = None
    """The id of the task's service, if the object is a task that is still waiting for its addresses."""


NO_CLAIMS = _Claims()


def is_new(task: Task) -> bool:
    """Return whether the task is waiting for the allocator."""
    return task.status.state == TaskState.NEW and task.desired_state <= TaskState.COMPLETE


def holds_addresses(task: Task) -> bool:
    """Return whether the task still owns its IP addresses. It gives them up when its node reports that it has finished,
    or when it is told to stop before it was assigned to a node."""
    state = task.status.state
    return alive(state) and (state >= TaskState.ASSIGNED or task.desired_state <= TaskState.COMPLETE)


def claims_of(obj: Object | None) -> _Claims:
    """Return the resources that a stored object owns."""
    if isinstance(obj, Task):
        addresses: tuple[tuple[str, int], ...] = ()
        if obj.networks and holds_addresses(obj):
            addresses = tuple((a.network_id, to_int(text)) for a in obj.networks for text in a.addresses)
        return _Claims(addresses, pending_service_id=obj.service_id if is_new(obj) else None)
    if isinstance(obj, Service):
        if obj.endpoint is None:
            return NO_CLAIMS
        return _Claims(
            tuple((vip.network_id, to_int(vip.addr)) for vip in obj.endpoint.virtual_ips),
            tuple(port for port in obj.endpoint.ports if port.published_port),
        )
    if isinstance(obj, Network):
        return _Claims(vni=obj.vni)
    return NO_CLAIMS


class Ledger:
    """A cache of which object owns each IP address, published port and VXLAN id.

    Before reading it, call `sync` with the current cluster state.
    """

    def __init__(self) -> None:
        self._view: View | None = None
        self._dirty: dict[Owner, None] = {}
        self._clear()

    def _clear(self) -> None:
        self._claims: dict[Owner, _Claims] = {}
        self._addresses: dict[str, dict[int, Owner]] = {}
        self._ports: dict[PortKey, dict[str, list[PortConfig]]] = {}
        self._indexed: dict[str, tuple[PortConfig, ...]] = {}
        """The ports that are in the `_ports` index, by service id."""
        self._vnis: dict[int, str] = {}
        self._new: dict[str, dict[str, None]] = {}
        self._held: dict[Owner, list[tuple[str, int]]] = {}
        self._cursors: dict[tuple[str, str], int] = {}
        self._next_port = 0
        self._dirty.clear()

    # ------------------------------------------------------------------------------------ following the view

    def note(self, kind: Kind, id: str) -> None:
        """Mark an object as changed."""
        self._dirty[kind, id] = None

    def rebuild(self, view: View) -> None:
        """Rebuild the cache from the view."""
        self._clear()
        self._view = view
        for network in view.networks():
            self._add(("network", network.id), claims_of(network))
        for service in view.services():
            self._add(("service", service.id), claims_of(service))
        for task in view.tasks():
            self._add(("task", task.id), claims_of(task))

    def sync(self, view: View) -> None:
        """Update the cache for the objects that were marked as changed, reading them from `view`.

        The old entries of all these objects are removed before any new entry is added. An address that moved from one
        object to another therefore ends up with its new owner, whichever of the two is processed first."""
        if self._view is not view:
            self.rebuild(view)
            return
        dirty, self._dirty = self._dirty, {}
        for owner in dirty:
            self._remove(owner)
        for kind, id in dirty:
            self._add((kind, id), claims_of(view.get(kind, id)))
            if kind == "network" and view.get(kind, id) is None and not self._addresses.get(id):
                self._addresses.pop(id, None)
                self._cursors = {key: cursor for key, cursor in self._cursors.items() if key[0] != id}

    def assume(self, kind: Kind, obj: Object) -> None:
        """Record in the cache which addresses, ports and VXLAN ids `obj` owns, although the allocator has not committed
        the object yet. The next `sync` corrects this entry if the cluster state turns out to differ."""
        owner = (kind, obj.id)
        self.release(owner)
        self._remove(owner)
        self._add(owner, claims_of(obj))
        self._dirty[owner] = None

    def _remove(self, owner: Owner) -> None:
        claims = self._claims.pop(owner, None)
        if claims is None:
            return
        for network_id, number in claims.addresses:
            used = self._addresses.get(network_id, {})
            if used.get(number) == owner:
                del used[number]
        if claims.vni and self._vnis.get(claims.vni) == owner[1]:
            del self._vnis[claims.vni]
        if claims.pending_service_id is not None:
            tasks = self._new[claims.pending_service_id]
            del tasks[owner[1]]
            if not tasks:
                del self._new[claims.pending_service_id]

    def _add(self, owner: Owner, claims: _Claims) -> None:
        if owner[0] == "service":
            self._index_ports(owner[1], claims.ports)
        if claims == NO_CLAIMS:
            return
        self._claims[owner] = claims
        for network_id, number in claims.addresses:
            self._addresses.setdefault(network_id, {}).setdefault(number, owner)
        if claims.vni:
            self._vnis.setdefault(claims.vni, owner[1])
        if claims.pending_service_id is not None:
            self._new.setdefault(claims.pending_service_id, {})[owner[1]] = None

    def _index_ports(self, service_id: str, ports: tuple[PortConfig, ...]) -> None:
        """Replace a service's entries in the index of published ports. Returns early if they are unchanged, because a
        service may have thousands of ports and most changes to a service do not touch them."""
        if ports == self._indexed.get(service_id, ()):
            return
        for key in {(port.protocol, port.published_port) for port in self._indexed.pop(service_id, ())}:
            holders = self._ports[key]
            del holders[service_id]
            if not holders:
                del self._ports[key]
        for port in ports:
            key = (port.protocol, port.published_port)
            self._ports.setdefault(key, {}).setdefault(service_id, []).append(port)
        if ports:
            self._indexed[service_id] = ports

    # ----------------------------------------------------------------------------------------------- reading

    @property
    def vnis(self) -> Mapping[int, str]:
        return self._vnis

    def new_services(self) -> list[str]:
        """Return the sorted ids of services with tasks that wait for the allocator ("" for tasks without a service)."""
        return sorted(self._new)

    def new_tasks(self, service_id: str) -> list[str]:
        return list(self._new.get(service_id, ()))

    def owner(self, network_id: str, number: int) -> Owner | None:
        """Return the owner of an address."""
        return self._addresses.get(network_id, {}).get(number)

    def port_holder(self, port: PortConfig, exclude: str) -> str | None:
        """Return a service other than `exclude` whose published port conflicts with this one."""
        holders = self._ports.get((port.protocol, port.published_port))
        if holders is None:
            return None
        for service_id in sorted(holders):
            if service_id != exclude and any(conflicts(port, other) for other in holders[service_id]):
                return service_id
        return None

    # ---------------------------------------------------------------------------------------------- choosing

    def free_port(self, protocol: str, exclude: Iterable[int]) -> int | None:
        """Return the next free port of the automatic range, round-robin, or None."""
        size = LAST_AUTOMATIC_PORT - FIRST_AUTOMATIC_PORT + 1
        skip = set(exclude)
        for step in range(size):
            candidate = FIRST_AUTOMATIC_PORT + (self._next_port + step) % size
            if candidate not in skip and (protocol, candidate) not in self._ports:
                self._next_port = candidate + 1 - FIRST_AUTOMATIC_PORT
                return candidate
        return None

    def free_address(self, network_id: str, pool: Range, exclude: Container[int]) -> int | None:
        """Return the pool's next free address in round-robin order, or None if all of its addresses are in use."""
        used = self._addresses.setdefault(network_id, {})
        first, last = pool.dynamic_first, pool.dynamic_last
        cursor = self._cursor(network_id, pool, used)
        for low, high in ((cursor, last), (first, cursor - 1)):
            number = max(low, first)
            while number <= high:
                if number not in used and number not in pool.reserved and number not in exclude:
                    self._cursors[network_id, pool.subnet] = number + 1
                    return number
                number += 1
        return None

    def _cursor(self, network_id: str, pool: Range, used: Mapping[int, Owner]) -> int:
        cursor = self._cursors.get((network_id, pool.subnet))
        if cursor is None:
            inside = [n for n in used if pool.dynamic_first <= n <= pool.dynamic_last]
            cursor = max(inside, default=pool.dynamic_first - 1) + 1
        return cursor if cursor <= pool.dynamic_last else pool.dynamic_first

    def hold(self, network_id: str, number: int, owner: Owner) -> None:
        """Temporarily reserve the IP address `number` (as an integer) for `owner`.

        The reservation ends when `release` cancels it, or when `assume` records all of the owner's addresses.
        """
        self._addresses.setdefault(network_id, {})[number] = owner
        self._held.setdefault(owner, []).append((network_id, number))

    def release(self, owner: Owner) -> None:
        """Release the addresses that `hold` reserved for `owner`."""
        for network_id, number in self._held.pop(owner, ()):
            self._addresses.get(network_id, {}).pop(number, None)

    def snapshot(self) -> object:
        """Return the cache's contents as a comparable value. Two caches of the same view return equal values."""
        return (
            dict(self._claims),
            {id: dict(used) for id, used in self._addresses.items() if used},
            {key: {id: len(ports) for id, ports in holders.items()} for key, holders in self._ports.items()},
            dict(self._vnis),
            {id: sorted(tasks) for id, tasks in self._new.items()},
        )


def ranges_of(network: Network) -> list[Range]:
    """Return a network's pools as integer ranges, IPv4 first."""
    ranges: list[Range] = []
    for pool in network.pools:
        ipam = ipam_of(pool, network.spec.ipam)
        ranges.append(range_of(pool, ipam.ip_range, tuple(sorted(ipam.aux_addresses.values()))))
    return ranges
