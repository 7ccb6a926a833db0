"""What the cluster knows: node, service, task, network, volume, secret, config, cluster; the state ladders.

One writer per field: users (through the control API) write `spec`; the orchestrator a task's
`desired_state`; the allocator addresses and ports; the scheduler `node_id`; the agent `status`.
Task states only move forward, on both ladders.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field
from enum import IntEnum
from functools import cache
from typing import TYPE_CHECKING, Literal

from pyswarm.moved import moved_names
from pyswarm.specs import (
    ClusterSpec,
    ConfigSpec,
    EndpointSpec,
    GenericResource,
    Mount,
    NetworkSpec,
    NodeSpec,
    Platform,
    PortConfig,
    Resources,
    SecretSpec,
    ServiceSpec,
    StrMap,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.transport.message import Message, dataclass


class TaskState(IntEnum):
    """SwarmKit's ladder, with its numbers."""

    NEW = 0
    PENDING = 64
    ASSIGNED = 192
    ACCEPTED = 256
    PREPARING = 320
    READY = 384
    STARTING = 448
    RUNNING = 512
    COMPLETE = 576
    SHUTDOWN = 640
    FAILED = 704
    REJECTED = 768
    REMOVE = 800
    ORPHANED = 832


class NodeState(IntEnum):
    UNKNOWN = 0
    DOWN = 1
    READY = 2
    DISCONNECTED = 3
    """Its machine is shutting down."""


def terminal(state: TaskState) -> bool:
    """Whether a task in this observed state will never run again."""
    return state > TaskState.RUNNING


def alive(state: TaskState) -> bool:
    """The opposite of `terminal`."""
    return state <= TaskState.RUNNING


@dataclass(frozen=True, slots=True, kw_only=True)
class Meta(Message):
    """Bookkeeping of every stored object. `version` is the store revision of its last write and the
    value that compare-and-set compares; it is 0 until the object was written."""

    version: int = 0
    created_at: float = 0.0
    updated_at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Argument(Message):
    """A named value of a `Reason`."""

    name: str
    value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reason(Message):
    """Why an object is in its state. Code decides by `code` and `arguments`; `text` is only for display.

    Create, store and read reasons with `pyswarm.status.reasons`.
    """

    code: str
    """A value of `pyswarm.status.codes.Code`, or a code of a newer version."""
    arguments: tuple[Argument, ...] = ()
    causes: tuple[Reason, ...] = ()
    since: float = 0.0
    """When this code first applied without interruption; 0 for causes, and if unknown."""
    text: str = ""
    """As rendered by the version that created the reason, so that every version can display it."""

    def __str__(self) -> str:
        return self.text or self.code

    def argument(self, name: str) -> str:
        """Return the value of an argument; "" if it is not set."""
        return next((each.value for each in self.arguments if each.name == name), "")

    def walk(self) -> Iterator[Reason]:
        """Yield this reason, then its causes, depth first."""
        yield self
        for cause in self.causes:
            yield from cause.walk()

    def find(self, code: str) -> Reason | None:
        """Return this reason or the first of its causes that has the code."""
        return next((each for each in self.walk() if each.code == code), None)


