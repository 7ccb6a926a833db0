"""The cluster's objects in memory, with indexes, and the interface for reconcilers.

`State` holds the objects and updates its indexes incrementally, so a change never needs a scan.

A reconciler receives a `View` and a set of work keys, and returns a `Plan` of changes. The view shows the state plus
what earlier reconcilers planned in the same iteration of the control loop. Each work key (`Key`) names an object to
reconcile, either because a change affected it or because its timer is due."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol, cast, overload

from pyswarm.identity.stack_kinds import StackKind, classify_stack
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    KINDS,
    Closure,
    Cluster,
    Config,
    CopySetting,
    DefinitionFile,
    EncryptionPolicy,
    GitSource,
    Kind,
    Network,
    Node,
    NodeState,
    Object,
    Preview,
    RestorePoint,
    Secret,
    Service,
    StackDefinition,
    StackOrder,
    StackPreviews,
    StackRevision,
    StackVariables,
    StoredBundle,
    Task,
    Volume,
    kind_of,
    unique_name,
)
from pyswarm.objects.kinds import KIND_OF
from pyswarm.objects.volume_operations import Copy, Restore
from pyswarm.plumbing.clock import IdSource
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.backups.series import same_writer
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.rules.tasks.states import live, slot_key
from pyswarm.specs import ClusterSpec, FileReference, TaskSpec, base_name, domain_secrets
from pyswarm.transport.wire import to_bytes

_MEMBER_KINDS = (
    Service,
    Network,
    Volume,
    Secret,
    Config,
    StoredBundle,
    RestorePoint,
    StackDefinition,
    DefinitionFile,
)

Key = tuple[str, str]
"""A work key: it names one thing for a reconciler to reconcile, as (kind, id), such as ("service",
"k3j..."). Each reconciler defines its own in its `keys` method."""


@dataclass(frozen=True, slots=True)
class Changed:
    """One object before and after a change. `before` is None if it was created, and `after` if it was deleted."""

    before: Object | None
    after: Object | None
    by: str = ""
    """The user who requested the change, or "" for the managers' own changes. If one commit combines several users'
    changes to the object, their names are joined with "and"."""
    obj: Object = field(init=False, repr=False, compare=False)
    """The new object, or the old one if it was deleted. It is stored, because every reconciler reads it."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "obj", self.after if self.after is not None else self.before)

    def of[ObjectT: Object](self, kind: type[ObjectT]) -> tuple[ObjectT | None, ObjectT | None]:
        """Return (before, after) if the object is of this kind, otherwise (None, None)."""
        before, after = self.before, self.after
        return before if isinstance(before, kind) else None, after if isinstance(after, kind) else None


class Index[ObjectT: Object]:
    """An index of one table by keys computed from each object. It keeps insertion order, so iteration is stable."""

    def __init__(self, table: Mapping[str, ObjectT], keys: Callable[[ObjectT], Iterable[str]]) -> None:
        self._table = table
        self._keys = keys
        self._ids: dict[str, dict[str, None]] = defaultdict(dict)

    def replace(self, id: str, before: ObjectT | None, after: ObjectT | None) -> None:
        old = list(self._keys(before)) if before is not None else []
        new = list(self._keys(after)) if after is not None else []
        if old == new:
            return
        for key in old:
            ids = self._ids[key]
            ids.pop(id, None)
            if not ids:
                del self._ids[key]
        for key in new:
            self._ids[key][id] = None

    def has(self, key: str) -> bool:
        return key in self._ids

    def get(self, key: str) -> list[ObjectT]:
        table = self._table
        return [table[id] for id in self._ids.get(key, ())]


def _ids(files: Iterable[FileReference]) -> Iterable[str]:
    return [file.source_id for file in files]


def _list_copy_sources(volume: Volume) -> list[str]:
    names = [volume.move.scratch] if volume.move else []
    if isinstance(copy := volume.operation, Copy):
        names.append(copy.source)
    return names


def _list_restore_sources(volume: Volume) -> list[str]:
    restore = volume.operation
    return [BackupReference.parse(restore.reference).volume] if isinstance(restore, Restore) else []


def _files(spec: TaskSpec) -> Iterable[str]:
    return _ids((*spec.container.configs, *spec.container.secrets))


def named_volumes(spec: TaskSpec) -> Iterable[str]:
    """Return the volume names as written in the spec's mounts. If each replica has its own volume, the actual names are
    derived from these."""
    return [m.source for m in spec.container.mounts if m.type in ("volume", "cluster") and m.source]


