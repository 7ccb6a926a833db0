"""Consistency groups: volumes that services use together, and the rules for their replication, failover and backups.
Does no I/O.

A database may keep its data in one volume and its log in another. It can start only from replicas or backups that were
taken at the same moment. So all volumes of a service form one group, together with the volumes of any other service
that shares one of them."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.mentions import mention, mention_stack
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.rules.volumes.group_settings import extend_settings, is_source
from pyswarm.rules.volumes.volume_titles import bound_path, mention_volume, mention_volumes
from pyswarm.specs import Mount, ServiceSpec, TaskSpec, VolumeSpec
from pyswarm.status.phrases import Phrase, join, phrase

ServicesWith = Callable[[str], Iterable[ServiceSpec]]
"""A function that returns the services that mount the volume with a given name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A setting of a volume's `x-pyswarm` that cannot take effect."""

    volume: str
    key: str
    text: str


def forms_groups(service: ServiceSpec) -> bool:
    """Return whether the service's volumes form a consistency group, which is replicated, backed up and failed over as
    one unit. That is so only for replicated services.

    Jobs and standalone containers are excluded because they are short-lived. Global services are excluded because each
    of their tasks uses the volume on its own node, wherever the other services keep their data."""
    return service.mode.kind == "replicated" and workload_of(service) is not RUN


def grouping_mounts(service: ServiceSpec, volume: Volume) -> list[Mount]:
    """Return the mounts through which a named volume belongs to the service's consistency group."""
    slot_of = volume.spec.labels.get(SLOT_OF_LABEL)
    if not forms_groups(service) or service.volumes_per_slot != bool(slot_of):
        return []
    if not slot_of and (volume.scattered or _on_every_node(volume.spec)):
        return []
    return _mounts_of(service, slot_of or volume.spec.name)


def connected(volume: Volume, mounted_with: Callable[[Volume], Iterable[Volume]]) -> list[Volume]:
    """Return the volume, and those on its node that are mounted with it, directly or through others."""
    group, pending = {volume.spec.name: volume}, [volume]
    while pending:
        for other in mounted_with(pending.pop()):
            if other.spec.name not in group and other.node_id == volume.node_id:
                group[other.spec.name] = other
                pending.append(other)
    return list(group.values())


def group_of(
    volume: Volume, find: Callable[[str], Volume | None], services_with: ServicesWith
) -> Sequence[Volume]:
    """Return the consistency group that a stack's specs will give a named volume, sorted by name."""

    def mounted_with(member: Volume) -> Iterator[Volume]:
        for service in services_with(member.spec.name):
            mounted = filter(None, (find(mount.source) for mount in _named_mounts(service)))
            yield from (other for other in mounted if grouping_mounts(service, other))

    return sorted(connected(volume, mounted_with), key=lambda member: member.spec.name)


def users_by_volume(services: Iterable[ServiceSpec]) -> Mapping[str, Sequence[ServiceSpec]]:
    """Index services by the named volumes that they mount."""
    users: dict[str, list[ServiceSpec]] = {}
    for service in services:
        for name in dict.fromkeys(mount.source for mount in _named_mounts(service)):
            users.setdefault(name, []).append(service)
    return users


def problems(volumes: Sequence[VolumeSpec], services: Sequence[ServiceSpec]) -> Iterator[Problem]:
    """Check the `copies`, `failover` and `backup` settings of a stack's volumes, and yield a problem for each one that
    cannot take effect. For example, `copies` has no effect if a service writes to the volume on several nodes."""
    users = users_by_volume(services)
    for spec in volumes:
        key = "copies" if spec.copies > 1 else "backup" if spec.backup is not None else ""
        if key and (spread := _spread_writer(spec, users)):
            yield Problem(
                volume=spec.name,
                key=key,
                text=f"{key} cannot take effect: service {spread.name} writes to the volume on several nodes, "
                "so each node has its own volume. Mount it read-only in that service, or set `per_node: "
                "false` to keep one volume",
            )
    for volume, group in _failover_groups(volumes, users):
        if obstacle := failover_obstacle(group, lambda name: users.get(name, ())):
            yield Problem(
                volume=volume.spec.name, key="failover", text=f"failover cannot take effect: {obstacle.text}"
            )


def declared_followers(volumes: Sequence[VolumeSpec], services: Sequence[ServiceSpec]) -> list[Volume]:
    """Return those of a stack's volumes that will take their settings from another one, sorted by name."""
    groups = (extend_settings(group) for _, group in _failover_groups(volumes, users_by_volume(services)))
    followers = {member.spec.name: member for group in groups for member in group if member.settings_from}
    return [followers[name] for name in sorted(followers)]


def _spread_writer(spec: VolumeSpec, users: Mapping[str, Sequence[ServiceSpec]]) -> ServiceSpec | None:
    """Return a service because of which each node gets its own volume, although the spec does not ask for that."""
    if spec.per_node is not None:
        return None
    writers = (service for service in users.get(spec.name, ()) if _writes(service, spec.name))
    return next((w for w in writers if needs_several_nodes(w) and not w.volumes_per_slot), None)


def _failover_groups(
    volumes: Sequence[VolumeSpec], users: Mapping[str, Sequence[ServiceSpec]]
) -> Iterator[tuple[Volume, Sequence[Volume]]]:
    """Yield each of a stack's volumes that has `failover`, with the group that the stack's specs give it."""

    def services_with(name: str) -> Sequence[ServiceSpec]:
        # All slots have the same settings.
        return [replace(each, volumes_per_slot=False) for each in users.get(name, ())]

    with_home: dict[str, Volume] = {}
    for spec in volumes:
        is_written = any(_writes(service, spec.name) for service in users.get(spec.name, ()))
        if is_written and not _spread_writer(spec, users):
            with_home[spec.name] = Volume(id=spec.name, spec=spec)
    for volume in filter(is_source, with_home.values()):
        yield volume, group_of(volume, with_home.get, services_with)


