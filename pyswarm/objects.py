"""The objects stored in the cluster (node, service, task, network, volume, secret, config, cluster) and their states.

Each field has one writer. Users write `spec` through the control API. For a task, the orchestrator writes
`desired_state`, the allocator writes the addresses and ports, the scheduler writes `node_id`, and the agent writes
`status`. Both the desired and the observed state of a task only move forward, in the order of `TaskState`."""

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
    """One detail of a `Reason`, as a name and a value. An example is `nodes=3`."""

    name: str
    value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reason(Message):
    """A structured explanation of why an object is in its state. Program logic uses only `code` and `arguments`; `text`
    is only for display.

    Create, store and read reasons with `pyswarm.status.reasons`."""

    code: str
    """The kind of reason: a value of `pyswarm.status.codes.Code`, or an unknown code that a newer pyswarm version
    wrote."""
    arguments: tuple[Argument, ...] = ()
    causes: tuple[Reason, ...] = ()
    since: float = 0.0
    """The Unix time since which the object has continuously had a reason with this code. It is 0 if unknown, and for a
    reason that is nested in another reason's `causes`."""
    text: str = ""
    """The reason as a sentence. The pyswarm version that creates the reason renders and stores this text, so that
    versions that do not know the code can still display it."""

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
    """A problem on a node's machine, such as a full disk, that one of the agent's checks has found."""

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
    """The named volumes that held data on this node when its agent connected. The managers use this list to locate a
    volume's data if they have no record of which node holds it. That is the case for volumes of removed stacks, and for
    volumes created by pyswarm versions that kept no such record."""
    volume_filesystem: str = ""
    """The type of the file system that holds the node's volumes. Agents before 0.3.0 report "". The managers also take
    "" to mean that the agent lacks two features: transferring only the changed blocks of a file, and taking a snapshot
    of several volumes at once."""
    volume_reflinks: bool = False
    """Whether the file system that holds the node's volumes can clone files (reflinks). If so, a volume's snapshot
    pauses its containers only briefly."""
    docker_socket: bool = False
    """Whether a Docker daemon on the machine answers at /var/run/docker.sock."""
    inherited_volumes: StrMap = field(default_factory=dict[str, str])
    """The volumes that remain on the machine from an earlier membership in a cluster. Maps each volume's name to the
    node id that the machine had at that time."""
    preflight: bool = False
    """Whether the agent can run a preflight check for a replacement task (`Task.preflight_for`). Agents before 0.3.0
    cannot."""
    project_files: bool = False
    """Whether the agent supports mounts with a `project_path`. Agents before 0.4.0 do not."""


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
    """For a node that is DOWN: whether its machine is still reachable over the network. If so, only the agent may have
    stopped, and the containers may still be running."""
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
    """The serial number of the certificate that the node should use. A node whose certificate has another serial number
    requests a new certificate."""
    certificates: tuple[IssuedCertificate, ...] = ()
    """All of the node's certificates that have neither expired nor been revoked. Each is still valid for anyone who has
    its key."""
    certificate_wanted: str = ""
    """The key id of the CA that should have signed the node's certificate. If another CA signed it, the node renews the
    certificate."""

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
    """The number of slots (replicas) that had to be replaced when the update started. `max_failure_ratio` is a share of
    this number."""
    reason: Reason | None = None
    """A structured explanation (`Reason`) of the update's current state. If the update is blocked or has failed, a
    nested reason gives the cause. The plain text field `message` begins with this reason's text."""
    stop_first: Reason | None = None
    """Why the update is stopping old tasks before it starts their replacements, although its order is `start-first`.
    The plain text field `message` ends with this reason's text."""
    rollback_reason: Reason | None = None
    """Why the rollback began. It is kept after the rollback has completed."""
    canary_untested: Reason | None = None
    """Why the canary phase ended without having tested the new version. It is kept after the update has completed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobStatus(Message):
    iteration: int = 0
    last_execution: float = 0.0
    scheduled_since: float = 0.0
    """The time at which the job's cron schedule was changed, if that was after the job's last run. If the new schedule
    has run times before this moment, they do not count as missed runs, so the job is not started to catch up on
    them."""
    failure: Reason | None = None
    """Why a cron job's last finished run failed, and since when its runs have been failing. It is stored here because
    the tasks of old runs are deleted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoscaleStatus(Message):
    """The replica counts that the autoscaler has recently recommended (`replicas`), and the time of each recommendation
    (`at`), oldest first. They cover the stabilization window (`Autoscale.cooldown`)."""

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
    """The number of update requests that did not change the service's spec. Docker gives a service a new version on
    every update, even one that changes nothing. Incrementing this counter changes the stored record, which has the same
    effect."""
    in_canary: bool = False
    """Whether the service's update is in its canary phase, in which the new version gets only a share of the requests.
    The phase must survive a further change of the service's spec. Such a change resets the field `update_status`, so
    this flag is stored outside it."""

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
    """The result of a preflight check, in which a node tests whether it could start the replacement for one of its
    tasks."""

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
    """The result of the preflight check that this task's node ran for the replacement task (see
    `Task.preflight_for`)."""
    previous_exit_code: int = 0
    """The exit code of the container's previous process, if the container was restarted in place."""


