"""Compares a name with what its zone has, and chooses the next changes. Does no I/O.

The caller makes one group of changes, lists the zone again and repeats. So every decision rests on what the provider
has, and not on what it was told."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from manager.domains.dns_records.zone import ADDRESS_TYPES, Change, Record, Zone
from pyswarm.objects import DnsName, Reason
from pyswarm.rules.backups.series import descends_from
from pyswarm.rules.domains.dns_status import record_type
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_ALIASES = ("CNAME", "ALIAS", "ANAME", "LUA")
"""The types that give a name its addresses in another way."""
_MAX_NAMED = 4


@dataclass(frozen=True, slots=True)
class Writer:
    """The cluster that writes the records."""

    owner: str
    """Its backup series. A restored cluster has a new one, which descends from the original's."""
    addresses: Collection[str]
    """The addresses of its nodes."""
    ttl: int
    in_doubt: Collection[tuple[str, str]] = ()
    """The hosts and addresses that a late request may still remove. Such a record replaces no other."""


@dataclass(frozen=True, slots=True)
class Step:
    name: DnsName
    """The name with what the listing shows."""
    groups: Sequence[Sequence[Change]] = ()
    """The changes that are still needed, in order. Each group is safe even if those before it have failed."""
    strays: Sequence[Record] = ()
    """The addresses that someone else has added to the owned name."""


def next_step(name: DnsName, zone: Zone, writer: Writer) -> Step:
    name, owners = replace(name, alias_of=""), zone.owners(name.id)
    predecessors = [owner for owner in owners if descends_from(writer.owner, owner)]
    others = [owner for owner in owners if owner != writer.owner and owner not in predecessors]
    marked = writer.owner in owners
    succeeded = any(descends_from(owner, writer.owner) for owner in others)
    # Of two clusters that have claimed a name, only one that had seen itself alone keeps it.
    if succeeded or (others and not (marked and name.owned)):
        marker = zone.marker(name.id, writer.owner)
        refusal = reason(Code.DNS_OTHER_CLUSTER, host=name.id, marker=marker.name)
        # A successor removes the ownership record itself, because it shows that the addresses are inherited.
        withdraws = marked and not succeeded
        return Step(_refused(name, refusal), [[Change("delete", marker)]] if withdraws else ())
    if not marked:
        return _claim(name, zone, writer, inherited=bool(predecessors))
    present = zone.at(name.id, *ADDRESS_TYPES)
    # The cluster's own ownership record hands nothing over: a person may have added an address since it was written.
    marked_by_hand = name.reason is not None and name.reason.code == Code.DNS_UNKNOWN_SETTINGS
    if marked_by_hand or predecessors or name.take_over:
        name = replace(name, ours=_sorted(*name.ours, *(record.content for record in present)))
    hides = name.id in zone.occupied and bool(zone.at(wildcard_for(name.id), *ADDRESS_TYPES))
    if hides != name.hides_wildcard:  # a removal was planned without knowing this
        name = replace(name, hides_wildcard=hides, removing=name.removing and not hides)
    step = _maintain(replace(name, owned=True, take_over=False), zone, writer, present)
    outdated = [Change("delete", zone.marker(name.id, owner)) for owner in predecessors]
    strays = [record for record in present if record.content not in step.name.published]
    return Step(step.name, [group for group in (*step.groups, outdated) if group], strays)


def _refused(name: DnsName, refusal: Reason | None) -> DnsName:
    return replace(name, owned=False, take_over=False, ours=name.wanted, published=(), ttl=0, reason=refusal)


def _claim(name: DnsName, zone: Zone, writer: Writer, *, inherited: bool) -> Step:
    if name.removing or name.unused_since or not name.wanted:
        return Step(_refused(name, None))
    for alias in zone.at(name.id, "CNAME"):
        if writer.owner in zone.owners(target := alias.content.lower().removesuffix(".")):
            return Step(replace(_refused(name, None), alias_of=target))
    if not inherited and (refusal := _obstacle(name.id, zone) or _foreign(name, zone, writer)):
        return Step(_refused(name, refusal))
    claiming = replace(name, owned=False, published=(), reason=None)
    return Step(claiming, [[Change("create", zone.marker(name.id, writer.owner))]])


def _obstacle(host: str, zone: Zone) -> Reason | None:
    """Return why address records cannot be added to a host, or would not be served."""
    for each in (host, *zone.parents(host)):
        redirects = zone.at(each, "DNAME") if each != host else []
        if found := redirects or (zone.at(each, "NS") if each != zone.name else []):
            return reason(Code.DNS_DELEGATED, zone=each, records=_listed(found))
    if aliases := zone.at(host, *_ALIASES):
        return reason(Code.DNS_BLOCKED, host=host, records=_listed(aliases))
    if disabled := [record for record in zone.at(host, *ADDRESS_TYPES) if record.disabled]:
        return reason(Code.DNS_BLOCKED, host=host, records=f"disabled {_listed(disabled)}")
    return None


