"""The data path between nodes: the peer table that agents receive, and the paths that they report."""

from dataclasses import field, replace
from typing import Literal

from pyswarm.objects.meta import Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import EncryptionMode


@dataclass(frozen=True, slots=True, kw_only=True)
class EncryptionPolicy(Message):
    """Which pairs of nodes use the tunnel. Each mode is an argument for `pyswarm.rules.networks.data_path.encrypts`.

    The three modes differ only during a switch. `prepare` always covers the pairs of `send`, and `send` those of
    `require`."""

    prepare: EncryptionMode = "off"
    """These pairs have a tunnel, probe it, receive from it and use its MTU."""
    send: EncryptionMode = "off"
    """These pairs send only through the tunnel."""
    require: EncryptionMode = "off"
    """These pairs drop each other's plain VXLAN packets."""
    serial: int = 0
    """Grows with each change, so that an agent can report which policy it has applied."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EncryptionState(Message):
    """The leader's progress towards `ClusterSpec.data_path_encryption`."""

    policy: EncryptionPolicy = field(default_factory=EncryptionPolicy)
    failures: tuple[Reason, ...] = ()
    """Why the last switch was abandoned, if it was."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerEntry(Message):
    """One node, as the other nodes' data paths must know it."""

    node_id: str
    hostname: str = ""
    node_addr: str = ""
    """The node's key in the network tables (`Node.node_addr`)."""
    local_addr: str = ""
    """The address of its plain VXLAN endpoint (`Node.data_path_addr`)."""
    number: int = 0
    """See `Node.number`."""
    private: bool = False
    """Whether `local_addr` is a private IPv4 address that is not translated."""
    key: str = ""
    """Its WireGuard public key; "" without WireGuard. This and the following fields are set only while the cluster
    has a use for tunnels."""
    addresses: tuple[str, ...] = ()
    """IP addresses at which it may listen on the cluster's tunnel port, the most likely first."""
    endpoints: tuple[str, ...] = ()
    """The `IP:PORT` or `[IP]:PORT` from which relays receive its tunnel's packets, if it is translated."""
    relay: bool = False
    """Whether it forwards traffic between other nodes."""
    down: bool = False
    """Whether the node is Down. Its containers may still run."""
    mtu: int = 0
    """See `NodeDescription.mtu`."""
    observed_addr: str = ""
    """Its observed IPv4 address, if that is not `local_addr`, also in a cluster without tunnels. A masquerading router
    gives its plain VXLAN packets this source."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerTable(Message):
    """All registered nodes, including the receiver, or the changes to them."""

    complete: bool = True
    policy: EncryptionPolicy = field(default_factory=EncryptionPolicy)
    peers: tuple[PeerEntry, ...] = ()
    removed: tuple[str, ...] = ()
    """In a change, the ids of removed nodes."""

    def updated(self, change: PeerTable) -> PeerTable:
        """Return the complete table that results from the leader's next message."""
        if change.complete:
            return change
        peers = {peer.node_id: peer for peer in (*self.peers, *change.peers)}
        kept = sorted(peers.keys() - change.removed)
        return replace(self, policy=change.policy, peers=tuple(peers[node_id] for node_id in kept))


PathState = Literal["unknown", "direct", "relayed", "down"]


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerPath(Message):
    """How a node reaches one peer: through the tunnel, unless it is `plain`."""

    peer_id: str
    state: PathState = "unknown"
    relay_id: str = ""
    """For a relayed path, the id of the relaying node."""
    endpoint: str = ""
    """For a direct path, the peer's `IP:PORT` or `[IP]:PORT` as WireGuard sees it."""
    reason: Reason | None = None
    """Why the path is down, or not direct."""
    encrypted: bool = True
    """Whether all overlay traffic takes this path, and not only that of encrypted networks. The leader sets it."""
    plain: bool = False
    """Whether this describes plain VXLAN instead of the tunnel. The leader sets it."""
    network_ids: tuple[str, ...] = ()
    """For a blocked plain path, the networks on which the node sends to the peer's tasks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PathReport(Message):
    """A node's paths. An agent sends it in each new session, and whenever it changes."""

    node_id: str = ""
    """The leader sets it."""
    paths: tuple[PeerPath, ...] = ()
    """All of its tunnel's paths."""
    applied: int = 0
    """The `EncryptionPolicy.serial` that all of the node's networks follow."""
    implementation: str = ""
    """`kernel` or `wireguard-go`; "" without a tunnel."""
    blocked: tuple[PeerPath, ...] = ()
    """Its plain VXLAN paths on which probes get no reply."""
