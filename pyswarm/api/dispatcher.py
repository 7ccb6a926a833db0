"""Messages of the Dispatcher service, between an agent and the leader."""

from pyswarm.api.streams import (
    ExecInputMessage,
    ExecOutputMessage,
    ExecStart,
    LogMessage,
    LogsRequest,
    NodeCommand,
    NodeReply,
)
from pyswarm.objects import (
    ContainerStats,
    Node,
    NodeDescription,
    PathReport,
    ProxyReport,
    TaskStatusUpdate,
)
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionRequest(Message):
    description: NodeDescription
    session_id: str = ""
    """The id of the agent's previous session, if it is reconnecting."""
    data_path_addr: str = ""
    addr: str = ""
    """Advertised address of the node."""
    join_addr: str = ""
    """If this node is a manager: the host:port at which new nodes join through it. (`api_addr` is the host:port of its
    API.)"""
    api_addr: str = ""
    going_down: bool = False
    """Whether the node's machine is shutting down, so that its tasks must be replaced."""
    running_tasks: tuple[str, ...] = ()
    """Ids of the tasks whose containers are running and have not been told to stop."""
    boot_id: str = ""
    """See `pyswarm.host.clones`."""
    clone: bool = False
    """Whether a leader has refused this machine as a clone since it booted."""
    moved_to: str = ""
    """The machine's actual address, if it does not have `data_path_addr`. A clone starts with the original's."""
    local_addrs: tuple[str, ...] = ()
    """The addresses of the machine's own interfaces, without loopback and link-local ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerHosts(Message):
    """The IP addresses to try, in order, for a manager that has several."""

    api: str
    """The manager's advertised host:port."""
    hosts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionMessage(Message):
    session_id: str
    node: Node | None = None
    managers: tuple[str, ...] = ()
    """host:port of every manager's API, for reconnecting."""
    heartbeat_period: float = 1.0
    data_path_port: int = 4789
    root_ca: str = ""
    """The root CAs (PEM) that the node must trust from now on; "" leaves them unchanged."""
    manager_hosts: tuple[ManagerHosts, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class HeartbeatRequest(Message):
    session_id: str
    restarting: bool = False
    """The agent is about to exit and leaves its containers running, as it does for a restart or an upgrade."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeartbeatResponse(Message):
    period: float = 1.0
    now: float = 0.0
    """The manager's current time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignmentsRequest(Message):
    session_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineStats(Message):
    """The resource usage of a node's whole machine."""

    cpu_share: float = 0.0
    """The machine's CPU usage, from 0 (idle) to 1 (all cores busy)."""
    memory: int = 0
    """Bytes in use, not counting caches that can be dropped."""
    disk: int = 0
    """Bytes in use on the file system of the node's state directory."""
    disk_size: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateStatusRequest(Message):
    session_id: str
    updates: tuple[TaskStatusUpdate, ...] = ()
    stats: tuple[ContainerStats, ...] = ()
    applied: int = 0
    """Confirms that the node has applied the network data (members, VIPs and DNS names) in an `Assignments` message
    from the leader, and in all earlier ones. The value is the number in that message's field `acknowledge`."""
    description: NodeDescription | None = None
    """The node's description, if it has changed during the session."""
    machine: MachineStats | None = None
    proxy: ProxyReport | None = None
    paths: PathReport | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenRequest(Message):
    session_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand(Message):
    """A manager's request to an agent to open a stream for logs, exec or a node command. The agent opens the stream by
    calling the gRPC method `Answer` with this request's id."""

    id: str
    logs: LogsRequest | None = None
    exec: ExecStart | None = None
    command: NodeCommand | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerMessage(Message):
    """A message from the agent on a stream that a manager requested (see `Demand`). The first message carries only the
    request's id."""

    demand_id: str = ""
    log: LogMessage | None = None
    exec: ExecOutputMessage | None = None
    reply: NodeReply | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerInput(Message):
    """A message from the manager on a stream that it requested (see `Demand`): input for an exec or a node command."""

    exec: ExecInputMessage | None = None
    command: NodeCommand | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchImageRequest(Message):
    """Requests an image that the node lacks and needs for one of its tasks."""

    session_id: str
    reference: str
    """The image reference as in the task, with its digest."""
    have: tuple[str, ...] = ()
    """Digests of uncompressed layers that the node already has; `DIGEST@SIZE` if it has only the first bytes."""
    token: str = ""
    """If set, the requesting node also accepts the image directly from another node, over a connection on which the
    sending node presents this token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImagePiece(Message):
    """The next chunk of one file in an image transfer (see `node_agent.images.transfer.wire_format`)."""

    file: str
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class SocketPiece(Message):
    """The next chunk of data, in either direction, on a connection to the Docker socket (Engine API). Workers relay
    such connections to a manager."""

    data: bytes = b""
    task_id: str = ""
    """From a worker: the task whose container opened the connection, if known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldVolume(Message):
    """A volume that a service needs, and whose newest data is on one node. See `pyswarm.rules.volumes.held_volumes`."""

    name: str
    title: str = ""
    """How messages name the volume."""
    services: tuple[str, ...] = ()
    replica_on: str = ""
    """The host name of another node that is up and has an older replica, if any."""
    home_lost: bool = False
    """Whether the node has the last replica of a volume whose home node is down or removed."""
    moving: bool = False
    """Whether the volume is moving, or may start to once the drain has stopped its tasks."""
    move_to: str = ""
    """The host name of the move's destination."""
    move_phase: str = ""
    move_error: str = ""
    """Why the drain failed to move the volume."""
    staying_tasks: tuple[str, ...] = ()
    """With `move_error`: the ids of the tasks that keep running on the node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldVolumesResponse(Message):
    volumes: tuple[HeldVolume, ...] = ()
    hostname: str = ""
    drained: bool = False
    last_node: bool = False
    """Whether all other nodes, if any, are down."""
    left_data: tuple[str, ...] = ()
    """The titles of the other volumes that only this node has, and in which a service has left data behind."""
