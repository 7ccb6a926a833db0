"""Decides which pairs of nodes encrypt their overlay traffic, and computes their tunnel addresses (ADR 0011)."""

import base64
from functools import lru_cache
from ipaddress import IPv4Network

from pyswarm.objects import Node, PeerEntry
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.specs import EncryptionMode

TUNNEL_RANGE = IPv4Network("240.0.0.0/4")
_NUMBER_BITS = 14
MAX_NODE_NUMBER = 2**_NUMBER_BITS - 2

_PRIVATE_RANGES = tuple(
    map(
        IPv4Network,
        ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "127.0.0.0/8", "169.254.0.0/16", "198.18.0.0/15"),
    )
)


def tunnel_address(node_number: int, via: int = 0) -> str:
    """Return a node's address inside the tunnel: on the direct path, or through the relay with the number `via`."""
    return str(TUNNEL_RANGE[via << _NUMBER_BITS | node_number])


def tunnel_prefix(via: int = 0) -> str:
    """Return the subnet of all tunnel addresses through one relay, or of the direct ones."""
    return f"{tunnel_address(0, via)}/{32 - _NUMBER_BITS}"


@lru_cache(maxsize=4096)
def is_private_address(address: str) -> bool:
    """Return whether `address` is an IPv4 address of a private network.

    Unlike in `ipaddress`, the documentation ranges are public. So is 100.64.0.0/10: VPNs such as Tailscale use it,
    but so do providers for networks that their customers share. 198.18.0.0/15 is for labs, such as `pyswarm lab`."""
    parsed = parse_ip(address)
    return parsed is not None and any(parsed in private for private in _PRIVATE_RANGES)


def is_private(node: Node) -> bool:
    """Return whether a node's data path has a private IPv4 address that is not translated."""
    return is_private_address(node.data_path_addr) and not node.addresses.translated


def needs_tunnel(mode: EncryptionMode, node: Node | PeerEntry) -> bool:
    """Return whether all of a node's paths are encrypted. Even in the mode `off`, they are if plain VXLAN cannot
    reach the node: it has no IPv4, or is known only by its tunnel address."""
    if isinstance(node, Node):
        private, local_addr = is_private(node), node.data_path_addr
    else:
        private, local_addr = node.private, node.local_addr
    if mode == "off":
        return ":" in local_addr or node.node_addr.startswith("240.")
    return mode != "auto" or not private


def encrypts(mode: EncryptionMode, one: Node | PeerEntry, other: Node | PeerEntry) -> bool:
    """Return whether all overlay traffic between two different nodes goes through the tunnel."""
    return needs_tunnel(mode, one) or needs_tunnel(mode, other)


def canonical_key(key: str) -> str:
    """Return the usual text of a WireGuard key. Four base64 texts decode to the same 32 bytes."""
    try:
        return base64.b64encode(base64.b64decode(key)).decode()
    except ValueError:
        return key
