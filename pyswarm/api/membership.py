"""Messages for joining the cluster as a node or a manager: certificate requests, Raft membership, and the managers'
encryption keys."""

from pyswarm.api.dispatcher import ManagerHosts
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RootCAResponse(Message):
    cert: str
    """The root CAs as a PEM bundle. The caller compares its digest with the one in the join token before it sends the
    token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueRequest(Message):
    csr: str
    token: str
    availability: str = "active"
    addr: str = ""
    etcd_version: str = ""
    """The version of the etcd installed on the node, if any. It determines whether the node can be a manager in this
    cluster."""
    addr_is_fixed: bool = False
    """Whether the user chose `addr`."""
    external_addr: str = ""
    callback_port: int = 0
    """The port on which the node listens during this request (`pyswarm.transport.callback`), or 0."""
    manager_id: str = ""
    manager_addr: str = ""
    """The IP address at which the node reached the manager `manager_id`."""
    lacks_wireguard: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueResponse(Message):
    node_id: str
    cert: str
    """The issued certificate chain (PEM) for the key in the certificate signing request."""
    role: str
    managers: tuple[str, ...] = ()
    cluster_id: str = ""
    data_path_port: int = 4789
    manager_hosts: tuple[ManagerHosts, ...] = ()
    addr: str = ""
    """The address that the node is to advertise."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RenewRequest(Message):
    csr: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRaftRequest(Message):
    """A request from a manager, identified by its certificate, to join the Raft members."""

    peer_url: str
    member_id: str = ""
    """The id (hexadecimal) of the etcd member whose data the joining manager has on disk, or "" if it has none."""
    join_addr: str = ""
    """The host:port at which new nodes can join through this manager."""
    api_addr: str = ""
    """The host:port of this manager's API, for agents and other managers."""
    etcd_version: str = ""
    schema_version: int = 1
    """The newest schema of stored state that the manager reads."""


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
    """A request to unlock a manager that autolock has locked. `key` is the unlock key, with which the manager decrypts
    the keys that it stores on disk."""

    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SealKeysResponse(Message):
    """The keys that encrypt secrets at rest, for a backup. Only root on the manager's machine can request them."""

    keys: tuple[bytes, ...] = ()
