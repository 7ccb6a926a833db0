"""Deploys and removes whole stacks."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from manager import query
from manager.core.factory import ObjectFactory
from manager.core.free_names import RemovalPending
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import View
from manager.data.requests.changes import with_new_spec
from manager.data.risks.data_warnings import (
    notes_on_named_volumes,
)
from manager.data.risks.notes import volume_warnings
from manager.domains import handover, openings
from manager.mounts import replica_volumes
from manager.secrets.backup_secrets import meant_for_backups
from manager.secrets.changes import update_labels
from manager.secrets.collector import versions
from manager.services import holds
from manager.services.desired import changed_service, check_addresses, new_service
from manager.services.scaling import with_stored_count
from manager.services.schedules import ended_pauses, schedule_warnings
from manager.stacks import leftovers, notes
from manager.stacks.maintenance import maintenance_warnings
from manager.stacks.removal import users_of
from manager.tasks.retry import retry_failed
from manager.tasks.slots import group
from pyswarm.api import DeployAction, DeployRequest, DeployResponse
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.identity.mentions import display_name, mention
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.identity.workloads import ONE_OFF, is_project_service, keeps_replica_containers, workload_of
from pyswarm.objects import (
    KINDS,
    SLOT_OF_LABEL,
    Config,
    Kind,
    Network,
    Object,
    Secret,
    Service,
    StackPreviews,
    StoredBundle,
    Volume,
)
from pyswarm.rules import validate
from pyswarm.rules.tasks.states import live
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.rules.volumes import volume_groups
from pyswarm.rules.volumes.group_settings import own_spec, with_own_spec
from pyswarm.rules.volumes.volume_titles import describe_volume
from pyswarm.specs import (
    PROJECT_LABEL,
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
)
from pyswarm.status.notes import select_new
from pyswarm.status.phrases import join, phrase
from pyswarm.status.reasons import quote
from pyswarm.status.risks import OPENINGS


def deploy(tx: Transaction, factory: ObjectFactory, request: DeployRequest) -> DeployResponse:
    """Bring a whole stack to the requested state. On failure, raises one error with every problem and changes
    nothing."""
    actions: list[DeployAction] = []
    problems: list[str] = []
    warnings: list[str] = []
    known_notes = notes.read_known(tx.view, request.stack)

    def attempt(work: Callable[[], DeployAction]) -> bool:
        try:
            actions.append(work())
        except RemovalPending:
            raise
        except PyswarmError as error:
            problems.append(str(error))
            return False
        return True

    refused = {
        network.name
        for network in request.networks
        if not attempt(lambda spec=network: _deploy_network(tx, factory, spec))
    }
    for volume in request.volumes:
        attempt(lambda spec=volume: _deploy_volume(tx, factory, spec, warnings))
    names: dict[tuple[Kind, str], str] = {}
    settings = [
        s for r in tx.view.all(StackPreviews) for s in (r.settings, *(p.settings for p in r.previews))
    ]
    followed = {entry.basic_auth for entry in (request.previews, *settings) if entry}
    for secret in request.secrets:
        attempt(lambda spec=secret: _deploy_file(tx, factory, Secret, spec, names, followed))
    for config in request.configs:
        attempt(lambda spec=config: _deploy_file(tx, factory, Config, spec, names))
    deploy_service = _deploy_without_start if request.without_start else _deploy_service
    for service in request.services:
        renamed = _renamed(_without_networks(service, refused), names)
        attempt(lambda spec=renamed: deploy_service(tx, request.stack, spec))
    deployed = [tx.view.get(Service, action.id) for action in actions if action.kind == "service"]
    existing = [service for service in deployed if service is not None]
    if request.prune:  # first, so that a renamed service can keep its ports and domains
        kept = {spec.name for spec in request.services} | _one_off_jobs(tx.view)
        actions += _remove_stack_objects(tx, request.stack, "service", kept, warnings)
    warnings += handover.begin(tx, existing, request.stack)
    if request.prune:
        actions += _prune_resources(tx, request, names, warnings)
    problems += _port_problems(tx, existing, leftovers.advise(tx, request))
    problems += _protection_problems(request)
    if problems:
        raise Invalid(phrase("stack {}: {}", request.stack, join("\n", problems)))
    changed_ids = {action.id for action in actions if action.action != "unchanged"}
    changed = [service for service in existing if service.id in changed_ids]
    warnings += dict.fromkeys(volume_warnings(tx.view, existing))
    lasting = notes.find(tx.view, existing, request.volumes)
    shown = select_new(lasting, () if request.dry_run else known_notes)
    if any(note.code in OPENINGS for note in shown):  # when it is new, such a note is shown as a risk
        shown = select_new(shown, openings.find_staged(tx))
    new_ports = {risk.text for risk in openings.find_database_ports(Staged(tx, factory))}  # likewise
    warnings += (quote(note) for note in shown if note.text not in new_ports)
    warnings += [*schedule_warnings(tx.view, existing), *ended_pauses(tx, request.stack)]
    warnings += maintenance_warnings(tx.view, request.stack)
    leftovers.start_after_removed(tx, (service.id for service in changed))
    warnings += notes_on_named_volumes(tx, request.stack)
    return DeployResponse(
        actions=tuple(actions),
        warnings=tuple(warnings),
        notes=tuple(lasting),
        known_notes=tuple(known_notes),
    )


def _protection_problems(request: DeployRequest) -> list[str]:
    volumes = {spec.name: Volume(id="", spec=spec) for spec in request.volumes}
    problems = volume_groups.problems(request.volumes, request.services)
    return [f"{describe_volume(volumes[problem.volume])}: {problem.text}" for problem in problems]


def _deploy_network(tx: Transaction, factory: ObjectFactory, spec: NetworkSpec) -> DeployAction:
    found = tx.view.by_name(Network, spec.name)
    if found is not None and not found.pending_delete:
        if replace(found.spec, labels=spec.labels) != spec:
            raise Conflict(
                f"network {spec.name} exists with other settings, and a network cannot be changed: "
                "remove the stack's services and the network first, or give the network another name"
            )
        same_stack = stack_of(found) == stack_of(spec)
        if found.spec == spec or not same_stack:
            return DeployAction(kind="network", name=spec.name, id=found.id, action="unchanged")
        tx.put(replace(found, spec=spec))
        return DeployAction(kind="network", name=spec.name, id=found.id, action="update")
    network = factory.network(tx, spec)
    return DeployAction(kind="network", name=spec.name, id=network.id)


def _deploy_volume(
    tx: Transaction, factory: ObjectFactory, spec: VolumeSpec, warnings: list[str]
) -> DeployAction:
    """Create or update a volume. An updated volume keeps its data, and its new options apply to containers that
    start afterwards."""
    found = tx.view.by_name(Volume, spec.name)
    if found is None:
        return DeployAction(kind="volume", name=spec.name, id=factory.volume(tx, spec).id)
    stack = stack_of(found)
    if own_spec(found) != spec and stack != stack_of(spec):
        _refuse_skipped_protection(found, spec)
        advice = "declare it with `external: true`"
        if stack:
            advice = f"remove its `name` to give the stack its own volume, or to share it, {advice}"
        warnings.append(
            f"volume {spec.name} exists and does not belong to the stack, so it is left unchanged; {advice}"
        )
    elif own_spec(found) != spec:
        return _change_volume(tx, found, spec)
    return DeployAction(kind="volume", name=spec.name, id=found.id, action="unchanged")


def _refuse_skipped_protection(found: Volume, spec: VolumeSpec) -> None:
    """Raise Conflict if the spec asks for replicas or backups that a volume outside its stack lacks."""
    if spec.copies <= max(found.spec.copies, 1) and (spec.backup is None or found.spec.backup is not None):
        return
    labels = " ".join(f"{key}={value}" for key, value in stack_labels(stack_of(spec)).items())
    advice = f"Hand it over with `pyswarm volume update --label-add {labels} {spec.name}`"
    if stack_of(found):
        advice = "Remove its `name` to give the stack its own volume, or set them in the stack that has it"
    raise Conflict(
        f"volume {spec.name} exists and does not belong to the stack, so `copies` and `backup` cannot apply. {advice}"
    )


def _change_volume(tx: Transaction, found: Volume, spec: VolumeSpec) -> DeployAction:
    """Update a volume's spec. If replicas have their own volumes derived from it (per-slot volumes), update those
    too."""
    validate.volume(spec)
    tx.put(with_new_spec(found, spec))
    for volume in tx.view.volumes():
        if volume.spec.labels.get(SLOT_OF_LABEL) == spec.name and not _in_other_stack(volume, found.spec):
            labels = {key: value for key, value in volume.spec.labels.items() if key != BACKUP_LABEL}
            labels |= {key: value for key, value in spec.labels.items() if key == BACKUP_LABEL}
            volume_spec = replace(spec, name=volume.spec.name, labels=labels, per_node=None)
            tx.put(with_own_spec(volume, volume_spec))
    return DeployAction(kind="volume", name=spec.name, id=found.id, action="update")


def _in_other_stack(
    derived: Volume | Secret | Config, original: VolumeSpec | SecretSpec | ConfigSpec
) -> bool:
    """Return whether an object whose label names `original` belongs to another stack, so that the label is void."""
    return stack_of(derived) not in ("", stack_of(original))


def _deploy_file(
    tx: Transaction,
    factory: ObjectFactory,
    cls: type[Secret] | type[Config],
    spec: SecretSpec | ConfigSpec,
    names: dict[tuple[Kind, str], str],
    followed: Collection[str] = (),
) -> DeployAction:
    """Deploy a stack's secret or config. An existing version with the same content is reused; new content becomes a
    new object, because payloads are immutable. Previews read the newest version of the `followed` secrets, so no
    older one is reused for those."""
    kind: Kind = "secret" if cls is Secret else "config"
    named = tx.view.by_name(cls, spec.name)
    own = [
        version
        for version in versions(tx.view, cls, spec.name)
        # Stacks that declare the same `name` share its versions, whose names start with it.
        if not _in_other_stack(version, spec)
        or (named is not None and version.spec.name.startswith(f"{spec.name}-"))
    ]
    existing = own[-1:] if own and spec.name in followed else filter(None, (*reversed(own), named))
    current = next((each for each in existing if factory.content(each) == spec.data), None)
    if current is not None:
        names[kind, spec.name] = current.spec.name
        labels = _labels_of_version(spec, current)
        if labels != current.spec.labels:
            update_labels(tx, current, labels, same=True)
        action = "unchanged" if labels == current.spec.labels else "update"
        return DeployAction(kind=kind, name=current.spec.name, id=current.id, action=action)
    name, action = spec.name, "create"
    if named is not None:
        # Viewers see the name, and could guess a short password from a digest of the content.
        name = f"{spec.name}-{tx.view.new_id()[:10]}"
        spec = replace(spec, name=name, labels={**spec.labels, VERSION_OF_LABEL: spec.name})
        action = "update"
    created = factory.secret(tx, spec) if isinstance(spec, SecretSpec) else factory.config(tx, spec)
    names[kind, base_name(spec)] = name
    return DeployAction(kind=kind, name=name, id=created.id, action=action)


def _prune_resources(
    tx: Transaction,
    request: DeployRequest,
    names: Mapping[tuple[Kind, str], str],
    warnings: list[str],
) -> list[DeployAction]:
    keep: dict[Kind, set[str]] = {
        "network": {n.name for n in request.networks},
        "secret": _kept_versions(tx.view, request.stack, "secret", names),
        "config": _kept_versions(tx.view, request.stack, "config", names),
    }
    if (source := tx.view.stack(request.stack).repository) is not None:
        keep["secret"].add(source.settings.secret)
    # Kept protection needs its secrets, which older files do not define.
    volumes = list(tx.view.stack(request.stack).members(Volume))
    passwords = request.previews.basic_auth if request.previews else ""
    for secret in tx.view.stack(request.stack).members(Secret):
        is_for_backups = any(meant_for_backups(secret, volume) for volume in volumes)
        if is_for_backups or base_name(secret.spec) == passwords:
            keep["secret"].add(secret.spec.name)
    return [
        action
        for kind in ("network", "secret", "config")
        for action in _remove_stack_objects(tx, request.stack, kind, keep[kind], warnings)
    ]


def _one_off_jobs(view: View) -> set[str]:
    """Return the names of the one-off jobs that `pyswarm stack run` started. A deploy must not interrupt them."""
    return {service.spec.name for service in view.services() if workload_of(service.spec) is ONE_OFF}


def _kept_versions(view: View, stack: str, kind: Kind, names: Mapping[tuple[Kind, str], str]) -> set[str]:
    """Return the names of the secrets or configs (`kind`) that must be kept when the stack is pruned.

    Each change to the content of a secret or config creates a new object, called a version. If this deploy defines the
    secret or config, all its versions are kept. `manager.secrets.collector` deletes an old version later, once no
    service, previous spec or task needs it."""
    found = (o for o in _of_stack(view, kind, stack) if isinstance(o, (Secret, Config)))
    return {o.spec.name for o in found if (kind, base_name(o.spec)) in names}


def _port_problems(tx: Transaction, services: Iterable[Service], advice: Mapping[str, str]) -> list[str]:
    problems: list[str] = []
    for service in services:
        try:
            check_addresses(tx, service, advice)
        except Conflict as error:
            problems.append(str(error))
    return problems


def _labels_of_version(spec: SecretSpec | ConfigSpec, version: Secret | Config) -> Mapping[str, str]:
    """Return the labels for one version of a secret or config: those from the Compose file, plus a label with the base
    name that all its versions share."""
    base = version.spec.labels.get(VERSION_OF_LABEL)
    return spec.labels if base is None else {**spec.labels, VERSION_OF_LABEL: base}


def _referenced(view: View) -> set[str]:
    """Return the ids of the secrets and configs that services need, now or for a rollback. Services that are being
    removed are ignored."""
    specs = [
        spec for s in view.services() if not s.pending_delete for spec in (s.spec, s.previous_spec) if spec
    ]
    containers = [spec.task.container for spec in specs]
    routed = (view.by_name(Secret, name) for spec in specs for name in domain_secrets(spec))
    mounted = {file.source_id for c in containers for file in (*c.secrets, *c.configs)}
    return mounted | {secret.id for secret in routed if secret is not None}


def _without_networks(spec: ServiceSpec, refused: Collection[str]) -> ServiceSpec:
    """Return the spec without the `refused` networks, which failed to deploy. Otherwise the service would cause a
    second error because those networks are missing."""
    if not refused:
        return spec
    networks = tuple(each for each in spec.task.networks if each.target not in refused)
    return replace(spec, task=replace(spec.task, networks=networks))


def _renamed(spec: ServiceSpec, names: Mapping[tuple[Kind, str], str]) -> ServiceSpec:
    """Return the service spec with each secret and config renamed to the object that this deploy uses for it.

    Secrets and configs are immutable, so changed content is stored as a new object with another name. `names` maps
    (kind, name that the user wrote) to the name of that object. The file names inside the container do not change."""

    def rename(kind: Kind, files: Sequence[FileReference]) -> tuple[FileReference, ...]:
        return tuple(
            replace(
                f,
                source_name=names.get((kind, f.source_name), f.source_name),
                target=f.target or f.source_name,
            )
            for f in files
        )

    domains = (route.with_secrets(lambda name: names.get(("secret", name), name)) for route in spec.domains)
    spec = replace(spec, domains=tuple(domains))
    container = spec.task.container
    return with_container(
        spec, secrets=rename("secret", container.secrets), configs=rename("config", container.configs)
    )


def belongs_to_other(service: Service, stack: str) -> bool:
    """Return whether another stack or project owns the service. Its name does not tell: `a_test_db` may be the service
    `test_db` of `a`, or `db` of `a_test`."""
    return _owner(service) not in ("", stack)


def _owner(service: Service) -> str:
    """Return the service's stack or project, or "". Docker Compose labels only the containers that it creates."""
    container_labels = service.spec.task.container.labels if service.spec.standalone else {}
    return stack_of(service) or container_labels.get(PROJECT_LABEL, "")