def _published_ports(service: Service) -> Iterable[str]:
    ports = (*service.spec.endpoint.ports, *(service.endpoint.ports if service.endpoint else ()))
    return map(str, {port.published_port for port in ports})


class Tables:
    """Objects by kind and id, with indexes. Mutable; owned by one `State`."""

    def __init__(self) -> None:
        self.objects: dict[Kind, dict[str, Object]] = {kind: {} for kind in KINDS}
        self.names: dict[tuple[Kind, str], str] = {}
        self.sizes: dict[tuple[Kind, str], int] = {}
        """The results of `View.size` for the current objects."""
        self._indexes: dict[Kind, list[Index[Any]]] = {kind: [] for kind in KINDS}  # `Any`: the kind's class
        self.tasks_by_service = self._index(Task, lambda task: (task.service_id,))
        self.tasks_by_node = self._index(Task, lambda task: (task.node_id,) if task.node_id else ())
        self.tasks_by_slot = self._index(Task, lambda task: (slot_key(task),))
        self.leaving_tasks = self._index(
            Task, lambda t: (t.service_id,) if t.leaving_since and live(t) else ()
        )
        self.nodes_by_drained_service = self._index(
            Node, lambda node: dict.fromkeys(r.service_id for r in node.drain.replicas) if node.drain else ()
        )
        self.nodes_with_inherited_volumes = self._index(
            Node, lambda node: ("",) if node.description.inherited_volumes else ()
        )
        self.tasks_by_network = self._index(Task, lambda task: [a.network_id for a in task.networks])
        self.tasks_by_file = self._index(Task, lambda task: _files(task.spec))
        self.services_by_network = self._index(Service, lambda s: [n.target for n in s.spec.task.networks])
        self.services_by_secret = self._index(Service, lambda s: _ids(s.spec.task.container.secrets))
        self.services_by_domain_secret = self._index(
            Service, lambda s: dict.fromkeys(name for route in s.routes for name in route.secrets)
        )
        self.services_with_domains = self._index(Service, lambda s: ("",) if s.routes else ())
        self.services_by_host = self._index(Service, lambda s: {r.host for r in s.spec.domains})
        self.services_by_wildcard = self._index(
            Service, lambda s: {wildcard_for(r.host) for r in s.spec.domains}
        )
        self.services_by_address = self._index(Service, lambda s: [r.address for r in s.spec.domains])
        self.services_by_port = self._index(Service, _published_ports)
        self.services_handing_over = self._index(
            Service, lambda s: ("",) if s.outgoing_routes and not s.pending_delete else ()
        )
        self.services_by_config = self._index(Service, lambda s: _ids(s.spec.task.container.configs))
        self.services_by_volume = self._index(Service, lambda s: named_volumes(s.spec.task))
        self.services_by_dependency = self._index(Service, lambda s: [d.service for d in s.spec.depends_on])
        self.volumes_by_owner = self._index(
            Volume,
            lambda v: (f"{v.owner.service}/", f"{v.owner.service}/{v.owner.replica}") if v.owner else (),
        )
        self.volumes_by_membership = self._index(
            Volume, lambda v: {key for m in v.memberships for key in (m.service, f"{m.service}/{m.replica}")}
        )
        self.volumes_with_unmounted_data = self._index(
            Volume, lambda v: {use.stack for use in v.uses if use.left or use.stack_removed}
        )
        self.volumes_by_source = self._index(Volume, _list_copy_sources)
        self.volumes_by_role = self._index(
            Volume,
            lambda v: ("scratch",) if v.is_scratch else ("replaced",) if v.gets_new_data else (),
        )
        self.unscrubbed_volumes = self._index(
            Volume, lambda v: (stack_of(v),) if v.scrub or (v.replacement and v.replacement.scrub) else ()
        )
        self.directories = self._index(Volume, lambda v: ("",) if v.node_path else ())
        self.volumes_by_backup_source = self._index(Volume, _list_restore_sources)
        self.services_by_previous_file = self._index(
            Service, lambda s: _files(s.previous_spec.task) if s.previous_spec else ()
        )
        self.services_by_previous_domain_secret = self._index(
            Service, lambda s: domain_secrets(s.previous_spec) if s.previous_spec else ()
        )
        self.versions: dict[type, Index[Any]] = {  # `Any`: the key's class
            Secret: self._index(Secret, lambda secret: (base_name(secret.spec),)),
            Config: self._index(Config, lambda config: (base_name(config.spec),)),
        }
        # Objects outside stacks are left out, so that removing a stack named "" cannot reach them.
        self.members: dict[type, Index[Any]] = {  # `Any`: the key's class
            kind: self._index(kind, lambda member: filter(None, [stack_of(member)])) for kind in _MEMBER_KINDS
        }
        self.revisions_by_stack = self._index(StackRevision, lambda revision: (revision.stack,))
        self.previews_by_stack = self._index(StackPreviews, lambda record: [p.stack for p in record.previews])
        self.revisions_by_file = self._index(StackRevision, lambda revision: revision.files)

    def table[ObjectT: Object](self, kind: type[ObjectT]) -> Mapping[str, ObjectT]:
        # Each table holds only its kind
        return cast("Mapping[str, ObjectT]", self.objects[KIND_OF[kind]])

    def _index[ObjectT: Object](
        self, kind: type[ObjectT], keys: Callable[[ObjectT], Iterable[str]]
    ) -> Index[ObjectT]:
        index = Index(self.table(kind), keys)
        self._indexes[KIND_OF[kind]].append(index)
        return index

    def replace(self, kind: Kind, id: str, after: Object | None) -> Changed | None:
        """Replace the object with `after` (None deletes it). Returns None if there was no object before or after."""
        table = self.objects[kind]
        before = table.get(id)
        if before is None and after is None:
            return None
        self.sizes.pop((kind, id), None)
        if after is None:
            del table[id]
        else:
            table[id] = after
        if before is not None and (name := unique_name(before)) and self.names.get((kind, name)) == id:
            del self.names[kind, name]
        if after is not None and (name := unique_name(after)):
            self.names[kind, name] = id
        for index in self._indexes[kind]:
            index.replace(id, before, after)
        return Changed(before, after)


