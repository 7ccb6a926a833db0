"""Messages of the Control service: objects, stacks, events and the cluster itself."""

from dataclasses import field
from typing import Literal

from pyswarm.api.dns import PlannedRecords
from pyswarm.api.previews import PreviewRequest
from pyswarm.api.releases import Release, RevisionContent
from pyswarm.errors import Unavailable
from pyswarm.objects import (
    Checkpoint,
    Cluster,
    Config,
    Network,
    Node,
    Object,
    PreviewSettings,
    Reason,
    Secret,
    Service,
    StackRevision,
    Task,
    User,
    Volume,
)
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import (
    ClusterSpec,
    ConfigSpec,
    ExternalCA,
    NetworkSpec,
    NodeSpec,
    SecretSpec,
    ServiceSpec,
    StrMap,
    VolumeSpec,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Empty(Message):
    """An empty request or response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecBox(Message):
    """An envelope that holds exactly one spec: only the field for its kind is set."""

    service: ServiceSpec | None = None
    network: NetworkSpec | None = None
    volume: VolumeSpec | None = None
    secret: SecretSpec | None = None
    config: ConfigSpec | None = None
    node: NodeSpec | None = None
    cluster: ClusterSpec | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectBox(Message):
    """An envelope that holds exactly one object: only the field for its kind is set."""

    service: Service | None = None
    task: Task | None = None
    node: Node | None = None
    network: Network | None = None
    volume: Volume | None = None
    secret: Secret | None = None
    config: Config | None = None
    cluster: Cluster | None = None
    risks: tuple[Reason, ...] = ()
    """In the response to a write: its risks."""


def unbox(box: ObjectBox) -> Object:
    """Return the single object in the box."""
    kinds = (box.service, box.task, box.node, box.network, box.volume, box.secret, box.config, box.cluster)
    for obj in kinds:
        if obj is not None:
            return obj
    raise Unavailable("the manager sent an empty response")


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter(Message):
    """One `--filter key=value`. Values of one key are alternatives; different keys must all match."""

    key: str
    value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListRequest(Message):
    kind: str
    filters: tuple[Filter, ...] = ()
    """The filters to apply. The keys id, name and label work for all objects except the cluster. Depending on the
    `kind` of object that is listed, Docker's other keys work too: mode, role, node, service, desired-state, driver,
    dangling, scope, type, membership, ..."""
    after: str | None = None
    """`ListResponse.next` of the previous page, or "" for the first page. None requests everything at once, which fails
    if it exceeds the message size limit."""
    counted: bool = False
    """For services: also return each service's task counts, in `ListResponse.counts`."""
    by_stack: bool = False
    """For services: return `ListResponse.stacks` instead of the objects."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskCounts(Message):
    """A service's task counts, as computed by `pyswarm.rules.services.replica_counts`."""

    running: int = 0
    desired: int = 0
    completed: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class StackSize(Message):
    name: str
    services: int = 0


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
    """The cursor to pass as `ListRequest.after` for the next page, or "" on the last page."""
    counts: tuple[TaskCounts, ...] = ()
    """The counts for each of `services`, if requested."""
    stacks: tuple[StackSize, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRequest(Message):
    kind: str
    ref: str
    """The object's id, name or unique id prefix, tried in that order as in Docker; `self` is the manager's own node. No
    match raises NotFound, and several matches raise Conflict."""
    last_run: bool = False
    """For a standalone container: also return its latest task, if any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateRequest(Message):
    spec: SpecBox
    idempotency_key: str = ""
    """A unique key that the client chooses. Repeating a create with the same key returns the object from the first
    call."""
    resolve_image: str = "always"
    """For services: when to pin the image to its digest (always, changed or never)."""
    accepted_risks: tuple[str, ...] | None = None
    """The risks that the user accepts: each by its name or its `risk_id`, or `ALL_RISKS`. Any other risk that refuses
    raises Unconfirmed, and nothing changes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateRequest(Message):
    kind: str
    id: str
    version: int = 0
    """The `meta.version` that the client read; any other current version raises Conflict. 0 matches any version."""
    spec: SpecBox = field(default_factory=SpecBox)
    rollback: bool = False
    """For services: roll back to the previous spec. `spec` is ignored."""
    node: str | None = None
    """For volumes: the node (name or id) that holds the data from now on, or "" for none. `spec` is ignored."""
    move: bool = False
    """For volumes: also move the data to `node`."""
    back_up: bool = False
    """For volumes: make a backup now, as configured in the spec."""
    snapshot: str = ""
    """For volumes: restore the backup with this id (or `latest`). It is restored on the node in the field `node` or, if
    that field is "", on the volume's home node."""
    only: bool = False
    """For a volume restore: restore only this volume, not the others of its consistency group."""
    force: bool = False
    """Services: replace tasks even if nothing changed."""
    resolve_image: str = "always"
    """For services: when to pin the image to its digest (always, changed or never)."""
    previous_login: bool = False
    """For services: where to take the registry credentials from if the request's spec has none. If set, they come from
    the service's `previous_spec`; otherwise from its current spec."""
    promote: bool = False
    """For services: end the canary phase and continue the update. `spec` is ignored."""
    external_addrs: tuple[str, ...] | None = None
    """For nodes: replace the external addresses, and forget the learned ones."""
    take_over: bool = False
    """For the cluster, and for volumes with `back_up`: succeed the backup series that the data was restored from."""
    new_repository: bool = False
    """For the cluster, and for volumes with `back_up`: let the next backup create a repository that has vanished."""
    whole_stack: bool = False
    """With `back_up`: the request is for the stack's other volumes too. Otherwise they only join the backup."""
    hold_task: str = ""
    """For services: stop the slot (replica) of the task with this id, and keep it stopped. `spec` is ignored."""
    release_task: str = ""
    """For services: undo `hold_task`, which gives the slot a new task. `spec` is ignored."""
    copy_to: str = ""
    """For volumes: copy the data into this other volume, which the response then holds."""
    schedule_paused: bool | None = None
    """For scheduled jobs: pause or resume the schedule. `spec` is ignored."""
    restored_services: tuple[str, ...] | None = None
    """For the cluster: end its restore, and let the services with these ids start. `spec` is ignored."""
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""
    backup_time: float = 0.0
    """For a volume restore: when the backup was made, if the client knows. It tells which release wrote the data."""
    backup_group: tuple[str, ...] = ()
    """For a volume restore: the group that the backup has recorded, if any. It is restored instead of the volume's
    present group."""
    loaded: bool = False
    """For volumes: the client has loaded the data onto `node` from a backup file."""
    commanded: bool = False
    """For a Compose project's service, with `spec` or `release_task`: see `Task.commanded`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveRequest(Message):
    kind: str
    ref: str
    force: bool = False
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""
    for_good: bool = False
    """Whether a volume leaves no restore point. A restore point itself can only be removed this way. With the `kind`
    `stack`, all of that stack's restore points go, except its backups."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateRequest(Message):
    """Selects the join tokens to rotate."""

    worker_token: bool = False
    manager_token: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateCARequest(Message):
    """Rotates the root CA to a generated one, or to the one supplied in PEM.

    Supply both the certificate and the key, or only the certificate if `external_cas` signs for it."""

    cert: str = ""
    key: str = ""
    cert_expiry: float = 0.0
    """Validity of new node certificates in seconds; 0 leaves it unchanged."""
    external_cas: tuple[ExternalCA, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockKeyRequest(Message):
    """Requests the managers' unlock key, or a new one with `rotate`."""

    rotate: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UnlockKeyResponse(Message):
    key: str = ""
    """`SWMKEY-1-...`; "" when managers are not locked."""
    write_error: str = ""
    """Why the leader has not encrypted its keys with this key yet. It keeps trying."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinTokensResponse(Message):
    worker: str
    manager: str
    addresses: tuple[str, ...] = ()
    """host:port of the managers' join listener."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployRequest(Message):
    """Deploys a whole stack in one transaction: nothing changes unless all of it is valid."""

    stack: str
    services: tuple[ServiceSpec, ...] = ()
    networks: tuple[NetworkSpec, ...] = ()
    volumes: tuple[VolumeSpec, ...] = ()
    secrets: tuple[SecretSpec, ...] = ()
    configs: tuple[ConfigSpec, ...] = ()
    prune: bool = False
    """Remove the stack's services, networks, secrets and configs that are not in this request."""
    dry_run: bool = False
    """Validate the request and report what would change, without changing anything."""
    resolve_image: str = "always"
    """When to pin images to their digests: always, changed or never."""
    built_images: tuple[str, ...] = ()
    """The images that were built for this deploy. They are pinned whatever `resolve_image` says. A dry run pins
    them to their last builds, if any, and asks no registry for them."""
    release: Release = field(default_factory=Release)
    skips_builds: bool = False
    """For a dry run: the deploy will not build `built_images`, so they are looked up as that deploy will."""
    previews: PreviewSettings | None = None
    """The settings for the stack's previews. None keeps the current ones, unless the deploy prunes."""
    preview: PreviewRequest | None = None
    """Set if `stack` is a preview. Only a dry run accepts one that does not exist yet."""
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""
    unbuilt_images: tuple[str, ...] = ()
    """The images whose builds the deploy skips. No unused build of another deploy replaces the running ones."""
    without_start: bool = False
    """For a Compose project: only create the new containers, so that the client can start them. A service is left
    stopped unless its containers run and stay."""
    rehearsed_images: StrMap = field(default_factory=dict[str, str])
    """By service: the pinned image that was rehearsed. The service gets it even if its tag has moved since."""

    @property
    def pending_builds(self) -> tuple[str, ...]:
        """Return the images that may not be built yet: a dry run comes before the builds."""
        return self.built_images if self.dry_run and not self.skips_builds else ()


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployAction(Message):
    kind: str
    name: str
    id: str = ""
    action: Literal["create", "update", "unchanged", "remove"] = "create"
    image: str = ""
    """For a service: its image, with the digest that the deploy pinned it to."""
    retry: bool = False
    """For a service: its spec is unchanged, and the deploy retries its failed tasks."""
    recreates: bool = False
    """For a service, with `DeployRequest.without_start`: its containers are replaced. A new label or replica count
    does not do that."""
    migrates: bool = False
    """For a service: its spec is unchanged, and the deploy runs its `pre_deploy` command because data was replaced."""
    pause: str = ""
    """For a service, in a dry run: why it has no running task during its update; "" if it keeps one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployResponse(Message):
    actions: tuple[DeployAction, ...] = ()
    warnings: tuple[str, ...] = ()
    revision: int = 0
    stack_revision: StackRevision | None = None
    """The revision that this request added to the stack's history. If the request only repeated the stack's newest
    revision, none is added, and this is that newest revision. None for a dry run of a deploy."""
    restored: RevisionContent | None = None
    """For a dry run of a rollback: the stack as it would be afterwards."""
    dns_records: tuple[PlannedRecords, ...] = ()
    """The records of the stack's hosts in the DNS provider's zones."""
    left_data: tuple[Reason, ...] = ()
    """The data that services no longer have at its path after this change. `warnings` has the texts too."""
    image_warnings: tuple[Reason, ...] = ()
    """The warnings from pinning the images. `warnings` has the texts too."""
    added_writers: tuple[Reason, ...] = ()
    """The volumes that get several writers. `warnings` has the texts too."""
    openings: tuple[Reason, ...] = ()
    """The addresses that more visitors can reach after this change. `warnings` has the texts too."""
    kept_protection: tuple[Reason, ...] = ()
    """The protection that stays although the request lacks it. `warnings` has the texts too."""
    notes: tuple[Reason, ...] = ()
    """The leader's lasting notes. `warnings` has the texts of the new ones, or of all for a dry run of a deploy."""
    known_notes: tuple[Reason, ...] = ()
    """`StackNotes.known` before this change."""
    other_risks: tuple[Reason, ...] = ()
    """The risks that have no field of their own. `warnings` has the texts too."""
    plain_warnings: tuple[str, ...] | None = None
    """The `warnings` that are neither risks nor `image_warnings`."""
    undone_changes: tuple[str, ...] = ()
    """The `warnings` about changes outside the files that this deploy undoes."""
    completed: RevisionContent | None = None
    """For a dry run of a deploy: the request's volumes, and its services' domains and ports, with `kept_protection`."""
    checkpoint: Checkpoint | None = None
    """The plan for the checkpoint of a deploy that may migrate."""
    unchanged_builds: tuple[str, ...] = ()
    """For a dry run: the images in `Release.build_sources` that were built from those sources."""

    @property
    def risks(self) -> tuple[Reason, ...]:
        """Return the warnings to show before the change."""
        return (*self.added_writers, *self.openings, *self.other_risks)

    @property
    def all_risks(self) -> tuple[Reason, ...]:
        """Return the `risks` with the `left_data`, which a script is told only after the rollout."""
        return (*self.left_data, *self.risks)


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveStackRequest(Message):
    stack: str
    only_preview: bool = False
    """Refuse unless the stack is a preview."""
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""
    volumes: bool = False
    """Also delete what otherwise outlasts the stack, except its backups."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EventsRequest(Message):
    filters: tuple[Filter, ...] = ()
    """The filters to apply. Their keys are `type` (service, node, ...) and the keys that `ListRequest.filters`
    supports."""
    after: int = 0
    """Also send the past events after this store revision, as far as the manager still has them; 0 sends only new
    events."""
    snapshot: bool = False
    """Start by sending an `exists` event for every matching object, followed by one `synced` event."""
    brief: bool = False
    """Send events in a compact form, for clients that watch thousands of objects. A task is sent without its `spec` and
    labels if they equal its service's, and a config without its data. The objects that exist when the stream starts are
    sent in batches (`EventMessage.found`)."""
    marked: bool = False
    """Send a `replayed` event after the past events. It has the time
    and the store revision at which the stream began."""
    since: float = 0.0
    """With `after`: also send the stored history from about this Unix time. With `marked`, `replaying` events show
    that the search continues."""
    until: float = 0.0
    """The Unix time after which the stored history is not needed; 0 for none."""
    records: bool = False
    """Also send users' changes to the managers' other records, such as variables and git connections. These events have
    no `object`."""
    earliest: float = 0.0
    """Leave out the past events before this Unix time. Otherwise some come, which show what the later ones changed."""
    batches: bool = False
    """Whether the caller accepts several past events in one message (`EventMessage.past`)."""


CommandAction = Literal["exec", "attach", "copy-from", "copy-to", "rm", "prune"]


@dataclass(frozen=True, slots=True, kw_only=True)
class EventMessage(Message):
    action: Literal["create", "update", "remove", "exists", "synced", "replayed", "replaying", CommandAction]
    time: float = 0.0
    revision: int = 0
    kind: str = ""
    id: str = ""
    name: str = ""
    object: ObjectBox = field(default_factory=ObjectBox)
    """The changed object's new value or, for a removal, its last value. The data of secrets is blank."""
    by: str = ""
    """Who made the change: a user's name, an account on a manager's machine such as `root`, or a context's name. "" for
    changes that the managers make themselves."""
    found: ListResponse | None = None
    """With `EventsRequest.brief`: a batch of existing objects, instead of `object`."""
    abridged: bool = False
    """Whether the event comes from the stored history, whose objects lack most of their specs."""
    stack: str = ""
    """In the event of a record (see `EventsRequest.records`): the record's stack, if it has one."""
    node: str = ""
    """In the event of a user's command on a node: the node's id. Such events are sent with those of records."""
    past: tuple[EventMessage, ...] = ()
    """With `EventsRequest.batches`: a `replaying` event can stand for these past events."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StateBackup(Message):
    """The leader's report on sending the cluster's state to its destination. It is not stored in the state, because
    each change of it would need another backup."""

    destination: str
    """The repository, without any password in its URL."""
    sent_at: float = 0.0
    """When this manager last sent the state there; 0 if it never has."""
    late_at: float = 0.0
    """When the next backup is overdue."""
    error: str = ""
    prune_error: str = ""
    """Why old backups could not be removed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InfoResponse(Message):
    """Describes the responding manager, with counts of the cluster's objects."""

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
    """Number of running tasks that are paused."""
    tasks: int = 0
    manager_addresses: tuple[str, ...] = ()
    state_dir: str = ""
    run_dir: str = ""
    user: User | None = None
    """The calling user; None for an administrator without a user record."""
    state_backup: StateBackup | None = None
    """None without a backup destination."""
    python_version: str = ""
    openssl_version: str = ""

    def require_cluster(self) -> Cluster:
        """Return `cluster`. Raises Unavailable until the first leader has written it."""
        if self.cluster is None:
            raise Unavailable("the cluster is still initializing: try again in a moment")
        return self.cluster
