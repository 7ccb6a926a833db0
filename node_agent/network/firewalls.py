"""Adds accept rules to the host's other firewalls (iptables, firewalld), which would otherwise block forwarded
container traffic, or the host's own connections to containers.

A packet must pass every nftables table, so an accept rule in pyswarm's table cannot override a drop in another
table. The rule has to be added to that other table.
"""

from __future__ import annotations

import logging
import re
import subprocess
from ipaddress import IPv4Network, IPv6Network

from node_agent.network import nft

_log = logging.getLogger(__name__)

_DEFAULT_DENY = (
    r"(?m)policy drop|^\s*(counter( packets \d+ bytes \d+)? )?(drop|reject|(xt target |# xt_)\W?REJECT)"
)
"""Matches a drop policy (Docker, ufw) or a rule that refuses every packet (Oracle Cloud's images). A chain that refuses
only some packets is left alone, so that its rules also apply to containers."""
_CHAINS = (
    ("ip filter", "FORWARD", _DEFAULT_DENY),
    ("ip6 filter", "FORWARD", _DEFAULT_DENY),
    ("inet firewalld", "filter_FORWARD", "reject"),
)
"""The nftables chains of iptables and firewalld that may block forwarded packets.

Each entry is (table, chain, pattern). The chain blocks forwarded packets if its `nft list` output matches the pattern.
"""
_OUTPUT_DENY = {"ip": rf"{_DEFAULT_DENY}|ip daddr 169\.254\.0\.0/16 ", "ip6": _DEFAULT_DENY}
"""Matches the OUTPUT chains of iptables, by family, that may block the host's connections to containers. Oracle Cloud's
images reject most output to link-local addresses."""
_FIREWALLD = "inet firewalld"
_ZONE = "trusted"
"""The built-in firewalld zone whose interfaces may send anywhere."""


def allow_link(rules: nft.Nft, link: str) -> None:
    """Make the host's own firewalls (iptables, firewalld) accept all traffic from and to the network interface `link`.
    Idempotent."""
    for table, chain, pattern in _CHAINS:
        listing = rules.listing_of_chain(table, chain)
        if not re.search(pattern, listing) or f'"{link}"' in listing:
            continue
        try:
            rules.run(
                "\n".join(
                    f'insert rule {table} {chain} {side} "{link}" accept' for side in ("iifname", "oifname")
                )
            )
        except nft.NftError as exc:
            if table == _FIREWALLD and (_in_zone(rules, link) or _firewall_cmd(f"--add-interface={link}")):
                continue
            _log.warning(
                "published ports and outbound connections may be blocked by the firewall %s: %s", table, exc
            )


def allow_output(rules: nft.Nft, link: str, subnet: IPv4Network | IPv6Network) -> None:
    """Make iptables accept the host's own packets to `subnet`, which is on the network interface `link`. Idempotent.

    The rule matches the destination, because after DNAT the chain still sees the packet's original interface.
    """
    family = "ip" if subnet.version == 4 else "ip6"
    table, rule = f"{family} filter", f'{family} daddr {subnet} accept comment "{link}"'
    listing = rules.listing_of_chain(table, "OUTPUT")
    if not re.search(_OUTPUT_DENY[family], listing) or rule in listing:
        return
    try:
        _delete_output_rules(rules, family, link)  # those for an earlier subnet
        rules.run(f"insert rule {table} OUTPUT {rule}")
    except nft.NftError as exc:
        _log.warning("domains and published ports may be blocked by the firewall %s: %s", table, exc)


def _delete_output_rules(rules: nft.Nft, family: str, link: str) -> None:
    for handle in rules.handles(f"{family} filter", "OUTPUT", f'accept comment "{link}"'):
        rules.run(f"delete rule {family} filter OUTPUT handle {handle}")


def leave(rules: nft.Nft, link: str) -> None:
    """Remove the accept rules for the network interface `link` from the host's own firewalls (iptables, firewalld).
    This undoes `allow_link` and `allow_output`."""
    for table, chain, _ in _CHAINS:
        for handle in rules.handles(table, chain, f'"{link}" accept'):
            rules.run(f"delete rule {table} {chain} handle {handle}")
    for family in _OUTPUT_DENY:
        _delete_output_rules(rules, family, link)
    if _in_zone(rules, link):
        _firewall_cmd(f"--remove-interface={link}")


def _in_zone(rules: nft.Nft, link: str) -> bool:
    """Return whether the network interface `link` has been added to a firewalld zone.

    Since version 2.2, firewalld locks its nftables table against other programs (`NftablesTableOwner`). pyswarm then
    cannot insert an accept rule, and adds its interface to the `trusted` zone with `firewall-cmd` instead.
    """
    return any(f'"{link}"' in line for line in rules.listing(_FIREWALLD))


def _firewall_cmd(change: str) -> bool:
    try:
        done = subprocess.run(
            ["firewall-cmd", f"--zone={_ZONE}", change], capture_output=True, timeout=20, check=False
        )
    except (OSError, subprocess.SubprocessError):
        return False
    return done.returncode == 0