@cache
def _no_spec() -> TaskSpec:
    """Return one shared, empty `TaskSpec`: the default for tasks that are sent without their spec. Sharing it saves
    memory, because even an empty spec is larger than the rest of a task."""
    return TaskSpec()


@dataclass(frozen=True, slots=True, kw_only=True)
class Task(Message):
    """One run of one container of a service. It belongs to one slot (replica) of the service or, for a global service,
    to one node. A task never moves to another node."""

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
    """The number of earlier restarts in this slot (replica) with this spec version. The restart policy's `max_attempts`
    is compared with it, unless the policy has a `window`."""
    window_start: float = 0.0
    """The Unix time at which the restart policy's current `window` began. `window_restarts` is the number of restarts
    since then."""
    window_restarts: int = 0
    waiting_for: str = ""
    """Why the orchestrator is holding the task back, such as `waiting for db (healthy)`; "" if it is not."""
    slot_volumes: bool = False
    """Whether each replica of the service has its own separate instance of each named volume (see `volume_name`)."""
    backoff: int = 0
    """The number of consecutive earlier tasks in this slot (replica) that crashed before they had run stably. The
    restart delay doubles with each of them."""
    layer: str = ""
    """If the task is a run of a standalone container: that container's id. The container's writable layer is stored
    under this id instead of the task's, so that the layer is kept from one run to the next."""
    evicted: bool = False
    """Whether the task was told to stop only because its node went down. It may be kept running if the node returns."""
    rollout: Literal["", "replacing", "filling", "failed", "moving"] = ""
    """Why the task was created, if it is part of an update, a drain or a rebalance. `replacing`: it replaces a running
    task in an update. `filling`: its slot (replica) was empty. `failed`: it replaces a task that failed during the
    update. `moving`: it takes over from a healthy task on a node that is being drained or rebalanced."""
    waiting_reason: Reason | None = None
    """The dependencies or the preflight check that the task is waiting for; `waiting_for` is this reason's text."""
    failing_since: float = 0.0
    """The Unix time of the first of the consecutive crashes that the field `backoff` counts; 0 outside a crash loop."""
    proxied: bool = False
    """Whether the task's service had domains when the task was created. Such a task is attached to the ingress network,
    so that the reverse proxy can reach it."""
    preflight_for: str = ""
    """The id of this task's replacement, if the replacement cannot be scheduled until this task has stopped. Before
    this task is stopped, its node checks that the replacement could start (a preflight check): it pulls the
    replacement's image and checks the replacement's mounts."""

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


