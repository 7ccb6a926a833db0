"""Adds accept rules to the host's other firewalls (iptables, firewalld), which would otherwise block forwarded
container traffic, or the host's own connections to containers.

A packet must pass every nftables table, so an accept rule in pyswarm's table cannot override a drop in another
table. The rule has to be added to that other table.
"""

from __future__ import annotations

import contextlib
import logging
import re
import subprocess
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path

from node_agent.network import nft
from node_agent.network.plan.rules import TRANSIT
from pyswarm.errors import PyswarmError

_log = logging.getLogger(__name__)

_DEFAULT_DENY = (
    r"(?m)policy drop|^\s*(counter( packets \d+ bytes \d+)? )?(drop|reject|(xt target |# xt_)\W?REJECT)"
)
"""Matches a drop policy (Docker, ufw) or a rule that refuses every packet (Oracle Cloud's images). A chain that refuses
only some packets is left alone, so that its rules also apply to containers."""
_FIREWALLD = "inet firewalld"
_CHAINS = {"ip filter": "FORWARD", "ip6 filter": "FORWARD", _FIREWALLD: "filter_FORWARD"}
"""The forward chains of iptables and firewalld, by table."""
_OUTPUT_DENY = {"ip": rf"{_DEFAULT_DENY}|ip daddr 169\.254\.0\.0/16 ", "ip6": _DEFAULT_DENY}
"""Matches the OUTPUT chains of iptables, by family, that may block the host's connections to containers. Oracle Cloud's
images reject most output to link-local addresses."""
_ANY_LINK = rf"\w+-{TRANSIT}"
_ZONE = "trusted"
"""The built-in firewalld zone whose interfaces may send anywhere."""


def allow_link(rules: nft.Nft, link: str) -> None:
    """Exempt the network interface `link` from the default refusal of iptables and firewalld. Idempotent."""
    for table, chain in _CHAINS.items():
        if not re.search(_DEFAULT_DENY, rules.listing_of_chain(table, chain)):
            continue
        listed = rules.list_rules(table, chain)
        ours = [handle for handle, rule in listed.items() if _is_exception(rule, link)]
        # Without the other agents' exceptions, so that two agents do not keep moving theirs.
        others = {
            key: rule for key, rule in listed.items() if not _is_exception(rule, f"({link}|{_ANY_LINK})")
        }
        refusal = _find_refusal(rules, table, others)
        order = [*(key for key in listed if key in ours or key in others), None]
        if ours and order[: order.index(refusal)][-2:] == ours:
            continue
        add = f"insert rule {table} {chain} position {refusal}" if refusal else f"add rule {table} {chain}"
        commands = [f'{add} {side} "{link}" accept' for side in ("oifname", "iifname")]
        commands += [f"delete rule {table} {chain} handle {handle}" for handle in ours]
        try:
            rules.run("\n".join(commands))
        except nft.NftError as exc:
            if table == _FIREWALLD and (_in_zone(rules, link) or _firewall_cmd(f"--add-interface={link}")):
                continue
            _log.warning(
                "published ports and outbound connections may be blocked by the firewall %s: %s", table, exc
            )


def _is_exception(rule: str, link: str) -> bool:
    return bool(re.fullmatch(rf'[io]ifname "{link}" (counter.* )?accept', rule))


def _find_refusal(rules: nft.Nft, table: str, listed: dict[int, str]) -> int | None:
    """Return the handle of the rule that starts a chain's default refusal; None if only its policy refuses."""
    for handle, rule in listed.items():
        if handle == next(reversed(listed)) and (jump := re.match(r"(counter )?(jump|goto) (\S+)", rule)):
            rule += rules.listing_of_chain(table, jump[3])  # it may log and drop whatever is left
        # firewalld refuses inside its zones, and ufw in the chains that follow the user's rules.
        if table == _FIREWALLD or re.search(rf"{_DEFAULT_DENY}|jump ufw6?-after-logging", rule):
            return handle
    return None


def find_blocking() -> tuple[str, ...]:
    """Return the names of the firewalls that refuse to forward by default, and have no rule for the containers."""
    listings: dict[str, str] = {}
    with contextlib.suppress(PyswarmError), contextlib.closing(nft.Nft()) as rules:
        for table, chains in re.findall(r"(?ms)^table (i\w+ \S+) (.*?)^}", rules.run("list chains")):
            for chain in re.findall(r"chain (\S+) {[^}]*hook forward", chains):
                if table != _FIREWALLD:  # its exception may be in a zone
                    listings[f"nftables chain {table} {chain}"] = rules.listing_of_chain(table, chain)
    for family in ("ip", "ip6"):
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            if "filter" in Path(f"/proc/net/{family}_tables_names").read_text():  # or listing would create it
                command = [f"{family}tables-legacy", "-S", "FORWARD"]
                listings[command[0]] = subprocess.check_output(command, text=True, timeout=5)
    deny = rf"{_DEFAULT_DENY}|FORWARD (-j )?(DROP|REJECT)"
    return tuple(
        name for name, text in listings.items() if re.search(deny, text) and f"-{TRANSIT}" not in text
    )


def allow_output(rules: nft.Nft, link: str, subnet: IPv4Network | IPv6Network) -> None:
    """Make iptables accept the host's own packets to `subnet`, which is on the network interface `link`. Idempotent.

    The rule matches the destination, because after DNAT the chain still sees the packet's original interface.
    """
    family = "ip" if subnet.version == 4 else "ip6"
    table, rule = f"{family} filter", f'{family} daddr {subnet} accept comment "{link}"'
    listing = rules.listing_of_chain(table, "OUTPUT")
    if not re.search(_OUTPUT_DENY[family], listing) or re.search(f"daddr {subnet} .*accept", listing):
        return
    try:
        _delete_output_rules(rules, family, link)  # those for an earlier subnet
        rules.run(f"insert rule {table} OUTPUT {rule}")
    except nft.NftError as exc:
        _log.warning("domains and published ports may be blocked by the firewall %s: %s", table, exc)


def _delete_output_rules(rules: nft.Nft, family: str, link: str) -> None:
    for handle, rule in rules.list_rules(f"{family} filter", "OUTPUT").items():
        if f'comment "{link}"' in rule:
            rules.run(f"delete rule {family} filter OUTPUT handle {handle}")


def leave(rules: nft.Nft, link: str) -> None:
    """Remove the accept rules for the network interface `link` from the host's own firewalls (iptables, firewalld).
    This undoes `allow_link` and `allow_output`."""
    for table, chain in _CHAINS.items():
        for handle, rule in rules.list_rules(table, chain).items():
            if _is_exception(rule, link):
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