# ---------------------------------------------------------------------------------------------- nodes


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding(Message):
    """Something about a machine that is not as it should be."""

    check: str
    """What was looked at: `disk`, `clock`, ..."""
    text: str
    """What is wrong, for people."""
    remedy: str = ""
    """The command, or the sentence, that puts it right."""
    severe: bool = False
    """Whether no new tasks should come to the machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDescription(Message):
    """What an agent says about its machine."""

    hostname: str = ""
    platform: Platform = field(default_factory=Platform)
    resources: Resources = field(default_factory=Resources)
    """The machine's whole CPU, memory and generic resources."""
    engine_version: str = ""
    engine_labels: StrMap = field(default_factory=dict[str, str])
    plugins: tuple[str, ...] = ()
    """`Network/overlay`, `Volume/local`, `Log/json-file`, ..."""
    root_ca: str = ""
    """PEM of the CA that the node trusts."""
    store_roots: str = ""
    """PEM of the CAs that a manager's etcd trusts, while those are not `root_ca`: it learns of them by a restart."""
    certificate_issuer: str = ""
    """Key id (hexadecimal) of the CA that signed the certificate in use; "" from agents that do not tell."""
    kernel: str = ""
    os_name: str = ""
    cgroup: str = ""
    """`v1`, `hybrid` or `v2`, and the driver: `v1/cgroupfs`."""
    wireguard_key: str = ""
    """Public key (base64) of the node's end of encrypted networks; "" without WireGuard."""
    devices: tuple[str, ...] = ()
    """Names of devices by the Container Device Interface: `nvidia.com/gpu=0`."""
    subnets: tuple[str, ...] = ()
    """That the machine itself has routes to (CIDR): networks of the cluster keep clear of them."""
    findings: tuple[Finding, ...] = ()
    """What its agent has found to be wrong with it."""
    volumes: tuple[str, ...] = ()
    """Named volumes that had something in them when its agent connected: those of clusters that did not write down yet
    where volumes are, and of stacks that were removed."""
    docker_socket: bool = False
    """Whether a Docker of its own answers at /var/run/docker.sock."""
    inherited_volumes: StrMap = field(default_factory=dict[str, str])
    """Volumes that the machine kept when it left a cluster, each with the node id that the machine had then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus(Message):
    state: NodeState = NodeState.UNKNOWN
    message: str = ""
    addr: str = ""
    """Address seen or advertised, for people."""
    since: float = 0.0
    """When `state` was entered."""
    restarting_since: float = 0.0
    """When the agent announced that it is restarting; 0 once it has registered again."""
    answers: bool = False
    """Of a node that is DOWN: whether its machine still answers, so that its containers may run on without an agent."""
    reason: Reason | None = None
    """Why the node is not ready; `message` is its text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerStatus(Message):
    addr: str = ""
    """host:port at which machines join."""
    api: str = ""
    """host:port of the manager's API."""
    leader: bool = False
    reachability: Literal["unknown", "reachable", "unreachable"] = "unknown"
    raft_id: str = ""
    """etcd's member id, in hexadecimal."""
    etcd_version: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssuedCertificate(Message):
    """A certificate that a node was given."""

    serial: str
    """Hexadecimal."""
    until: float = 0.0
    """When it ends by itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NodeSpec = field(default_factory=NodeSpec)
    description: NodeDescription = field(default_factory=NodeDescription)
    status: NodeStatus = field(default_factory=NodeStatus)
    manager_status: ManagerStatus | None = None
    role: Literal["worker", "manager"] = "worker"
    """The role its certificate carries; follows `spec.role`."""
    data_path_addr: str = ""
    """Address of the VXLAN endpoint, without port."""
    certificate_serial: str = ""
    """Of the certificate that it is to use; where its own is another, it asks for a new one."""
    certificates: tuple[IssuedCertificate, ...] = ()
    """All that have not ended yet, nor were revoked: each would still be good for whoever has its key."""
    certificate_wanted: str = ""
    """Key id of the CA that is to have signed the node's certificate: where its own is another, it renews."""

    @property
    def empties(self) -> bool:
        """Whether its tasks are to go elsewhere: somebody drains it, or its machine is shutting down."""
        return self.spec.availability == "drain" or self.status.state == NodeState.DISCONNECTED


# ---------------------------------------------------------------------------------------------- services


