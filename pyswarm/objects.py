"""The objects stored in the cluster (node, service, task, network, volume, secret, config, cluster) and their states.

Each field has one writer: users write `spec` through the control API, the orchestrator writes a task's `desired_state`,
the allocator addresses and ports, the scheduler `node_id`, and the agent `status`. Both the desired and the observed
state of a task only move forward."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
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
    Route,
    SecretSpec,
    ServiceSpec,
    StrMap,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.transport.message import Message, dataclass


class TaskState(IntEnum):
    """SwarmKit's ordered task states, with its numbers."""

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
    """The node's machine is shutting down."""


def terminal(state: TaskState) -> bool:
    """Return whether a task in this observed state will never run again."""
    return state > TaskState.RUNNING


def alive(state: TaskState) -> bool:
    """Return whether a task in this observed state is running or may still run. This is the opposite of `terminal`."""
    return state <= TaskState.RUNNING


@dataclass(frozen=True, slots=True, kw_only=True)
class Meta(Message):
    """The metadata of every stored object.

    `version` is the store revision of its last write, which compare-and-set checks. It is 0 until the object is first
    written."""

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
    """The Unix time since which this reason's code has applied without interruption; 0 for nested causes, and if
    unknown."""
    text: str = ""
    """The reason as a sentence. It is rendered by the version that created the reason, so that every version can
    display it."""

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
    """A problem that a health check found on a machine."""

    check: str
    """The name of the check: `disk`, `clock`, ..."""
    text: str
    """A description of the problem, for users."""
    remedy: str = ""
    """The command or advice that fixes it."""
    severe: bool = False
    """Whether the machine should get no new tasks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDescription(Message):
    """What an agent reports about its machine."""

    hostname: str = ""
    platform: Platform = field(default_factory=Platform)
    resources: Resources = field(default_factory=Resources)
    """The machine's total CPU, memory and generic resources."""
    engine_version: str = ""
    engine_labels: StrMap = field(default_factory=dict[str, str])
    plugins: tuple[str, ...] = ()
    """The node's plugins, such as `Network/overlay`, `Volume/local` and `Log/json-file`."""
    root_ca: str = ""
    """PEM of the CA that the node trusts."""
    store_roots: str = ""
    """PEM of the CAs that a manager's etcd trusts, if they differ from `root_ca`. etcd picks up new ones only on
    restart."""
    certificate_issuer: str = ""
    """Key id (hexadecimal) of the CA that signed the current certificate; "" from agents that do not report it."""
    kernel: str = ""
    os_name: str = ""
    cgroup: str = ""
    """The node's cgroup version (`v1`, `hybrid` or `v2`) and cgroup driver, such as `v1/cgroupfs`."""
    wireguard_key: str = ""
    """The node's WireGuard public key (base64), for encrypted networks; "" without WireGuard."""
    devices: tuple[str, ...] = ()
    """Container Device Interface (CDI) device names: `nvidia.com/gpu=0`."""
    subnets: tuple[str, ...] = ()
    """Subnets (CIDR) that the machine itself has routes to. Cluster networks avoid them."""
    findings: tuple[Finding, ...] = ()
    """The problems that the node's agent has found."""
    volumes: tuple[str, ...] = ()
    """Named volumes that held data when the agent connected. This locates the volumes of removed stacks, and of
    clusters that did not yet record where volumes are."""
    volume_filesystem: str = ""
    """The type of the file system with the node's volumes. "" from agents before 0.3.0, which can neither transfer
    blocks nor snapshot several volumes at once."""
    volume_reflinks: bool = False
    """Whether the file system with the node's volumes can clone files (reflinks), which keeps containers paused only
    briefly for a snapshot."""
    docker_socket: bool = False
    """Whether a Docker daemon on the machine answers at /var/run/docker.sock."""
    inherited_volumes: StrMap = field(default_factory=dict[str, str])
    """Volumes that the machine kept when it left a cluster, each with the node id that the machine had then."""
    preflight: bool = False
    """Whether the agent can run a preflight check for a replacement task (`Task.preflight_for`). Agents before 0.3.0
    cannot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus(Message):
    state: NodeState = NodeState.UNKNOWN
    message: str = ""
    addr: str = ""
    """The observed or advertised address, for display."""
    since: float = 0.0
    """The Unix time at which the node entered its current `state`."""
    restarting_since: float = 0.0
    """When the agent announced that it is restarting; 0 once it has registered again."""
    answers: bool = False
    """For a node that is DOWN: whether its machine is still reachable, so that its containers may be running without an
    agent."""
    reason: Reason | None = None
    """Why the node is not ready; `message` is its text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerStatus(Message):
    addr: str = ""
    """The host:port at which new nodes join through this manager."""
    api: str = ""
    """host:port of the manager's API."""
    leader: bool = False
    reachability: Literal["unknown", "reachable", "unreachable"] = "unknown"
    raft_id: str = ""
    """etcd's member id, in hexadecimal."""
    etcd_version: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssuedCertificate(Message):
    """A certificate that was issued to a node."""

    serial: str
    """The serial number in hexadecimal."""
    until: float = 0.0
    """The Unix time at which the certificate expires."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NodeSpec = field(default_factory=NodeSpec)
    description: NodeDescription = field(default_factory=NodeDescription)
    status: NodeStatus = field(default_factory=NodeStatus)
    manager_status: ManagerStatus | None = None
    role: Literal["worker", "manager"] = "worker"
    """The role in the node's current certificate. It follows `spec.role` once the certificate is renewed."""
    data_path_addr: str = ""
    """Address of the VXLAN endpoint, without port."""
    certificate_serial: str = ""
    """Serial number of the certificate that the node should use. If it has a different one, it requests a new one."""
    certificates: tuple[IssuedCertificate, ...] = ()
    """All of the node's certificates that have neither expired nor been revoked. Each is still valid for anyone who has
    its key."""
    certificate_wanted: str = ""
    """Key id of the CA that should have signed the node's certificate. If another CA did, the node renews it."""

    @property
    def empties(self) -> bool:
        """Return whether the node's tasks must move elsewhere, because the node is being drained or its machine is
        shutting down."""
        return self.spec.availability == "drain" or self.status.state == NodeState.DISCONNECTED


