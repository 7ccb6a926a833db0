"""Builds the nftables rules for the host and for the overlay networks' namespace (the fabric), and loads them.

Each change is one atomic transaction. libnftables is called through ctypes, so a change takes 0.1 to 1 ms instead of 16
ms for running `nft`. A libnftables context works in the network namespace of the thread that created it."""

import ctypes
import json
import re
import threading
from collections.abc import Collection, Mapping, Sequence

from node_agent.network.plan import cloud_metadata
from node_agent.network.plan.addresses import TRANSIT6_PREFIX, Node
from node_agent.network.plan.rules import TO_HOST, TRANSIT, TRANSIT_MARK, Ruleset
from node_agent.network.resets import MARK
from pyswarm.errors import MissingProgram, PyswarmError
from pyswarm.rules.domains.syntax import HTTP_PORT, HTTPS_PORT
from pyswarm.rules.networks.address_pools import PROXY_SUBNET


class NftError(PyswarmError):
    """nftables rejected a command. The message is nftables' own error text."""


Chains = dict[str, dict[int | None, str]]
"""Each chain's rules in order, by handle. The last entry, under None, is `policy drop` or empty."""
FABRIC_TABLE = "pyswarm"
_NO_RULES = Ruleset()
_VNI = "@th,96,24"
"""The VNI of a VXLAN packet: 24 bits, after the UDP header and four bytes of flags (RFC 7348)."""
_RESET_CHAIN = f"""  chain prompts {{
    type filter hook output priority -300; policy accept;
    meta mark {MARK:#x} notrack
  }}"""
"""The nftables chain that exempts the packets sent by `node_agent.network.resets` from connection tracking."""


