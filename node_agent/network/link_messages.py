"""Builds rtnetlink messages that create, change and delete links. Send them with `netlink.Socket.run`."""

import struct
from collections.abc import Sequence

from node_agent.network.netlink import (
    IFF_UP,
    LINK,
    NLM_F_CREATE,
    NLM_F_EXCL,
    RTM_DELLINK,
    RTM_NEWLINK,
    Message,
    attr,
    mac_bytes,
    packed_address,
    u32,
)


def name_bytes(value: str) -> bytes:
    return value.encode() + b"\0"


def _info(kind: str, data: bytes = b"") -> bytes:
    inner = attr(1, kind.encode())
    if data:
        inner += attr(2, data)
    return attr(18, inner)


def _new_link(
    attributes: bytes, *, up: bool, description: str, index: int = 0, create: bool = True
) -> Message:
    flags = NLM_F_CREATE | NLM_F_EXCL if create else 0
    state = IFF_UP if up else 0
    return Message(RTM_NEWLINK, flags, LINK.pack(0, 0, 0, index, state, state) + attributes, description)


def bridge(name: str, *, index: int, mac: str, mtu: int) -> Message:
    """Create a bridge that is up, with STP, forward delay and multicast snooping disabled."""
    data = attr(1, u32(0)) + attr(5, u32(0)) + attr(23, b"\0")
    body = attr(3, name_bytes(name)) + attr(1, mac_bytes(mac)) + attr(4, u32(mtu)) + _info("bridge", data)
    return _new_link(body, up=True, description=f"add bridge {name}", index=index)


_OUTER_PORTS = 49152, 49152 + 256
"""The UDP source port range of VXLAN packets. Each connection on an overlay network uses one of these ports.

The range is large enough to spread traffic over network card queues and network paths. It is not the full range,
because then each overlay connection would add two entries to the host's limited conntrack table.
"""


def vxlan(
    name: str, *, index: int, vni: int, port: int, local: str, mtu: int, netns: int, mac: str
) -> Message:
    """Create a VXLAN device in `netns` (a descriptor), without learning or flooding. Its outer packets use the
    namespace of the socket that sends this message."""
    data = attr(1, u32(vni)) + attr(7, b"\0") + attr(15, struct.pack("!H", port))
    data += attr(10, struct.pack("!HH", *_OUTER_PORTS))
    if local:
        data += attr(17 if ":" in local else 4, packed_address(local))
    if ":" in local:
        data += attr(19, b"\1") + attr(20, b"\1")
    body = (
        attr(3, name_bytes(name))
        + attr(1, mac_bytes(mac))
        + attr(4, u32(mtu))
        + attr(28, u32(netns))
        + _info("vxlan", data)
    )
    return _new_link(body, up=False, description=f"add vxlan {name} (id {vni}, port {port})", index=index)


def vxlan_any_source(index: int) -> Message:
    """Let routes choose the source address of an IPv4 VXLAN device's packets."""
    body = _info("vxlan", attr(4, bytes(4)))
    return _new_link(body, up=False, description=f"clear source of {index}", index=index, create=False)


def wireguard(name: str) -> Message:
    """Return the netlink message that creates a WireGuard device in the down state.

    The device's encrypted UDP packets use the network namespace of the netlink socket, even after the device is moved
    to another namespace. The request fails with EOPNOTSUPP if the kernel has no WireGuard.
    """
    return _new_link(
        attr(3, name_bytes(name)) + _info("wireguard"), up=False, description=f"add wireguard {name}"
    )


def link_move(name: str, netns: int) -> Message:
    """Move a link into a namespace (a descriptor), which sets it down."""
    body = attr(3, name_bytes(name)) + attr(28, u32(netns))
    return _new_link(body, up=False, description=f"move link {name}", create=False)