class View:
    """Read access to the state with the changes staged so far. Valid only during one round of the control loop."""

    def __init__(self, tables: Tables, ids: IdSource) -> None:
        self._tables = tables
        self._ids = ids

    def new_id(self) -> str:
        """Return a new id for an object that a plan creates."""
        return self._ids.new_id()

    def with_only(self, objects: Iterable[Object]) -> View:
        """Return a separate view that has just these objects."""
        state = State(self._ids)
        state.load(objects, 0)
        return state.view

    def all[ObjectT: Object](self, kind: type[ObjectT]) -> Iterator[ObjectT]:
        return iter(self._tables.table(kind).values())

    def objects(self) -> Iterator[Object]:
        """Iterate over the objects of all kinds."""
        return (obj for table in self._tables.objects.values() for obj in table.values())

    def size(self, obj: Object) -> int:
        """Return the encoded bytes of an object. Of a service, only the spec counts: the managers write the rest. A
        current object is encoded only once."""
        key = kind_of(obj), obj.id
        known = self._tables.sizes if self.get(*key) is obj else {}
        if key not in known:
            known[key] = len(to_bytes(obj.spec if isinstance(obj, Service) else obj))
        return known[key]

    @property
    def cluster(self) -> Cluster | None:
        return next(self.all(Cluster), None)

    @property
    def encryption(self) -> EncryptionPolicy:
        """Return which pairs of nodes use the tunnel now. During a switch, this lags behind the setting."""
        return cluster.encryption.policy if (cluster := self.cluster) else EncryptionPolicy()

    @property
    def settings(self) -> ClusterSpec:
        """The cluster's settings, or the defaults if it has no record yet."""
        return (self.cluster or _UNRECORDED).spec

    def nodes(self) -> Iterator[Node]:
        return self.all(Node)

    def services(self) -> Iterator[Service]:
        return self.all(Service)

    def tasks(self) -> Iterator[Task]:
        return self.all(Task)

    def networks(self) -> Iterator[Network]:
        return self.all(Network)

    def volumes(self) -> Iterator[Volume]:
        return self.all(Volume)

    def secrets(self) -> Iterator[Secret]:
        return self.all(Secret)

    def configs(self) -> Iterator[Config]:
        return self.all(Config)

    @overload
    def get[ObjectT: Object](self, kind: type[ObjectT], id: str) -> ObjectT | None: ...
    @overload
    def get(self, kind: Kind, id: str) -> Object | None: ...
    def get[ObjectT: Object](self, kind: type[ObjectT] | Kind, id: str) -> Object | None:
        """Return an object by class or kind name, and id: `view.get(Task, id)`."""
        name = kind if isinstance(kind, str) else KIND_OF[kind]
        return self._tables.objects[name].get(id)

    def node(self, id: str) -> Node | None:
        return self.get(Node, id)

    def is_expected_back(self, node_id: str) -> bool:
        """Return whether the node is away for a planned reboot that is not overdue."""
        node = self.node(node_id)
        return node is not None and node.is_expected_back

    def is_ready(self, node_id: str) -> bool:
        """Return whether the node exists and is Ready."""
        node = self.get(Node, node_id)
        return node is not None and node.status.state == NodeState.READY

    def hostname(self, node_id: str) -> str:
        """Return the node's hostname, or its id if that is unknown."""
        node = self.get(Node, node_id)
        return (node.description.hostname if node is not None else "") or node_id

    def service_named(self, name: str) -> Service | None:
        return self.by_name(Service, name)

    def by_name[ObjectT: Object](self, kind: type[ObjectT], name: str) -> ObjectT | None:
        """Return the service, network, volume, secret or config with this name."""
        id = self._tables.names.get((KIND_OF[kind], name))
        return self.get(kind, id) if id else None

    def tasks_of_service(self, service_id: str) -> list[Task]:
        return self._tables.tasks_by_service.get(service_id)

    def tasks_of_node(self, node_id: str) -> list[Task]:
        return self._tables.tasks_by_node.get(node_id)

    def has_leaving_tasks(self, service_id: str) -> bool:
        return self._tables.leaving_tasks.has(service_id)

    def nodes_draining(self, service_id: str) -> list[Node]:
        """Return the nodes whose `Node.drain` lists a replica of the service."""
        return self._tables.nodes_by_drained_service.get(service_id)

    def nodes_with_inherited_volumes(self) -> list[Node]:
        """Return the nodes that have volumes from an earlier membership in a cluster."""
        return self._tables.nodes_with_inherited_volumes.get("")

    def tasks_of_slot(self, task: Task) -> list[Task]:
        """Return all tasks, live or finished, that belong to the same slot (replica) as this task. See `slot_key`."""
        return self._tables.tasks_by_slot.get(slot_key(task))

    def tasks_in_slot(self, key: str) -> list[Task]:
        """Return all tasks, live or finished, in the slot with this `slot_key`."""
        return self._tables.tasks_by_slot.get(key)

    def tasks_with_file(self, id: str) -> list[Task]:
        """Return the tasks whose spec uses the config or secret with this id."""
        return self._tables.tasks_by_file.get(id)

    def tasks_of_network(self, network_id: str) -> list[Task]:
        return self._tables.tasks_by_network.get(network_id)

    def services_on_network(self, network_id: str) -> list[Service]:
        return self._tables.services_by_network.get(network_id)

    def services_with_secret(self, secret_id: str) -> list[Service]:
        """Return the services that mount the secret, or use it for a domain."""
        secret = self.get(Secret, secret_id)
        routed = self._tables.services_by_domain_secret.get(secret.spec.name) if secret is not None else []
        return list({s.id: s for s in (*self._tables.services_by_secret.get(secret_id), *routed)}.values())

    def services_with_domains(self) -> list[Service]:
        return self._tables.services_with_domains.get("")

    def services_at_host(self, host: str) -> list[Service]:
        """Return the services whose domains match some of the requests for a host, which may be a wildcard. A service
        may be listed more than once."""
        exact = self._tables.services_by_host
        return [
            *exact.get(host),
            *exact.get(wildcard_for(host)),
            *self._tables.services_by_wildcard.get(host),
        ]

    def services_at_address(self, address: str) -> list[Service]:
        """Return the services that have a domain with this `Route.address`."""
        return self._tables.services_by_address.get(address)

    def services_with_port(self, port: int) -> list[Service]:
        """Return the services that request or have this published port, in any mode and protocol."""
        return self._tables.services_by_port.get(str(port))

    def is_in_previous_spec(self, obj: Secret | Config) -> bool:
        """Return whether a service's rollback would need the secret or config."""
        routed = isinstance(obj, Secret) and self._tables.services_by_previous_domain_secret.has(
            obj.spec.name
        )
        return routed or self._tables.services_by_previous_file.has(obj.id)

    def versions[ObjectT: Object](self, kind: type[ObjectT], name: str) -> list[ObjectT]:
        """Return the secrets or configs with this `base_name`."""
        return self._tables.versions[kind].get(name)

    def has_unmounted_data(self, stack: str) -> bool:
        """Return whether the stack has left data behind in a volume, through a change or its earlier removal."""
        return self._tables.volumes_with_unmounted_data.has(stack)

    def is_copy_source(self, name: str) -> bool:
        """Return whether the volume `name` is being copied into another."""
        return self._tables.volumes_by_source.has(name)

    def directories(self) -> list[Volume]:
        """Return the volumes that stand for the nodes' directories."""
        return self._tables.directories.get("")

    def scratch_volumes(self) -> list[Volume]:
        return self._tables.volumes_by_role.get("scratch")

    def volumes_being_replaced(self) -> list[Volume]:
        """Return the volumes that are getting new data. A copy that waits for its source has no `replacement` yet."""
        return self._tables.volumes_by_role.get("replaced")

    def unscrubbed_volumes(self, stack: str) -> list[Volume]:
        """Return the stack's volumes that have data which awaits a scrub, or are switching to such data."""
        return self._tables.unscrubbed_volumes.get(stack)

    def is_restore_source(self, name: str) -> bool:
        """Return whether a backup of the volume `name` is being restored into another."""
        return self._tables.volumes_by_backup_source.has(name)

    def services_handing_over(self) -> list[Service]:
        """Return the services that still serve a route which is moving to another service."""
        return self._tables.services_handing_over.get("")

    def services_with_config(self, config_id: str) -> list[Service]:
        return self._tables.services_by_config.get(config_id)

    def services_with_volume(self, name: str) -> list[Service]:
        """Return the services that mount the volume `name`, or per-slot volumes derived from it."""
        return self._tables.services_by_volume.get(name)

    def inherited_volumes(self, service_name: str, replica: str = "") -> list[Volume]:
        """Return the inherited volumes of a service, or of one of its replicas."""
        return self._tables.volumes_by_owner.get(f"{service_name}/{replica}")

    def volumes_with_membership(self, service_name: str, replica: str = "") -> list[Volume]:
        """Return the volumes that a service, or one of its replicas, ties into a consistency group."""
        index = self._tables.volumes_by_membership
        if not replica:
            return index.get(service_name)
        return index.get(f"{service_name}/{replica}") + index.get(f"{service_name}/")

    def revisions(self, stack: str) -> list[StackRevision]:
        """Return the stack's history, oldest first."""
        return sorted(self._tables.revisions_by_stack.get(stack), key=lambda revision: revision.number)

    def stack(self, name: str) -> StackView:
        return StackView(name, self, self._tables)

    def revisions_with_file(self, id: str) -> list[StackRevision]:
        """Return the revisions that need the config or secret with this id."""
        return self._tables.revisions_by_file.get(id)

    def services_depending_on(self, name: str) -> list[Service]:
        """Return the services that list the service `name` in depends_on."""
        return self._tables.services_by_dependency.get(name)


