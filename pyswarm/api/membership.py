"""Messages for joining as a node or a manager: those of the CA, of Raft, and of a manager's keys."""

from __future__ import annotations

from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RootCAResponse(Message):
    cert: str
    """PEM bundle; the caller compares its digest with the token's before it sends the token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueRequest(Message):
    csr: str
    token: str
    availability: str = "active"
    addr: str = ""
    etcd_version: str = ""
    """Version of the installed etcd, if any. It determines whether the node can be a manager in this cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueResponse(Message):
    node_id: str
    cert: str
    """PEM chain for the CSR's key."""
    role: str
    managers: tuple[str, ...] = ()
    cluster_id: str = ""
    data_path_port: int = 4789


@dataclass(frozen=True, slots=True, kw_only=True)
class RenewRequest(Message):
    csr: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRaftRequest(Message):
    """A request from a manager, identified by its certificate, to join the Raft members."""

    peer_url: str
    member_id: str = ""
    """The id (hexadecimal) of the member whose data it has, or "" if it has none."""
    join_addr: str = ""
    """host:port at which machines join through it."""
    api_addr: str = ""
    """host:port of its API, for agents and other managers."""
    etcd_version: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftMember(Message):
    name: str
    peer_url: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRaftResponse(Message):
    member_id: str
    members: tuple[RaftMember, ...] = ()
    """All members, including the new one: etcd's initial cluster."""
    seal_keys: tuple[bytes, ...] = ()
    """The keys that encrypt secrets at rest. Only managers receive them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockRequest(Message):
    """Sends a locked manager the key that decrypts its keys on disk."""

    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SealKeysResponse(Message):
    """The keys that encrypt secrets at rest, for a backup. Only root on the manager's machine can request them."""

    keys: tuple[bytes, ...] = ()
