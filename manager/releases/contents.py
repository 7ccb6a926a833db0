"""A revision's content: a snapshot of a stack, and its stored form. Does no I/O.

Content is stored compressed and encrypted, and is decoded only on demand, so a long history costs the leader little
memory. It refers to secrets and configs by id instead of copying their data."""

import hashlib
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.stacks.previews import own_settings
from pyswarm.api import DeployAction, DeployRequest, RevisionContent, SourceFile, StackSources
from pyswarm.docker.labels import BACKUP_LABEL, KEPT_OF
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import recorded_stack
from pyswarm.images.access import without_password
from pyswarm.objects import (
    SLOT_OF_LABEL,
    Config,
    Meta,
    Network,
    PreviewSettings,
    Secret,
    Service,
    ServiceCount,
    Volume,
)
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.specs import ServiceSpec, VolumeSpec, domain_secrets, with_container, with_replicas
from pyswarm.transport.wire import canonical_bytes, to_bytes

MAX_SOURCES = 1 << 20
"""The most bytes of Compose files, environment files and variables that a revision keeps."""


def services_of(view: View, stack: str) -> list[Service]:
    """Return the stack's services, without one-off jobs and retiring services, sorted by name."""
    recorded = (service for service in view.stack(stack).members(Service) if recorded_stack(service.spec))
    return sorted((s for s in recorded if not (s.pending_delete or s.retiring)), key=lambda s: s.spec.name)


def snapshot(view: View, stack: str) -> RevisionContent:
    """Return the stack's current services, networks, volumes, secrets and configs."""
    services = [service.spec for service in services_of(view, stack)]
    containers = [spec.task.container for spec in services]
    routed = (view.by_name(Secret, name) for spec in services for name in domain_secrets(spec))
    secrets = [*(each.source_id for c in containers for each in c.secrets), *(s.id for s in routed if s)]
    members = view.stack(stack).members
    networks = (network.spec for network in members(Network) if not network.pending_delete)
    volumes = (own_spec(v) for v in members(Volume) if _is_declared(v))
    return RevisionContent(
        services=tuple(with_network_names(view, spec) for spec in services),
        networks=tuple(sorted(networks, key=lambda n: n.name)),
        volumes=tuple(sorted(volumes, key=lambda v: v.name)),
        secrets=_without_data(view, Secret, secrets),
        configs=_without_data(view, Config, (each.source_id for c in containers for each in c.configs)),
        previews=own_settings(view, stack) or PreviewSettings(),
    )


def _is_declared(volume: Volume) -> bool:
    """Return whether a release names the volume. The managers make the others, and no rollback may recreate them."""
    labels = volume.spec.labels
    return (
        volume.owner is None
        and not (volume.is_scratch or volume.node_path)
        and SLOT_OF_LABEL not in labels
        and KEPT_OF not in labels
    )


