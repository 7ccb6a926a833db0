"""The firewall rules that nodes need between each other, as commands for ufw and firewalld. Does no I/O."""

from __future__ import annotations

import itertools
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network

from cli.ssh.checks import Facts
from pyswarm.validation.domains import UI_LINK_PORT


@dataclass(frozen=True, slots=True)
class Rule:
    """The shell commands that check for, add and delete one firewall rule."""

    check: str
    """Succeeds if the rule exists."""
    add: str
    delete: str


def ports(manager_ports: Sequence[int], data_path_port: int) -> list[str]:
    """Return the ports that other nodes connect to, as `port/protocol`. Workers open the managers' ports too, so that
    they can be promoted."""
    tcp = (f"{port}/tcp" for port in (*manager_ports, UI_LINK_PORT, data_path_port))
    return [*tcp, f"{data_path_port}/udp", f"{data_path_port + 1}/udp"]


def rules(
    facts: Facts, sources: Sequence[IPv4Network | IPv6Network], needed: Sequence[str]
) -> Iterator[Rule]:
    """Yield the rules that let the source networks reach the needed ports of a server. The ports are never opened to
    all addresses, because VXLAN has no authentication."""
    for source in sources if facts.firewall else ():
        name = str(source.network_address if source.num_addresses == 1 else source)
        for port, _, protocol in (each.partition("/") for each in needed):
            if facts.firewall == "ufw":
                rule = f"allow from {name} to any port {port} proto {protocol}"
                yield Rule(f"ufw show added | grep -qF 'ufw {rule}'", f"ufw {rule}", f"ufw delete {rule}")
                continue
            rich = (
                f'rule family="ipv{source.version}" source address="{name}" '
                f'port port="{port}" protocol="{protocol}" accept'
            )
            # The zone of a packet depends on its source and its interface, so every zone in use gets the rule.
            for zone, scope in itertools.product(facts.zones, ("", " --permanent")):
                command = f"firewall-cmd{scope} --zone={shlex.quote(zone)}"
                verbs = ("query", "add", "remove")
                yield Rule(*(f"{command} --{verb}-rich-rule={shlex.quote(rich)}" for verb in verbs))
