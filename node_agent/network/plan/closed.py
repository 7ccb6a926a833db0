"""Plans the nftables table that closes a task's own namespace, so that it reaches only its stack's other tasks.

It covers every kind of link, and lasts as long as the namespace. The node's side needs no change."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from node_agent.network.plan.addresses import is_v4
from node_agent.network.plan.overlay import vips_of
from pyswarm.objects import NetworkTable, Task
from pyswarm.rules.networks.address_pools import PROXY_SUBNET
from pyswarm.rules.networks.lan_networks import lan_of
from pyswarm.rules.tasks.closure import closed_group, guarded_original

CLOSED_TABLE = "inet closed"
_NEIGHBOURS = (
    "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, mld2-listener-report } accept"
)
_REFUSE = ("meta l4proto tcp reject with tcp reset", "reject with icmpx type admin-prohibited")


def closed_table(task: Task, tables: Mapping[str, NetworkTable]) -> str:
    """Return the task's table, or "" if it is open."""
    if task.closure is None:
        return ""
    own = [tables[each.network_id] for each in task.networks if each.network_id in tables]
    peers = set(_list_peers(closed_group(task), own))
    # The proxies may appear as a gateway, and so does a task that reaches itself through its service's address.
    bridged = (table.network for table in own if lan_of(table.network.spec.driver) is None)
    gateways = {pool.gateway for network in bridged for pool in network.pools if pool.gateway}
    # A connection from before the closing must not pass for a visitor's.
    visitors = (
        () if guarded_original(task.closure) else ("tcp flags syn accept", "meta l4proto != tcp accept")
    )
    incoming = (
        'iifname "lo" accept',
        "ct state established,related accept",
        *_accept("saddr", peers | gateways),
        f"ip saddr {PROXY_SUBNET} accept",
        *visitors,
    )
    outgoing = ('oifname "lo" accept', *_accept("daddr", peers), "ct direction reply accept")
    chains = (_chain("input", incoming), _chain("output", outgoing), _chain("forward", ()))
    return f"table {CLOSED_TABLE} {{\n{''.join(chains)}}}\n"


def _list_peers(group: str, tables: Sequence[NetworkTable]) -> Iterator[str]:
    """Yield the addresses of the group's tasks and services. The ingress network carries only visitors."""
    for table in (table for table in tables if not table.network.spec.ingress):
        members = [member for member in table.members if member.closed_group == group]
        for member in members:
            yield from filter(None, (member.address, member.address6))
        services = {member.service_id for member in members}
        for entry in table.services:
            if entry.service_id in services:
                yield from (*vips_of(entry), *entry.replica_addresses)


def _accept(field: str, addresses: Collection[str]) -> Iterator[str]:
    for family, v4 in (("ip", True), ("ip6", False)):
        if listed := sorted(address for address in addresses if is_v4(address) is v4):
            yield f"{family} {field} {{ {', '.join(listed)} }} accept"


def _chain(hook: str, rules: Sequence[str]) -> str:
    lines = (f"type filter hook {hook} priority filter; policy drop;", *rules, _NEIGHBOURS, *_REFUSE)
    return f"  chain {hook} {{\n" + "".join(f"    {line}\n" for line in lines) + "  }\n"