def _foreign(name: DnsName, zone: Zone, writer: Writer) -> Reason | None:
    """Return why claiming the name would take visitors from someone else."""
    existing = zone.at(name.id, *ADDRESS_TYPES)
    if existing and not zone.adapted:
        marker = zone.marker(name.id, writer.owner)
        return reason(
            Code.DNS_UNKNOWN_SETTINGS,
            host=name.id,
            records=_listed(existing),
            marker=marker.name,
            content=marker.content,
        )
    if any(record.content not in writer.addresses for record in existing) and (
        users := zone.users_of(name.id)
    ):
        return reason(Code.DNS_NAME_IN_USE, host=name.id, records=_listed(users))
    if name.take_over:
        return None
    if existing:
        return reason(Code.DNS_FOREIGN_RECORDS, host=name.id, records=_listed(existing))
    return _hidden_wildcard(name.id, zone, writer)


def _hidden_wildcard(host: str, zone: Zone, writer: Writer) -> Reason | None:
    """Return what a new name would take from a wildcard. Its neighbours can lose their answers too."""
    created, lost = zone.hidden_by(host)
    wildcard = f"*.{created.partition('.')[2]}"
    if created == host:  # it gets addresses of its own
        owned = writer.owner in zone.owners(wildcard)
        lost = [r for r in lost if not (r.type in ADDRESS_TYPES and (owned or r.content in writer.addresses))]
    return (
        reason(Code.DNS_HIDES_WILDCARD, host=created, wildcard=wildcard, records=_listed(lost))
        if lost
        else None
    )


def challenge_obstacle(name: str, zone: Zone, *, urgent: bool) -> Reason | None:
    """Return why a challenge's record must not be added. An `urgent` one may hide a wildcard while it exists."""
    if redirects := zone.at(name, "CNAME", "NS"):
        return reason(Code.DNS_CHALLENGE_DELEGATED, host=name, records=redirects[0])
    created, lost = zone.hidden_by(name.partition(".")[2])
    if lost and not urgent:
        return reason(
            Code.DNS_CHALLENGE_HIDES_WILDCARD, host=created, wildcard=lost[0].name, records=_listed(lost)
        )
    return None


def _maintain(name: DnsName, zone: Zone, writer: Writer, present: Sequence[Record]) -> Step:
    ours = [record for record in present if record.content in name.ours or record.content in writer.addresses]
    published = _sorted(*(record.content for record in ours))
    strays = [record for record in present if record not in ours]
    name = replace(
        name,
        ours=_sorted(*published, *name.wanted),
        published=published,
        ttl=max((record.ttl for record in ours), default=0),
        reason=reason(Code.DNS_FOREIGN_RECORDS, host=name.id, records=_listed(strays)) if strays else None,
    )
    if name.removing:
        last = ours or [zone.marker(name.id, writer.owner)]
        return Step(name, [[Change("delete", record) for record in last]])
    if obstacle := _obstacle(name.id, zone):
        return Step(replace(name, reason=obstacle))
    if zone.delegated_to:  # the records are still kept, because the zone may be about to move here
        servers = _listed(Record(zone.name, "NS", server) for server in zone.delegated_to)
        name = replace(name, reason=reason(Code.DNS_DELEGATED, zone=zone.name, records=servers))
    shared_types = {record.type for record in strays}
    other_ttl = {
        record.type: record
        for record in ours
        if zone.adapted
        and record.ttl not in (0, max(writer.ttl, record.min_ttl))
        and record.type not in shared_types
    }
    missing = [Record(name.id, record_type(ip), ip) for ip in name.wanted if ip not in published]
    return Step(
        name,
        [
            [Change("set_ttl", record) for record in other_ttl.values()],
            [Change("create", record) for record in missing],
            [Change("delete", record) for record in ours if _is_replaced(record, name, writer)],
        ],
    )


def _is_replaced(record: Record, name: DnsName, writer: Writer) -> bool:
    """Return whether a record is unwanted, and its visitors have another one. An AAAA record replaces no A record,
    unless the cluster has no IPv4 address."""
    if record.content in name.wanted:
        return False
    needs_ipv4 = record.type == "A" and "A" in map(record_type, (*name.wanted, *writer.addresses))
    certain = (ip for ip in name.wanted if ip in name.published and (name.id, ip) not in writer.in_doubt)
    return any(record_type(ip) == "A" or not needs_ipv4 for ip in certain)


def _sorted(*addresses: str) -> tuple[str, ...]:
    return tuple(sorted(set(addresses)))


def _listed(records: Iterable[Record]) -> str:
    texts = sorted(map(str, records))
    return ", ".join(texts[:_MAX_NAMED]) + (", ..." if len(texts) > _MAX_NAMED else "")
