"""Plans a deploy: compares the desired specs with the stack's current objects, and orders the changes.

The changes are grouped into waves. Each wave depends only on earlier waves. Planning changes nothing, so it serves as a
dry run (`stack plan`), and shows any drift between the Compose file and the running stack.
"""

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, NotRequired, TypedDict

lazy import networkx as nx

from compose.convert import StackSpecs
from pyswarm.api import DeployRequest, DeployResponse, PlannedRecords
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import Config, Network, Secret, Service, Volume
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.domains.dns_status import by_type
from pyswarm.rules.secrets.values import HIDDEN, lacks_values
from pyswarm.rules.services.change_sentences import sentences
from pyswarm.rules.services.spec_diff import FieldChange, diff, size_and_digest
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.specs import (
    VERSION_OF_LABEL,
    ConfigSpec,
    FileReference,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    VolumeSpec,
    base_name,
    domain_secrets,
    with_container,
    with_replicas,
)

Action = Literal["create", "update", "replace", "remove", "keep", "unchanged"]
Kind = Literal["network", "volume", "secret", "config", "service"]
Key = tuple[Kind, str]
Spec = NetworkSpec | VolumeSpec | SecretSpec | ConfigSpec | ServiceSpec
Object = Network | Volume | Secret | Config | Service
KINDS: tuple[Kind, ...] = ("network", "volume", "secret", "config", "service")
_SIGNS: Mapping[Action, str] = {
    "create": "+",
    "update": "~",
    "replace": "±",
    "remove": "-",
    "keep": "!",
    "unchanged": "=",
}
_COLOURS: Mapping[Action, str] = {
    "create": "green",
    "update": "orange",
    "replace": "red",
    "remove": "red",
    "keep": "grey",
    "unchanged": "black",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class StackState:
    """The cluster's current objects. Objects of other stacks may be included, to resolve ids to names."""

    services: tuple[Service, ...] = ()
    networks: tuple[Network, ...] = ()
    volumes: tuple[Volume, ...] = ()
    secrets: tuple[Secret, ...] = ()
    configs: tuple[Config, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """The stored secret or config that a deploy would use for one entry of the Compose file.

    Secrets and configs are immutable, so changed content gets a new object, called a version. A client cannot read
    stored secrets to compare them with the file, so the managers report which version applies.
    """

    name: str
    """Name of the object that services would refer to."""
    id: str = ""
    """The id of an existing object, or a provisional id for one that would be created."""
    stored: bool = False
    """Whether the version was recorded in an earlier revision of the stack, and therefore already exists."""
    is_presumed: bool = False
    """Whether it is only the version in use, because nobody has compared the content."""


Versions = Mapping[Key, Version]
"""Versions keyed by kind and by name in the Compose file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """The planned change to one object."""

    action: Action
    kind: Kind
    name: str
    id: str = ""
    """The id of the existing object, if any."""
    fields: tuple[FieldChange, ...] = ()
    reason: str = ""
    """The reason why the object is replaced or kept unchanged."""
    unknown: tuple[str, ...] = ()
    """Fields that could not be compared, because the managers keep a secret's data or a value hidden."""
    pause: str = ""
    """Why a service has no running task during its update; "" if it keeps one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackPlan:
    stack: str
    waves: tuple[tuple[Change, ...], ...] = ()
    """Changes within a wave are independent of each other, and depend only on earlier waves. Removals come last."""
    edges: tuple[tuple[str, str], ...] = ()
    """The dependencies among the stack's desired objects, as (dependent, dependency) pairs of `kind/name`."""
    changes: tuple[Change, ...] = field(default=(), repr=False)
    """All changes, including unchanged objects, in wave order."""
    dns_records: tuple[PlannedRecords, ...] = ()
    """The records at the cluster's DNS provider. They follow from the services, and so do not count as changes."""

    def map_fields(self, convert: Callable[[FieldChange], FieldChange]) -> StackPlan:
        """Return the plan with each changed field converted for display."""

        def converted(change: Change) -> Change:
            return replace(change, fields=tuple(map(convert, change.fields)))

        waves = tuple(tuple(map(converted, wave)) for wave in self.waves)
        return replace(self, waves=waves, changes=tuple(map(converted, self.changes)))

    @property
    def empty(self) -> bool:
        """Return whether the plan contains no changes."""
        return all(change.action in ("unchanged", "keep") for change in self.changes)

    def counts(self) -> dict[Action, int]:
        """Count the changes by action."""
        counts: dict[Action, int] = dict.fromkeys(_SIGNS, 0)
        for change in self.changes:
            counts[change.action] += 1
        return counts


def plan_stack(
    desired: StackSpecs,
    current: StackState,
    prune: bool,
    versions: Versions | None = None,
    *,
    reveal: bool = False,
) -> StackPlan:
    """Plan the changes that turn the `current` stack into `desired`. With `prune`, objects that are not in `desired`
    are removed. Only with `reveal` does the plan have values.

    `versions` is the managers' report of which stored secrets and configs match the desired content. Without it, this
    function compares the content of configs itself, and cannot detect a changed secret value.

    Raises Invalid for a dependency cycle, naming the services in it.
    """
    graph = dependency_graph(desired)
    order = _waves(graph)
    names = {network.id: network.spec.name for network in current.networks}
    known = versions or {}
    changes: dict[Key, Change] = {}
    for kind in KINDS:
        existing = {object_.spec.name: object_ for object_ in _objects(current, kind)}
        for spec in _specs(desired, kind):
            if (version := known.get((kind, spec.name))) is not None:
                changes[kind, spec.name] = _version_change(
                    kind, spec, version, _objects(current, kind), reveal
                )
            else:
                resolved = _renamed(spec, known) if isinstance(spec, ServiceSpec) else spec
                changes[kind, spec.name] = _change(kind, resolved, existing.get(spec.name), names, reveal)
    waves = [tuple(changes[key] for key in wave if key in changes) for wave in order]
    waves += _removals(desired, current, changes) if prune else []
    kept = [wave for wave in waves if wave]
    return StackPlan(
        stack=desired.stack,
        waves=tuple(kept),
        edges=tuple(sorted((_label(a), _label(b)) for a, b in graph.edges)),
        changes=tuple(change for wave in kept for change in wave),
    )


def with_updates(plan: StackPlan, reasons: Mapping[tuple[str, str], str]) -> StackPlan:
    """Return the plan with more objects marked as updated, given the reason by each one's kind and name."""

    def marked(change: Change) -> Change:
        reason = change.action in ("unchanged", "update") and reasons.get((change.kind, change.name))
        return replace(change, action="update", reason=reason) if reason else change

    return _map_changes(plan, marked)


def with_unknown(plan: StackPlan, fields: Mapping[tuple[str, str], tuple[str, ...]]) -> StackPlan:
    """Return the plan with more `unknown` fields, given by each object's kind and name."""

    def marked(change: Change) -> Change:
        return replace(change, unknown=(*change.unknown, *fields.get((change.kind, change.name), ())))

    return _map_changes(plan, marked)


def with_pauses(plan: StackPlan, pauses: Mapping[str, str]) -> StackPlan:
    """Return the plan with each service's `pause`, given by its name."""

    def marked(change: Change) -> Change:
        return replace(change, pause=pauses.get(change.name, "")) if change.kind == "service" else change

    return _map_changes(plan, marked)


def _map_changes(plan: StackPlan, convert: Callable[[Change], Change]) -> StackPlan:
    waves = tuple(tuple(map(convert, wave)) for wave in plan.waves)
    return replace(plan, waves=waves, changes=tuple(map(convert, plan.changes)))


def without_needed_secrets(plan: StackPlan, removed: Collection[str]) -> StackPlan:
    """Return the plan without the removal of secrets that the managers keep. `removed` names those that they do not."""

    def happens(change: Change) -> bool:
        return (change.kind, change.action) != ("secret", "remove") or change.name in removed

    waves = (tuple(filter(happens, wave)) for wave in plan.waves)
    return replace(plan, waves=tuple(filter(None, waves)), changes=tuple(filter(happens, plan.changes)))


def summary(stack: str, counts: Mapping[str, int]) -> str:
    """Summarize the number of changes per action in one line, such as `shop: 1 to update, 9 unchanged`."""
    changes = [f"{count} to {action}" for action, count in counts.items() if count and action != "unchanged"]
    unchanged = f", {counts['unchanged']} unchanged" if counts.get("unchanged") else ""
    return f"{stack}: {', '.join(changes) or 'nothing to do'}{unchanged}"


def versions_in(request: DeployRequest, answer: DeployResponse) -> Versions:
    """Return which stored object a deploy would use for each secret and config in `request`.

    `answer` is the managers' response to a dry run. It lists these objects in the same order as the request."""
    found: dict[Key, Version] = {}
    requested: tuple[tuple[Kind, Sequence[SecretSpec | ConfigSpec]], ...] = (
        ("secret", request.secrets),
        ("config", request.configs),
    )
    for kind, specs in requested:
        actions = [action for action in answer.actions if action.kind == kind and action.action != "remove"]
        for spec, action in zip(specs, actions, strict=True):
            found[kind, spec.name] = Version(name=action.name, id=action.id)
    return found


def presume_versions(desired: StackSpecs, current: StackState) -> Versions:
    """Stand in for `versions_in` if the managers have refused the dry run.

    An operator can compare a config's content here. A secret, and a config for a viewer, count as unchanged."""
    versions: dict[Key, Version] = {}
    services = [service.spec for service in current.services if stack_of(service) == desired.stack]
    in_use = {key for service in services for key in _dependencies(service)}
    for spec in (*desired.configs, *desired.secrets):
        kind: Kind = "config" if isinstance(spec, ConfigSpec) else "secret"
        files = current.configs if kind == "config" else current.secrets
        if not (stored := [file for file in files if base_name(file.spec) == spec.name]):
            continue
        if kind == "secret" or lacks_values(file.spec for file in stored):
            file = max(stored, key=lambda file: ((kind, file.spec.name) in in_use, file.meta.created_at))
            versions[kind, spec.name] = Version(name=file.spec.name, id=file.id, is_presumed=True)
        elif same := [file for file in stored if file.spec.data == spec.data]:
            versions[kind, spec.name] = Version(name=same[-1].spec.name, id=same[-1].id)
        else:
            versions[kind, spec.name] = Version(name=f"{spec.name}-new")
    return versions


# ------------------------------------------------------------------------------------------- the graph


def _label(key: Key) -> str:
    return f"{key[0]}/{key[1]}"


def dependency_graph(desired: StackSpecs) -> nx.DiGraph[Key]:
    """Build a graph with an edge from each object to its dependencies. Objects outside the stack are omitted."""
    graph: nx.DiGraph[Key] = nx.DiGraph()
    for kind in KINDS:
        graph.add_nodes_from((kind, spec.name) for spec in _specs(desired, kind))
    for service in desired.services:
        service_key: Key = ("service", service.name)
        graph.add_edges_from(
            (service_key, target)
            for target in _dependencies(service)
            if target in graph and target != service_key
        )
    return graph


def start_order(desired: StackSpecs) -> list[list[ServiceSpec]]:
    """Group the services so that each depends only on services of earlier groups. Raises Invalid for a cycle."""
    services: dict[Key, ServiceSpec] = {("service", spec.name): spec for spec in desired.services}
    graph = dependency_graph(desired)
    graph.remove_nodes_from([key for key in graph if key not in services])
    return [[services[key] for key in wave] for wave in _waves(graph)]


def _dependencies(service: ServiceSpec) -> list[Key]:
    container = service.task.container
    used: tuple[tuple[Kind, list[str]], ...] = (
        ("network", [attachment.target for attachment in service.task.networks]),
        ("volume", [mount.source for mount in container.mounts if mount.type == "volume"]),
        ("secret", [reference.source_name for reference in container.secrets]),
        ("secret", domain_secrets(service)),
        ("config", [reference.source_name for reference in container.configs]),
        ("service", [dependency.service for dependency in service.depends_on]),
    )
    return [(kind, name) for kind, names in used for name in names if name]


def _waves(graph: nx.DiGraph[Key]) -> list[list[Key]]:
    try:
        return [sorted(wave, key=_rank) for wave in nx.topological_generations(graph.reverse(copy=False))]
    except nx.NetworkXUnfeasible:
        edges = nx.find_cycle(graph)
        trail = [edge[0][1] for edge in edges] + [edges[0][0][1]]
        raise Invalid(f"dependency cycle: {' -> '.join(trail)}; remove one of these depends_on") from None


def _rank(key: Key) -> tuple[int, str]:
    return KINDS.index(key[0]), key[1]


def _specs(desired: StackSpecs, kind: Kind) -> Sequence[Spec]:
    return getattr(desired, f"{kind}s")


def _objects(current: StackState, kind: Kind) -> Sequence[Object]:
    return getattr(current, f"{kind}s")


def _removals(
    desired: StackSpecs, current: StackState, changes: Mapping[Key, Change]
) -> list[tuple[Change, ...]]:
    """Plan the removal of the stack's objects that are no longer in the Compose file: services first, then
    the objects that they used. Volumes are kept, because they hold data.
    """
    found: list[tuple[Change, ...]] = []
    order: tuple[tuple[Kind, ...], ...] = (("service",), ("network", "secret", "config"))
    for kinds in order:
        wave = [
            Change(action="remove", kind=kind, name=object_.spec.name, id=object_.id)
            for kind in kinds
            for object_ in sorted(_objects(current, kind), key=lambda item: item.spec.name)
            if stack_of(object_) == desired.stack
            and (kind, base_name(object_.spec)) not in changes
            and not (isinstance(object_, Service) and workload_of(object_.spec) is ONE_OFF)
        ]
        found.append(tuple(wave))
    return found


# ---------------------------------------------------------------------------------------- comparing


def _version_change(
    kind: Kind, spec: Spec, version: Version, objects: Sequence[Object], reveal: bool
) -> Change:
    """Plan the change to one secret or config. `version` identifies the object, existing or new, in which the managers
    would store its content."""
    known = next((object_ for object_ in objects if object_.id == version.id), None)
    if known is not None:
        labels = {key: value for key, value in known.spec.labels.items() if key != VERSION_OF_LABEL}
        fields = diff(labels, dict(spec.labels), "labels", reveal=reveal)
        action: Action = "update" if fields else "unchanged"
        unknown = ("data",) if version.is_presumed else ()
        return Change(action=action, kind=kind, name=spec.name, id=known.id, fields=fields, unknown=unknown)
    existing = [object_ for object_ in objects if base_name(object_.spec) == spec.name]
    if not existing:
        return Change(action="create", kind=kind, name=spec.name)
    latest = max(existing, key=lambda object_: (object_.meta.created_at, object_.id))
    return Change(
        action="replace",
        kind=kind,
        name=spec.name,
        id=latest.id,
        fields=(FieldChange(path="data", old=_content(latest.spec, reveal), new=_content(spec, reveal)),),
        reason="" if version.stored else f"as {version.name}: a {kind} is immutable, so a new one is created",
    )


def _content(spec: object, reveal: bool) -> str:
    """Summarize a config's data by size and digest, with which a reader could test guesses. Never a secret's."""
    return size_and_digest(spec.data) if reveal and isinstance(spec, ConfigSpec) else HIDDEN


def _renamed(spec: ServiceSpec, versions: Versions) -> ServiceSpec:
    """Return the spec with each secret and config renamed to the object that a deploy would use for it.

    Secrets and configs are immutable, so changed content is stored as a new object with another name."""

    def renamed(kind: Kind, references: Sequence[FileReference]) -> tuple[FileReference, ...]:
        return tuple(
            replace(reference, source_name=version.name)
            if (version := versions.get((kind, reference.source_name))) is not None
            else reference
            for reference in references
        )

    def secret_name(name: str) -> str:
        return versions.get(("secret", name), Version(name=name)).name

    spec = replace(spec, domains=tuple(route.with_secrets(secret_name) for route in spec.domains))
    container = spec.task.container
    return with_container(
        spec, secrets=renamed("secret", container.secrets), configs=renamed("config", container.configs)
    )


def _change(
    kind: Kind, spec: Spec, existing: Object | None, names: Mapping[str, str], reveal: bool
) -> Change:
    if existing is None:
        return Change(action="create", kind=kind, name=spec.name)
    if isinstance(spec, ServiceSpec) and isinstance(existing, Service):
        return _service_change(spec, existing, names, reveal)
    unknown: tuple[str, ...] = ()
    old: Spec = own_spec(existing) if isinstance(existing, Volume) else existing.spec
    if isinstance(old, SecretSpec) and isinstance(spec, SecretSpec) and not old.data and spec.data:
        unknown = ("data",)
        old = replace(old, data=spec.data)
    fields = diff(old, spec, reveal=reveal)
    base = Change(
        action="unchanged",
        kind=kind,
        name=spec.name,
        id=existing.id,
        fields=fields,
        unknown=unknown,
    )
    if not fields:
        return base
    if kind == "volume":
        if stack_of(old) != stack_of(spec):
            return replace(
                base,
                action="keep",
                reason=("the existing volume does not belong to the stack: set `external: true`"),
            )
        if all(change.path.startswith(("copies", "every", "failover", "backup")) for change in fields):
            return replace(base, action="update")
        return replace(
            base, action="update", reason=("the change applies only to containers started from now on")
        )
    if all(change.path.startswith("labels") for change in fields):
        same_stack = stack_of(old) == stack_of(spec)
        return replace(base, action="update" if same_stack or kind != "network" else "keep")
    reason = f"a {kind} is immutable, so a new one is created"
    if kind == "network":
        reason = (
            "a deploy cannot change an existing network: remove the network and its services first, or "
            "give it another name"
        )
    return replace(base, action="replace", reason=reason)


def _service_change(spec: ServiceSpec, existing: Service, names: Mapping[str, str], reveal: bool) -> Change:
    old, new = _comparable(existing.spec, names), _comparable(spec, names)
    if _same_image(old.task.container.image, new.task.container.image):
        old = with_container(old, image=new.task.container.image)
    new = replace(new, task=replace(new.task, force_update=old.task.force_update))
    if spec.autoscale is not None and old.autoscale is not None and old.mode.kind == new.mode.kind:
        kept = replace(existing, spec=replace(existing.spec, autoscale=spec.autoscale))
        old, new = with_replicas(old, existing.replicas), with_replicas(new, kept.replicas)
    elif spec.autoscale is not None:
        new = with_replicas(new, spec.autoscale.limited(max(existing.replicas, spec.mode.replicas)))
    fields = diff(old, new, reveal=reveal)
    base = Change(
        action="update" if fields else "unchanged",
        kind="service",
        name=spec.name,
        id=existing.id,
        fields=fields,
    )
    if existing.spec.mode.kind != spec.mode.kind:
        return replace(base, action="replace", reason="the mode of a service cannot be changed")
    return base


def _comparable(spec: ServiceSpec, names: Mapping[str, str]) -> ServiceSpec:
    """Normalize a service's spec for comparison with the Compose file by undoing the managers' changes: turn ids back
    into names, and remove added data such as registry credentials.
    """
    container = spec.task.container
    spec = with_container(spec, secrets=_by_name(container.secrets), configs=_by_name(container.configs))
    mounts = (
        replace(m, bundle=f"{m.project_path}@{m.bundle[:12]}") if m.bundle else m for m in container.mounts
    )
    spec = with_container(spec, mounts=tuple(mounts))
    named = (replace(each, target=names.get(each.target, each.target)) for each in spec.task.networks)
    networks = tuple(sorted(named, key=lambda attachment: attachment.target))
    placement = replace(spec.task.placement, image_platforms=())
    task = replace(
        spec.task, networks=networks, placement=placement, registry_auth="", built_image="", image_env=()
    )
    return replace(spec, task=task, domains=tuple(route.without_guard() for route in spec.domains))


def _by_name(references: Sequence[FileReference]) -> tuple[FileReference, ...]:
    plain = [
        replace(reference, source_id="") if reference.source_name else reference for reference in references
    ]
    return tuple(sorted(plain, key=lambda reference: (reference.source_name, reference.target)))


def _same_image(old: str, new: str) -> bool:
    """Return whether `new` has no digest, and equals the image reference `old` with its digest removed."""
    return "@" not in new and old.partition("@")[0] == new


# ----------------------------------------------------------------------------------------- renderers


def render_text(plan: StackPlan, *, unchanged: bool = False) -> str:
    """Render the plan as text: one line per change with its details below it, then a summary."""
    lines: list[str] = []
    for change in plan.changes:
        unknown = change.unknown if change.kind == "service" else ()  # a secret's data is the usual case
        if change.action == "unchanged" and not (unchanged or unknown):
            continue
        reason = f" ({change.reason})" if change.reason else ""
        lines.append(f"{_SIGNS[change.action]} {change.kind} {change.name}{reason}")
        lines += [f"    {text}" for text in sentences(change.fields)]
        lines += [f"    unknown: {path.removeprefix('task.container.')}" for path in unknown]
        lines += [f"    pauses: {change.pause}"] if change.pause else []
    for records in plan.dns_records:
        action, reason = _dns_action(records)
        if action != "unchanged" or unchanged:
            lines.append(f"{_SIGNS[action]} dns {records.host}{f' ({reason})' if reason else ''}")
            lines += [f"    {text}" for text in by_type(records.addresses) if action != "keep"]
    lines.append(summary(plan.stack, dict(plan.counts().items())))
    return "\n".join(map(escaped, lines)) + "\n"


def _dns_action(records: PlannedRecords) -> tuple[Action, str]:
    """Return what happens to a host's records, and the reason to show beside it."""
    if records.problem:
        return "keep", records.problem
    if records.action == "remove":
        return "remove", "after five TTLs"
    return "create" if records.action == "create" else "unchanged", ""


class FieldDocument(TypedDict):
    path: str
    old: object
    new: object


class ChangeDocument(TypedDict):
    action: str
    kind: str
    name: str
    id: str
    reason: str
    fields: Sequence[FieldDocument]
    sentences: Sequence[str]
    unknown: Sequence[str]
    pause: NotRequired[str]


class RecordsDocument(TypedDict):
    action: str
    name: str
    reason: str
    addresses: Sequence[str]


class PlanDocument(TypedDict):
    stack: str
    waves: Sequence[Sequence[ChangeDocument]]
    counts: Mapping[Action, int]
    dns_records: NotRequired[Sequence[RecordsDocument]]


def describe_plan(plan: StackPlan) -> PlanDocument:
    """Return the plan as data for JSON."""
    waves = [[_describe_change(change) for change in wave] for wave in plan.waves]
    document = PlanDocument(stack=plan.stack, waves=waves, counts=plan.counts())
    if plan.dns_records:
        document["dns_records"] = [_describe_records(records) for records in plan.dns_records]
    return document


def _describe_change(change: Change) -> ChangeDocument:
    document = ChangeDocument(
        action=change.action,
        kind=change.kind,
        name=change.name,
        id=change.id,
        reason=change.reason,
        fields=[FieldDocument(path=item.path, old=item.old, new=item.new) for item in change.fields],
        sentences=sentences(change.fields),
        unknown=change.unknown,
    )
    if change.pause:
        document["pause"] = change.pause
    return document


def _describe_records(records: PlannedRecords) -> RecordsDocument:
    action, reason = _dns_action(records)
    addresses = () if action == "keep" else records.addresses
    return RecordsDocument(action=action, name=records.host, reason=reason, addresses=addresses)


def render_json(plan: StackPlan) -> str:
    return json.dumps(describe_plan(plan), indent=2) + "\n"


def render_dot(plan: StackPlan) -> str:
    """Render the dependency graph for Graphviz, colored by action."""
    lines = [f"digraph {json.dumps(plan.stack)} {{", "  rankdir=LR;", "  node [shape=box];"]
    for change in plan.changes:
        name = json.dumps(f"{change.kind}/{change.name}")
        text = json.dumps(f"{change.name}\n{change.kind}: {change.action}")
        lines.append(f"  {name} [label={text}, color={_COLOURS[change.action]}];")
    lines += [f"  {json.dumps(a)} -> {json.dumps(b)};" for a, b in plan.edges]
    return "\n".join([*lines, "}"]) + "\n"


def render_graph(plan: StackPlan) -> str:
    """Render the dependency graph as plain text: the objects in deployment order, grouped into waves, each
    with its dependencies.
    """
    needs: dict[str, list[str]] = {}
    for dependent, needed in plan.edges:
        needs.setdefault(dependent, []).append(needed)
    lines: list[str] = []
    for number, wave in enumerate(plan.waves, 1):
        lines.append(f"wave {number}")
        for change in wave:
            label = f"{change.kind}/{change.name}"
            lines.append(f"  {_SIGNS[change.action]} {label}")
            wanted = sorted(needs.get(label, ()))
            for index, needed in enumerate(wanted):
                branch = "└─" if index == len(wanted) - 1 else "├─"
                lines.append(f"      {branch} {needed}")
    return "\n".join(lines) + "\n"