def fabric_base(node: Node) -> str:
    """Return the static part of the overlay namespace's nftables table. pyswarm owns the whole table, so it is
    always written in full.

    The rules ensure the following, where the transit is the veth pair that leads to the host:

    - Nothing is forwarded between bridges, or between tasks on the ingress network.
    - Only non-internal networks, and tasks whose only network is ingress, may send out through the transit.
    - Only opted-in tasks reach a cloud's metadata service, even on a connection that is already open.
    - Only connections to a published port may come in through the transit.
    - If an external client's address lies in the subnet of the task that it connects to, it is masqueraded as the
      bridge's address, because the task's replies would not reach the client otherwise.
    - This node's tasks see every node's HTTP proxy come from `PROXY_SUBNET`. Between nodes, a proxy's connections have
      their node's key as the source. An external client with either address appears as the host instead.
    - This node's tasks see a single replica's connections come from the address that its name resolves to.
    - A network's gateway address leads to the host, as with Docker's bridges.
    - Only a current backend keeps a published UDP port as the source port of an outbound flow. The peer's packets to
      that port count as replies to such a flow, so they bypass load balancing.

    The rules that most packets match come first, because each rule that a packet has to pass lowers the request
    rate of a keep-alive connection.
    """
    from_proxy = f"ct original ip daddr {node.proxy_address}"
    return f"""
table ip {FABRIC_TABLE} {{
  map vips {{ type ifname . ipv4_addr : verdict; }}
  map sources {{ type ifname . ipv4_addr : ipv4_addr; }}
  map frontends {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
  map proxied {{ type ipv4_addr . inet_service : ipv4_addr . inet_service; }}
  map peers {{ type ifname . ether_addr : mark; }}
  map arrivals {{ type ipv4_addr : ipv4_addr; }}
  set subnets {{ type ifname . ipv4_addr; flags interval; }}
  set lan_clients {{ type ipv4_addr . ipv4_addr . inet_proto; flags interval; }}
  set proxies {{ type mark . ipv4_addr; }}
  set near_proxies {{ type ipv4_addr; }}
  set own {{ type ifname . ipv4_addr . ipv4_addr; }}
  set lost {{ type ifname . ipv4_addr; }}
  set same {{ type ifname . ifname; }}
  set egress {{ type ifname; }}
  set ingress {{ type ifname; }}
  set outgoing {{ type ipv4_addr; }}
  set managers {{ type ipv4_addr . inet_service; }}
  set udp_ports {{ type inet_service; }}
  set udp_backends {{ type ipv4_addr; }}
{_RESET_CHAIN}
  chain mark_connections {{
    type filter hook prerouting priority -150; policy accept;
    ct state established ct mark 0 accept
    iifname "{TRANSIT}" ct state new ct mark set {TRANSIT_MARK}
    iifname @ingress ct state new ct mark set iifname . ether saddr map @peers
    ct direction reply ct mark != 0 meta mark set ct mark
  }}
  chain {TO_HOST} {{
    meta l4proto {{ tcp, udp }} dnat to {node.host_address}
  }}
  chain translate {{
    type nat hook prerouting priority -100; policy accept;
    iifname . ip daddr vmap @vips
    iifname "{TRANSIT}" ip daddr . meta l4proto . th dport vmap @frontends
    iifname "{TRANSIT}" dnat ip to ip daddr . tcp dport map @proxied
    iifname @ingress ct mark != 0 dnat to ip daddr map @arrivals
  }}
  chain guard {{
    type filter hook input priority 0; policy accept;
    iifname {{ "lo", "{TRANSIT}" }} accept
    fib daddr . iif type != {{ local, broadcast, multicast }} reject with icmp type admin-prohibited
  }}
{cloud_metadata.REJECT_CHAIN}
  chain between {{
    type filter hook forward priority 0; policy drop;
    {cloud_metadata.fabric_rule("ip")}
    ct state established,related accept
    iifname @ingress oifname @ingress ct state new ct mark 0 drop
    iifname . oifname @same accept
    oifname "{TRANSIT}" ip daddr . tcp dport @managers reject with tcp reset
    oifname "{TRANSIT}" {cloud_metadata.REJECT_DISKS}
    iifname @egress oifname "{TRANSIT}" accept
    iifname @ingress ip saddr @outgoing oifname "{TRANSIT}" accept
    iifname "{TRANSIT}" ct status dnat accept
    iifname @ingress ct mark != 0 ct status dnat accept
    reject with icmp type admin-prohibited
  }}
  chain as_proxy {{
    ip daddr @near_proxies masquerade
    snat to {PROXY_SUBNET[1]}-{PROXY_SUBNET[-2]} persistent
  }}
  chain hide {{
    type nat hook postrouting priority 100; policy accept;
    ct status dnat oifname . ip saddr . ip daddr @own masquerade
    {from_proxy} oifname @ingress oifname . ip daddr . ip daddr != @own snat to {node.proxy_source}
    {from_proxy} goto as_proxy
    ct mark . ip saddr @proxies goto as_proxy
    ct mark {TRANSIT_MARK} ip saddr {{ {PROXY_SUBNET}, {node.proxy_source} }} snat to {node.host_address}
    ct mark != 0 oifname . ip saddr @subnets masquerade
    ct mark != 0 ip daddr . ip saddr . ip protocol @lan_clients masquerade
    oifname . ip daddr . ip daddr @own snat to oifname . ip saddr map @sources
    oifname "{TRANSIT}" udp sport @udp_ports ip saddr != @udp_backends masquerade to :1024-65535 random
    oifname "{TRANSIT}" ip saddr != {node.fabric_address} masquerade
  }}
}}
"""


