"""Tasks, their states, and the status and resource usage that agents report for them."""

from dataclasses import field
from enum import IntEnum
from functools import cache
from typing import Literal

from pyswarm.objects.contents import MountContent
from pyswarm.objects.meta import Meta, Reason
from pyswarm.objects.services import Closure
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import EndpointSpec, GenericResource, Mount, PortConfig, Route, StrMap, TaskSpec

Interruption = Literal["crash", "node_loss", "reboot"]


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


def terminal(state: TaskState) -> bool:
    """Return whether a task in this observed state will never run again."""
    return state > TaskState.RUNNING


def alive(state: TaskState) -> bool:
    """Return whether a task in this observed state is running or may still run. This is the opposite of `terminal`."""
    return state <= TaskState.RUNNING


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
class HookResult(Message):
    """The outcome of a lifecycle hook."""

    name: str
    """For display: `post_start[0]`."""
    exit_code: int | None = None
    """None if the hook could not start, or ran out of time."""
    error: str = ""
    """Why the hook failed; "" if it succeeded."""
    output: str = ""
    """The end of what a `post_start` or `pre_stop` hook printed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteAnswer(Message):
    """What a task answered when its node requested a route's check path."""

    address: str
    """The route's `Route.address`."""
    status: int = 0
    """The HTTP status; 0 if no answer came."""

    @property
    def is_failure(self) -> bool:
        """A server that takes only POST requests may answer a GET with 501."""
        return self.status == 0 or (self.status >= 500 and self.status != 501)

    @property
    def is_unavailable(self) -> bool:
        """Whether this is the answer of a server that may still be starting."""
        return self.status in (0, 502, 503, 504)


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
    written_volumes: tuple[str, ...] = ()
    """The paths of the anonymous volumes that this task has created and written to, and that its replica keeps."""
    changed_files: tuple[str, ...] = ()
    """The names of the single-file project volumes whose file differs from the shipped one on this task's node."""
    lost_at: float = 0.0
    """When the task's node went down, or 0. The other fields are older. The node's next report clears it."""
    failed_check: Reason | None = None
    """A starting task's last failed health check after its start period. It holds while `message` is its text."""
    database_paths: tuple[str, ...] = ()
    """Only `manager.migrations` reads it, into `contents`."""
    image_transfer: str = ""
    """The bytes and rate, for display, while another node sends the image of this task or of its preflight check."""
    hooks: tuple[HookResult, ...] = ()
    """The last result of each `pre_start` hook and, for `pyswarm compose` to show, of its containers' other hooks."""
    awaits_post_start: bool = False
    """Whether the container has started, but its `post_start` hooks have not succeeded yet."""
    listening_ports: tuple[int, ...] | None = None
    """The TCP ports on which others can reach the container, sorted. None until it has opened one, or has run for a
    minute without any."""
    listening_since: float = 0.0
    """When the container was first seen to listen; 0 if never."""
    missed_ports: tuple[int, ...] = ()
    """The awaited ports that were still closed when the task's `patience` ended."""
    answers: tuple[RouteAnswer, ...] = ()
    """The latest results of the route checks. They are current while `answers_for` equals `Task.asked_at`."""
    answers_for: float = 0.0
    memory_kills: int = 0
    """How many of the container's processes the kernel has killed for lack of memory."""
    memory_killed_at: tuple[float, ...] = ()
    """When the last few of these kills were noticed, oldest first."""
    contents: tuple[MountContent, ...] = ()
    """What the writable mounts hold, as far as the node has looked."""
    killed_after: float | None = None
    """The grace period that a stopped task outlasted, or 0 if it exited in time."""
    found_database: bool | None = None
    """Whether a writable mount held a database when the node prepared this task for an update. None if the node has
    not looked, or could not read a mount."""
    held_file: str = ""
    """The file that the old task held as a database does, if that is the only sign of one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial(Message):
    """The comparison of a new task with those that already serve. See `manager.tasks.serving.trials`."""

    failing_since: float = 0.0
    """Since when the task has failed a route check, or its visitors' requests; 0 while it does not."""
    served_routes: tuple[str, ...] = ()
    """The addresses of the routes whose visitors the old tasks were last seen to serve."""
    rejection: Reason | None = None
    """Why the task has lost. Its node then stops it, and reports it as failed for this reason."""
    awaits_visitors: bool = False
    """Whether the old tasks had visitors, and no task of the new version has answered one yet."""
    same_version: bool = False
    """Whether the task only joins others of its version, as in a drain. It is then held back, but never rejected."""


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
    first_start_deadline: float | None = None
    """If this is the service's very first start: the seconds for which failed health checks do not stop a container
    that has never been healthy, or 0 for no limit."""
    route_ports: tuple[int, ...] = ()
    """The container ports of the service's routes, which must be open before the task is RUNNING. 0 stands for the
    image's port."""
    tls_ports: tuple[int, ...] = ()
    """Those of `route_ports` that must also answer in TLS."""
    replica_hostname: str = ""
    """The default host name that the tasks of this slot (replica) share; "" if each task has its own."""
    unproven: bool = False
    """Whether the service declares no restart policy, and is a step or had never worked when this task was created.
    `restarts.is_given_up` then decides whether it is restarted after an error."""
    inherited_volumes: StrMap = field(default_factory=dict[str, str])
    """The names of the anonymous volumes that the task inherits from its replica's earlier tasks, by path."""
    held: bool = False
    """Whether a Docker client has stopped the task's slot (replica). Its restart policy then no longer applies."""
    held_by: str = ""
    """The name of the user who stopped the slot, if it is known."""
    shared_mounts: tuple[Mount, ...] = ()
    """The inherited volumes of other services that the task mounts. See `ContainerSpec.volume_sources`."""
    routes: tuple[Route, ...] = ()
    """The routes that led to the task when it was last up to date. It keeps their ports and protocols."""
    only_replica: bool = False
    """Whether its service has one replica now. Set only where `workloads.OUTLIVES_SLOW_CHECKS` holds."""
    leaving_since: float = 0.0
    """Since when the task has to leave its node. It serves until its turn: see `manager.services.rollouts.drain`."""
    dependencies: tuple[str, ...] = ()
    """The ids of the services that its service depends on (`depends_on`), directly or through others."""
    runs_pre_start: bool = False
    """Whether the task runs the `pre_start` hooks for its whole service: see `manager.tasks.pre_start`."""
    replica_container: str = ""
    """If the task is a run of a Compose project's container: that container's id. It serves like a standalone
    container's `layer`."""
    previous_addresses: tuple[str, ...] = ()
    """With a `replica_container`: the addresses that its replica had last, which it gets again if they are free."""
    awaited_ports: tuple[int, ...] | None = None
    """The TCP ports that the task has to open if it has no health check; None if no earlier task shows which those are.
    See `pyswarm.rules.tasks.readiness`."""
    patience: float = 0.0
    """The seconds that the task gets to open its `awaited_ports` or else a published port, or to stop answering
    that it is unavailable."""
    asked_at: float = 0.0
    """Since when the managers have wanted the node to repeat the route checks; 0 while they do not."""
    trial: Trial | None = None
    """Set until a task of a new version has shown that it serves. It gets no requests while it fails a route check."""
    request_failure: Reason | None = None
    """The evidence that the running task fails its visitors. See `manager.tasks.serving.failures`."""
    stopped_by_replacement: bool = False
    """Whether a replacement, a copy or a restore has told it to stop. It is then replaced even with `restart: "no"`."""
    resumes_after: Interruption | None = None
    """What interrupted its replica, which had served in this version. See `manager.tasks.resumption`."""
    skipped: bool = False
    """Whether the task never ran, and is COMPLETE because a rollback has skipped its step."""
    raised_grace_period: float = 0.0
    """The service's `stop_grace_period` if that is longer than the one in `spec`, which it then replaces; else 0."""
    commanded: bool = False
    """Whether a client has asked for this start of a project's container, and reports its result. The task waits for
    no `depends_on`, and is not restarted if its process fails to start."""
    previous_exit_code: int = 0
    """If the task is a restart of a project's container: the exit code of the run before it."""
    reserved_names: tuple[str, ...] = ()
    """The DNS names that resolve only within the task's stack. See `manager.tasks.reserved_names`."""
    closure: Closure | None = None
    """That of its service. Its node then lets it reach only the members of its `closed_group`."""

    @property
    def kept_container(self) -> str:
        """Return the id of the container of which the task is one run, or "" if the container ends with the task."""
        return self.layer or self.replica_container

    @property
    def layer_owner(self) -> str:
        """Return the id under which the node stores the task's writable layer."""
        return self.kept_container or self.id

    @property
    def short_id(self) -> str:
        """Return the short form of the task's container id."""
        return self.layer_owner[:12]

    @property
    def default_hostname(self) -> str:
        """Return the container's host name for a spec that sets none."""
        return self.replica_hostname or self.short_id

    @property
    def name(self) -> str:
        """Return the task's name as Swarm names containers: `service.slot.id`, or `service.node.id` for a global
        service."""
        return f"{self.service_name}.{self.slot or self.node_id}.{self.id}"


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatusUpdate(Message):
    """An agent's report on one task."""

    task_id: str
    status: TaskStatus


@dataclass(frozen=True, slots=True, kw_only=True)
class UsageCounters(Message):
    """The kernel's detailed counters for a container, since its start."""

    user_nanos: int = 0
    system_nanos: int = 0
    periods: int = 0
    """The periods of the CPU limit in which the container has run; 0 without a limit."""
    throttled_periods: int = 0
    throttled_nanos: int = 0
    reads: int = 0
    """The number of read operations on disks."""
    writes: int = 0
    rx_packets: int = 0
    rx_errors: int = 0
    rx_dropped: int = 0
    tx_packets: int = 0
    tx_errors: int = 0
    tx_dropped: int = 0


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
    counters: UsageCounters | None = None
    layer_size: int | None = None
    """The bytes that the writable layer takes on disk, or None if it has not been measured."""
