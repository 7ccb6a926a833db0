"""Service discovery: builds one DNS zone per network.

A service's name resolves to its VIP in the `vip` endpoint mode, and to the addresses of all its healthy tasks in the
`dnsrr` endpoint mode (DNS round robin). A service's network aliases resolve like its name. While a service has no
healthy task, its fallback members take their place. A service's own tasks may get other answers: see `OwnNames`.
In a Compose project, a service's name resolves to its containers, as under Docker.
"""

import ipaddress
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from node_agent.network.plan.addresses import by_address
from node_agent.network.plan.overlay import serving, vips_of
from pyswarm.docker.replica_names import FullNames
from pyswarm.objects import Member, NetworkTable, ServiceEntry, Task
from pyswarm.plumbing.grouping import group_by

Names = Mapping[str, tuple[str, ...]]
"""Maps a lower-case DNS name to its addresses; () for a name that exists but has no healthy task."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnNames:
    """A task for which its service's names resolve to the task itself, so that it can listen on them."""

    entry: ServiceEntry
    addresses: tuple[str, ...]
    alone: bool
    """Whether the task gets only its own addresses."""

    def answer(self, usual: Sequence[str]) -> tuple[str, ...]:
        """Return the task's answer for a name that others resolve to `usual`. Services that share the name stay."""
        if self.alone:
            return self.addresses
        replaced = (*vips_of(self.entry), *self.entry.replica_addresses)
        others = (address for address in usual if address not in replaced)
        return tuple(dict.fromkeys((*self.addresses, *others)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Zone:
    """The DNS names of one network."""

    network: str
    """The network's name. `web.NETWORK` resolves like `web`."""
    names: Names
    reverse: Mapping[str, str]
    """Maps an address to its name, for reverse lookups."""
    subnets: tuple[str, ...] = ()
    stacks: Mapping[str, Names] = field(default_factory=dict[str, Names])
    """For each stack, the names of its own services on this network. For that stack's tasks, they take
    precedence over the same names in other stacks.
    """
    own_names: Mapping[str, OwnNames] = field(default_factory=dict[str, OwnNames])
    """By task id."""
    first: tuple[str, ...] = ()
    """The addresses that stay at the front of a rotated answer, because a server binds to the first address."""
    previews: Mapping[str, Zone] = field(default_factory=dict[str, "Zone"])
    """For each preview that shares the network with its production stack, the zone without production's names."""
    peers: Mapping[str, Names] = field(default_factory=dict[str, Names])
    """By task id, the addresses to add for its service's names: those of the tasks that do not listen yet."""


def zone(table: NetworkTable) -> Zone:
    """Build a network's DNS zone, and those that its previews see."""
    shared = {entry.preview_of for entry in table.services} & {entry.stack for entry in table.services}
    apart = {stack: _build_zone(_remove_stack(table, stack)) for stack in shared - {""}}
    previews = {entry.stack: apart[entry.preview_of] for entry in table.services if entry.preview_of in apart}
    return replace(_build_zone(table), previews=previews)


def _remove_stack(table: NetworkTable, stack: str) -> NetworkTable:
    removed = {entry.service_id for entry in table.services if entry.stack == stack}
    return replace(
        table,
        services=tuple(entry for entry in table.services if entry.service_id not in removed),
        members=tuple(member for member in table.members if member.service_id not in removed),
    )


def _build_zone(table: NetworkTable) -> Zone:
    """Build a network's DNS zone, with records for service names, `tasks.SERVICE`, task names and hostnames.

    A service name resolves to the service's virtual IP or, in the `dnsrr` endpoint mode, to all its healthy tasks. An
    alias or host name that is another stack's full name is known only inside the stack that chose it.
    """
    stacks: dict[str, dict[str, dict[str, None]]] = {"": {}}
    reverse: dict[str, str] = {}
    backends: dict[str, list[str]] = {}
    stacks_by_service = {entry.service_id: entry.stack for entry in table.services}
    full_names = FullNames((entry.stack, entry.name) for entry in table.services)

    def add(source: Member | ServiceEntry, name: str, addresses: Iterable[str]) -> None:
        stack = stacks_by_service.get(source.service_id, source.stack)
        private = stack and full_names.is_foreign(name, stack)
        for part in (stack,) if private else dict.fromkeys(("", source.stack)):
            stacks.setdefault(part, {}).setdefault(name, {}).update(dict.fromkeys(addresses))

    members = [each for each in by_address(table.members) if each.healthy or each.starting]
    served = {(each.stack, name.lower()) for each in members if each.healthy for name in each.names}
    hostnames = {(entry.service_id, entry.replica_hostname.lower()) for entry in table.services}
    for member in serving(members):
        backends.setdefault(member.service_id, []).append(member.address)
    by_service = group_by(members, lambda member: member.service_id)
    for member in members:
        # Starting tasks get their names too, because members of a clustered database become healthy only
        # after they have found each other by name. If a starting task shares a name with a healthy one, such
        # as the replica's name `db.1`, the name stays with the healthy task.
        for name in map(str.lower, member.names):
            if (member.service_id, name) in hostnames:
                continue
            if member.healthy or (member.stack, name) not in served:
                add(member, name, [member.address])
        if member.names:
            reverse[member.address] = member.names[0]
    for entry in sorted(table.services, key=lambda entry: entry.service_id):
        addresses = backends.get(entry.service_id, [])
        vips = vips_of(entry)
        if entry.resolves_to_tasks:
            # Containers that start together find each other before the managers have heard of the starts.
            answer = addresses or [member.address for member in by_service.get(entry.service_id, ())]
        else:
            answer = entry.replica_addresses or (vips if entry.mode == "vip" and vips else addresses)
        for name in _service_names(entry):
            add(entry, name, answer)
            add(entry, f"tasks.{name}", addresses)
        if entry.names:
            reverse.update(dict.fromkeys(vips, entry.name))
    names = {
        stack: {name: tuple(addresses) for name, addresses in found.items()}
        for stack, found in stacks.items()
    }
    return Zone(
        network=table.network.spec.name.lower().replace(" ", "-"),  # resolvers reject a name with a space
        names=names.pop(""),
        reverse=reverse,
        subnets=tuple(pool.subnet for pool in table.network.pools),
        stacks=names,
        own_names=_own_names(table),
        peers=_peers(table),
    )


def _peers(table: NetworkTable) -> dict[str, Names]:
    """Let a service's tasks find each other before they listen, as the members of a cluster may have to."""
    waiting = group_by((member for member in table.members if member.awaits_ports), lambda m: m.service_id)
    by_service: dict[str, Names] = {}
    for entry in table.services:
        if addresses := tuple(member.address for member in waiting.get(entry.service_id, ())):
            names = [f"tasks.{name}" for name in _service_names(entry)]
            if entry.mode == "dnsrr":
                names += _service_names(entry)
            by_service[entry.service_id] = dict.fromkeys(names, addresses)
    return {m.task_id: by_service[m.service_id] for m in table.members if m.service_id in by_service}


def _own_names(table: NetworkTable) -> dict[str, OwnNames]:
    entries = {entry.service_id: entry for entry in table.services}
    served = {member.service_id for member in table.members if member.healthy}
    own_names: dict[str, OwnNames] = {}
    for member in table.members:
        entry = entries.get(member.service_id)
        if entry is None:
            continue
        # A health check that calls the service by name could otherwise never pass, or would test another task. But
        # new members of a clustered service find the healthy ones through its round-robin name.
        awaits_check = member.starting and not member.healthy and not member.awaits_ports
        uses_vip = entry.mode == "vip" and not entry.resolves_to_tasks
        alone = awaits_check and (uses_vip or entry.service_id not in served)
        if alone or entry.resolves_to_self or (awaits_check and entry.resolves_to_tasks):
            own_names[member.task_id] = OwnNames(
                entry=entry,
                addresses=tuple(address for address in (member.address, member.address6) if address),
                alone=alone,
            )
    return own_names


def seen_by(zone: Zone, task_id: str, stack: str) -> Zone:
    """Return the zone as one task sees it: its own addresses may stand for its service's names (see `OwnNames`)."""
    zone = zone.previews.get(stack, zone)
    if peers := zone.peers.get(task_id):
        zone = _with_peers(zone, peers, stack)
    own = zone.own_names.get(task_id)
    if own is None:
        return zone
    in_stack = zone.stacks.get(stack, {})
    names = {name: own.answer(in_stack.get(name, ())) for name in _service_names(own.entry)}
    return replace(
        zone, names={**zone.names, **names}, stacks={stack: {**in_stack, **names}}, first=own.addresses
    )


def _with_peers(zone: Zone, peers: Names, stack: str) -> Zone:
    in_stack = zone.stacks.get(stack, {})
    names = {
        name: tuple(dict.fromkeys((*in_stack.get(name, zone.names.get(name, ())), *addresses)))
        for name, addresses in peers.items()
    }
    return replace(zone, names={**zone.names, **names}, stacks={stack: {**in_stack, **names}})


def _service_names(entry: ServiceEntry) -> list[str]:
    return list(dict.fromkeys(name.lower() for name in (*entry.names, entry.replica_hostname) if name))


def linked(
    zones: Sequence[Zone], links: Mapping[str, str], stack: str = "", reserved: Collection[str] = ()
) -> Zone:
    """Build the DNS zone for one task's container links (as from `--link target:alias`).

    Each alias resolves to the addresses that its target has in `zones`, and is omitted if the target is not found. This
    zone takes precedence over all others.
    """
    names = {
        alias: found
        for alias, target in links.items()
        if (found := lookup(zones, target, stack, reserved)) is not None
    }
    return Zone(network="", names=names, reverse={}, stacks={stack: names})


def lookup(
    zones: Sequence[Zone], name: str, stack: str = "", reserved: Collection[str] = ()
) -> tuple[str, ...] | None:
    """Resolve a lower-case name (without the final dot) for a task in `stack`. Returns None if no network has the
    name.

    The names that belong to `stack` are searched first, in all of the task's networks. If none matches, the first
    network that has the name provides the answer, unless it is one of the task's `reserved` names.
    """
    for zone in zones if stack else ():
        found = _named(zone.stacks.get(stack, {}), name, zone.network)
        if found is not None:
            return found
    for zone in zones:
        found = _named(zone.names, name, zone.network)
        if found is not None and not _is_reserved(name, zone.network, reserved):
            return found
    return None


def _is_reserved(name: str, network: str, reserved: Collection[str]) -> bool:
    """Return whether the name is a reserved one, also in the forms `NAME.NETWORK` and `tasks.NAME`."""
    forms = (name, name.removesuffix(f".{network}"))
    return any(form in reserved or form.removeprefix("tasks.") in reserved for form in forms)


def _named(names: Names, name: str, network: str) -> tuple[str, ...] | None:
    found = names.get(name)
    if found is None and network and name.endswith("." + network):
        return names.get(name[: -len(network) - 1])
    return found


def by_priority(task: Task) -> tuple[str, ...]:
    """Return the ids of the task's networks in DNS lookup order: by `priority`, then in the order given."""
    priority = {spec.target: spec.priority for spec in task.spec.networks}
    ids = [attachment.network_id for attachment in task.networks]
    return tuple(sorted(ids, key=lambda network_id: -priority.get(network_id, 0)))


def reverse_lookup(zones: Sequence[Zone], address: str) -> str | None:
    """Return the DNS name of an IP address as `NAME.NETWORK`. Returns "" if the address belongs to one of the networks
    but has no name, and None if it belongs to none of them."""
    for candidate in zones:
        if address in candidate.reverse:
            return f"{candidate.reverse[address]}.{candidate.network}".rstrip(".")
    parsed = ipaddress.ip_address(address)
    for candidate in zones:
        if any(parsed in ipaddress.ip_network(subnet) for subnet in candidate.subnets):
            return ""
    return None