def _deploy_service(tx: Transaction, stack: str, spec: ServiceSpec) -> DeployAction:
    done = DeployAction(kind="service", name=spec.name, image=spec.task.container.image)
    found = tx.view.by_name(Service, spec.name)
    if found is None:
        return replace(done, id=new_service(tx, spec).id)
    if belongs_to_other(found, stack) and not found.pending_delete:  # a removed one soon frees its name
        raise Conflict(
            phrase(
                "service {} belongs to the stack or project {}: rename the service in the Compose file, or choose "
                "another project name",
                spec.name,
                mention(found, _owner(found)),
            )
        )
    if found.retiring:
        found = replace(found, retiring=False)
        tx.put(found)
    # Only `compose up` raises the counter, to replace containers in the same transaction as its other changes.
    if not is_project_service(spec) or spec.task.force_update < found.spec.task.force_update:
        spec = replace(spec, task=replace(spec.task, force_update=found.spec.task.force_update))
    if (changed := changed_service(tx, found, with_stored_count(found, spec))) is not found:
        if not is_project_service(spec):
            for volume in replica_volumes.project_records(tx.view, found):
                tx.put(volume)
        holds.release_all(tx, changed)
        return replace(done, id=found.id, action="update")
    retry = retry_failed(tx, found)
    return replace(done, id=found.id, action="update" if retry else "unchanged", retry=retry)


