"""The rules for DNS records. They judge by who wrote each record, which the clusters cannot see."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Literal

from manager.domains.dns_records.zone import Change, Record
from pyswarm.status.codes import Code
from tests.sim.dns.cluster import HOSTS, ZONE, SimCluster, Term, now

Invariant = Literal["ownership", "reachability", "authority", "calls", "credentials", "convergence"]
MARKERS = dict(
    zip(HOSTS, (f"_pyswarm.{ZONE}", f"_pyswarm-shop.{ZONE}", f"_pyswarm-_wildcard.apps.{ZONE}"), strict=True)
)
_HOST_OF = {marker: host for host, marker in MARKERS.items()}


@dataclass(eq=False)
class Entry:
    owners: set[str]
    """The clusters that may remove the record: its writer, and those that have taken it over."""
    unfenced: bool = False
    """Whether it arrived after its writer's view had become outdated."""


Records = dict[Record, Entry]
"""In the order of their creation."""


def require(invariant: Invariant, holds: object, text: str) -> None:
    if not holds:
        raise AssertionError(f"{invariant}: {text}")


def host_of(name: str) -> str:
    """Return the host, given its name or that of its ownership record."""
    return _HOST_OF.get(name, name)


def at(records: Records, host: str) -> Records:
    """Return the records of a host and its ownership records."""
    return {record: entry for record, entry in records.items() if record.name in (host, MARKERS[host])}


def addresses(records: Records, host: str) -> Records:
    return {
        each: entry for each, entry in records.items() if each.name == host and each.type in ("A", "AAAA")
    }


def claimants(records: Records, host: str) -> list[str]:
    return [record.content.rpartition("=")[2] for record in records if record.name == MARKERS[host]]


def holder(records: Records, host: str) -> str:
    """Return the series of the cluster that claimed the host first, or of one that has taken over from it."""
    series = claimants(records, host)
    return max((each for each in series if each.startswith(series[0])), key=len, default="")


def hand_over(records: Records, cluster: SimCluster, requested: Collection[str]) -> None:
    """Let a cluster own the addresses that it was asked to take over, and those of the cluster that it succeeds."""
    for host in HOSTS:
        series, owner = claimants(records, host), holder(records, host)
        inherited = [each for each in series if cluster.series.startswith(f"{each}+")]
        for record, entry in at(records, host).items():
            if record.type in ("A", "AAAA"):
                given = inherited or (host in requested and owner in ("", cluster.series))
                given = given or (
                    owner == cluster.series and cluster.series.partition("+")[0] in entry.owners
                )
            else:
                given = record.content.rpartition("=")[2] in inherited
            if given:
                entry.owners.add(cluster.name)


def check_visit(term: Term) -> None:
    require("authority", "/" not in term.cluster.series, f"the rehearsal {term} calls the provider")
    for count, time in enumerate(reversed(term.visits), 1):
        require("calls", count <= 20.01 + (now() - time) / 10, f"{term} made {count} visits since {time:.0f}")


def check_sent(term: Term, change: Change, listed: Records) -> None:
    """Check a change as it is sent. `listed` is the zone as the sender last saw it."""
    cluster, record = term.cluster, change.record
    text = f"{term} sends {change.action} {record.name} {record}"
    require("authority", now() - term.deposed_at < 5.0, f"{text}, but was deposed at {term.deposed_at:.2f}")
    require("ownership", record.name in (*HOSTS, *_HOST_OF), text)
    if change.action != "create":
        require("ownership", cluster.name in listed[record].owners, f"{text}, which is not its own")
    owner = holder(listed, host := host_of(record.name))
    if record.name == host:
        require("authority", owner == cluster.series, f"{text}, but the name's owner is {owner!r}")
    elif change.action == "create" and not cluster.series.startswith(f"{owner}+"):
        foreign = [
            str(each)
            for each, entry in at(listed, host).items()
            if each.type != "MX" and cluster.name not in entry.owners
        ]
        require("ownership", not foreign, f"{text}, although the name has {foreign}")


def check_reachable(records: Records, removed: Record) -> None:
    left = {record.type for record in addresses(records, removed.name)}
    enough = "A" in left if removed.type == "A" else left
    require("reachability", enough, f"{removed.name} has lost its last address, {removed}")


def check_converged(cluster: SimCluster, records: Records) -> None:
    """Check that each name has the cluster's good addresses, or that users are told why not."""
    names, good = {name.id: name for name in cluster.names()}, cluster.good_addresses()
    require("convergence", names.keys() == cluster.hosts, f"{cluster.name} has the names {sorted(names)}")
    for host in HOSTS:
        present, owner = addresses(records, host), holder(records, host)
        text = f"{host} of {cluster.name} has {[str(each) for each in at(records, host)]}"
        if host not in names:
            left = [entry for entry in at(records, host).values() if entry.owners == {cluster.name}]
            require("convergence", owner != cluster.series or any(each.unfenced for each in left), text)
            continue
        problem = names[host].reason.code if names[host].reason else ""
        if Record(host, "CNAME", "elsewhere.example.net") in records:
            require("convergence", problem, f"{text}, and nothing is reported")
        elif owner != cluster.series:
            expected = Code.DNS_OTHER_CLUSTER if owner else Code.DNS_FOREIGN_RECORDS
            require(
                "convergence", (owner or present) and problem == expected, f"{text}, and reports {problem!r}"
            )
        else:
            extra = [entry for record, entry in present.items() if record.content not in good]
            stale = [entry for entry in extra if entry.owners == {cluster.name} and not entry.unfenced]
            require("convergence", good <= {each.content for each in present}, f"{text}, not all of {good}")
            require("convergence", not stale, f"{text}, not only {good}")
            expected = Code.DNS_FOREIGN_RECORDS if extra else ""
            require("convergence", problem == expected, f"{text}, and reports {problem!r}")