# ---------------------------------------------------------------------------------------------- services


@dataclass(frozen=True, slots=True, kw_only=True)
class VirtualIP(Message):
    network_id: str
    addr: str
    """CIDR, as in the Engine API: 10.0.1.2/24."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint(Message):
    """The ports and virtual IPs that the allocator assigned to a service for its EndpointSpec."""

    spec: EndpointSpec = field(default_factory=EndpointSpec)
    """The endpoint spec for which these ports and virtual IPs were allocated."""
    ports: tuple[PortConfig, ...] = ()
    """The spec's ports, with `published_port` filled in."""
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
    """When the update started or resumed after a pause. The progress deadline counts from here."""
    next_at: float = 0.0
    """The earliest time at which the update may start its next batch of tasks, given its `delay` and `monitor`
    settings."""
    total: int = 0
    """Number of slots to replace when the update started. The failure ratio is relative to it."""
    reason: Reason | None = None
    """The update's current state as a reason. Its cause says what blocks the update or made it fail. `message` begins
    with this reason's text."""
    stop_first: Reason | None = None
    """Why a start-first update stops old tasks first; `message` ends with its text."""
    rollback_reason: Reason | None = None
    """Why the rollback began. It is kept after the rollback has completed."""
    canary_untested: Reason | None = None
    """Why the canary phase ended without having tested the new version. It is kept after the update has completed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobStatus(Message):
    iteration: int = 0
    last_execution: float = 0.0
    scheduled_since: float = 0.0
    """When the job's schedule was changed, if that was after its last run. Runs that the new schedule would have had
    before this time are not caught up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoscaleStatus(Message):
    """The autoscaler's recommendations in the stabilization window: times and replica counts, oldest first."""

    at: tuple[float, ...] = ()
    replicas: tuple[int, ...] = ()
    desired: int = 0
    """The replica count that overrides the spec's; 0 until the autoscaler has decided."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    spec_version: int = 1
    """Incremented with each change of `spec`. A task records the version that it was created from."""
    previous_spec: ServiceSpec | None = None
    previous_spec_version: int = 0
    endpoint: Endpoint | None = None
    update_status: UpdateStatus | None = None
    job_status: JobStatus | None = None
    autoscale_status: AutoscaleStatus | None = None
    pending_delete: bool = False
    """Set when a user removes the service. Its tasks are shut down, and then the record is deleted."""
    same_updates: int = 0
    """Counts updates that did not change the spec, so that, as in Docker, they still produce a new version."""
    in_canary: bool = False
    """Whether the service's update is in the canary phase. This flag outlasts `update_status`, which each change of
    `spec` resets."""

    @property
    def replicas(self) -> int:
        """Return a replicated service's desired number of tasks, which the autoscaler decides if it is enabled."""
        scale, status = self.spec.autoscale, self.autoscale_status
        if scale is None:
            return self.spec.mode.replicas
        decided = status.desired if status is not None and status.desired else self.spec.mode.replicas
        return max(scale.min, min(scale.max, decided))


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkAttachment(Message):
    """A task's attachment to one network, as assigned by the allocator."""

    network_id: str
    addresses: tuple[str, ...] = ()
    """Addresses in CIDR form: 10.0.1.5/24."""
    aliases: tuple[str, ...] = ()
    mac_address: str = ""


HealthState = Literal["", "starting", "healthy", "unhealthy"]


@dataclass(frozen=True, slots=True, kw_only=True)
class PreflightResult(Message):
    """The result of a preflight check: whether the task that will replace this one could start on this task's node."""

    task_id: str = ""
    """The id of the replacement task that was checked."""
    error: Reason | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatus(Message):
    """The task's last observed state, as reported by the agent or, before assignment, by a manager."""

    state: TaskState = TaskState.NEW
    timestamp: float = 0.0
    message: str = ""
    """What the task is doing, for display: `pulling image`, `waiting for db (healthy)`."""
    err: str = ""
    """Why the task failed or is not progressing; shown in `ps`."""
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
    offline_restarts: int = 0
    """How often the node has restarted the container itself, while no manager could be reached."""
    paused: bool = False
    """Whether the container's processes are paused."""
    image_id: str = ""
    """The id of the image that the task's container was created from, even if the image's name now refers to another
    image."""
    reason: Reason | None = None
    """Why the task failed or cannot be placed; `err` is its text."""
    image_volumes: tuple[str, ...] = ()
    """Paths that the image declares as `VOLUME`. Each one that no mount covers is an anonymous volume."""
    image_ports: tuple[int, ...] = ()
    """TCP ports that the image declares with `EXPOSE`, sorted."""
    preflight: PreflightResult | None = None
    """The result of the preflight check that the task's `preflight_for` requested from its node."""
    previous_exit_code: int = 0
    """The exit code of the container's previous process, if the container was restarted in place."""


