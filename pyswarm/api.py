"""The gRPC contract: every message that is not an object, and the table of methods with who may call them.

`proto/pyswarm/v1/api.proto` mirrors this module (`proto/generate.py` keeps numbers stable and a test holds
both equal); servers and clients are built from `METHODS` by `pyswarm.rpc`, so a method without a row in the
table of roles cannot exist.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import field
from typing import Literal

from pyswarm.message import Message, dataclass
from pyswarm.objects import (
    Assignments,
    Cluster,
    Config,
    ContainerStats,
    Grant,
    Network,
    Node,
    NodeDescription,
    Secret,
    Service,
    Task,
    TaskStatusUpdate,
    User,
    Volume,
)
from pyswarm.specs import (
    ClusterSpec,
    ConfigSpec,
    ExternalCA,
    NetworkSpec,
    NodeSpec,
    SecretSpec,
    ServiceSpec,
    VolumeSpec,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Empty(Message):
    """Nothing to say."""


# ---------------------------------------------------------------------------------------------- control


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecBox(Message):
    """Exactly one spec."""

    service: ServiceSpec | None = None
    network: NetworkSpec | None = None
    volume: VolumeSpec | None = None
    secret: SecretSpec | None = None
    config: ConfigSpec | None = None
    node: NodeSpec | None = None
    cluster: ClusterSpec | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectBox(Message):
    """Exactly one object."""

    service: Service | None = None
    task: Task | None = None
    node: Node | None = None
    network: Network | None = None
    volume: Volume | None = None
    secret: Secret | None = None
    config: Config | None = None
    cluster: Cluster | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter(Message):
    """One `--filter key=value`; several of one key are alternatives, different keys all apply."""

    key: str
    value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListRequest(Message):
    kind: str
    filters: tuple[Filter, ...] = ()
    """id, name, label, and what docker has for the noun: mode, role, node, service, desired-state, driver,
    dangling, scope, type, membership, ..."""
    after: str | None = None
    """`ListResponse.next` of the page before, "" for the first one. None: everything at once, which fails where it is
    more than a message holds."""
    counted: bool = False
    """Services: with `ListResponse.counts`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskCounts(Message):
    """A service's tasks, as `pyswarm.counts` counts them."""

    running: int = 0
    desired: int = 0
    completed: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ListResponse(Message):
    """Objects of one kind, sorted by name (tasks by service, slot and age)."""

    services: tuple[Service, ...] = ()
    tasks: tuple[Task, ...] = ()
    nodes: tuple[Node, ...] = ()
    networks: tuple[Network, ...] = ()
    volumes: tuple[Volume, ...] = ()
    secrets: tuple[Secret, ...] = ()
    configs: tuple[Config, ...] = ()
    revision: int = 0
    next: str = ""
    """Where the next page begins; "" at the end."""
    counts: tuple[TaskCounts, ...] = ()
    """Of each of `services`, where that was asked for. A manager of 0.1 sends none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRequest(Message):
    kind: str
    ref: str
    """Id, name, or a unique beginning of an id, tried in that order as docker does; `self` for the node
    that the manager runs on. NotFound and Conflict (several match) say so."""
    last_run: bool = False
    """A container made by hand: with the task that was made last, if it has any. Older managers leave that out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateRequest(Message):
    spec: SpecBox
    idempotency_key: str = ""
    """Chosen by the client: repeating a create with the same key answers with the first one's object."""
    resolve_image: str = "always"
    """Services: always, changed, never: pin the image to its digest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateRequest(Message):
    kind: str
    id: str
    version: int = 0
    """`meta.version` that was read: Conflict when it is not the current one. 0 takes any."""
    spec: SpecBox = field(default_factory=SpecBox)
    rollback: bool = False
    """Services: go back to the previous spec; `spec` is not looked at."""
    node: str | None = None
    """Volumes: the node (name or id) that has the data from now on, "" for none; `spec` is not looked at."""
    move: bool = False
    """Volumes: take the data along to `node`."""
    back_up: bool = False
    """Volumes: make a backup now, as the spec says."""
    snapshot: str = ""
    """Volumes: on `node`, "" for their home, go on from this backup, or the `latest`."""
    force: bool = False
    """Services: replace tasks even if nothing changed."""
    resolve_image: str = "always"
    """As in CreateRequest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveRequest(Message):
    kind: str
    ref: str
    force: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateRequest(Message):
    """New join tokens."""

    worker_token: bool = False
    manager_token: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateCARequest(Message):
    """Replace the root CA: by one that is made, or that comes along (PEM, both; or the certificate alone when
    `external_cas` signs for it)."""

    cert: str = ""
    key: str = ""
    cert_expiry: float = 0.0
    """Seconds that node certificates are valid from now on; 0 leaves that as it is."""
    external_cas: tuple[ExternalCA, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockKeyRequest(Message):
    """The key that unlocks managers, a new one with `rotate`."""

    rotate: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockKeyResponse(Message):
    key: str = ""
    """`SWMKEY-1-...`; "" when managers are not locked."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinTokensResponse(Message):
    worker: str
    manager: str
    addresses: tuple[str, ...] = ()
    """host:port of the managers' join listener."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientRequest(Message):
    """A certificate for a person's command line on another machine."""

    name: str
    csr: str
    """PEM; the key stays with the asker."""
    user: str = ""
    """Name of the user whose it is. "" is who asks: an administrator without a record of their own gets one that names
    nobody, and may do everything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssueClientResponse(Message):
    cert: str
    ca: str
    managers: tuple[str, ...] = ()
    """host:port of the managers' API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UsersResponse(Message):
    users: tuple[User, ...] = ()
    """By name, without digests of passwords and sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveUserRequest(Message):
    """A new person, or other rights for one whom the cluster knows."""

    name: str
    grants: tuple[Grant, ...] = ()
    """All of them; () leaves those of a known one as they are."""
    password: str = ""
    """For a new one; "" for none: then they come by contexts alone."""
    create: bool = False
    """Conflict if there is one of that name; else NotFound if there is none."""
    renew: bool = False
    """End all of their contexts and sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveUserRequest(Message):
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetPasswordRequest(Message):
    """A new password, with which all sessions end."""

    name: str = ""
    """"" is who asks."""
    password: str = ""
    current: str = ""
    """The password that they have: who is no administrator has to know it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInRequest(Message):
    """From the managers' page, for somebody who has typed this."""

    name: str
    password: str
    source: str = ""
    """Address that it came from: each has few attempts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignInResponse(Message):
    session: str
    """The token by which the page asks on, for this person."""
    ends: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployRequest(Message):
    """A whole stack in one transaction: nothing changes unless all of it is valid."""

    stack: str
    services: tuple[ServiceSpec, ...] = ()
    networks: tuple[NetworkSpec, ...] = ()
    volumes: tuple[VolumeSpec, ...] = ()
    secrets: tuple[SecretSpec, ...] = ()
    configs: tuple[ConfigSpec, ...] = ()
    prune: bool = False
    """Remove the stack's services, networks, secrets and configs that are not named here."""
    dry_run: bool = False
    """Validate and say what would change, change nothing."""
    resolve_image: str = "always"
    """always, changed, never: pin images to digests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployAction(Message):
    kind: str
    name: str
    id: str = ""
    action: Literal["create", "update", "unchanged", "remove"] = "create"


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployResponse(Message):
    actions: tuple[DeployAction, ...] = ()
    warnings: tuple[str, ...] = ()
    revision: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveStackRequest(Message):
    stack: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EventsRequest(Message):
    filters: tuple[Filter, ...] = ()
    """type (service, node, ...), and as for lists."""
    after: int = 0
    """Events after this revision that are still kept; 0: from now on."""
    snapshot: bool = False
    """First an `exists` event for every matching object, then one of type `synced`."""
    brief: bool = False
    """For who looks at thousands: tasks without the `spec` and the labels that their service has now, configs without
    their content, and what exists by the thousand (`EventMessage.found`). Managers of earlier releases send all, one
    by one."""
    marked: bool = False
    """An event `replayed` follows those of the past. Managers of earlier releases send none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EventMessage(Message):
    action: Literal["create", "update", "remove", "exists", "synced", "replayed"]
    time: float = 0.0
    revision: int = 0
    kind: str = ""
    id: str = ""
    name: str = ""
    object: ObjectBox = field(default_factory=ObjectBox)
    """New value; the last one for a removal. Payloads of secrets are blank."""
    by: str = ""
    """Who asked for it: a user's name, `root` or another account of a manager's machine, or the name of a context; ""
    for what the managers do by themselves."""
    found: ListResponse | None = None
    """For `EventsRequest.brief`: many objects that exist, instead of `object`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogsRequest(Message):
    services: tuple[str, ...] = ()
    """Ids."""
    tasks: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    follow: bool = False
    """Also tasks that start later."""
    tail: int = -1
    """Lines per task; -1 is all."""
    since: float = 0.0
    until: float = 0.0
    stdout: bool = True
    stderr: bool = True
    tail_until: bool = False
    """`tail` counts back from `until`, not from the end: for going back in time."""
    batches: bool = False
    """The caller reads `LogMessage.lines`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogMessage(Message):
    """A piece of a log; or, with `warning`, why a part of it is missing."""

    task_id: str = ""
    service_id: str = ""
    service_name: str = ""
    slot: int = 0
    node_id: str = ""
    nanos: int = 0
    """Unix time in nanoseconds."""
    stream: str = "stdout"
    data: bytes = b""
    warning: str = ""
    lines: bytes = b""
    """Instead of `stream` and `data` many lines of a task, of which the first has the time `nanos`: see
    `pyswarm.log_batches`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecStart(Message):
    task: str
    """Task id."""
    argv: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    user: str = ""
    working_dir: str = ""
    tty: bool = False
    stdin: bool = False
    privileged: bool = False
    rows: int = 0
    cols: int = 0
    attach: bool = False
    """Join the streams of the container's own process instead of running `argv`; `exit` is the container's code.
    Whoever goes away leaves the process to itself."""


FOLLOWED = b"followed"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecInputMessage(Message):
    """The first message starts; the next ones feed. `detach` leaves the command to itself: it goes on, and the
    answer is `exit` with 0 at once (with its own code, should it not even start). With `FOLLOWED` as its data an empty
    piece of output tells of the start, and `exit` comes with the end."""

    start: ExecStart | None = None
    kind: Literal["start", "stdin", "eof", "resize", "detach"] = "stdin"
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecOutputMessage(Message):
    kind: Literal["stdout", "stderr", "exit"]
    data: bytes = b""
    """For `exit` the decimal exit code."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeCommand(Message):
    """A request to one node's agent, of those in `pyswarm.node_commands`."""

    node: str = ""
    """Node id; "" is the node of the manager that is asked."""
    verb: str = ""
    args: str = "{}"
    """JSON."""
    data: bytes = b""
    """Input that follows the first message, in pieces (a build context as tar)."""
    eof: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReply(Message):
    """Progress lines, then one `result` (JSON), or `error`."""

    kind: Literal["progress", "data", "result", "error"]
    text: str = ""
    data: bytes = b""
    error_class: str = ""
    """Name of the class of pyswarm.errors for `error`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsRequest(Message):
    tasks: tuple[str, ...] = ()
    """() is all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsResponse(Message):
    stats: tuple[ContainerStats, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresRequest(Message):
    """What the tasks of the cluster use, again and again."""

    services: tuple[str, ...] = ()
    """Ids of those of which every task's own figures are wanted as well."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Use(Message):
    """What the tasks of a node or of a service use together, or one task."""

    id: str
    cpu: float = 0.0
    """Cores."""
    memory: int = 0
    """Bytes."""
    cpu_hour: tuple[float, ...] = ()
    """Over the last hour, a value for each minute, the newest last; in the first message alone."""
    memory_hour: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresResponse(Message):
    nodes: tuple[Use, ...] = ()
    services: tuple[Use, ...] = ()
    tasks: tuple[Use, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class InfoResponse(Message):
    """The manager that answers, and counts of what it manages."""

    cluster: Cluster | None = None
    node_id: str = ""
    node_addr: str = ""
    is_leader: bool = False
    version: str = ""
    raft_version: str = ""
    managers: int = 0
    nodes: int = 0
    services: int = 0
    tasks_running: int = 0
    tasks_paused: int = 0
    """Of those that run."""
    tasks: int = 0
    manager_addresses: tuple[str, ...] = ()
    state_dir: str = ""
    run_dir: str = ""
    user: User | None = None
    """Who asks; None is an administrator without a record of their own."""


# ---------------------------------------------------------------------------------------------- dispatcher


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


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionMessage(Message):
    session_id: str
    node: Node | None = None
    managers: tuple[str, ...] = ()
    """host:port of every manager's API, for reconnecting."""
    heartbeat_period: float = 1.0
    data_path_port: int = 4789
    root_ca: str = ""
    """PEM of the roots to trust from now on; "" leaves them as they are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeartbeatRequest(Message):
    session_id: str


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


# ---------------------------------------------------------------------------------------------- CA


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


# ---------------------------------------------------------------------------------------------- Raft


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


# ---------------------------------------------------------------------------------------------- a manager's keys


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockRequest(Message):
    """To a manager that is locked: the key that opens what lies on its disk."""

    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SealKeysResponse(Message):
    """What secrets at rest are sealed with, for a backup. Root alone can ask, on the manager's own machine."""

    keys: tuple[bytes, ...] = ()


# ---------------------------------------------------------------------------------------------- methods

Role = Literal["anyone", "worker", "manager", "admin", "user"]
"""anyone: no certificate needed (the join listener). worker: any node of the cluster, for itself alone.
manager: a manager node. admin: the local socket's group, or a client certificate of a context. user: a person whom the
cluster's record knows: `manager.control.access` says what they may."""


@dataclasses.dataclass(frozen=True, slots=True)
class Method:
    service: str
    name: str
    request: type
    response: type
    client_stream: bool = False
    server_stream: bool = False
    roles: frozenset[Role] = frozenset()

    @property
    def path(self) -> str:
        return f"/pyswarm.v1.{self.service}/{self.name}"


_CONTROL: frozenset[Role] = frozenset({"admin", "manager", "user"})
_PEOPLE: frozenset[Role] = frozenset({"admin"})
_NODE: frozenset[Role] = frozenset({"worker", "manager"})
_MANAGER: frozenset[Role] = frozenset({"manager"})
_ANYONE: frozenset[Role] = frozenset({"anyone", "worker", "manager", "admin", "user"})

METHODS: tuple[Method, ...] = (
    Method("Control", "Info", Empty, InfoResponse, roles=_CONTROL),
    Method("Control", "List", ListRequest, ListResponse, roles=_CONTROL),
    Method("Control", "Get", GetRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Create", CreateRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Update", UpdateRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Remove", RemoveRequest, Empty, roles=_CONTROL),
    Method("Control", "JoinTokens", RotateRequest, JoinTokensResponse, roles=_CONTROL),
    Method("Control", "RotateCA", RotateCARequest, Empty, roles=_CONTROL),
    Method("Control", "UnlockKey", UnlockKeyRequest, UnlockKeyResponse, roles=_CONTROL),
    Method("Control", "IssueClient", IssueClientRequest, IssueClientResponse, roles=_CONTROL),
    Method("Control", "Deploy", DeployRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "RemoveStack", RemoveStackRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "Events", EventsRequest, EventMessage, server_stream=True, roles=_CONTROL),
    Method("Control", "Logs", LogsRequest, LogMessage, server_stream=True, roles=_CONTROL),
    Method(
        "Control",
        "Exec",
        ExecInputMessage,
        ExecOutputMessage,
        client_stream=True,
        server_stream=True,
        roles=_CONTROL,
    ),
    Method(
        "Control", "Command", NodeCommand, NodeReply, client_stream=True, server_stream=True, roles=_CONTROL
    ),
    Method("Control", "Figures", FiguresRequest, FiguresResponse, server_stream=True, roles=_CONTROL),
    Method("Control", "Stats", StatsRequest, StatsResponse, roles=_CONTROL),
    Method("Control", "Users", Empty, UsersResponse, roles=_CONTROL),
    Method("Control", "SaveUser", SaveUserRequest, User, roles=_CONTROL),
    Method("Control", "RemoveUser", RemoveUserRequest, Empty, roles=_CONTROL),
    Method("Control", "SetPassword", SetPasswordRequest, Empty, roles=_CONTROL),
    Method("Control", "SignIn", SignInRequest, SignInResponse, roles=_CONTROL),
    Method("Control", "SignOut", Empty, Empty, roles=_CONTROL),
    Method("Dispatcher", "Session", SessionRequest, SessionMessage, server_stream=True, roles=_NODE),
    Method("Dispatcher", "Heartbeat", HeartbeatRequest, HeartbeatResponse, roles=_NODE),
    Method(
        "Dispatcher", "WatchAssignments", AssignmentsRequest, Assignments, server_stream=True, roles=_NODE
    ),
    Method("Dispatcher", "UpdateStatus", UpdateStatusRequest, Empty, roles=_NODE),
    Method("Dispatcher", "Leave", Empty, Empty, roles=_NODE),
    Method("Dispatcher", "Listen", ListenRequest, Demand, server_stream=True, roles=_NODE),
    Method(
        "Dispatcher",
        "Answer",
        AnswerMessage,
        AnswerInput,
        client_stream=True,
        server_stream=True,
        roles=_NODE,
    ),
    Method("Dispatcher", "FetchImage", FetchImageRequest, ImagePiece, server_stream=True, roles=_NODE),
    Method(
        "Dispatcher",
        "DockerSocket",
        SocketPiece,
        SocketPiece,
        client_stream=True,
        server_stream=True,
        roles=_NODE,
    ),
    Method("CA", "GetRootCA", Empty, RootCAResponse, roles=_ANYONE),
    Method("CA", "Issue", IssueRequest, IssueResponse, roles=_ANYONE),
    Method("CA", "Renew", RenewRequest, IssueResponse, roles=_NODE),
    Method("Raft", "Join", JoinRaftRequest, JoinRaftResponse, roles=_MANAGER),
    Method("Lock", "Unlock", UnlockRequest, Empty, roles=_PEOPLE),
    Method("Vault", "SealKeys", Empty, SealKeysResponse, roles=_PEOPLE),
)
METHOD: Mapping[str, Method] = {f"{m.service}.{m.name}": m for m in METHODS}
