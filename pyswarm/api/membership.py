"""Messages by which a machine becomes a node or a manager: of the CA, of Raft, and of a manager's keys."""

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
    """Of the etcd that is installed, if one is: it decides whether the node can be a manager here."""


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
    """A manager, named by its certificate, asks for its place among the members."""

    peer_url: str
    member_id: str = ""
    """The member whose data it has, in hexadecimal; "" when it has none."""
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
    """All members, the new one too: etcd's initial cluster."""
    seal_keys: tuple[bytes, ...] = ()
    """What secrets at rest are sealed with: for managers alone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockRequest(Message):
    """To a manager that is locked: the key that opens what lies on its disk."""

    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SealKeysResponse(Message):
    """What secrets at rest are sealed with, for a backup. Root alone can ask, on the manager's own machine."""

    keys: tuple[bytes, ...] = ()
