"""Messages of the Control service: objects, stacks, events and the cluster itself."""

from __future__ import annotations

from dataclasses import field
from typing import Literal

from pyswarm.objects import (
    Cluster,
    Config,
    Network,
    Node,
    Secret,
    Service,
    Task,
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
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Empty(Message):
    """Nothing to say."""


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
    """A service's tasks, as `pyswarm.status.replica_counts` counts them."""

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
    previous_login: bool = False
    """Services: a spec without a login for its registry gets the previous spec's, not the present one's."""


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