@dataclass(frozen=True, slots=True, kw_only=True)
class VirtualIP(Message):
    network_id: str
    addr: str
    """CIDR, as in the Engine API: 10.0.1.2/24."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint(Message):
    """What the allocator gave a service for its EndpointSpec."""

    spec: EndpointSpec = field(default_factory=EndpointSpec)
    """The spec this was allocated for."""
    ports: tuple[PortConfig, ...] = ()
    """The same ports with `published_port` filled in."""
    virtual_ips: tuple[VirtualIP, ...] = ()


UpdateState = Literal[
    "updating",
    "paused",
    "completed",
    "rollback_started",
    "rollback_paused",
    "rollback_completed",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateStatus(Message):
    state: UpdateState
    started_at: float = 0.0
    completed_at: float = 0.0
    message: str = ""
    progressed_at: float = 0.0
    """When it began, or went on after a pause: for the progress deadline."""
    next_at: float = 0.0
    """Not before this time does the next batch start (delay and monitor)."""
    total: int = 0
    """Slots that the update found to replace when it started: failures count against them."""
    reason: Reason | None = None
    """What the update is doing, with what holds it up or made it fail as the cause; `message` begins with its text."""
    stop_first: Reason | None = None
    """Why a start-first update stops old tasks first; `message` ends with its text."""
    rollback_reason: Reason | None = None
    """Why the rollback began. It is kept after the rollback has completed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobStatus(Message):
    iteration: int = 0
    last_execution: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoscaleStatus(Message):
    """The recommendations of the stabilisation window: (time, replicas), oldest first."""

    at: tuple[float, ...] = ()
    replicas: tuple[int, ...] = ()
    desired: int = 0
    """Replicas in force instead of the spec's; 0 until the autoscaler has decided."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    spec_version: int = 1
    """Counts the versions of `spec`; a task carries the one it was made from."""
    previous_spec: ServiceSpec | None = None
    previous_spec_version: int = 0
    endpoint: Endpoint | None = None
    update_status: UpdateStatus | None = None
    job_status: JobStatus | None = None
    autoscale_status: AutoscaleStatus | None = None
    pending_delete: bool = False
    """Removed by a user; its tasks are being shut down, then the record goes."""
    same_updates: int = 0
    """Counts the updates that said what the spec says already: who sent one finds a new version, as with docker."""

    @property
    def replicas(self) -> int:
        """How many tasks a replicated service is to have: the autoscaler's word where there is one."""
        scale, status = self.spec.autoscale, self.autoscale_status
        if scale is None:
            return self.spec.mode.replicas
        decided = status.desired if status is not None and status.desired else self.spec.mode.replicas
        return max(scale.min, min(scale.max, decided))


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkAttachment(Message):
    """One task's place on one network, as the allocator gave it."""

    network_id: str
    addresses: tuple[str, ...] = ()
    """CIDR each: 10.0.1.5/24."""
    aliases: tuple[str, ...] = ()
    mac_address: str = ""


HealthState = Literal["", "starting", "healthy", "unhealthy"]


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatus(Message):
    """What the agent (or, before assignment, a manager) saw last."""

    state: TaskState = TaskState.NEW
    timestamp: float = 0.0
    message: str = ""
    """What is going on, for people: `pulling image`, `waiting for db (healthy)`."""
    err: str = ""
    """Why it failed or does not go on; shown in `ps`."""
    container_id: str = ""
    pid: int = 0
    exit_code: int | None = None
    oom_killed: bool = False
    health: HealthState = ""
    ports: tuple[PortConfig, ...] = ()
    """Host-mode ports with the published port in use."""
    started_at: float = 0.0
    finished_at: float = 0.0
    running_since: float = 0.0
    """When RUNNING was entered; 0 if never."""
    paused: bool = False
    """Its processes are frozen."""
    image_id: str = ""
    """Of the image that its container is made from, whatever the image's name means by now."""
    reason: Reason | None = None
    """Why the task failed or cannot be placed; `err` is its text."""
    image_volumes: tuple[str, ...] = ()
    """Paths that the image declares as `VOLUME`. Each one that no mount covers is an anonymous volume."""


@cache
def _no_spec() -> TaskSpec:
    """One for all tasks that are told of without theirs: it is larger than the rest of a task."""
    return TaskSpec()