def fabric6_base() -> str:
    """Return the static part of the overlay namespace's IPv6 nftables table.

    The ingress network has no IPv6, so these rules forward external connections only to tasks on this node.
    Outgoing ICMPv6 redirects are dropped, because there is never a shorter route to redirect a task to.
    """
    return f"""
table ip6 {FABRIC_TABLE} {{
  map vips {{ type ifname . ipv6_addr : verdict; }}
  map sources {{ type ifname . ipv6_addr : ipv6_addr; }}
  map frontends {{ type ipv6_addr . inet_proto . inet_service : verdict; }}
  set own {{ type ifname . ipv6_addr . ipv6_addr; }}
  set lost {{ type ifname . ipv6_addr; }}
  set same {{ type ifname . ifname; }}
  set egress {{ type ifname; }}
  set managers {{ type ipv6_addr . inet_service; }}
  set udp_ports {{ type inet_service; }}
  set udp_backends {{ type ipv6_addr; }}
{_RESET_CHAIN}
  chain translate {{
    type nat hook prerouting priority -100; policy accept;
    iifname . ip6 daddr vmap @vips
    iifname "{TRANSIT}" ip6 daddr . meta l4proto . th dport vmap @frontends
  }}
  chain guard {{
    type filter hook input priority 0; policy accept;
    iifname {{ "lo", "{TRANSIT}" }} accept
    fib daddr . iif type != {{ local, anycast, multicast }} reject with icmpv6 type admin-prohibited
  }}
  chain quiet {{
    type filter hook output priority 0; policy accept;
    icmpv6 type nd-redirect drop
  }}
{cloud_metadata.REJECT_CHAIN}
  chain between {{
    type filter hook forward priority 0; policy drop;
    iifname . oifname @same accept
    {cloud_metadata.fabric_rule("ip6")}
    ct state established,related accept
    oifname "{TRANSIT}" ip6 daddr . tcp dport @managers reject with tcp reset
    iifname @egress oifname "{TRANSIT}" accept
    iifname "{TRANSIT}" ct status dnat accept
    reject with icmpv6 type admin-prohibited
  }}
  chain hide {{
    type nat hook postrouting priority 100; policy accept;
    ct status dnat oifname . ip6 saddr . ip6 daddr @own masquerade
    oifname . ip6 daddr . ip6 daddr @own snat to oifname . ip6 saddr map @sources
    oifname "{TRANSIT}" udp sport @udp_ports ip6 saddr != @udp_backends masquerade to :1024-65535 random
    oifname "{TRANSIT}" masquerade
  }}
}}
"""


def reject_chain_commands(family_table: str, was: bool, now: bool) -> str:
    """Return the nftables commands that add or remove the chain that rejects connections to tasks on nodes
    that are down. The chain exists only while there are such tasks, because its per-packet lookup costs 2 to
    4% of a connection's throughput.
    """
    if was == now:
        return ""
    chain, family = f"{family_table} refuse", family_table.split()[0]
    if not now:
        return f"delete chain {chain}\n"
    return (
        f"add chain {chain} {{ type filter hook prerouting priority -151; policy accept; }}\n"
        f"add rule {chain} ct direction original iifname . {family} daddr @lost reject with tcp reset\n"
    )


def host_base(table: str, transit: str, host_address: str, closed: Sequence[str] = ()) -> str:
    """Return the static part of the host's nftables table. `transit` is the host's end of the veth pair to the
    overlay namespace.

    Connections from the host itself to a published port are masqueraded as the address of `transit`, because a task
    could not reply to 127.0.0.1. Connections from other clients keep their source address. Outbound traffic from
    the overlay namespace is masqueraded as the host. Nothing is forwarded between the pairs of interfaces in
    `closed`. Arriving packets for a loopback address get no DNAT, which would keep the kernel from dropping them.
    """
    return f"""
table ip {table} {{
  map bound {{ type ipv4_addr . inet_proto . inet_service : ipv4_addr . inet_service; }}
  map ports {{ type inet_proto . inet_service : ipv4_addr . inet_service; }}
  set managers {{ type inet_service; }}
  set closed {{ type ifname . ifname; {_elements(closed)} }}
{_RESET_CHAIN}
  chain publish {{
    dnat ip to ip daddr . meta l4proto . th dport map @bound
    dnat ip to meta l4proto . th dport map @ports
  }}
  chain from_outside {{
    type nat hook prerouting priority -100; policy accept;
    ip daddr != 127.0.0.0/8 fib daddr type local jump publish
  }}
  chain from_here {{
    type nat hook output priority -100; policy accept;
    fib daddr type local jump publish
  }}
  chain guard {{
    type filter hook input priority 0; policy accept;
    iifname "{transit}" ip daddr 127.0.0.0/8 ct state new drop
    iifname "{transit}" tcp dport @managers reject with tcp reset
  }}
{_to_proxy(transit, "ip")}
{_between(transit)}
  chain hide {{
    type nat hook postrouting priority 100; policy accept;
    oifname "{transit}" fib saddr type local masquerade
    oifname "{transit}" ip saddr {host_address}/24 masquerade
    iifname "{transit}" oifname != "{transit}" masquerade
  }}
}}
"""