@cache
def _no_spec() -> TaskSpec:
    """Return the empty spec shared by all tasks that are sent without theirs. A spec is larger than the rest of a
    task."""
    return TaskSpec()


@dataclass(frozen=True, slots=True, kw_only=True)
class Task(Message):
    """One run of one container of a service: an attempt to fill a replica's slot, or a node's instance of a global
    service. A task never moves to another node."""

    id: str
    meta: Meta = field(default_factory=Meta)
    service_id: str = ""
    slot: int = 0
    """The replica number: 1 and up for replicated services and jobs, and 0 for global ones."""
    node_id: str = ""
    spec: TaskSpec = field(default_factory=_no_spec)
    spec_version: int = 0
    service_name: str = ""
    service_labels: StrMap = field(default_factory=dict[str, str])
    endpoint: EndpointSpec = field(default_factory=EndpointSpec)
    """The service's allocated ports, which the node needs for host-mode publishing."""
    status: TaskStatus = field(default_factory=TaskStatus)
    desired_state: TaskState = TaskState.RUNNING
    networks: tuple[NetworkAttachment, ...] = ()
    assigned_generic: tuple[GenericResource, ...] = ()
    job_iteration: int | None = None
    not_before: float = 0.0
    """The earliest time at which the orchestrator raises `desired_state` from READY to RUNNING (the restart delay)."""
    restarts: int = 0
    """Number of earlier restarts in this slot with this spec version. Backoff and max_attempts use it."""
    window_start: float = 0.0
    """Start of the restart window that `window_restarts` counts in."""
    window_restarts: int = 0
    waiting_for: str = ""
    """Why the orchestrator is holding the task back, such as `waiting for db (healthy)`; "" if it is not."""
    slot_volumes: bool = False
    """Whether the task has its own instance of each named volume, one per replica (see `volume_name`)."""
    backoff: int = 0
    """Number of consecutive tasks in this slot that crashed without running stably. It is the exponent of the restart
    delay."""
    layer: str = ""
    """For a run of a standalone container: that container's id. The writable layer is stored under this id, so that it
    outlives the task."""
    evicted: bool = False
    """Whether the task was told to stop only because its node went down. It may be kept running if the node returns."""
    rollout: Literal["", "replacing", "filling", "failed", "moving"] = ""
    """The task's role in an update: it replaces a running task (`replacing`), fills an empty slot (`filling`), follows
    a task that failed in the update (`failed`), or takes over from a healthy task that is being rebalanced
    (`moving`)."""
    waiting_reason: Reason | None = None
    """The dependencies or the preflight check that the task is waiting for; `waiting_for` is this reason's text."""
    failing_since: float = 0.0
    """When the first of the `backoff` consecutive failures happened; 0 outside a crash loop."""
    proxied: bool = False
    """Whether the task's service had domains when the task was created. Such a task is attached to the ingress network,
    so that the reverse proxy can reach it."""
    preflight_for: str = ""
    """The id of a replacement task that can be scheduled only after this task has stopped. Before this task is stopped,
    its node runs a preflight check: it pulls the replacement's image and checks its mounts."""

    @property
    def short_id(self) -> str:
        """Return the short form of the task's container id, which is also the container's default hostname."""
        return (self.layer or self.id)[:12]

    @property
    def name(self) -> str:
        """Return the task's name as Swarm names containers: `service.slot.id`, or `service.node.id` for a global
        service."""
        return f"{self.service_name}.{self.slot or self.node_id}.{self.id}"


if not TYPE_CHECKING:  # a module-level __getattr__ would hide misspelled imports from the type checker
    __getattr__ = moved_names(__name__)


# ---------------------------------------------------------------------------------------------- the rest


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatedPool(Message):
    """The allocated subnet of one address family of a network."""

    subnet: str
    gateway: str
    """Address of the bridge on every node (anycast), without prefix length; "" for internal networks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Network(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NetworkSpec = field(default_factory=NetworkSpec)
    pools: tuple[AllocatedPool, ...] = ()
    """The network's allocated subnets, one per address family. Empty until they are allocated."""
    vni: int = 0
    """VXLAN network identifier, 4096 and up; 0 until allocated."""
    pending_delete: bool = False