def with_network_names(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Refer to networks by name, because a network that is removed and restored gets a new id."""
    found = ((each, view.get(Network, each.target)) for each in spec.task.networks)
    networks = tuple(replace(each, target=network.spec.name) if network else each for each, network in found)
    return replace(spec, task=replace(spec.task, networks=networks))


def _without_data[File: (Secret, Config)](
    view: View, cls: type[File], ids: Iterable[str]
) -> tuple[File, ...]:
    found = sorted(filter(None, (view.get(cls, id) for id in set(ids))), key=lambda each: each.spec.name)
    return tuple(replace(each, meta=Meta(), spec=replace(each.spec, data=b"")) for each in found)


def specs_by_name(content: RevisionContent) -> dict[str, ServiceSpec]:
    return {spec.name: spec for spec in content.services}


def replica_counts(specs: Iterable[ServiceSpec]) -> tuple[ServiceCount, ...]:
    by_name = sorted(specs, key=lambda spec: spec.name)
    return tuple(ServiceCount(service=spec.name, count=spec.mode.replicas) for spec in by_name)


def with_current_scale(
    view: View, specs: Iterable[ServiceSpec], names: Collection[str]
) -> tuple[ServiceSpec, ...]:
    """Return the specs, with those in `names` scaled and stopped as their services are now."""

    def scaled(spec: ServiceSpec) -> ServiceSpec:
        service = view.service_named(spec.name)
        if service is None or spec.name not in names:
            return spec
        return replace(with_replicas(spec, service.spec.mode.replicas), stopped=service.spec.stopped)

    return tuple(map(scaled, specs))


def digest(content: RevisionContent) -> str:
    """Return a digest of the services and the previews' settings. Operators see it, so it omits registry logins."""
    specs = (replace(s, task=replace(s.task, force_update=0, registry_auth="")) for s in content.services)
    previews = content.previews if content.previews and content.previews.domain else None
    return hashlib.sha256(
        canonical_bytes(RevisionContent(services=tuple(specs), previews=previews))
    ).hexdigest()


def digest_protection(content: RevisionContent) -> str:
    """Return a digest of the volumes' replica and backup settings. Operators see it, so it omits passwords."""
    settings = (
        VolumeSpec(
            name=spec.name,
            labels={key: value for key, value in spec.labels.items() if key == BACKUP_LABEL},
            copies=spec.copies,
            every=spec.every,
            failover=spec.failover,
            before=spec.before,
            after=spec.after,
            backup=spec.backup and replace(spec.backup, to=without_password(spec.backup.to)),
        )
        for spec in content.volumes
    )
    # Volumes without settings also come and go between deploys.
    configured = tuple(spec for spec in settings if spec != VolumeSpec(name=spec.name))
    return hashlib.sha256(canonical_bytes(RevisionContent(volumes=configured))).hexdigest()


def comparable_spec(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec without the fields that change when a service is scaled, stopped or restarted. Specs are compared
    in this form, so that those operations create no new stack revision."""
    task = replace(spec.task, force_update=0)
    return replace(spec, task=task, mode=replace(spec.mode, replicas=0), stopped=False)


def hash_settings(spec: ServiceSpec) -> str:
    """Return a hash of the spec without its scale, its image and what comes with the image."""
    spec = with_container(comparable_spec(spec), image="")
    placement = replace(spec.task.placement, image_platforms=())
    task = replace(spec.task, registry_auth="", image_env=(), placement=placement)
    return hashlib.sha256(canonical_bytes(replace(spec, task=task))).hexdigest()


def stored_sources(request: DeployRequest, actions: Sequence[DeployAction]) -> StackSources | None:
    """Return the files that a deploy was made from (such as its Compose files), in the form that is kept in the stack's
    history. For a file that provides a secret or config, only the id of that secret or config is kept, not the file's
    content."""
    sources = request.release.sources
    if sources is None:
        return None
    ids: dict[tuple[str, str], str] = {}
    for kind, specs in (("secret", request.secrets), ("config", request.configs)):
        chosen = (each.id for each in actions if each.kind == kind and each.action != "remove")
        ids |= {(kind, spec.name): id for spec, id in zip(specs, chosen, strict=True)}

    def stored(file: SourceFile) -> SourceFile:
        if file.kind == "file":
            return replace(file, source="")
        id = ids.get((file.kind, file.source), "")
        return replace(file, kind=file.kind if id else "unused", source=id, data=b"")

    variables = {key: ids.get(("secret", name), "") for key, name in sources.secret_variables.items()}
    return replace(sources, files=tuple(map(stored, sources.files)), secret_variables=variables)


def check_names(sources: StackSources) -> None:
    """Raise Invalid if a source file has an unsafe name, such as `../x`, which would make `stack export` write outside
    its output directory."""
    for file in sources.files:
        if "\0" in file.name or {"", ".", ".."} & set(file.name.split("/")):
            raise Invalid(
                f"{file.name!r} is not a valid name for a stack's file: use a relative path without `..`"
            )


def size_of(sources: StackSources) -> int:
    return len(to_bytes(sources))


def file_ids(content: RevisionContent) -> tuple[str, ...]:
    """Return the ids of the secrets and configs that a stack revision refers to."""
    sources = content.sources or StackSources()
    ids = {each.id for each in (*content.secrets, *content.configs)}
    ids |= {*(each.source for each in sources.files), *sources.secret_variables.values()}
    return tuple(sorted(ids - {""}))


def images(content: RevisionContent) -> tuple[str, ...]:
    """Return the images that the services run or mount."""
    return tuple(sorted({image for spec in content.services for image in spec.task.container.images}))
