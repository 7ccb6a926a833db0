"""Adds accept rules to the host's other firewalls (iptables, firewalld), which would otherwise block forwarded
container traffic, or the host's own connections to containers.

A packet must pass every nftables table, so an accept rule in pyswarm's table cannot override a drop in another
table. The rule has to be added to that other table.
"""

import contextlib
import logging
import re
import subprocess
from collections.abc import Iterator
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path

from node_agent.network import nft
from node_agent.network.firewall_rules import (
    DOCKER_USER,
    Place,
    classify_rule,
    is_docker_user_jump,
    is_exception,
    place_exception,
    trace_refusal,
)
from node_agent.network.plan.rules import TRANSIT
from pyswarm.errors import PyswarmError

_log = logging.getLogger(__name__)

_FIREWALLD = "inet firewalld"
_CHAINS = {"ip filter": "FORWARD", "ip6 filter": "FORWARD", _FIREWALLD: "filter_FORWARD"}
"""The forward chains of iptables and firewalld, by table."""
_ZONE = "trusted"
"""The built-in firewalld zone whose interfaces may send anywhere."""


def allow_link(rules: nft.Nft, link: str) -> None:
    """Exempt the network interface `link` from the default refusal of iptables and firewalld. Idempotent."""
    for table, chain in _CHAINS.items():
        chains = _read_chains(rules, table, chain)
        place = place_exception(chains, chain)
        if place and table == _FIREWALLD:  # it also refuses inside its zones
            place = chain, next(key for key, rule in chains[chain].items() if not is_exception(rule))
        try:
            rules.run("\n".join(_move_exceptions(table, chains, link, place)))
        except nft.NftError as exc:
            if table == _FIREWALLD and (_in_zone(rules, link) or _firewall_cmd(f"--add-interface={link}")):
                continue
            _log.warning(
                "published ports and outbound connections may be blocked by the firewall %s: %s", table, exc
            )


def apply_docker_user(rules: nft.Nft, link: str, *, wanted: bool = True) -> None:
    """Send the packets of the network interface `link` through iptables' chain DOCKER-USER, if that exists and no
    other rule sends all packets there, as Docker's does. Idempotent."""
    for table in ("ip filter", "ip6 filter"):
        chains = rules.list_rules(f"table {table}")
        forward = chains.get("FORWARD", {})
        ours = [handle for handle, rule in forward.items() if is_docker_user_jump(rule, link)]
        has_jump = any(classify_rule(rule) == ("", "jump", DOCKER_USER) for rule in forward.values())
        sides = ("oifname", "iifname") if wanted and DOCKER_USER in chains and not has_jump else ()
        if len(ours) == len(sides):
            continue
        commands = [
            # iptables creates a built-in chain only with its first rule.
            *([] if forward else [f"add chain {table} FORWARD {{ type filter hook forward priority 0; }}"]),
            *(f"delete rule {table} FORWARD handle {handle}" for handle in ours),
            *(f'insert rule {table} FORWARD {side} "{link}" jump {DOCKER_USER}' for side in sides),
        ]
        try:
            rules.run("\n".join(commands))
        except nft.NftError as exc:
            _log.warning(
                "the rules in %s of the firewall %s may not apply to containers: %s", DOCKER_USER, table, exc
            )


def find_active(rules: nft.Nft) -> str:
    """Return `ufw` or `firewalld` if that firewall is active, and otherwise ""."""
    if rules.list_rules("chain ip filter ufw-user-input"):  # a disabled ufw leaves only its other chains
        return "ufw"
    return "firewalld" if rules.list_rules(f"chain {_FIREWALLD} filter_INPUT") else ""


def _read_chains(rules: nft.Nft, table: str, base: str) -> nft.Chains:
    """Return the chains that may hold exceptions. The rules in firewalld's zones are its own."""
    return rules.list_rules(f"chain {table} {base}" if table == _FIREWALLD else f"table {table}")