MovePhase = Literal["copying", "copied", "stopping", "finishing", "finished"]


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeMove(Message):
    """A volume's move to another node. See `manager.orchestrator.volume_migration`."""

    to: str
    """The id of the node that will become the volume's home."""
    group: str
    """Volumes with the same group move together, because tasks mount them together."""
    phase: MovePhase = "copying"
    since: float = 0.0
    known: str = ""
    """The id of the last completed incremental transfer. The next transfer sends only what has changed since."""
    error: str = ""
    """Why the move cannot be done."""
    snapshot: str = ""
    """The backup that the data comes from, or "" if it comes from the home node."""
    backup: str = ""
    """When a whole consistency group is restored: the id of this volume's own backup. `snapshot` then names the backup
    of the volume whose id is in `group`."""
    series: str = ""
    """The backup series that the restored backup belongs to, once it has been fetched. The volume's next backups
    continue that series."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopy(Message):
    """A replica of a volume on a node other than its home, to start from if the home node is lost."""

    node_id: str
    at: float
    """The point in time that the replica reflects."""
    known: str = ""
    """The id of the incremental transfer that produced this replica. The next transfer sends only what has changed
    since."""
    freeze: float = 0.0
    """Seconds for which the volume's containers were paused to make this replica; 0 if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeBackups(Message):
    """The state of a volume's backups: the last completed one and any pending request."""

    at: float = 0.0
    """The point in time that the last backup reflects."""
    snapshot: str = ""
    """restic's snapshot id of the last backup."""
    asked: float = 0.0
    """When a user last requested a backup."""
    tried: float = 0.0
    """When the last attempt started, whatever its outcome."""
    trouble: str = ""
    """Why the last backup failed, as text (see `reason`)."""
    reason: Reason | None = None
    """Why the last backup failed."""
    series: str = ""
    """The id that tags the backups of this volume's data, as opposed to those of an earlier volume with the same name.
    `keep` prunes only this series, so a volume that starts empty cannot remove its predecessor's backups. "" until the
    first backup or restore."""
    provisional_until: float = 0.0
    """Until this Unix time, a new volume's scheduled backups do not count as `latest` if an earlier volume of that name
    has backups, because the user may be about to restore one of those."""
    freeze: float = 0.0
    """Seconds for which the volume's containers were frozen for the last backup; 0 if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedNode(Message):
    """The details that a volume keeps about a home node that was removed from the cluster."""

    id: str
    hostname: str = ""
    down_since: float = 0.0
    """The time after which no manager has answered the node. The node may keep running its tasks for a while longer,
    until it stops them itself (fencing)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: VolumeSpec = field(default_factory=VolumeSpec)
    node_id: str = ""
    """The volume's home: the node that has its data. "" for a volume that was never written to, or that is separate on
    each node. The scheduler sets it when the first task is placed; afterwards only users change it."""
    scattered: bool = False
    """Whether several nodes have, or will have, their own independent data for this volume, so that it has no home
    node."""
    anywhere: bool = False
    """Whether a user has allowed the volume to start empty on any node, regardless of existing copies."""
    move: VolumeMove | None = None
    """The move in progress, while the volume is moving to another home node. Its data stays on `node_id` until that
    field changes."""
    trouble: str = ""
    """Why the volume's last move or restore failed, as text (see `move_reason`)."""
    copies: tuple[VolumeCopy, ...] = ()
    copy_trouble: str = ""
    """Why the volume has fewer or older replicas than it should, as text (see `copy_reason`)."""
    started_from: float = 0.0
    """If the volume has failed over after losing its home node: the point in time of the replica that it continued
    from."""
    backups: VolumeBackups = field(default_factory=VolumeBackups)
    stranded: bool = False
    """Whether the volume failed to move off its home node while that node was being drained. The move is not retried
    until the node has been active again."""
    move_reason: Reason | None = None
    """Why the volume's last move or restore failed."""
    copy_reason: Reason | None = None
    """Why there are fewer or older copies than the spec asks for."""
    removed_home: RemovedNode | None = None
    """Set when the home node is removed from the cluster; outdated once `node_id` is another node."""


SLOT_OF_LABEL = "pyswarm.slot-of"
"""Label on a per-slot volume (one volume per replica). Its value is the volume name in the service's spec."""


def volume_name(task: Task, mount: Mount) -> str:
    """Return the name of the volume that a task's mount refers to: `data.2` for slot 2 of a service with per-slot
    volumes, and "" for a mount without a named volume."""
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