def reject_unroutable(table: str, transit: str) -> str:
    """Return a chain that refuses tasks' IPv4 connections for which the host has no route, so that they try IPv6 at
    once. The kernel's own ICMP errors are limited to one a second."""
    return f"""
table ip {table} {{
  chain unroutable {{
    type filter hook prerouting priority 0; policy accept;
    iifname "{transit}" fib daddr type != local fib daddr oif missing reject with tcp reset
  }}
}}
"""


def host6_base(table: str, transit: str, host_address: str, closed: Sequence[str] = ()) -> str:
    """Return the static part of the host's IPv6 nftables table.

    The table does not handle clients with a loopback or link-local address, because the kernel does not forward their
    packets. The userland proxy in `node_agent.network.relay` serves them instead."""
    return f"""
table ip6 {table} {{
  map ports {{ type inet_proto . inet_service : ipv6_addr . inet_service; }}
  set managers {{ type inet_service; }}
  set closed {{ type ifname . ifname; {_elements(closed)} }}
{_RESET_CHAIN}
  chain from_outside {{
    type nat hook prerouting priority -100; policy accept;
    ip6 saddr != fe80::/10 fib daddr type local dnat ip6 to meta l4proto . th dport map @ports
  }}
  chain guard {{
    type filter hook input priority 0; policy accept;
    iifname "{transit}" tcp dport @managers reject with tcp reset
  }}
{_to_proxy(transit, "ip6")}
{_between(transit)}
  chain hide {{
    type nat hook postrouting priority 100; policy accept;
    oifname "{transit}" ip6 saddr {host_address}/{TRANSIT6_PREFIX} masquerade
    iifname "{transit}" oifname != "{transit}" masquerade
  }}
}}
"""


def vxlan_filter(
    table: str, transit: str, local: str, port: int, vnis: Collection[int], senders: Collection[str] | None
) -> str:
    """Return the commands that accept plain VXLAN only from `senders` to the address `local`. None accepts any.

    Plain VXLAN devices listen only on IPv4. Packets with other VNIs pass, because Docker or another agent may share the
    port. Containers cannot send to the port of these nodes, because masquerading would give them a node's address.
    """
    rules: dict[str, list[str]] = {"input": [], "forward": []}
    if senders:
        nodes = ", ".join(sorted(senders))
        rules["forward"].append(f'iifname "{transit}" ip daddr {{ {nodes} }} drop')
        rules["input"].append(f'ip saddr {{ {nodes} }} ip daddr {local} iifname != "{transit}" accept')
    if senders is not None and vnis:
        rules["input"].append(f"{_VNI} {{ {', '.join(map(str, sorted(vnis)))} }} drop")
    lines = [f"add table ip {table}"]
    for hook, statements in rules.items():
        chain = f"ip {table} vxlan_{hook}"
        lines += [f"add chain {chain} {{ type filter hook {hook} priority -1; }}", f"flush chain {chain}"]
        lines += [f"add rule {chain} udp dport {port} {statement}" for statement in statements]
    return "\n".join(lines) + "\n"