def _move_exceptions(table: str, chains: nft.Chains, link: str, place: Place | None) -> Iterator[str]:
    """Yield the commands that leave exceptions for `link` directly before `place`, and nowhere else."""
    for chain, listed in chains.items():
        ours: list[int | None] = []
        for handle, rule in listed.items():
            if is_exception(rule, link):
                ours.append(handle)
            elif not is_exception(rule):  # or two agents would keep moving theirs
                sides = ("oifname", "iifname") if (chain, handle) == place else ()
                if len(ours) != len(sides):
                    verb, at = ("insert", f"position {handle}") if handle else ("add", "")
                    yield from (f'{verb} rule {table} {chain} {at} {side} "{link}" accept' for side in sides)
                    yield from (f"delete rule {table} {chain} handle {old}" for old in ours)
                ours = []


def find_blocking() -> tuple[str, ...]:
    """Return the names of the firewalls that refuse to forward by default, and have no rule for the containers."""
    blocking: list[str] = []
    with contextlib.suppress(PyswarmError), contextlib.closing(nft.Nft()) as rules:
        for table, chain in rules.list_forward_chains():
            if table == _FIREWALLD or " pyswarm_" in table:  # firewalld's exception may be in a zone
                continue
            listed = _read_chains(rules, table, chain)
            names = {name for path, _ in trace_refusal(listed, chain) for name, _ in path}
            found = (rule for name in names for rule in listed[name].values())
            text = " ".join(rule for rule in found if not is_docker_user_jump(rule))
            if names and f"-{TRANSIT}" not in text:
                blocking.append(f"nftables chain {table} {chain}")
    for family in ("ip", "ip6"):
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            if "filter" in Path(f"/proc/net/{family}_tables_names").read_text():  # or listing would create it
                command = [f"{family}tables-legacy", "-S", "FORWARD"]
                text = subprocess.check_output(command, text=True, timeout=5)
                if re.search("FORWARD (-j )?(DROP|REJECT)", text) and f"-{TRANSIT}" not in text:
                    blocking.append(command[0])
    return tuple(blocking)


def allow_output(rules: nft.Nft, link: str, subnet: IPv4Network | IPv6Network) -> None:
    """Make iptables accept the host's own packets to `subnet`, which is on the network interface `link`. Idempotent.

    The rule matches the destination, because after DNAT the chain still sees the packet's original interface.
    """
    family = "ip" if subnet.version == 4 else "ip6"
    table, rule = f"{family} filter", f'{family} daddr {subnet} accept comment "{link}"'
    listing = rules.listing_of_chain(table, "OUTPUT")
    # Oracle Cloud's images reject most output to link-local addresses.
    chains = _read_chains(rules, table, "OUTPUT")
    refuses = "ip daddr 169.254.0.0/16 " in listing or trace_refusal(chains, "OUTPUT")
    if not refuses or re.search(f"daddr {subnet} .*accept", listing):
        return
    try:
        _delete_output_rules(rules, family, link)  # those for an earlier subnet
        rules.run(f"insert rule {table} OUTPUT {rule}")
    except nft.NftError as exc:
        _log.warning("domains and published ports may be blocked by the firewall %s: %s", table, exc)


def _delete_output_rules(rules: nft.Nft, family: str, link: str) -> None:
    for handle, rule in rules.list_rules(f"chain {family} filter OUTPUT").get("OUTPUT", {}).items():
        if f'comment "{link}"' in rule:
            rules.run(f"delete rule {family} filter OUTPUT handle {handle}")


def leave(rules: nft.Nft, link: str) -> None:
    """Remove the accept rules for the network interface `link` from the host's own firewalls (iptables, firewalld).
    This undoes `allow_link`, `allow_output` and `apply_docker_user`."""
    apply_docker_user(rules, link, wanted=False)
    for table, chain in _CHAINS.items():
        rules.run("\n".join(_move_exceptions(table, _read_chains(rules, table, chain), link, None)))
    for family in ("ip", "ip6"):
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
    except OSError, subprocess.SubprocessError:
        return False
    return done.returncode == 0