RevisionTrigger = Literal["deploy", "web", "git", "image", "rollback", "service", "existing"]
"""What created a stack revision: `stack deploy`, the web UI, a followed git repository, an automatic image update, a
rollback, changes to single services (which is how Docker's client deploys), or a manager that found the stack running
without any revision."""
RevisionState = Literal["pre_deploy", "deploying", "succeeded", "failed", "superseded"]
"""The state of a stack revision. It is `superseded` if the next revision began before this one had succeeded or
failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackRevision(Message):
    """One deploy or rollback of a stack. All revisions with the same `stack` form that stack's history. See
    `manager.releases`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    number: int = 0
    """The revision's number within its stack, starting at 1."""
    author: str = ""
    """The name of the user who deployed the revision, as shown in events; "" if the managers created it."""
    author_id: str = ""
    """The author's user id, if they are a registered user. The steps that the managers take for the revision run with
    that user's permissions."""
    trigger: RevisionTrigger = "deploy"
    commit: str = ""
    message: str = ""
    restores: int = 0
    """For a rollback: the number of the revision that it restores."""
    atomic: bool = False
    timeout: float = 0.0
    """The deploy's timeout. See `pyswarm.api.Release` for this field and `atomic`."""
    state: RevisionState = "deploying"
    reason: Reason | None = None
    """Why the revision failed."""
    output: str = ""
    """The last log lines of the revision's `pre_deploy` commands, and of the task that made it fail."""
    rolled_back_by: int = 0
    """For a failed atomic revision: the number of the revision that rolls it back."""
    rollback_refusal: Reason | None = None
    """For a failed atomic revision: why it could not be rolled back."""
    started_at: float = 0.0
    applied_at: float = 0.0
    """When the revision's specs were applied to the services; 0 until its `pre_deploy` commands have succeeded."""
    finished_at: float = 0.0
    services: tuple[str, ...] = ()
    """The names of the services that must converge."""
    changed: tuple[str, ...] = ()
    """The names of the services that the revision creates, updates or removes."""
    pre_deploy: tuple[str, ...] = ()
    """The names of the services whose `pre_deploy` command has not succeeded yet, in order."""
    job: str = ""
    """The id of the job that is running the first pending `pre_deploy` command."""
    started_early: tuple[str, ...] = ()
    """The ids of the new services that were created early, because a `pre_deploy` command depends on them."""
    images: tuple[str, ...] = ()
    """The images that the revision needs. They are not pruned, so that it can be restored."""
    files: tuple[str, ...] = ()
    """The ids of the secrets and configs that the revision needs. They are not pruned, so that it can be restored."""
    reported: bool = False
    """Whether a notification about the revision's outcome has been queued, or none is needed."""
    has_sources: bool = False
    """Whether the revision's content includes the Compose files that it was deployed from."""
    content: bytes = b""
    """The revision's `RevisionContent`, compressed and encrypted. Empty in every API response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitSettings(Message):
    """Where in a git repository a stack's files are, and how they are deployed."""

    url: str = ""
    ref: str = ""
    """A branch, a tag or a full commit id; "" is the repository's default branch."""
    path: str = ""
    """The project's directory in the repository."""
    files: tuple[str, ...] = ()
    """The Compose files, relative to `path`; empty for the default names."""
    profiles: tuple[str, ...] = ()
    secret: str = ""
    """The name of the secret that holds the repository's credentials."""
    follow: bool = False
    """Whether each new commit is deployed."""
    poll: float = 60.0
    """Seconds between checks for a new commit; 0 leaves that to the webhook."""
    prune: bool = False
    privileged: bool = False
    """Whether the stack's services may have access to their nodes, such as bind mounts. Only administrators can allow
    it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokenCommit(Message):
    """A git commit that made no revision: its Compose file was invalid, a build failed or the deploy was refused."""

    commit: str = ""
    subject: str = ""
    error: str = ""
    at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class GitSource(Message):
    """A stack's connection to a git repository. Its id is the stack's name. See `manager.git`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    settings: GitSettings = field(default_factory=GitSettings)
    author: str = ""
    author_id: str = ""
    """The id of the user who connected the stack to the repository, if registered. Every fetch and deploy runs with
    that user's permissions."""
    inputs: bytes = b""
    """The connection's `GitInputs`, encrypted. Empty in every API response."""
    webhook_key: bytes = b""
    """The key with which the git server signs webhooks, encrypted. Empty in every API response."""
    host_keys: str = ""
    """The SSH server's `known_hosts` lines, from the first connection."""
    paused: bool = False
    requested: bool = False
    """Whether a user has asked to deploy the commit that `ref` points to, even if that commit was already deployed."""
    attempt: str = ""
    """A one-time token for the deploy that is being prepared. The managers accept a deploy from git only if it carries
    this token."""
    preparing: str = ""
    """The commit whose deploy is being prepared."""
    commit: str = ""
    """The last commit that was deployed, or that could not be deployed."""
    revision: int = 0
    """The number of the stack revision that `commit` created; 0 if it could not be deployed."""
    failure: str = ""
    """Why `commit` could not be deployed."""
    warnings: tuple[str, ...] = ()
    """The warnings about the files of `commit`."""
    trouble: str = ""
    """Why the last check of the repository failed for a reason other than a broken commit, such as a network error. The
    next check tries again."""
    broken: tuple[BrokenCommit, ...] = ()
    """The most recent commits that could not be deployed, oldest first. The stack's history lists them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageWatch(Message):
    """The state of automatic image updates (`auto_update`) for one service. It has the same id as the service."""

    id: str
    meta: Meta = field(default_factory=Meta)
    rejected: tuple[str, ...] = ()
    """The pinned images that failed or were rolled back, oldest first. They are not tried again."""
    trouble: str = ""
    """Why the image's tag cannot be checked in the registry."""


