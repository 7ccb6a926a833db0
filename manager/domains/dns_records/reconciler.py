"""Plans the A and AAAA records of the hosts in the DNS provider's zones, which `worker` then writes. Does no I/O."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from operator import attrgetter

from manager.core.state import Changed, Key, Plan, View
from manager.domains.dns_records import dns_addresses
from manager.domains.routing import dns_names
from pyswarm.objects import Cluster, DnsAddress, DnsName, Node, NodeState, ProxyReport, Service
from pyswarm.rules.domains.dns_settings import zone_of
from pyswarm.rules.domains.dns_status import record_type
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_KEY: Key = ("dns", "")
PERIOD = 1.0
"""Seconds between looks at the proxies' reports and the probes, which are not commits."""
MAX_ADDRESSES = 8
"""The most records of one type for a name. More would add calls to the provider, but no availability."""
UNUSED_TTLS = 5
"""An unused name keeps its records for this many TTLs. If it is deployed again, no resolver has cached its absence."""


class DnsReconciler:
    def __init__(self, reports: Mapping[str, ProxyReport], answers: Mapping[str, bool]) -> None:
        """`reports` has each node's latest proxy report, and `answers` whether each probed address answers."""
        self._reports = reports
        self._answers = answers

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        match change.obj:
            case Cluster():
                affected = True
            case Service():
                affected = bool(view.settings.dns) and any(
                    each and each.routes for each in change.of(Service)
                )
            case Node() | DnsAddress():
                affected = bool(view.settings.dns)
            case _:
                affected = False
        return (_KEY,) if affected else ()

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, settings = Plan(), dns_names.record_settings(view)
        addresses = self._addresses(view, settings, now) if settings else {}
        names = self._names(view, settings, list(addresses.values()), now) if settings else {}
        for kind, planned in ((DnsAddress, addresses), (DnsName, names)):
            plan.deletes += [each for each in view.all(kind) if each.id not in planned]
            plan.puts += [each for each in planned.values() if each != view.get(kind, each.id)]
        if names:
            plan.wake_at(_KEY, now + PERIOD)
        return plan

    def _addresses(self, view: View, settings: DnsSettings, now: float) -> dict[str, DnsAddress]:
        found: dict[str, DnsAddress] = {}
        # Nodes can share an address: behind one router, or after a machine has left and joined again.
        for node in sorted(
            view.nodes(),
            key=lambda each: (
                each.status.state == NodeState.DOWN,
                each.empties,
                each.leaves_for_reboot,
                each.id,
            ),
        ):
            for ip, probed in dns_names.addresses_of(view, node, settings).items():
                if ip not in found:
                    stored = view.get(DnsAddress, ip) or DnsAddress(id=ip, reason=reason(Code.PROXY_PENDING))
                    found[ip] = dns_addresses.advanced(
                        replace(stored, node_id=node.id, probed=probed),
                        node,
                        self._reports.get(node.id),
                        self._answers.get(ip) if probed else None,
                        now,
                    )
        return found

    def _names(
        self, view: View, settings: DnsSettings, addresses: Sequence[DnsAddress], now: float
    ) -> dict[str, DnsName]:
        # Most proxies have the same hosts and most names the same addresses, so each combination is decided once.
        nodes_by_hosts: dict[frozenset[str], frozenset[str]] = {}
        for node_id, report in self._reports.items():
            hosts = frozenset(map(attrgetter("host"), report.routes))
            nodes_by_hosts[hosts] = nodes_by_hosts.get(hosts, frozenset[str]()) | {node_id}
        records = dns_names.map_record_names(view)
        served = [({records.get(h, h) for h in hosts}, nodes) for hosts, nodes in nodes_by_hosts.items()]
        for hosts, _ in served:
            hosts.update(dict(dns_names.find_needed_names(view, hosts)))

        @cache
        def choose(previous: tuple[str, ...], *serving: frozenset[str]) -> tuple[str, ...]:
            return chosen(previous, addresses, frozenset[str]().union(*serving).__contains__)

        names: dict[str, DnsName] = {}
        for host, stack in dns_names.hosts(view, settings).items():
            zone, stored = zone_of(settings, host), view.get(DnsName, host)
            name = stored if stored is not None and stored.zone == zone else DnsName(id=host, zone=zone)
            wanted = choose(name.wanted, *(nodes for hosts, nodes in served if host in hosts))
            ours = tuple(sorted({*name.ours, *wanted}))
            names[host] = replace(
                name, stack=stack, wanted=wanted, ours=ours, unused_since=0.0, removing=False
            )
        for name in view.all(DnsName):
            if name.id not in names and name.zone == zone_of(settings, name.id):
                since = name.unused_since or now
                removing = now >= since + UNUSED_TTLS * settings.ttl
                names[name.id] = replace(name, unused_since=since, removing=removing, take_over=False)
        return names


def chosen(
    previous: Sequence[str], addresses: Sequence[DnsAddress], serves: Callable[[str], bool]
) -> tuple[str, ...]:
    """Return the addresses for a name that has had the `previous` ones. `serves` says if a node's proxy has it.

    If no address is in good order, any that might work is better than none, and the previous ones are the last resort.
    IPv4 has its own fallbacks, because many visitors cannot use IPv6."""

    def best(candidates: Sequence[DnsAddress]) -> list[str]:
        usable = [each for each in candidates if each.id in previous or serves(each.node_id)]
        if listed := [each.id for each in usable if each.reason is None]:
            return listed
        if not previous and any(
            each.reason and each.reason.code == Code.PROXY_PENDING for each in candidates
        ):
            return []
        working = [each.id for each in usable if each.reason and each.reason.code in dns_addresses.WORKING]
        return working or [each.id for each in usable if serves(each.node_id)]

    ipv4 = [each for each in addresses if record_type(each.id) == "A"]
    found = best(ipv4) or [ip for ip in previous if ipv4 and record_type(ip) == "A"]
    found += [ip for ip in best(addresses) if record_type(ip) == "AAAA"]
    found.sort(key=lambda ip: (ip not in previous, ip))
    limited = (
        ip
        for kind in ("A", "AAAA")
        for ip in [each for each in found if record_type(each) == kind][:MAX_ADDRESSES]
    )
    return tuple(sorted(limited)) or tuple(previous)