# ---------------------------------------------------------------------------------------------- other objects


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
    """The id of the group of volumes that move together, because tasks mount them together."""
    phase: MovePhase = "copying"
    since: float = 0.0
    known: str = ""
    """The id of the last completed incremental transfer. The next transfer sends only what has changed since."""
    error: str = ""
    """Why the move cannot be done."""
    snapshot: str = ""
    """For a restore: the backup that the data comes from. "" for an ordinary move, whose data comes from the home
    node."""
    backup: str = ""
    """The id of the backup to restore for this volume, when several volumes are restored together (a consistency
    group). The field `snapshot` cannot hold it, because in such a restore `snapshot` has the same value for all the
    volumes: the backup of the one volume whose id is in the field `group`."""
    series: str = ""
    """For a restore: the series of the restored backup (see `VolumeBackups.series`), set once the backup has been
    downloaded. The volume's next backups are added to that series."""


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
    """The id of the volume's backup series: a tag that tells its backups from those of an earlier, removed volume with
    the same name. The retention rules (`BackupSpec.keep`) prune only this series, so the backups of a new, empty volume
    cannot displace those of the earlier volume. "" until the first backup or restore."""
    provisional_until: float = 0.0
    """The Unix time until which a new volume's scheduled backups are marked as provisional. A restore of `latest` skips
    provisional backups if an earlier volume of the same name has backups, because the user probably wants one of
    those."""
    freeze: float = 0.0
    """Seconds for which the volume's containers were frozen for the last backup; 0 if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedNode(Message):
    """A node that stored a volume's data and has since been removed from the cluster. The volume's record keeps these
    details about it."""

    id: str
    hostname: str = ""
    down_since: float = 0.0
    """The Unix time at which the node went down, or the time of its removal if it was still up then. The node has had
    no answer from the managers since this time. It may still run its tasks for a while, until it stops them by itself
    (fencing)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: VolumeSpec = field(default_factory=VolumeSpec)
    node_id: str = ""
    """The id of the volume's home node, which holds its data. It is "" if the volume was never written to, or if each
    node has its own separate volume of this name.

    The scheduler sets the home node when it places the first task that mounts the volume. Afterwards the home node
    changes when the volume moves or fails over, or when a user sets it."""
    scattered: bool = False
    """Whether several nodes have, or will have, their own independent data for this volume, so that it has no home
    node."""
    anywhere: bool = False
    """Whether a user has cleared the volume's home node (the node that holds its data). The next task that mounts the
    volume may then start on any node. On a node without the data, it gets an empty volume, even if the data still
    exists elsewhere."""
    move: VolumeMove | None = None
    """The move to another home node that is in progress, if any. The volume's data remains on the current home node
    until the move changes `node_id`."""
    trouble: str = ""
    """Why the volume's last move or restore failed, as text (see `move_reason`)."""
    copies: tuple[VolumeCopy, ...] = ()
    copy_trouble: str = ""
    """Why the volume has fewer or older replicas than it should, as text (see `copy_reason`)."""
    started_from: float = 0.0
    """After a failover: the Unix time at which the replica that became the volume's data was taken."""
    backups: VolumeBackups = field(default_factory=VolumeBackups)
    stranded: bool = False
    """Whether the volume failed to move off its home node while that node was being drained. The move is not retried
    until the node has been set to `active` again."""
    move_reason: Reason | None = None
    """Why the volume's last move or restore failed."""
    copy_reason: Reason | None = None
    """Why there are fewer or older copies than the spec asks for."""
    removed_home: RemovedNode | None = None
    """Details of the node that held the volume's data (its home node), recorded when that node was removed from the
    cluster. They are out of date once the field `node_id` names a different node."""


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
"""What created a stack revision. `deploy`: `stack deploy`. `web`: the web UI. `git`: a deploy from the stack's git
repository. `image`: an automatic image update. `rollback`: a rollback. `service`: changes to single services, which is
how Docker's client deploys a stack. `existing`: a manager found the stack running without any revision, and recorded
its state."""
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
    """The user id of the revision's author, if the author is a registered user. Whatever the managers later do to carry
    out the revision, they do with that user's permissions."""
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
    """The last log lines of the revision's `pre_deploy` commands and, if the revision failed, of the task that caused
    the failure."""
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
    """The ids of new services that were created early because a `pre_deploy` command depends on them. The rest of the
    revision is applied only after its `pre_deploy` commands have run."""
    images: tuple[str, ...] = ()
    """The images that the revision uses. Pruning keeps them, so that the stack can be rolled back to this revision."""
    files: tuple[str, ...] = ()
    """The ids of the secrets and configs that the revision uses. Pruning keeps them, so that the stack can be rolled
    back to this revision."""
    reported: bool = False
    """Whether the revision needs no further notification: one about its outcome has been queued, or none is needed."""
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
    """Seconds between checks for a new commit. 0 disables polling, so that only the webhook triggers a check."""
    prune: bool = False
    privileged: bool = False
    """Whether the stack's services may have access to their nodes, such as bind mounts. Only administrators can allow
    it."""
    compose_defaults: bool = False
    """Whether the stack gets Compose's defaults instead of Swarm's, if a commit creates it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokenCommit(Message):
    """A git commit that could not be deployed and so created no stack revision: its Compose file was invalid, a build
    failed or the deploy was refused."""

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
    """The last commit that the managers tried to deploy, whether or not they succeeded."""
    revision: int = 0
    """The number of the stack revision that `commit` created; 0 if it could not be deployed."""
    failure: str = ""
    """Why `commit` could not be deployed."""
    warnings: tuple[str, ...] = ()
    """The warnings about the files of `commit`."""
    trouble: str = ""
    """Why the last check of the repository failed, such as a network error. The next check tries again. Errors in a
    commit's own files go into `failure` instead."""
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
    """The stacks to send notifications about; () means all. The field `topics` filters by topic in the same way."""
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
    """The new root CA during a CA rotation.

    The old and the new root are both trusted until every node trusts the new root and has a certificate from it.
    Certificates from the new root include `cross_signed` in their chain, so that nodes that still trust only the old
    root accept them."""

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
    """A registered user of the cluster.

    Users are stored in a field of the `Cluster` record, not as separate objects, for two reasons. All managers already
    watch that record. And managers of older versions, which do not know about users, still preserve them, because they
    keep the unknown fields of a record."""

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
    """The schema version of the stored state (see SCHEMA_VERSION). The default must stay 1, because state that was
    written with schema 1 does not contain this field."""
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
    """A digest of the settings and secrets that are used to obtain the certificate. Failed attempts to obtain it are
    retried with a backoff, which is reset when this digest changes."""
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
    """The number of health checks that the current agent process has run for the container."""
    failed_probes: int = 0


