"""Finds the inherited volumes that a service mounts through `volumes_from`.

They stay the volumes of the other service's first replica. Both services must be in one stack and name each other, so
that a change to only one of them can neither open a volume nor put one into a container."""

from collections.abc import Iterator

from manager.core.state import View
from manager.mounts import replica_volumes
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import Service, Volume
from pyswarm.objects.anonymous_volumes import (
    SHARED_SLOT,
    clean_path,
    is_anonymous,
    unwritten_paths,
    writable_paths,
)
from pyswarm.rules.tasks.states import live
from pyswarm.specs import Mount, VolumeSource


def sources(view: View, service: Service) -> Iterator[tuple[VolumeSource, Service]]:
    """Yield the service's volume sources that are in effect, each with the service that it names."""
    spec = service.spec
    for source in spec.task.container.volume_sources:
        owner = view.service_named(source.service)
        if (
            owner is not None
            and spec.name in owner.spec.task.container.shared_with
            and stack_of(spec) == stack_of(owner)
            and keeps_anonymous_volumes(owner.spec)
        ):
            yield source, owner


def mounts(view: View, service: Service, slot: int | None = None) -> tuple[Mount, ...]:
    """Return the shared mounts of a replica's next task, or with None those of any replica.

    A replica that already has data of its own at a path keeps that instead."""
    offered = {
        path: Mount(source=name, target=path, read_only=source.read_only, volume_no_copy=True)
        for source, owner in sources(view, service)
        for path, name in replica_volumes.of_replica(view, owner, SHARED_SLOT, "").items()
        if path not in source.except_paths
    }
    if not offered:
        return ()
    slots = range(1, max(service.replicas, 1) + 1) if slot is None else (slot,)
    own = [replica_volumes.of_replica(view, service, number, "") for number in slots]
    covered = {clean_path(m.target) for m in service.spec.task.container.mounts if not is_anonymous(m)}
    return tuple(
        offered[path] for path in sorted(offered.keys() - covered) if any(path not in paths for paths in own)
    )


def sharers(view: View, volume: Volume, *, readers: bool = True) -> list[Service]:
    """Return the services that mount the volume through `volumes_from`; without `readers`, only those that write."""
    owner = view.service_named(volume.owner.service) if volume.owner else None
    names = owner.spec.task.container.shared_with if owner else ()
    return [
        service
        for service in filter(None, map(view.service_named, names))
        if any(m.source == volume.spec.name and (readers or not m.read_only) for m in mounts(view, service))
    ]


def awaited(view: View, service: Service) -> Iterator[str]:
    """Yield the names of the service's sources whose node has yet to report their volumes."""
    for source, owner in sources(view, service):
        tasks = replica_volumes.tasks_of(view, owner, SHARED_SLOT, "")
        never_started = not any(task.status.started_at for task in tasks)
        just_created = owner.replicas and not view.tasks_of_service(owner.id)
        if just_created or any(
            never_started or (unwritten_paths(task) and view.node(task.node_id) is not None)
            for task in filter(live, tasks)
        ):
            yield source.service


def kept_apart(view: View, service: Service) -> Iterator[tuple[Volume, str]]:
    """Yield each of the service's own volumes that hides one of a source, with the name of that source."""
    for source, owner in sources(view, service):
        tasks = view.tasks_of_service(owner.id)
        declared = (path for task in tasks for path in task.status.image_volumes)
        paths = set(writable_paths(declared, owner.spec.task.container.mounts)) - set(source.except_paths)
        for volume in replica_volumes.of_service(view, service):
            if volume.owner and volume.owner.path in paths:
                yield volume, source.service
