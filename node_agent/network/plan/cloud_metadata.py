"""Plans the nftables rules that close a cloud's metadata service to tasks, except to those with `cloud_metadata`.

The overlay namespace filters what tasks send to the host, so that raw sockets gain them nothing. A task can forge any
address, so an exception depends on the bridge port that a packet came from. Only the bridge family sees that port,
and it marks such packets."""

from collections.abc import Iterable, Sequence

from node_agent.network.plan.addresses import is_v4, outbound6, veth_prefix
from node_agent.network.plan.rules import METADATA_MARK, TRANSIT, TRANSIT_MARK
from pyswarm.host.cloud_metadata import SUBNETS
from pyswarm.objects import Task
from pyswarm.rules.networks.lan_networks import MODES

EXCEPTIONS_TABLE = "bridge pyswarm"
LAN_TABLE = "inet cloud_metadata"

REJECT_CHAIN = """  chain metadata {
    udp dport { 53, 123 } return
    tcp dport 53 return
    meta l4proto tcp reject with tcp reset
    reject
  }"""
"""Rejects all but DNS and NTP, which many clouds serve at the same addresses."""
REJECT_DISKS = "ip daddr 169.254.0.0/16 tcp dport 3260 reject with tcp reset"
"""Oracle Cloud serves a machine's disks over iSCSI without a password. Its images guard them only in the OUTPUT chain,
which tasks' packets do not pass."""


def fabric_rule(family: str) -> str:
    """Return the overlay namespace's rule that leads to `REJECT_CHAIN`.

    Replies to the clients of published ports pass, because Azure's load balancer probes from its wire server."""
    return f'oifname "{TRANSIT}" meta mark != {{ {METADATA_MARK}, {TRANSIT_MARK} }} {_jump(family)}'


def _jump(family: str, chain: str = "metadata") -> str:
    """Return the rule that sends packets for a metadata service to `chain`. `family` is `ip` or `ip6`."""
    subnets = (str(subnet) for subnet in SUBNETS if (subnet.version == 4) == (family == "ip"))
    return f"{family} daddr {{ {', '.join(subnets)} }} jump {chain}"


def exception_rules(task: Task, local_address: str) -> list[str]:
    """Return the rules that mark an opted-in task's packets. `local_address` is its address if it has no networks.

    They name its addresses too, because a neighbour could use the task as a router."""
    addresses = [cidr.partition("/")[0] for attachment in task.networks for cidr in attachment.addresses]
    addresses += [local_address] if local_address else []
    addresses += [outbound6(address) for address in addresses if is_v4(address)]
    return [
        f'iifname "{veth_prefix(task.id)}*" {"ip" if is_v4(address) else "ip6"} saddr {address} '
        f"meta mark set {METADATA_MARK}"
        for address in addresses
    ]


def exceptions_table(rules: Sequence[str]) -> str:
    """Return the table with the `exception_rules` of all tasks; "" for none, since it slows every bridged packet."""
    if not rules:
        return ""
    entry = _base_chain("prerouting", (_jump(family, "opted_in") for family in ("ip", "ip6")))
    return f"table {EXCEPTIONS_TABLE} {{\n{_chain('opted_in', rules)}\n{entry}\n}}\n"


def lan_table() -> str:
    """Return the table for a task's own namespace, because its macvlan and ipvlan links bypass all other rules."""
    rules = [f'meta oifkind "{kind}" {_jump(family)}' for kind in MODES for family in ("ip", "ip6")]
    chains = "\n".join(_base_chain(hook, rules) for hook in ("output", "forward"))
    return f"table {LAN_TABLE} {{\n{REJECT_CHAIN}\n{chains}\n}}\n"


def _base_chain(hook: str, rules: Iterable[str]) -> str:
    return _chain(hook, (f"type filter hook {hook} priority filter; policy accept;", *rules))


def _chain(name: str, lines: Iterable[str]) -> str:
    return "\n".join((f"  chain {name} {{", *(f"    {line}" for line in lines), "  }"))
