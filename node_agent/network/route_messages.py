"""Builds rtnetlink messages for addresses, routes, rules and neighbours. Send them with `netlink.Socket.run`."""

import socket

from node_agent.network.netlink import (
    ADDR,
    AF_BRIDGE,
    NEIGH,
    NLM_F_CREATE,
    NLM_F_EXCL,
    NUD_PERMANENT,
    ROUTE,
    RTM_DELADDR,
    RTM_DELNEIGH,
    RTM_DELROUTE,
    RTM_DELRULE,
    RTM_NEWADDR,
    RTM_NEWNEIGH,
    RTM_NEWROUTE,
    RTM_NEWRULE,
    Message,
    attr,
    mac_bytes,
    packed_address,
    u32,
)
from pyswarm.host.addresses import family_of

_NLM_F_REPLACE = 0x100
_NUD_REACHABLE = 0x02
_NUD_NOARP = 0x40
ON_DEVICE, ON_BRIDGE = 2, 4
"""The tables that hold forwarding entries: NTF_SELF and NTF_MASTER."""


def address(index: int, cidr: str, *, delete: bool = False) -> Message:
    """Add or delete an address with its prefix (`10.0.1.5/24`) on a link, without duplicate address detection."""
    text, _, prefix = cidr.partition("/")
    packed = packed_address(text)
    length = int(prefix) if prefix else len(packed) * 8
    head = ADDR.pack(family_of(text), length, 0x02 if ":" in text else 0, 0, index)
    body = head + attr(2, packed) + attr(1, packed)
    if delete:
        return Message(RTM_DELADDR, 0, body, f"delete address {cidr}", (99, 19))
    return Message(RTM_NEWADDR, NLM_F_CREATE | _NLM_F_REPLACE, body, f"add address {cidr}")


def route(
    destination: str,
    *,
    gateway: str = "",
    index: int = 0,
    table: int = 254,
    onlink: bool = False,
    source: str = "",
    mtu: int = 0,
    delete: bool = False,
) -> Message:
    """Add or delete a route to `destination` (`default`, `::/0` or a CIDR)."""
    family = family_of(gateway or destination)
    length = 0
    body = b""
    if destination not in ("default", "::/0"):
        net, _, prefix = destination.partition("/")
        packed = packed_address(net)
        length = int(prefix) if prefix else len(packed) * 8
        body += attr(1, packed)
    if gateway:
        body += attr(5, packed_address(gateway))
    if index:
        body += attr(4, u32(index))
    if source:
        body += attr(7, packed_address(source))
    if mtu:
        body += attr(8, attr(2, u32(mtu)))
    body += attr(15, u32(table))
    scope = 0 if gateway else 253
    head = ROUTE.pack(family, length, 0, 0, table if table < 256 else 0, 4, scope, 1, 4 if onlink else 0)
    if delete:
        return Message(RTM_DELROUTE, 0, head + body, f"delete route {destination}", (3, 19))
    description = f"add route {destination} via {gateway or index}"
    return Message(RTM_NEWROUTE, NLM_F_CREATE | _NLM_F_REPLACE, head + body, description)


def rule(*, table: int, priority: int, mark: int = 0, source: str = "", delete: bool = False) -> Message:
    """Return the netlink message that adds or deletes a policy routing rule (`ip rule`).

    The rule selects the routing table `table` for packets with the firewall mark `mark` or the source address `source`.
    """
    body = attr(6, u32(priority)) + attr(15, u32(table))
    family, length = socket.AF_INET, 0
    if mark:
        body += attr(10, u32(mark))
    if source:
        packed = packed_address(source)
        family, length = family_of(source), len(packed) * 8
        body += attr(2, packed)
    head = ROUTE.pack(family, 0, length, 0, table if table < 256 else 0, 0, 0, 1, 0)
    if delete:
        return Message(RTM_DELRULE, 0, head + body, f"delete rule to table {table}", (2,))
    return Message(RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, head + body, f"add rule to table {table}", (17,))


def neighbour(index: int, ip: str, mac: str, *, delete: bool = False) -> Message:
    """Add or delete a permanent ARP or NDP entry."""
    head = NEIGH.pack(family_of(ip), 0, 0, index, NUD_PERMANENT, 0, 0)
    body = head + attr(1, packed_address(ip)) + attr(2, mac_bytes(mac))
    if delete:
        return Message(RTM_DELNEIGH, 0, body, f"delete neighbour {ip}", (2, 19))
    return Message(RTM_NEWNEIGH, NLM_F_CREATE | _NLM_F_REPLACE, body, f"add neighbour {ip}")


def forward(
    index: int, mac: str, remote: str, *, on: int = ON_DEVICE | ON_BRIDGE, delete: bool = False
) -> Message:
    """Add, replace or delete the forwarding entry that sends `mac` to the VXLAN endpoint `remote`."""
    # The bridge needs NOARP for a static entry that is not its own; the device needs REACHABLE or PERMANENT.
    state = _NUD_NOARP | _NUD_REACHABLE
    head = NEIGH.pack(AF_BRIDGE, 0, 0, index, state, on, 0)
    body = head + attr(2, mac_bytes(mac)) + attr(1, packed_address(remote))
    if delete:
        return Message(RTM_DELNEIGH, 0, body, f"delete forwarding of {mac}", (2, 19))
    return Message(RTM_NEWNEIGH, NLM_F_CREATE | _NLM_F_REPLACE, body, f"forward {mac} to {remote}")
