"""Services, with their endpoints and the status of updates, jobs and autoscaling."""

from dataclasses import field, replace
from typing import Literal

from pyswarm.objects.contents import MountContent
from pyswarm.objects.meta import Meta, Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import EndpointSpec, PortConfig, Route, ServiceSpec, StrMap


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
    has run times before this restore point, they do not count as missed runs, so the job is not started to catch up on
    them."""
    failure: Reason | None = None
    """Why a cron job's last finished run failed, and since when its runs have been failing. It is stored here because
    the tasks of old runs are deleted."""
    missed: Reason | None = None
    """Why a cron job has missed runs."""
    timed_out: int = 0
    """The last iteration that was stopped at the schedule's `timeout`."""
    ended_iteration: int = 0
    """The last iteration of a cron job that has an outcome: `failure`, or else success."""
    ended_at: float = 0.0
    """When that run ended; 0 if none has."""
    interrupted_slot: str = ""
    """If that run failed because a task was stopped or lost, the key of the task's slot."""
    paused_at: float = 0.0
    """When a user paused the schedule; 0 if it is not paused. It is not in the spec, so that deploys keep it."""
    rehearsed_since: float = 0.0
    """When the closing of its stack paused the schedule; 0 while that is open."""

    @property
    def paused_since(self) -> float:
        """When the schedule was paused for either reason; 0 if it is not paused."""
        return self.paused_at or self.rehearsed_since


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoscaleStatus(Message):
    """The replica counts that the autoscaler has recently recommended (`replicas`), and the time of each recommendation
    (`at`), oldest first. They cover the stabilization window (`Autoscale.cooldown`)."""

    at: tuple[float, ...] = ()
    replicas: tuple[int, ...] = ()
    desired: int = 0
    """The replica count that overrides the spec's; 0 until the autoscaler has decided."""
    by_hand: bool = False
    """Whether a user has set `desired`, and the autoscaler has not taken over yet. It never takes over from 0."""

    @staticmethod
    def starting_at(count: int, now: float, *, by_hand: bool = False) -> AutoscaleStatus:
        """Return the status from which the autoscaler scales down only after a whole cooldown."""
        return AutoscaleStatus(at=(now,), replicas=(count,), desired=count, by_hand=by_hand)


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseUpgrade(Message):
    """What is needed to return to the data and the image from before `database upgrade`."""

    previous: ServiceSpec
    volumes: tuple[str, ...] = ()
    """The names of the volumes whose data it has replaced."""
    kept_at: float = 0.0
    """The `Volume.kept_at` of that data."""
    at: float = 0.0
    """When the service got the new image."""
    kept_in: str = ""
    """If the files were in a node's directory: the volume with a copy of the old ones, in place of `volumes`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Maintenance(Message):
    """A user's request that a stack's visitors get the maintenance page."""

    since: float = 0.0
    message: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Closure(Message):
    """Why a stack cannot act on the world."""

    original: str = ""
    """The stack whose data it holds. On a restored cluster, a stack that is no copy stands for its own original."""
    is_restored: bool = False
    """Whether it is closed only because its cluster was restored and has not taken over."""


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
    replaces: tuple[str, ...] = ()
    """The ids of removed services that wrote to this service's volumes. Its tasks start after theirs have ended."""
    outgoing_routes: tuple[Route, ...] = ()
    """Routes that have moved to another service's spec. This service serves them until that one is ready."""
    retiring: bool = False
    """Whether a deploy has removed the service from its stack. It runs until it has no `outgoing_routes`."""
    path_nodes: StrMap = field(default_factory=dict[str, str])
    """For each node path that ties the service to a node, the id of the node on which it last used that path."""
    preview_of: str = ""
    """If the service belongs to a preview: the stack that the preview is a copy of."""
    canary_requests: int = 0
    canary_errors: int = 0
    """The highest counts that the proxies have reported for the canary. Both are 0 until its first error."""
    split_addresses: tuple[str, ...] = ()
    """The addresses of the `outgoing_routes` that were only part of a wider route, and so never return to the spec."""
    contents: tuple[MountContent, ...] = ()
    """What its tasks last found in their writable mounts, without the empty ones. It outlasts the tasks."""
    dumped_at: float = 0.0
    """When a dump of its database was last completed, on request or for a backup; 0 if never."""
    last_upgrade: DatabaseUpgrade | None = None
    log_nodes: tuple[str, ...] = ()
    """The ids of the nodes that have kept logs of its deleted tasks."""
    logs_lost_at: float = 0.0
    """The last time at which some of those logs were lost with their node."""
    data_replaced_at: float = 0.0
    """Set while its `pre_deploy` command is due, because data of its stack was replaced at this time."""
    held_until: float = 0.0
    """Set while its tasks wait for such a command. Only a 0.10.0 leader ends the wait at this time."""
    pre_deploy_job: str = ""
    """The name of the job that the leader has started for the due command. See `manager.releases.due_commands`."""
    maintenance: Maintenance | None = None
    """The same in all services of a stack. It is not in the spec, so that deploys and rollbacks keep it."""
    closure: Closure | None = None
    """Set while its stack is closed. The leader derives it from the stack's `CopySetting`."""

    @property
    def is_pre_deploy_due(self) -> bool:
        return bool(self.data_replaced_at and self.spec.pre_deploy) and not self.pending_delete

    @property
    def schedule_paused(self) -> bool:
        return self.job_status is not None and bool(self.job_status.paused_since)

    @property
    def routes(self) -> tuple[Route, ...]:
        """Return the routes of the spec, and the outgoing ones."""
        return (*self.spec.domains, *self.outgoing_routes)

    @property
    def routed_spec(self) -> ServiceSpec:
        """Return the spec with all `routes`, whose ports a task must open."""
        return replace(self.spec, domains=self.routes) if self.outgoing_routes else self.spec

    @property
    def manual_replicas(self) -> int | None:
        """Return the count to which a user has scaled this autoscaled service, until the autoscaler takes over."""
        status = self.autoscale_status
        return status.desired if self.spec.autoscale and status and status.by_hand else None

    @property
    def replicas(self) -> int:
        """Return a replicated service's desired number of tasks, which the autoscaler decides if it is enabled."""
        scale, status = self.spec.autoscale, self.autoscale_status
        if scale is None:
            return self.spec.mode.replicas
        if self.manual_replicas == 0:
            return 0
        decided = status.desired if status is not None and status.desired else self.spec.mode.replicas
        return scale.limited(decided)
