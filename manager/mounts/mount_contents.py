"""Records what mounts hold on their service and volume, so that it outlasts the tasks, and reads it back. Does no
I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import DatabaseFiles, MountContent, Service, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of, writable_paths
from pyswarm.objects.contents import PastContent
from pyswarm.rules.data.contents import (
    database_in,
    is_mounted,
    place_of,
    server_contents,
)
from pyswarm.rules.data.mounts import is_written
from pyswarm.rules.data.versions import Series, series_of
from pyswarm.rules.databases.database_versions import find_opening_image
from pyswarm.specs import Mount, ServiceSpec

_KEPT_VERSIONS = 10
"""The most entries of `Volume.past_contents`."""


def record_contents(tx: Transaction, task: Task) -> None:
    """Store what the task's node has just reported about its mounts."""
    for content in task.status.contents:
        if volume := _volume_of(tx.view, task, content):
            _record_on_volume(tx, volume, replace(content, image=find_opening_image(task.spec, content)))
    service = tx.view.get(Service, task.service_id)
    if service is not None and not service.spec.standalone:  # a container's record ends with its one task
        _record_on_service(tx, service, task)


def _volume_of(view: View, task: Task, content: MountContent) -> Volume | None:
    """Return the volume that a report is about, if the task can write to it. A node has no say about any other."""
    for mount in filter(is_written, mounts_of(task)):
        place = place_of(mount)
        if (place.target, place.subpath) == (content.target, content.subpath):
            return view.by_name(Volume, volume_name(task, mount))
    return None


def _record_on_volume(tx: Transaction, volume: Volume, content: MountContent) -> None:
    known = database_in(volume, content.subpath)
    if known and not content.image and content.database == replace(known, c_library=""):
        return  # a task that is not the database's server does not know its library
    has_new_image = bool(content.image) and content not in volume.contents
    if (content.database == known and not has_new_image) or (known and _is_unidentified(content)):
        return
    others = tuple(other for other in volume.contents if other.subpath != content.subpath)
    ended = [
        PastContent(content=old, until=tx.now)
        for old in server_contents(volume.contents)
        if old.subpath == content.subpath and _has_other_format(old.database, content.database)
    ]
    tx.put(
        replace(
            volume,
            contents=(*others, content) if content.database else others,
            past_contents=(*volume.past_contents, *ended)[-_KEPT_VERSIONS:],
        )
    )


def _has_other_format(old: DatabaseFiles | None, new: DatabaseFiles | None) -> bool:
    libraries = {files.c_library for files in (old, new) if files and files.c_library}
    return _series(old) != _series(new) or len(libraries) > 1


def _series(database: DatabaseFiles | None) -> tuple[str, Series | None] | None:
    return (database.engine, series_of(database.engine, database.version)) if database else None


def _is_unidentified(content: MountContent) -> bool:
    return content.database is not None and not content.database.engine


def _record_on_service(tx: Transaction, service: Service, task: Task) -> None:
    recorded = {content.target: content for content in service.contents}
    is_only_replica = service.spec.mode.kind == "replicated" and service.replicas <= 1
    for content in task.status.contents:
        if not is_mounted(content, service.spec):
            continue
        known = recorded.get(content.target)
        # Replicas may have separate data, so the service keeps the most that any of them has found at each path.
        says_less = known is not None and not content.database and (known.database or not content.has_content)
        if not says_less or is_only_replica:
            recorded[content.target] = content
    # A new image may declare other volumes.
    anonymous = writable_paths(task.status.image_volumes, service.spec.task.container.mounts)
    contents = tuple(
        content
        for target, content in sorted(recorded.items())
        if content.has_content
        and is_mounted(content, service.spec)
        and (content.source or target in anonymous)
    )
    if contents != service.contents:
        tx.put(replace(service, contents=contents))


def find_contents(view: View, spec: ServiceSpec) -> list[MountContent]:
    """Return what the spec's writable mounts hold as far as the records know, also if the service is new or changed.

    Empty mounts and unseen ones are left out."""
    service = view.service_named(spec.name)
    found = {content.target: content for content in _seen_by(view, service) if is_mounted(content, spec)}
    for mount in spec.task.container.mounts:
        place = place_of(mount)
        if mount.read_only:
            found.pop(place.target, None)
        elif database := _database_at(view, spec, mount):
            found[place.target] = replace(place, has_content=True, database=database)
    return [found[target] for target in sorted(found)]


def _seen_by(view: View, service: Service | None) -> list[MountContent]:
    """The tasks count too: a standalone container has no other record, and a spec may return to an earlier source."""
    if service is None:
        return []
    reported = (content for task in view.tasks_of_service(service.id) for content in task.status.contents)
    return [*server_contents(reported), *service.contents]


def _database_at(view: View, spec: ServiceSpec, mount: Mount) -> DatabaseFiles | None:
    """Return the database that any service has found in the mount's source, whatever its target was."""
    place = place_of(mount)
    if mount.type != "bind":
        first_replica = Task(id="", slot=1, slot_volumes=spec.volumes_per_slot)
        volume = view.by_name(Volume, volume_name(first_replica, mount))
        return database_in(volume, place.subpath) if volume else None
    # Each node has its own paths, so only the stack's own services are taken to mean the same directory.
    members = view.stack(stack_of(spec)).members(Service) if stack_of(spec) else ()
    found = (content for service in members for content in service.contents if content.source == place.source)
    return next((content.database for content in found if content.database), None)