def enslave(index: int, master: int, *, suppress: bool = False) -> Sequence[Message]:
    """Return the netlink messages that attach the link `index` to the bridge `master` and bring the link up.

    With `suppress`, the bridge itself answers ARP requests for addresses behind the link. It also learns no MAC
    addresses from the link, and does not flood frames for unknown destinations to it. Such ports are isolated:
    no frame passes from one to another.
    """
    messages = [
        _new_link(
            attr(10, u32(master)), up=not suppress, description=f"enslave {index}", index=index, create=False
        )
    ]
    if suppress:
        port = attr(32, b"\1") + attr(8, b"\0") + attr(9, b"\0") + attr(27, b"\0") + attr(33, b"\1")
        info = attr(18, attr(4, b"bridge") + attr(5, port))
        messages.append(
            _new_link(info, up=True, description=f"bridge port {index}", index=index, create=False)
        )
    return messages


def veth(
    name: str,
    peer: str,
    *,
    peer_netns: int,
    mtu: int,
    master: int = 0,
    peer_mac: str = "",
) -> Message:
    """Return the netlink message that creates a veth pair.

    The end `name` is created in the netlink socket's namespace, attached to the bridge `master`, and brought up. The
    end `peer` is created in the namespace `peer_netns`. It stays down, because the kernel refuses to bring it up
    (ENOTCONN) before the other end exists. The kernel chooses both interface indexes, so look them up by name.
    """
    other = LINK.pack(0, 0, 0, 0, 0, 0) + attr(3, name_bytes(peer)) + attr(28, u32(peer_netns))
    other += attr(4, u32(mtu)) + _QUEUES
    if peer_mac:
        other += attr(1, mac_bytes(peer_mac))
    body = attr(3, name_bytes(name)) + attr(4, u32(mtu)) + _QUEUES
    if master:
        body += attr(10, u32(master))
    return _new_link(body + _info("veth", attr(1, other)), up=True, description=f"add veth {name}")


NEW_LAN_LINK = "pyswarm-new-lan"
"""The temporary name of a new macvlan or ipvlan link, until it is renamed in the task's namespace."""


def lan_link(*, kind: str, mode: int, parent: int, netns: int, mac: str = "") -> Message:
    """Create a macvlan or ipvlan link on `parent`, a link in the netlink socket's namespace.

    The new link appears in the namespace `netns`, down and with the temporary name `NEW_LAN_LINK`. An ipvlan link
    has its parent's MAC. The final name and index cannot be set here: Linux 6.12 and older check them against the
    socket's namespace, and refuse `eth0` or index 2 because the host already uses those.
    """
    data = attr(1, u32(mode) if kind == "macvlan" else struct.pack("=H", mode))
    body = attr(3, name_bytes(NEW_LAN_LINK)) + attr(5, u32(parent)) + attr(28, u32(netns))
    if mac and kind == "macvlan":
        body += attr(1, mac_bytes(mac))
    return _new_link(body + _info(kind, data), up=False, description=f"add {kind} link")


def link_rename(index: int, name: str) -> Message:
    """Rename a link that is down."""
    description = f"rename link {index} to {name}"
    return _new_link(attr(3, name_bytes(name)), up=False, description=description, index=index, create=False)


def hairpin(name: str) -> Message:
    """Enable hairpin mode on a bridge port, so that packets can leave through the port on which they arrived.

    This is needed when a task connects to its own service's VIP and is itself chosen as the backend, because
    br_netfilter bridges the translated packets.
    """
    body = attr(3, name_bytes(name)) + attr(18, attr(4, b"bridge") + attr(5, attr(4, b"\1")))
    return _new_link(body, up=True, description=f"hairpin mode of {name}", create=False)


_QUEUES = attr(31, u32(1)) + attr(32, u32(1))


def link_up(index: int) -> Message:
    return _new_link(b"", up=True, description=f"set link {index} up", index=index, create=False)


def link_mtu(index: int, mtu: int) -> Message:
    return _new_link(attr(4, u32(mtu)), up=True, description=f"set MTU of {index}", index=index, create=False)


def link_mac(index: int, mac: str) -> Message:
    return _new_link(
        attr(1, mac_bytes(mac)), up=True, description=f"set MAC of {index}", index=index, create=False
    )


def link_delete(*, index: int = 0, name: str = "") -> Message:
    body = LINK.pack(0, 0, 0, index, 0, 0) + (attr(3, name_bytes(name)) if name else b"")
    return Message(RTM_DELLINK, 0, body, f"delete link {name or index}", (19,))