@dataclass(frozen=True, slots=True, kw_only=True)
class Task(Message):
    """One shot at running a slot (or a node's copy of a global service). A task never moves."""

    id: str
    meta: Meta = field(default_factory=Meta)
    service_id: str = ""
    slot: int = 0
    """1 and up for replicated services and jobs; 0 for global ones."""
    node_id: str = ""
    spec: TaskSpec = field(default_factory=_no_spec)
    spec_version: int = 0
    service_name: str = ""
    service_labels: StrMap = field(default_factory=dict[str, str])
    endpoint: EndpointSpec = field(default_factory=EndpointSpec)
    """Ports as allocated, for host-mode publishing."""
    status: TaskStatus = field(default_factory=TaskStatus)
    desired_state: TaskState = TaskState.RUNNING
    networks: tuple[NetworkAttachment, ...] = ()
    assigned_generic: tuple[GenericResource, ...] = ()
    job_iteration: int | None = None
    not_before: float = 0.0
    """The orchestrator raises `desired_state` from READY to RUNNING no earlier (restart delay)."""
    restarts: int = 0
    """How many tasks of this slot and spec version came before because one ended: back-off and
    max_attempts count it."""
    window_start: float = 0.0
    """Start of the restart window that `window_restarts` counts in."""
    window_restarts: int = 0
    waiting_for: str = ""
    """Why the orchestrator holds it back: `waiting for db (healthy)`; "" if it does not."""
    slot_volumes: bool = False
    """Its named volumes are its slot's own (see `volume_name`)."""
    backoff: int = 0
    """How many tasks of this slot crashed in a row without having run well: the exponent of the delay."""
    layer: str = ""
    """Whose files it has, should they outlive it: the id of the container made by hand that it is a run of."""
    evicted: bool = False
    """It was told to stop only because its node went down, and may be kept if the node returns."""
    rollout: Literal["", "replacing", "filling", "failed", "moving"] = ""
    """Its part in an update: it takes the place of a task that ran (`replacing`) or an empty one (`filling`), follows
    one that failed as such (`failed`), or is the new home of a healthy task that is being rebalanced (`moving`)."""
    waiting_reason: Reason | None = None
    """The dependencies that the task is held back for; `waiting_for` is its text."""
    failing_since: float = 0.0
    """When the first of the `backoff` consecutive failures happened; 0 outside a crash loop."""

    @property
    def short_id(self) -> str:
        """The beginning of its container's id, and that one's host name where it was given none."""
        return (self.layer or self.id)[:12]

    @property
    def name(self) -> str:
        """`service.slot.id`, or `service.node.id` for global ones, as Swarm names containers."""
        return f"{self.service_name}.{self.slot or self.node_id}.{self.id}"


if not TYPE_CHECKING:  # a module-level __getattr__ would hide misspelled imports from the type checker
    __getattr__ = moved_names(__name__)


