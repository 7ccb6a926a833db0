"""Compares WireGuard's settings with the plan, and builds the arguments for `wg set`.

Only differences are written. `wg syncconf` would overwrite the endpoints that WireGuard has learned from incoming
packets, which are the only way to reach a node behind NAT.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from node_agent.network.tunnel.plan import TunnelNode, TunnelPlan, host_subnet

KEEPALIVE = 25
"""Seconds between keepalives. Having any also makes WireGuard start a handshake as soon as a peer is added."""
KEEPALIVE_BEHIND_NAT = 5
"""Tells the peers of the router's new address even while no agent sends probes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerState:
    endpoint: str = ""
    allowed_ips: frozenset[str] = frozenset()
    handshake: int = 0
    """The Unix time of the latest handshake; 0 if there was none."""
    received: int = 0
    """Authenticated bytes."""
    keepalive: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceState:
    public_key: str = ""
    port: int = 0
    peers: Mapping[str, PeerState] = field(default_factory=dict[str, PeerState])
    """By public key."""


def parse_dump(dump: str) -> DeviceState:
    """Parse the output of `wg show DEVICE dump`."""
    (_, public_key, port, *_), *rows = (line.split("\t") for line in dump.replace("(none)", "").splitlines())
    peers = {
        key: PeerState(
            endpoint=endpoint,
            allowed_ips=frozenset(filter(None, allowed_ips.split(","))),
            handshake=int(handshake),
            received=int(received),
            keepalive=0 if keepalive == "off" else int(keepalive),
        )
        for key, _, endpoint, allowed_ips, handshake, received, _, keepalive, *_ in rows
    }
    return DeviceState(public_key=public_key, port=int(port), peers=peers)


def peer_changes(
    plan: TunnelPlan, actual: Mapping[str, PeerState], candidates: Callable[[TunnelNode], Sequence[str]]
) -> list[str]:
    """Return the arguments that give the device the plan's peers. A peer's new key inherits the old key's endpoint."""
    endpoints = {subnet: state.endpoint for state in actual.values() for subnet in state.allowed_ips}
    arguments: list[str] = []
    for peer in plan.keyed_peers:
        state = actual.get(peer.key)
        has_moved = state is not None and not peer.hidden and host_subnet(peer.addr) not in state.allowed_ips
        if state is None or has_moved:
            inherited = "" if has_moved else endpoints.get(host_subnet(peer.addr))
            endpoint = inherited or next(iter(candidates(peer)), "")
            arguments += set_peer(plan, peer, endpoint)
        elif (state.allowed_ips, state.keepalive) != (plan.allowed_ips(peer), _keepalive(plan)):
            arguments += set_peer(plan, peer)
    for key in sorted(actual.keys() - {peer.key for peer in plan.keyed_peers}):
        arguments += remove_peer(key)
    return arguments


def set_peer(plan: TunnelPlan, peer: TunnelNode, endpoint: str = "") -> list[str]:
    return [
        *("peer", peer.key),
        *(("endpoint", endpoint) if endpoint else ()),
        *("allowed-ips", ",".join(sorted(plan.allowed_ips(peer)))),
        *("persistent-keepalive", str(_keepalive(plan))),
    ]


def remove_peer(key: str) -> list[str]:
    return ["peer", key, "remove"]


def _keepalive(plan: TunnelPlan) -> int:
    return KEEPALIVE_BEHIND_NAT if plan.own.translated else KEEPALIVE
