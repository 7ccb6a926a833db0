"""Messages of the Dispatcher service, between an agent and the leading manager."""

from __future__ import annotations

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
    TaskStatusUpdate,
)
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionRequest(Message):
    description: NodeDescription
    session_id: str = ""
    """The former session, when reconnecting."""
    data_path_addr: str = ""
    addr: str = ""
    """Advertised address of the node."""
    join_addr: str = ""
    """host:port at which machines join, and of the API, if this node is a manager."""
    api_addr: str = ""
    going_down: bool = False
    """The node's machine is shutting down: its tasks are to go elsewhere."""
    running_tasks: tuple[str, ...] = ()
    """Ids of the tasks whose containers are running and have not been told to stop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionMessage(Message):
    session_id: str
    node: Node | None = None
    managers: tuple[str, ...] = ()
    """host:port of every manager's API, for reconnecting."""
    heartbeat_period: float = 1.0
    data_path_port: int = 4789
    takes_descriptions: bool = False
    """Whether this manager reads `UpdateStatusRequest.description`. Those of 0.2.0 need a new session instead."""
    root_ca: str = ""
    """PEM of the roots to trust from now on; "" leaves them as they are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeartbeatRequest(Message):
    session_id: str
    restarting: bool = False
    """The agent is about to exit and leaves its containers running, as it does for a restart or an upgrade."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeartbeatResponse(Message):
    period: float = 1.0
    now: float = 0.0
    """The manager's time; 0 from older ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignmentsRequest(Message):
    session_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateStatusRequest(Message):
    session_id: str
    updates: tuple[TaskStatusUpdate, ...] = ()
    stats: tuple[ContainerStats, ...] = ()
    applied: int = 0
    """The last `Assignments.acknowledge` that the node's tables agree with."""
    description: NodeDescription | None = None
    """The node's description, if it has changed during the session."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenRequest(Message):
    session_id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand(Message):
    """A manager wants something streamed from this node: the agent opens `Answer` with the id."""

    id: str
    logs: LogsRequest | None = None
    exec: ExecStart | None = None
    command: NodeCommand | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerMessage(Message):
    """The agent's side of a demand. The first message carries the id alone."""

    demand_id: str = ""
    log: LogMessage | None = None
    exec: ExecOutputMessage | None = None
    reply: NodeReply | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class AnswerInput(Message):
    """The manager's side: input for an exec or a command."""

    exec: ExecInputMessage | None = None
    command: NodeCommand | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchImageRequest(Message):
    """The node needs an image that it has not, for a task that is assigned to it."""

    session_id: str
    reference: str
    """As in the task, with the digest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImagePiece(Message):
    """The next bytes of one file of the image's copy (see `node_agent.images.transfer`)."""

    file: str
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class SocketPiece(Message):
    """The next bytes of a connection to Docker's socket, in either direction."""

    data: bytes = b""