# ---------------------------------------------------------------------------------------------- the rest


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatedPool(Message):
    """One address family of a network."""

    subnet: str
    gateway: str
    """Address of the bridge on every node (anycast), without prefix length; "" for internal networks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Network(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NetworkSpec = field(default_factory=NetworkSpec)
    pools: tuple[AllocatedPool, ...] = ()
    """() until allocated."""
    vni: int = 0
    """VXLAN network identifier, 4096 and up; 0 until allocated."""
    pending_delete: bool = False


MovePhase = Literal["copying", "copied", "stopping", "finishing", "finished"]


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeMove(Message):
    """A volume's way to another node: see `manager.orchestrator.volume_migration`."""

    to: str
    """The node that is to be its home."""
    group: str
    """Volumes with the same word move together: tasks have them in common."""
    phase: MovePhase = "copying"
    since: float = 0.0
    known: str = ""
    """The last pass that came whole; the next one brings what became different since."""
    error: str = ""
    """Why it cannot be done."""
    snapshot: str = ""
    """The backup that the data come from; "" for the home."""
    series: str = ""
    """The series of that backup, once it has been fetched. The volume continues it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopy(Message):
    """What another node than its home has of a volume, to start from when that is lost."""

    node_id: str
    at: float
    """The moment that it is of."""
    known: str = ""
    """The pass that brought it; the next one brings what became different since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeBackups(Message):
    """A volume's backups: what is done, and what is asked for."""

    at: float = 0.0
    """The moment that the last one is of."""
    snapshot: str = ""
    """restic's name of it."""
    asked: float = 0.0
    """When somebody asked for one."""
    tried: float = 0.0
    """When the last one began, however it ended."""
    trouble: str = ""
    """The text of `reason`."""
    reason: Reason | None = None
    """Why the last backup failed."""
    series: str = ""
    """Tags the backups of one history of the data. `keep` prunes only this series, so a volume that starts empty
    cannot remove the backups of its predecessor. "" until the first backup or restore."""
    provisional_until: float = 0.0
    """Until then, scheduled backups do not replace another series as the `latest`: the user may be about to restore."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedNode(Message):
    """What a volume remembers of a home node that was removed from the cluster."""

    id: str
    hostname: str = ""
    down_since: float = 0.0
    """No manager has answered the node after this time. It may run on until its fence stops its tasks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: VolumeSpec = field(default_factory=VolumeSpec)
    node_id: str = ""
    """Its home: the node that has the data. "" for one that nobody has written to yet, and for one that each node has
    for itself. The scheduler writes it down when a first task comes to a node, afterwards people do."""
    scattered: bool = False
    """Several nodes have copies of their own that are in use, or are to have them: it has no home."""
    anywhere: bool = False
    """A person said that it may begin anew, on any node, whatever copies there are."""
    move: VolumeMove | None = None
    """There while it is on its way to another home. Its data are on `node_id` until that is the other node."""
    trouble: str = ""
    """The text of `move_reason`."""
    copies: tuple[VolumeCopy, ...] = ()
    copy_trouble: str = ""
    """The text of `copy_reason`."""
    started_from: float = 0.0
    """Its home was lost, and it went on from a copy of this moment."""
    backups: VolumeBackups = field(default_factory=VolumeBackups)
    stranded: bool = False
    """Whether `trouble` came while its home was being emptied: it is not tried again until that has taken tasks."""
    move_reason: Reason | None = None
    """Why its last move or restore failed."""
    copy_reason: Reason | None = None
    """Why there are fewer or older copies than the spec asks for."""
    removed_home: RemovedNode | None = None
    """Set when the home node is removed from the cluster; outdated once `node_id` is another node."""


SLOT_OF_LABEL = "pyswarm.slot-of"
"""On a slot's own volume: the volume that the service's spec names."""


def volume_name(task: Task, mount: Mount) -> str:
    """The name of the volume that a mount of the task means: `data.2` for slot 2 of a service that keeps
    volumes per slot; "" for a mount without a named volume."""
    if mount.type not in ("volume", "cluster") or not mount.source:
        return ""
    return f"{mount.source}.{task.slot}" if task.slot_volumes else mount.source