@dataclass(frozen=True, slots=True)
class StackView:
    """All that the state has about a stack, read on access. A name that no stack has gives an empty view."""

    name: str
    _view: View
    _tables: Tables

    def members[ObjectT: Object](self, kind: type[ObjectT]) -> list[ObjectT]:
        """Return its services, networks, volumes, secrets, configs or bundles, with those being removed."""
        return self._tables.members[kind].get(self.name)

    @property
    def revisions(self) -> list[StackRevision]:
        return self._view.revisions(self.name)

    @property
    def restore_points(self) -> list[RestorePoint]:
        """Oldest first, with those of removed stacks that had its name."""
        return sorted(self.members(RestorePoint), key=lambda point: (point.at, point.id))

    @property
    def definitions(self) -> list[StackDefinition]:
        """Oldest first."""
        return sorted(self.members(StackDefinition), key=lambda definition: (definition.since, definition.id))

    @property
    def repository(self) -> GitSource | None:
        return self._view.get(GitSource, self.name)

    @property
    def variables(self) -> StackVariables | None:
        """The record with its key and its variables. While it has a `repository`, that holds the variables."""
        return self._view.get(StackVariables, self.name)

    @property
    def previews(self) -> tuple[Preview, ...]:
        record = self._view.get(StackPreviews, self.name)
        return record.previews if record else ()

    @property
    def preview(self) -> Preview | None:
        """The preview that this stack is, even during its removal."""
        records = self._tables.previews_by_stack.get(self.name)
        return next((p for record in records for p in record.previews if p.stack == self.name), None)

    @property
    def kind(self) -> StackKind:
        return classify_stack(is_preview=self.preview is not None, from_git=self.repository is not None)

    @property
    def owner(self) -> str:
        """The stack whose roles and notification channels apply: a preview's original, or else this one."""
        return preview.of if (preview := self.preview) else self.name

    @property
    def copy_setting(self) -> CopySetting:
        record = self._view.get(StackOrder, self.name)
        return record.copy if record else CopySetting()

    @property
    def closure(self) -> Closure | None:
        """Why the stack is closed, or None if it is open. The name "" stands for the services outside stacks."""
        setting, cluster = self.copy_setting, self._view.cluster
        if setting.is_closed:
            return Closure(original=setting.original)
        if cluster and is_rehearsal(cluster) and not same_writer(setting.opened_in, cluster.series):
            return Closure(original=self.name, is_restored=True)
        return None