Topic = Literal["deploy", "deploy-failure", "service", "node", "disk", "backup", "certificate"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Notice(Message):
    """One message to a notification channel."""

    id: str = ""
    at: float = 0.0
    topic: Topic = "deploy"
    stack: str = ""
    level: Literal["failure", "warning", "success", "info"] = "failure"
    title: str = ""
    body: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Channel(Message):
    """A destination of notifications. Its id is its name. See `manager.notifications`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    added_at: float = 0.0
    url: bytes = b""
    """The destination's URL, encrypted. Empty in every API response."""
    service: str = ""
    """The kind of destination, as Apprise names it."""
    topics: tuple[Topic, ...] = ()
    stacks: tuple[str, ...] = ()
    """If `topics` or `stacks` is not empty, the channel gets only messages about those."""
    outbox: tuple[Notice, ...] = ()
    """The undelivered messages, oldest first."""
    delivered_at: float = 0.0
    error: str = ""
    """Why the last delivery attempt failed."""
    dropped: int = 0
    """The number of messages that were dropped without being delivered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident(Message):
    """A problem that has been reported and is not resolved yet."""

    id: str
    meta: Meta = field(default_factory=Meta)
    notice: Notice = field(default_factory=Notice)
    """The notification about the problem, without its body. Its `at` field is the time at which the problem began."""
    channels: tuple[str, ...] = ()
    """The notification channels that were notified of the problem."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinTokens(Message):
    worker: str = ""
    """The secret part of the worker join token. The CA digest is added when the token is shown."""
    manager: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Revoked(Message):
    """A revoked certificate of a node that was demoted or removed."""

    serial: str
    """The serial number in hexadecimal."""
    until: float = 0.0
    """When the certificate would have expired. The entry is dropped then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootRotation(Message):
    """The CA that is replacing the current root.

    Both are trusted until every node trusts the new one and has a certificate from it. Certificates that it signs
    include `cross_signed`, so that nodes that trust only the current root accept them."""

    cert: str
    """The new root's certificate, in PEM."""
    key: bytes = b""
    """The new root's key in PEM, encrypted at rest; empty when an external CA signs."""
    cross_signed: str = ""
    """A PEM certificate for the new root's key, signed by the current root."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootCA(Message):
    """The cluster's certificate authority. Its key is encrypted at rest."""

    cert: str = ""
    """The trusted root certificates, as a PEM bundle."""
    key: bytes = b""
    """PEM of the signing key, encrypted if an encryption key exists; empty with an external CA."""
    join_tokens: JoinTokens = field(default_factory=JoinTokens)
    revoked: tuple[Revoked, ...] = ()
    rotation: RootRotation | None = None
    """Set while the root is being rotated."""


PersonRole = Literal["viewer", "operator", "admin"]
"""A viewer can read. An operator can also deploy, scale and restart. An admin can do everything, including managing
nodes and users."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant(Message):
    """A user's role and its scope."""

    role: PersonRole = "viewer"
    stack: str = ""
    """The stack that the role applies to; "" means the whole cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedIn(Message):
    """A web UI session."""

    digest: bytes = b""
    """SHA-256 of the token that the browser holds."""
    ends: float = 0.0
    """When the session ends unless it is renewed, in Unix time."""
    limit: float = 0.0
    """The time beyond which the session cannot be renewed; 0 for sessions created by 0.2.0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class User(Message):
    """A named user.

    Users are stored in the cluster record, which all managers watch, and which managers of versions without users pass
    on unchanged."""

    id: str
    """The id that the user's certificates and sessions refer to. Changing it revokes all of them."""
    name: str
    grants: tuple[Grant, ...] = ()
    password: bytes = b""
    """The password hash (see `manager.control.auth.passwords`), encrypted at rest; empty if the user cannot sign in to
    the web UI."""
    sessions: tuple[SignedIn, ...] = ()
    created_at: float = 0.0


SCHEMA_VERSION = 1
"""The newest schema of stored state that this version knows (see `manager.store.schema`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster(Message):
    """The single record for the whole cluster. Its id is the cluster id."""

    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    root_ca: RootCA = field(default_factory=RootCA)
    schema_version: int = 1
    """See SCHEMA_VERSION. The default must stay 1, because state of that schema does not record its version."""
    unlock_key: bytes = b""
    """The key that locks the managers' keys on disk while autolock is enabled; encrypted at rest."""
    users: tuple[User, ...] = ()
    """The registered users, sorted by name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateSource(Message):
    """Where a domain's certificate comes from."""

    kind: Literal["acme", "cluster", "secret"] = "cluster"
    directory: str = ""
    """For `acme`, the URL of the CA's directory."""
    secrets: tuple[str, ...] = ()
    """For `secret`, the names of the secrets that hold the chain and the key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateOrder(Message):
    """An attempt to get a certificate. It holds everything that a new leader needs to finish it."""

    started_at: float = 0.0
    url: str = ""
    """The URL of the order at the ACME CA; "" until it is placed."""
    key: bytes = b""
    """PEM of the new certificate's key, encrypted at rest."""
    challenges: tuple[ProxyChallenge, ...] = ()
    """The HTTP-01 challenges that the proxies must answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificate(Message):
    """The TLS certificate for one host name, which is also the object's id. It is kept until it expires, even after the
    host's routes are removed."""

    id: str
    meta: Meta = field(default_factory=Meta)
    source: CertificateSource = field(default_factory=CertificateSource)
    """The configured source, from which the next certificate will come."""
    inputs: str = ""
    """A digest of the settings and secrets that getting the certificate depends on. When it changes, the retry backoff
    is reset."""
    issued_by: CertificateSource | None = None
    """Where `chain` came from; None until there is one."""
    chain: str = ""
    """The certificate chain in PEM, with the leaf certificate first."""
    key: bytes = b""
    """The certificate's private key in PEM, encrypted at rest."""
    issuer: str = ""
    """The name of the CA that issued the leaf certificate."""
    not_before: float = 0.0
    not_after: float = 0.0
    renew_at: float = 0.0
    """When to renew the certificate; 0 is immediately."""
    ask_at: float = 0.0
    """When to ask the CA again for its suggested renewal time (ACME Renewal Information); 0 means never."""
    order: CertificateOrder | None = None
    ordered_at: float = 0.0
    """When the last order was placed at an ACME CA."""
    failures: int = 0
    """Number of consecutive attempts that failed."""
    retry_at: float = 0.0
    """The earliest time of the next attempt."""
    reason: Reason | None = None
    """Why the last attempt failed."""
    unused: bool = False
    """Whether no domain route needs the certificate now. It is then neither served nor renewed."""
    interrupted: CertificateOrder | None = None
    """An order that is still open at the CA although its attempt failed. The next attempt continues it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Issuer(Message):
    """The private key used to obtain certificates from one source: the key of the cluster's own CA, or of an ACME
    account."""

    id: str
    meta: Meta = field(default_factory=Meta)
    key: bytes = b""
    """The private key in PEM, encrypted at rest."""
    root: str = ""
    """For the cluster CA, its certificate in PEM."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatusUpdate(Message):
    """An agent's report on one task."""

    task_id: str
    status: TaskStatus


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerStats(Message):
    """A container's resource usage at one point in time."""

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
    """Number of health checks that the agent has run since it took over the container."""
    failed_probes: int = 0


# ------------------------------------------------------------------------------ what an agent is told


@dataclass(frozen=True, slots=True, kw_only=True)
class Member(Message):
    """One task's address on a network, as every agent on that network must know it."""

    task_id: str
    service_id: str
    node_id: str
    node_addr: str
    """The VXLAN endpoint address of the task's node."""
    address: str
    """The task's IP address, without prefix length."""
    mac_address: str
    healthy: bool
    """Whether the task is RUNNING, healthy and not shutting down. Only then does it get load-balanced connections."""
    names: tuple[str, ...] = ()
    """Names that resolve only to this address: the task's name and its hostname."""
    address6: str = ""
    """On a dual-stack network, the IPv6 address of the same interface."""
    starting: bool = False
    """Whether the task has started but is not healthy yet. It gets no load-balanced connections, but its own DNS names
    resolve."""
    lost: bool = False
    """Whether the task's node is down, in which case connections to the task are reset."""
    stack: str = ""
    """The stack that the task's DNS names belong to. For a standalone container, this is its Compose project. A
    service's names have their own stack (`ServiceEntry.stack`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceEntry(Message):
    """A service on one network: its VIP and the names that resolve to it."""

    service_id: str
    name: str
    mode: Literal["vip", "dnsrr"] = "vip"
    vip: str = ""
    """The service's virtual IP, without prefix length; "" in the endpoint mode dnsrr."""
    names: tuple[str, ...] = ()
    """The service's name and aliases. Each also resolves to all members when prefixed with `tasks.`."""
    vip6: str = ""
    """On a dual-stack network, the IPv6 VIP."""
    stack: str = ""
    """The service's stack, within which its names take precedence over those of other stacks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelEnd(Message):
    """A node's tunnel endpoint for encrypted networks."""

    node_addr: str
    """The node's VXLAN endpoint address."""
    key: str
    """The node's WireGuard public key (`NodeDescription.wireguard_key`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkTable(Message):
    """Everything that a node must know about one network. It is pushed to the nodes that have a task on it."""

    network: Network
    members: tuple[Member, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    node_addrs: tuple[str, ...] = ()
    """Ingress network only: the VXLAN endpoints of all nodes, since any node may forward a connection to a task
    here."""
    tunnel_ends: tuple[TunnelEnd, ...] = ()
    """Encrypted networks only: the tunnel endpoints of its nodes that have WireGuard, sorted by address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkChange(Message):
    """The changes to a network's table since it was last sent to the node.

    Members are identified by task id and services by id. The network itself is unchanged."""

    network_id: str
    members: tuple[Member, ...] = ()
    """New and changed members."""
    removed_members: tuple[str, ...] = ()
    services: tuple[ServiceEntry, ...] = ()
    removed_services: tuple[str, ...] = ()
    node_addrs: tuple[str, ...] | None = None
    """The complete list of nodes' VXLAN endpoints, or None if it is unchanged."""
    tunnel_ends: tuple[TunnelEnd, ...] | None = None
    """The complete list of WireGuard tunnel endpoints, or None if it is unchanged."""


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
    more_ports: tuple[PortConfig, ...] = ()
    """Further ports with the same targets. A service with many ports has one entry, so that the table does not grow
    with ports times tasks. Agents before 0.3.0 get one entry per port instead (see `single_ports`)."""


def single_ports(table: Iterable[IngressPort]) -> tuple[IngressPort, ...]:
    """Return a table of ingress ports with one entry per port."""
    return tuple(
        IngressPort(service_id=entry.service_id, port=port, targets=entry.targets)
        if entry.more_ports
        else entry
        for entry in table
        for port in (entry.port, *entry.more_ports)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class IngressChange(Message):
    """The new complete list of one service's ingress ports; empty if it no longer has any."""

    service_id: str
    ports: tuple[IngressPort, ...] = ()


def ingress_order(port: IngressPort) -> tuple[str, int, str]:
    """Return the sort key for the table of ingress ports."""
    return (port.port.protocol, port.port.published_port, port.service_id)


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyTarget(Message):
    """A healthy task that the proxy sends requests to."""

    task_id: str
    address: str
    """The task's address on the ingress network."""
    port: int
    """The container's port for routes without a `port`."""
    weight: int = 100
    """The task's share of the service's requests relative to the other targets, from 0 to 256."""
    route_ports: tuple[int, ...] = ()
    """Replaces the `port` of each of the service's routes, in their order. It is set for the old tasks of an update
    that changes a port."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyService(Message):
    """A service with domains, as the proxy needs it."""

    service_id: str
    name: str
    routes: tuple[Route, ...] = ()
    targets: tuple[ProxyTarget, ...] = ()
    """The service's healthy tasks, sorted by task id."""
    secrets: tuple[Secret, ...] = ()
    """The secrets that the routes name in `basic_auth`."""
    rolled_back: bool = False
    """Whether a rollback restored the service's routes. Another service may have claimed one of their addresses in the
    meantime."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyCertificate(Message):
    """A certificate that the proxy presents to clients that ask for one of its names."""

    id: str
    """The host, which identifies the certificate across renewals."""
    names: tuple[str, ...] = ()
    """The host names for which to present the certificate; `*.example.com` is a wildcard."""
    chain: str = ""
    """The certificate chain in PEM, with the leaf certificate first."""
    key: bytes = b""
    """The private key in PEM. It stays encrypted, as in the store, until the dispatcher sends it to a node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyChallenge(Message):
    """An ACME HTTP-01 challenge: the proxy responds to `/.well-known/acme-challenge/TOKEN` with `answer`."""

    token: str
    answer: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyTable(Message):
    """The routes, certificates and challenges that a node's proxy serves, or the changes to them."""

    complete: bool = False
    """Whether this replaces the node's whole table."""
    services: tuple[ProxyService, ...] = ()
    certificates: tuple[ProxyCertificate, ...] = ()
    challenges: tuple[ProxyChallenge, ...] = ()
    removed_services: tuple[str, ...] = ()
    removed_certificates: tuple[str, ...] = ()
    removed_challenges: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteTraffic(Message):
    """The requests that one node's proxy has answered for one route since its agent started."""

    service_id: str
    host: str
    path: str = "/"
    requests: int = 0
    client_errors: int = 0
    """Responses with a 4xx status."""
    errors: int = 0
    """Responses with a 5xx status, whether from a task or from the proxy."""
    latency: float = 0.0
    """Mean seconds until a task's response headers, over the last 1,024 requests at most."""
    node: str = ""
    """The node's host name. Set by the managers, in responses to clients."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskTraffic(Message):
    """The requests that one node's proxy has sent to one task since its agent started."""

    task_id: str
    requests: int = 0
    errors: int = 0
    """Responses with a 5xx status, and attempts that got no response, even if another task then answered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyReport(Message):
    """The state of one node's proxy. Each report replaces the previous one."""

    challenges: tuple[str, ...] = ()
    """The tokens of the ACME challenges that the proxy answers."""
    problems: tuple[Reason, ...] = ()
    routes: tuple[RouteTraffic, ...] = ()
    tasks: tuple[TaskTraffic, ...] = ()
    node_id: str = ""
    """The id of the reporting node, set by the manager that receives the report."""
    certificates: tuple[str, ...] = ()
    """The ids of the certificates that the proxy presents."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignments(Message):
    """Everything assigned to a node: the complete set, or a delta (`removed_*` is used only in deltas)."""

    complete: bool = True
    sequence: int = 0
    """Numbers the messages of one stream. On a gap, the agent must reconnect."""
    tasks: tuple[Task, ...] = ()
    secrets: tuple[Secret, ...] = ()
    configs: tuple[Config, ...] = ()
    networks: tuple[NetworkTable, ...] = ()
    volumes: tuple[Volume, ...] = ()
    ingress: tuple[IngressPort, ...] | None = None
    """The complete table of ingress ports, or None if only `ingress_changes` applies."""
    network_changes: tuple[NetworkChange, ...] = ()
    """Changes to tables that the node already has, none of which is in `networks`."""
    ingress_changes: tuple[IngressChange, ...] = ()
    """Changes to the node's table of ingress ports."""
    removed_tasks: tuple[str, ...] = ()
    removed_secrets: tuple[str, ...] = ()
    removed_configs: tuple[str, ...] = ()
    removed_networks: tuple[str, ...] = ()
    removed_volumes: tuple[str, ...] = ()
    acknowledge: int = 0
    """If not 0, the node must confirm that it has applied these tables by sending this number in
    `UpdateStatusRequest.applied`."""
    released: tuple[str, ...] = ()
    """The node's tasks that were told to stop and to which no other node sends traffic any more."""
    proxy: ProxyTable | None = None
    """None if the proxy has nothing to serve or, in a delta, if nothing has changed."""
    successors: tuple[Task, ...] = ()
    """The replacement tasks for which the node runs a preflight check (see `Task.preflight_for`). They are not assigned
    to the node."""


Object = (
    Cluster
    | Node
    | Service
    | Task
    | Network
    | Volume
    | Secret
    | Config
    | Certificate
    | Issuer
    | StackRevision
    | GitSource
    | ImageWatch
    | Channel
    | Incident
)
Kind = Literal[
    "cluster",
    "node",
    "service",
    "task",
    "network",
    "volume",
    "secret",
    "config",
    "certificate",
    "issuer",
    "revision",
    "git",
    "imagewatch",
    "channel",
    "incident",
]

KINDS: Mapping[Kind, type[Object]] = {
    "cluster": Cluster,
    "node": Node,
    "service": Service,
    "task": Task,
    "network": Network,
    "volume": Volume,
    "secret": Secret,
    "config": Config,
    "certificate": Certificate,
    "issuer": Issuer,
    "revision": StackRevision,
    "git": GitSource,
    "imagewatch": ImageWatch,
    "channel": Channel,
    "incident": Incident,
}
INTERNAL_KINDS: frozenset[Kind] = frozenset(
    {"certificate", "issuer", "revision", "git", "imagewatch", "channel", "incident"}
)
"""The kinds of object that List, Get and Events do not serve. Clients see them only through dedicated API methods."""
_KIND_OF: Mapping[type, Kind] = {cls: kind for kind, cls in KINDS.items()}


def kind_of(obj: Object) -> Kind:
    """Return the kind under which an object is stored."""
    return _KIND_OF[type(obj)]


def unique_name(obj: Object) -> str:
    """Return the name that must be unique among objects of its kind, or "" for kinds without one (tasks, nodes)."""
    if isinstance(
        obj,
        (Task, Node, Cluster, Certificate, Issuer, StackRevision, GitSource, ImageWatch, Channel, Incident),
    ):
        return ""
    return obj.spec.name