def _to_proxy(transit: str, family: str) -> str:
    """Return the chain that makes a container appear as its node to that node's proxy, as it does to other nodes."""
    return f"""  chain to_proxy {{
    type nat hook input priority 100; policy accept;
    iifname "{transit}" tcp dport {{ {HTTP_PORT}, {HTTPS_PORT} }} snat to {family} daddr
  }}"""


def _between(transit: str) -> str:
    """Return the forward chain of the host's nftables table.

    pyswarm enables IP forwarding, which would make the host a router between its own networks. This chain prevents
    that. It also lets only DNAT connections, such as those to published ports, into the overlay namespace through the
    interface `transit`. Containers' TCP segments are limited to the link that they leave by, such as a VPN's.
    """
    return f"""  chain between {{
    type filter hook forward priority 0; policy accept;
    iifname "{transit}" tcp flags syn tcp option maxseg size set rt mtu
    oifname "{transit}" ct status dnat accept
    oifname "{transit}" ct state new drop
    iifname . oifname @closed drop
  }}"""


def _elements(keys: Sequence[str]) -> str:
    return f"elements = {{ {', '.join(keys)} }};" if keys else ""


def replace(family_table: str, base: str, rules: Ruleset = _NO_RULES) -> str:
    """Return the commands that replace the whole table, with its static and dynamic parts, in one transaction."""
    return f"table {family_table}\ndelete table {family_table}\n{base}\n" + change(
        family_table, _NO_RULES, rules
    )


def change(family_table: str, old: Ruleset, new: Ruleset) -> str:
    """Return the commands that turn the rules `old` into `new`, or "" if they are equal."""
    lines: list[str] = []
    for name in sorted(new.chains):
        if name not in old.chains:
            lines.append(f"add chain {family_table} {name}")
        elif old.chains[name] != new.chains[name]:
            lines.append(f"flush chain {family_table} {name}")
        else:
            continue
        lines += [f"add rule {family_table} {name} {rule}" for rule in new.chains[name]]
    for name in sorted({*old.elements, *new.elements}):
        lines += _change_elements(family_table, name, old.elements.get(name, {}), new.elements.get(name, {}))
    lines += [f"delete chain {family_table} {name}" for name in sorted(old.chains) if name not in new.chains]
    return "\n".join(lines) + "\n" if lines else ""


def _change_elements(
    family_table: str, name: str, old: Mapping[str, str], new: Mapping[str, str]
) -> list[str]:
    lines: list[str] = []
    if gone := [_element(key, value) for key, value in sorted(old.items()) if new.get(key) != value]:
        lines.append(f"delete element {family_table} {name} {{ {', '.join(gone)} }}")
    if added := [_element(key, value) for key, value in sorted(new.items()) if old.get(key) != value]:
        lines.append(f"add element {family_table} {name} {{ {', '.join(added)} }}")
    return lines


def _element(key: str, value: str) -> str:
    return f"{key} : {value}" if value else key