@dataclass(frozen=True, slots=True, kw_only=True)
class Secret(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: SecretSpec = field(default_factory=SecretSpec)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ConfigSpec = field(default_factory=ConfigSpec)


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinTokens(Message):
    worker: str = ""
    """Only the secret part; the CA digest is added when shown."""
    manager: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Revoked(Message):
    """A certificate that was good, of a node that was demoted or removed."""

    serial: str
    """Hexadecimal."""
    until: float = 0.0
    """When it would have ended by itself; forgotten then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootRotation(Message):
    """The CA that is to take the place of the present one. Until every node has a certificate of it, and trusts
    it, both are trusted; what it signs carries `cross_signed` along, so that the present one vouches for it."""

    cert: str
    """PEM."""
    key: bytes = b""
    """PEM, sealed; empty when an external CA signs."""
    cross_signed: str = ""
    """PEM: its key, certified by the present root."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootCA(Message):
    """The cluster's certificate authority. The key is sealed before it is stored (secrets at rest)."""

    cert: str = ""
    """PEM, the whole trust bundle."""
    key: bytes = b""
    """PEM of the signing key; sealed where a sealing key exists; empty with an external CA."""
    join_tokens: JoinTokens = field(default_factory=JoinTokens)
    revoked: tuple[Revoked, ...] = ()
    rotation: RootRotation | None = None
    """There while the root is being replaced."""


PersonRole = Literal["viewer", "operator", "admin"]
"""viewer: looks. operator: deploys, scales, restarts too. admin: everything, nodes and people included."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant(Message):
    """A role, and where a person has it."""

    role: PersonRole = "viewer"
    stack: str = ""
    """"" is the whole cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedIn(Message):
    """A session on the managers' page."""

    digest: bytes = b""
    """SHA-256 of the token that its browser has."""
    ends: float = 0.0
    """Unix time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class User(Message):
    """A person with a name of their own. They lie in the cluster's record, which all managers follow, and which
    managers of a version that knows no people hand on as it is."""

    id: str
    """What their certificates and sessions name: with another one all of those are worth nothing."""
    name: str
    grants: tuple[Grant, ...] = ()
    password: bytes = b""
    """Its digest (see `manager.control.auth.passwords`), sealed; empty when they cannot sign in on the page."""
    sessions: tuple[SignedIn, ...] = ()
    created_at: float = 0.0


SCHEMA_VERSION = 1
"""The newest schema of stored state that this version knows (see `manager.store.schema`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster(Message):
    """The one record of the cluster as a whole; its id is the cluster id."""

    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    root_ca: RootCA = field(default_factory=RootCA)
    schema_version: int = 1
    """See SCHEMA_VERSION. The default stays 1, since state of that schema does not say so."""
    unlock_key: bytes = b""
    """What managers' keys on disk are locked with while the spec says autolock; sealed."""
    users: tuple[User, ...] = ()
    """By name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatusUpdate(Message):
    """An agent's report on one task."""

    task_id: str
    status: TaskStatus


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerStats(Message):
    """A container's use of the machine at one moment."""

    task_id: str
    timestamp: float = 0.0
    cpu_nanos: int = 0
    """CPU time used since the start."""
    memory: int = 0
    """Bytes in use without the page cache that can be dropped, as `docker stats` counts."""
    memory_limit: int = 0
    pids: int = 0
    network_rx: int = 0
    network_tx: int = 0
    block_read: int = 0
    block_write: int = 0
    memory_cache: int = 0
    memory_rss: int = 0
    probes: int = 0
    """Health checks that its agent has made since it took the container over."""
    failed_probes: int = 0


# ------------------------------------------------------------------------------ what an agent is told


@dataclass(frozen=True, slots=True, kw_only=True)
class Member(Message):
    """One address on a network as every agent must know it: a task's."""

    task_id: str
    service_id: str
    node_id: str
    node_addr: str
    """VXLAN endpoint of its node."""
    address: str
    """Without prefix length."""
    mac_address: str
    healthy: bool
    """RUNNING, healthy and not being shut down: gets connections and is in DNS."""
    names: tuple[str, ...] = ()
    """Names that resolve to this address alone: the task's and its hostname."""
    address6: str = ""
    """On a network with both families: the IPv6 address, of the same interface."""
    lost: bool = False
    """Its node is down: connections to it are reset."""
    stack: str = ""
    """That its names belong to: of a task without a service, its Compose project. Those of a service have their own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceEntry(Message):
    """A service on one network: its VIP and the names that resolve to it."""

    service_id: str
    name: str
    mode: Literal["vip", "dnsrr"] = "vip"
    vip: str = ""
    """Without prefix length; "" for dnsrr."""
    names: tuple[str, ...] = ()
    """The service's name and aliases; `tasks.` is put in front of each for all members."""
    vip6: str = ""
    """On a network with both families: the IPv6 one."""
    stack: str = ""
    """The service's, for which its names come before others'."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelEnd(Message):
    """A node's end of the encrypted networks."""

    node_addr: str
    """Its VXLAN endpoint."""
    key: str
    """`NodeDescription.wireguard_key`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkTable(Message):
    """All that a node must know of one network: pushed to the nodes that have a task on it."""

    network: Network
    members: tuple[Member, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    node_addrs: tuple[str, ...] = ()
    """Ingress network only: VXLAN endpoints of all nodes, since any may let in a connection to a task here."""
    tunnel_ends: tuple[TunnelEnd, ...] = ()
    """Encrypted networks only: of the nodes on it that have WireGuard, by address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkChange(Message):
    """What became different in a network's table since the node was last told of it: members by task id,
    services by id. The network itself is as it was."""

    network_id: str
    members: tuple[Member, ...] = ()
    """New ones, and those that are to be told of differently."""
    removed_members: tuple[str, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    removed_services: tuple[str, ...] = ()
    node_addrs: tuple[str, ...] | None = None
    """All of them, or None: unchanged."""
    tunnel_ends: tuple[TunnelEnd, ...] | None = None
    """All of them, or None: unchanged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressTarget(Message):
    address: str
    """Address of a task on the ingress network."""
    node_addr: str
    mac_address: str = ""
    node_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressPort(Message):
    """A port published in ingress mode, and the healthy tasks behind it."""

    service_id: str
    port: PortConfig
    targets: tuple[IngressTarget, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressChange(Message):
    """All ingress ports of one service from now on; () when it has none any more."""

    service_id: str
    ports: tuple[IngressPort, ...] = ()


def ingress_order(port: IngressPort) -> tuple[str, int, str]:
    """Sorts the table of ingress ports."""
    return (port.port.protocol, port.port.published_port, port.service_id)


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignments(Message):
    """Everything a node is to hold: the complete set, or a delta (`removed_*` is for deltas only)."""

    complete: bool = True
    sequence: int = 0
    """Counts messages of one stream; a gap means: reconnect."""
    tasks: tuple[Task, ...] = ()
    secrets: tuple[Secret, ...] = ()
    configs: tuple[Config, ...] = ()
    networks: tuple[NetworkTable, ...] = ()
    volumes: tuple[Volume, ...] = ()
    ingress: tuple[IngressPort, ...] | None = None
    """The complete table of ingress ports, or None: no other than `ingress_changes` says."""
    network_changes: tuple[NetworkChange, ...] = ()
    """To tables that the node has, none of them in `networks`."""
    ingress_changes: tuple[IngressChange, ...] = ()
    """To the table of ingress ports that the node has."""
    removed_tasks: tuple[str, ...] = ()
    removed_secrets: tuple[str, ...] = ()
    removed_configs: tuple[str, ...] = ()
    removed_networks: tuple[str, ...] = ()
    removed_volumes: tuple[str, ...] = ()
    acknowledge: int = 0
    """The node is to say that its tables agree with this, by `UpdateStatusRequest.applied` with this number;
    0: it need not."""
    released: tuple[str, ...] = ()
    """Tasks of the node that were told to stop and that no other node sends to any more."""


Object = Cluster | Node | Service | Task | Network | Volume | Secret | Config
Kind = Literal["cluster", "node", "service", "task", "network", "volume", "secret", "config"]

KINDS: Mapping[Kind, type[Object]] = {
    "cluster": Cluster,
    "node": Node,
    "service": Service,
    "task": Task,
    "network": Network,
    "volume": Volume,
    "secret": Secret,
    "config": Config,
}
_KIND_OF: Mapping[type, Kind] = {cls: kind for kind, cls in KINDS.items()}


def kind_of(obj: Object) -> Kind:
    """The kind under which an object is stored."""
    return _KIND_OF[type(obj)]


def unique_name(obj: Object) -> str:
    """The name that no other object of its kind may have; "" for kinds without one (tasks, nodes)."""
    if isinstance(obj, (Task, Node, Cluster)):
        return ""
    return obj.spec.name