def failover_obstacle(group: Sequence[Volume], services_with: ServicesWith) -> Phrase | None:
    """Return a message if the configuration prevents this group of volumes from failing over together.

    The message gives all causes and fixes. Whether the replicas are up to date is not checked."""
    if not any(map(is_source, group)):
        return None
    group = extend_settings(group)
    sentences: list[str] = []
    if anonymous := [volume for volume in group if volume.owner and not volume.settings_from]:
        paths = {(volume.owner.service, volume.owner.path) for volume in anonymous if volume.owner}
        sentences.append(
            phrase(
                "{} {} data, but no copies. Mount a named volume there, with the same `copies` and `failover`. Only if "
                "every update may discard that data, set `x-pyswarm: {{keep_anonymous_volumes: false}}` on the service",
                mention_volumes(anonymous),
                "has" if len(paths) == 1 else "have",
            )
        )
    if uncopied := [volume for volume in group if not volume.owner and volume.spec.copies <= 1]:
        has, it = ("has", "it") if len(uncopied) == 1 else ("have", "each")
        sentences.append(
            phrase(
                "{} {} to fail over together with this volume, but {} no copies. Give {} the same `copies` and "
                "`failover`, or `per_node: true` if a failover may leave its data behind",
                mention_volumes(uncopied),
                has,
                has,
                it,
            )
        )
    by_name = {volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name): volume for volume in group}
    for name, service in unfenced(group, services_with):
        if by_name[name] not in uncopied:  # otherwise the advice above covers it
            subject = mention(by_name[name], bound_path(by_name[name]) or f"its volume {name}")
            sentences.append(
                phrase(
                    "service {} would not be stopped on a lost node. Set `failover` on {} too",
                    mention_stack(stack_of(service), service.name),
                    subject,
                )
            )
    return join(". ", sentences) or None


def advise_on_binds(volumes: Iterable[Volume]) -> list[str]:
    """Return the sentences that say how to give the relative binds among these volumes a setting, or avoid it."""
    bind = next(filter(bound_path, volumes), None)
    if bind is None:
        return []
    syntax = "A bind takes settings in the long syntax: `{{type: bind, source: {}, target: ..., x-pyswarm: {{...}}}}`"
    return [
        phrase(syntax, mention_volume(bind)),
        "If its files all come from the project, and the service never changes them, add `:ro` instead",
    ]


def unfenced(group: Sequence[Volume], services_with: ServicesWith) -> Iterator[tuple[str, ServiceSpec]]:
    """Find the services that could keep writing to this group of volumes on the old node after a failover. Yields
    (volume name, service).

    When a node is cut off from the managers, it stops each service that mounts a volume with `failover` set (fencing).
    A service that mounts only the group's other volumes would keep running.
    """
    specs = {volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name): volume.spec for volume in group}
    fenced = {name for name, spec in specs.items() if spec.failover is not None}
    for name in specs:
        for service in services_with(name):
            mounted = {mount.source for mount in _named_mounts(service)}
            if forms_groups(service) and _writes(service, name) and not mounted & fenced:
                yield name, service


def needs_several_nodes(service: ServiceSpec) -> bool:
    """Return whether the service's tasks cannot all run on one node."""
    if service.mode.kind != "replicated":
        return service.mode.kind == "global"
    host_port = any(port.publish_mode == "host" and port.published_port for port in service.endpoint.ports)
    return 0 < (1 if host_port else service.task.placement.max_replicas) < service.mode.replicas


def namespace_owners(task: TaskSpec) -> list[str]:
    """Return the names of the services whose namespaces the task joins, as with `network_mode: service:NAME`."""
    container = task.container
    modes = (container.pids_mode, container.ipc_mode, container.uts_mode, container.network_mode)
    return [mode.removeprefix("service:") for mode in modes if mode.startswith("service:")]


def single_home_volumes(service: ServiceSpec, find: Callable[[str], VolumeSpec | None]) -> list[str]:
    """Return the names of the volumes that, by their specs, all of the service's tasks share on one node."""
    names = () if service.volumes_per_slot else (mount.source for mount in _named_mounts(service))
    return [name for name in names if (spec := find(name)) is None or not _on_every_node(spec)]


def _is_named(mount: Mount) -> bool:
    return mount.type in ("volume", "cluster") and bool(mount.source) and ANONYMOUS not in mount.volume_labels


def _named_mounts(service: ServiceSpec) -> Iterator[Mount]:
    return filter(_is_named, service.task.container.mounts)


def _mounts_of(service: ServiceSpec, name: str) -> list[Mount]:
    return [mount for mount in service.task.container.mounts if mount.source == name and _is_named(mount)]


def _writes(service: ServiceSpec, name: str) -> bool:
    return any(not mount.read_only for mount in _mounts_of(service, name))


def _on_every_node(spec: VolumeSpec) -> bool:
    if spec.per_node is not None:
        return spec.per_node
    return mounts_device(spec)


def mounts_device(spec: VolumeSpec) -> bool:
    """Return whether the volume only mounts something else, such as a share or a node's directory."""
    return bool(spec.driver.options.get("device") or spec.driver.options.get("type"))