_UNRECORDED = Cluster(id="")


@dataclass(slots=True)
class Plan:
    """A reconciler's result: objects to write, objects to delete, and when to run again.

    `puts` holds whole objects, either modified copies of existing ones (`dataclasses.replace`) or new ones with a fresh
    id. Each object may appear once.

    `wake` sets timers. It maps a key such as `("service", id)` to the Unix time at which to reconcile that object
    again, even if nothing changes. Each key that was just reconciled loses its previous timer, and gets a new one only
    if it is in `wake`. For any other key in `wake`, the earlier of the two timers applies."""

    puts: list[Object] = field(default_factory=list[Object])
    deletes: list[Object] = field(default_factory=list[Object])
    wake: dict[Key, float] = field(default_factory=dict[Key, float])

    def put(self, obj: Object) -> None:
        self.puts.append(obj)

    def delete(self, obj: Object) -> None:
        self.deletes.append(obj)

    def wake_at(self, key: Key, when: float) -> None:
        """Set a timer to reconcile the object `key` again at Unix time `when`, unless this plan has an earlier one for
        it."""
        self.wake[key] = min(when, self.wake.get(key, when))


class Reconciler(Protocol):
    """A pure function from the state and the time to changes. It keeps no state between calls, except caches that can
    be rebuilt from the view at any time."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        """Return the work keys that must be reconciled because of `change`. Called for every change, including this
        reconciler's own."""
        ...

    def everything(self, view: View) -> Iterable[Key]:
        """Return the keys of all objects that this reconciler manages. Called when a manager becomes the leader."""
        ...

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        """Plan the changes for the objects that `keys` identify. `keys` is sorted, and `now` is the Unix time."""
        ...