def _deploy_without_start(tx: Transaction, stack: str, spec: ServiceSpec) -> DeployAction:
    """Deploy a project's service, and leave it stopped unless its containers run and stay."""
    if not keeps_replica_containers(spec):
        return _deploy_service(tx, stack, spec)
    found = tx.view.by_name(Service, spec.name)
    tasks = list(tx.view.tasks_of_service(found.id)) if found else []
    is_active = found is not None and not found.spec.stopped and any(map(live, tasks))
    action = _deploy_service(tx, stack, replace(spec, stopped=not is_active))
    service = tx.view.get(Service, action.id)
    containers = (slot.newest for slot in group(tasks).values() if slot.newest is not None)
    if found is None or service is None or all(up_to_date(service, task) for task in containers):
        return action
    if not (_updates_while_serving(found.spec) or _updates_while_serving(spec)):
        changed_service(tx, service, replace(service.spec, stopped=True))
    return replace(action, recreates=True)


def _updates_while_serving(spec: ServiceSpec) -> bool:
    return bool(spec.domains) or (spec.update is not None and spec.update.order == "start-first")


def _of_stack(view: View, kind: Kind, stack: str) -> list[Object]:
    return [member for member in view.stack(stack).members(KINDS[kind]) if not query.removed(member)]


def _remove_stack_objects(
    tx: Transaction, stack: str, kind: Kind, keep: set[str], warnings: list[str]
) -> list[DeployAction]:
    """Remove the stack's objects of a kind, except those in `keep` and those that other services still need."""
    actions: list[DeployAction] = []
    needed = _referenced(tx.view)
    for obj in _of_stack(tx.view, kind, stack):
        name = display_name(obj)
        if name in keep:
            continue
        if users := users_of(tx.view, obj):
            warnings.append(
                phrase(
                    "{} {} was not removed: it is in use by the service(s) {}", kind, name, join(", ", users)
                )
            )
            continue
        if isinstance(obj, (Service, Network)):
            tx.put(replace(obj, pending_delete=True))
        elif isinstance(obj, Secret) and tx.only_deploys(stack) and not tx.view.stack(stack).preview:
            continue  # its value may be nowhere else
        elif obj.id not in needed and not tx.view.revisions_with_file(obj.id):
            tx.delete(obj)
        else:
            continue
        actions.append(DeployAction(kind=kind, name=name, id=obj.id, action="remove"))
    return actions


def remove_unused_networks(tx: Transaction, stack: str, keep: set[str]) -> list[DeployAction]:
    """Remove the stack's networks that are not in `keep` and that no service uses."""
    return _remove_stack_objects(tx, stack, "network", keep, [])


def remove_stack(tx: Transaction, stack: str) -> DeployResponse:
    """Remove the stack's objects, deployment history and uploads, but keep its volumes. Raises NotFound if there is
    nothing to remove."""
    history = [*tx.view.stack(stack).revisions, *filter(None, [tx.view.stack(stack).repository])]
    for record in history:
        tx.delete(record)
    warnings: list[str] = []
    actions = [
        action
        for kind in ("service", "secret", "config", "network")
        for action in _remove_stack_objects(tx, stack, kind, set(), warnings)
    ]
    uploads = [b for b in tx.view.stack(stack).members(StoredBundle) if b.reserved_until > tx.now]
    for bundle in uploads:
        tx.put(replace(bundle, reserved_until=0.0))
    if not actions and not warnings and not history and not uploads:
        raise NotFound(f"nothing found in stack: {stack}")
    return DeployResponse(actions=tuple(actions), warnings=tuple(warnings))