class Nft:
    """A libnftables context in the namespace of the thread that creates it. Thread-safe; calls are serialized."""

    _lock = threading.Lock()
    """All contexts share it, because the library has global state, such as its cache of interface names."""

    def __init__(self) -> None:
        self._library = _load()
        with self._lock:
            context = self._library.nft_ctx_new(0)
        if not context:
            raise NftError(
                "libnftables could not open its netlink socket: check that this kernel has the nf_tables "
                "module"
            )
        self._context: int | None = context
        self._library.nft_ctx_buffer_output(context)
        self._library.nft_ctx_buffer_error(context)

    def run(self, text: str) -> str:
        """Run the commands in `text` and return their output. On NftError, nothing was changed."""
        return self._run(text, _STATELESS) if text else ""

    def _run(self, text: str, output_flags: int) -> str:
        with self._lock:
            if self._context is None:
                raise NftError("this node's nftables connection is closed")
            self._library.nft_ctx_output_set_flags(self._context, output_flags)
            failed = self._library.nft_run_cmd_from_buffer(self._context, text.encode())
            output = self._library.nft_ctx_get_output_buffer(self._context) or b""
            errors = self._library.nft_ctx_get_error_buffer(self._context) or b""
        if failed:
            raise NftError(f"nftables refused: {errors.decode(errors='replace').strip()[:2000]}")
        return output.decode(errors="replace")

    def listing(self, family_table: str) -> Sequence[str]:
        """Return the kernel's listing of a table as sorted fragments, or () if it does not exist. Sorting makes
        listings comparable, because the kernel lists elements and chains in insertion order."""
        try:
            text = self.run(f"list table {family_table}")
        except NftError:
            return ()
        return sorted(piece.strip() for piece in re.split(r"[\n,{}]", text) if piece.strip())

    def listing_of_chain(self, family_table: str, chain: str) -> str:
        """Return the listing of one chain, or "" if it does not exist."""
        try:
            return self.run(f"list chain {family_table} {chain}")
        except NftError:
            return ""

    def list_forward_chains(self) -> list[tuple[str, str]]:
        """Return the table, such as `ip filter`, and the name of each base chain that sees routed packets."""
        entries = json.loads(self._run("list chains", _JSON))["nftables"]
        chains = [entry["chain"] for entry in entries if "chain" in entry]
        return [
            (f"{chain['family']} {chain['table']}", chain["name"])
            for chain in chains
            if chain.get("hook") == "forward" and chain["family"] in ("ip", "ip6", "inet")
        ]

    def list_rules(self, subject: str) -> Chains:
        """Return the rules of a table or chain, such as `table ip filter`; none if it does not exist.

        This reads nft's text, because its JSON omits the arguments of iptables' matches."""
        try:
            listing = self._run(f"list {subject}", _STATELESS | _HANDLE)
        except NftError:
            return {}
        chains: Chains = {}
        for name, body in re.findall(r"(?ms)^\tchain (\S+) (.*?)^\t}", listing):
            chains[name] = {int(key): rule for rule, key in re.findall(r"\t\t(.*) # handle (\d+)", body)}
            chains[name][None] = "policy drop" if "policy drop;" in body else ""
        return chains

    def delete(self, family_tables: Sequence[str]) -> None:
        """Remove tables, whether they exist or not."""
        for name in family_tables:
            self.run(f"table {name}\ndelete table {name}\n")

    def close(self) -> None:
        with self._lock:
            if self._context is not None:
                self._library.nft_ctx_free(self._context)
                self._context = None


_STATELESS = 1 << 2
_HANDLE = 1 << 3
_JSON = 1 << 4
"""The output flags NFT_CTX_OUTPUT_* of nftables/libnftables.h."""


def _load() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL("libnftables.so.1")
    except OSError:
        raise MissingProgram(
            "libnftables.so.1", "libnftables1", "needed to load the nftables rules"
        ) from None
    library.nft_ctx_new.restype = ctypes.c_void_p
    library.nft_ctx_new.argtypes = [ctypes.c_uint32]
    for name, result in (
        ("nft_ctx_free", None),
        ("nft_ctx_buffer_output", ctypes.c_int),
        ("nft_ctx_buffer_error", ctypes.c_int),
        ("nft_ctx_get_output_buffer", ctypes.c_char_p),
        ("nft_ctx_get_error_buffer", ctypes.c_char_p),
    ):
        function = getattr(library, name)
        function.restype = result
        function.argtypes = [ctypes.c_void_p]
    library.nft_ctx_output_set_flags.restype = None
    library.nft_ctx_output_set_flags.argtypes = [ctypes.c_void_p, ctypes.c_uint]
    library.nft_run_cmd_from_buffer.restype = ctypes.c_int
    library.nft_run_cmd_from_buffer.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
    return library