class State:
    """The cluster's committed objects, with a staging area on top for the changes of one transaction.

    Staged changes are immediately visible through `view`. `rollback` undoes them if the commit fails, and `settle`
    keeps them with their new revision."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self.load((), 0)

    def load(self, objects: Iterable[Object], revision: int) -> None:
        """Replace the whole state with a listing from the store."""
        self._tables = Tables()
        self._undo: dict[tuple[Kind, str], Object | None] = {}
        self.view = View(self._tables, self._ids)
        for obj in objects:
            self._tables.replace(kind_of(obj), obj.id, obj)
        self.revision = revision

    def stage(self, kind: Kind, id: str, after: Object | None) -> Changed | None:
        """Replace an object with `after` (None deletes it) as an uncommitted change. The committed value is kept for
        `rollback`."""
        changed = self._tables.replace(kind, id, after)
        if changed is not None:
            self._undo.setdefault((kind, id), changed.before)
        return changed

    def staged(self) -> list[tuple[Kind, str, Object | None, Object | None]]:
        """Return (kind, id, committed value, new value) for each object with uncommitted changes, in the order of their
        first change."""
        return [
            (kind, id, before, self._tables.objects[kind].get(id))
            for (kind, id), before in self._undo.items()
        ]

    @property
    def staging(self) -> int:
        """How many objects are staged."""
        return len(self._undo)

    def settle(self, written: Iterable[Object], revision: int) -> None:
        """Mark the staged changes as committed. `written` are the objects with their new versions."""
        for obj in written:
            self._tables.replace(kind_of(obj), obj.id, obj)
        self._undo.clear()
        self.revision = revision

    def rollback(self) -> None:
        """Undo all staged changes."""
        for (kind, id), before in reversed(self._undo.items()):
            self._tables.replace(kind, id, before)
        self._undo.clear()