# ------------------------------------------------------------------------------ data sent to agents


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
    """The task's stack or, for a standalone container, its Compose project. If several stacks on the network use the
    same DNS name, lookups from this stack prefer this task's names (the field `names`) to those of other stacks.
    `ServiceEntry.stack` does the same for a service's DNS names."""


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
    """For the ingress network only: the VXLAN endpoints of all nodes. The node that gets this table needs them all,
    because any node may forward a connection on a published port to one of its tasks."""
    tunnel_ends: tuple[TunnelEnd, ...] = ()
    """Encrypted networks only: the tunnel endpoints of its nodes that have WireGuard, sorted by address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkChange(Message):
    """An incremental update of a `NetworkTable`, which lists a network's tasks (members) and services.

    The leader sends it to a node, with the changes since the last message to that node. Members are identified by task
    id, and services by service id. The table's `Network` object is never changed this way."""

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
    """Further published ports of the service that lead to the same tasks as the field `port`. A service with many ports
    thus needs only one `IngressPort`, and its tasks are not listed again for every port. Agents before 0.3.0 get one
    `IngressPort` per port instead (see `single_ports`)."""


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
    """The container port to send requests to, for routes that do not specify their own `port`."""
    weight: int = 100
    """The task's share of the service's requests relative to the other targets, from 0 to 256."""
    route_ports: tuple[int, ...] = ()
    """If not empty, the container ports to use for this task instead of the routes' own: one for each of the service's
    routes, in the same order. It is set for the old tasks during an update that changes a route's port, because they
    still listen on the old port."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyService(Message):
    """The data that the reverse proxy needs in order to route requests to one service."""

    service_id: str
    name: str
    routes: tuple[Route, ...] = ()
    targets: tuple[ProxyTarget, ...] = ()
    """The service's healthy tasks, sorted by task id."""
    secrets: tuple[Secret, ...] = ()
    """The secrets that the routes name in `basic_auth`."""
    rolled_back: bool = False
    """Whether a rollback has restored the service's earlier routes. While the service did not have those routes,
    another service may have claimed the same host and path. In such a conflict, the reverse proxy prefers the other
    service."""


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
    """The configuration of a node's reverse proxy: routes, TLS certificates and ACME challenges. A message holds either
    the complete configuration or only the changes."""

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
    """Incremental changes to the data (members, VIPs and DNS names) of networks that the node already knows. A network
    appears either here or, with its complete data, in the field `networks`."""
    ingress_changes: tuple[IngressChange, ...] = ()
    """Changes to the node's table of ingress ports."""
    removed_tasks: tuple[str, ...] = ()
    removed_secrets: tuple[str, ...] = ()
    removed_configs: tuple[str, ...] = ()
    removed_networks: tuple[str, ...] = ()
    removed_volumes: tuple[str, ...] = ()
    acknowledge: int = 0
    """If not 0, the leader asks for a confirmation: once the node has applied the network data (members, VIPs and DNS
    names) in this message, it must send this number back in `UpdateStatusRequest.applied`."""
    released: tuple[str, ...] = ()
    """The ids of the node's stopping tasks whose containers can be stopped now, because no other node sends traffic to
    them any more. Until this notice arrives, the agent delays stopping such a container for a limited time, so that
    requests do not fail."""
    proxy: ProxyTable | None = None
    """The routes and certificates for the node's reverse proxy. None if the proxy has nothing to serve or, in a delta,
    if nothing has changed."""
    successors: tuple[Task, ...] = ()
    """New tasks that will replace tasks on this node, but are not assigned to it. The node only checks that they could
    start, by pulling their images and checking their mounts (see `Task.preflight_for`)."""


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
