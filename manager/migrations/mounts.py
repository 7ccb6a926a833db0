"""Migrations of the records in `manager.mounts`: volumes' backups, owners and stacks, and what mounts hold."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from manager.migrations.old_state import OldState
from manager.mounts import replica_volumes
from manager.mounts.mounted_volumes import is_only_for
from manager.scheduler.usage import volumes_of
from pyswarm.identity.stack_names import has_stack_label, stack_labels, stack_of
from pyswarm.objects import (
    SLOT_OF_LABEL,
    DatabaseFiles,
    MountContent,
    Service,
    Task,
    Volume,
    VolumeOwner,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import (
    GENERATED_NAME,
    OWNER_REPLICA_LABEL,
    OWNER_SERVICE_LABEL,
    PATH_LABEL,
    clean_path,
    renewal_count,
)
from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.volumes.volume_owners import with_owner
from pyswarm.specs import Driver


def complete_backups(old: OldState) -> Iterator[Volume]:
    """A volume's last backup had no series before 0.3.0, and no destination before 0.5.0."""
    for volume in old.view.volumes():
        if (backups := volume.backups).snapshot:
            destination = backups.destination or (volume.spec.backup.to if volume.spec.backup else "")
            yield replace(
                volume, backups=replace(backups, series=backups.series or volume.id, destination=destination)
            )


def record_owners(old: OldState) -> Iterator[Volume]:
    """In 0.5.0, only an inherited volume's labels named its owner, and any operator could set them."""
    for volume in old.view.volumes():
        if volume.owner is None and (owner := _credible_claim(old.view, volume)):
            yield with_owner(volume, owner)


def _credible_claim(view: View, volume: Volume) -> VolumeOwner | None:
    """Return the owner in the volume's labels, unless the record shows that a user wrote them."""
    spec = volume.spec
    name, replica, path = map(spec.labels.get, (OWNER_SERVICE_LABEL, OWNER_REPLICA_LABEL, PATH_LABEL))
    if not (name and replica and path) or not GENERATED_NAME.fullmatch(spec.name) or spec.driver.options:
        return None
    owner = VolumeOwner(service=name, replica=replica, path=path, renewed=renewal_count(spec.labels))
    service = view.by_name(Service, name)
    tasks = replica_volumes.tasks_of(view, service, owner.slot, owner.node_id) if service else ()
    # If the replica's tasks reach back to before the volume, the one that wrote it must be among them.
    witnessed = any(t.status.started_at and t.meta.created_at < volume.meta.created_at for t in tasks)
    return owner if not witnessed or any(spec.name in volumes_of(task) for task in tasks) else None


def record_stacks(old: OldState) -> Iterator[Volume]:
    """Before 0.9.0, a volume that a task's mount created was recorded without the task's stack."""
    for volume in old.view.volumes():
        if stack := _find_lost_stack(old.view, volume):
            yield replace(
                volume, spec=replace(volume.spec, labels={**volume.spec.labels, **stack_labels(stack)})
            )


def _find_lost_stack(view: View, volume: Volume) -> str:
    """Return the stack for whose task the volume was recorded, or "" if in doubt."""
    if has_stack_label(volume.spec.labels) or volume.predates_record:
        return ""
    source = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    if source != volume.spec.name and view.by_name(Volume, source) is not None:
        return ""  # a replica's volume has the labels of that one
    for service in view.services_with_volume(source):
        stack = stack_of(service)
        if (
            is_only_for(view, source, stack)
            and all(use.stack == stack for use in volume.uses)
            and any(_was_recorded_for(volume, task) for task in view.tasks_of_service(service.id))
        ):
            return stack
    return ""


def _was_recorded_for(volume: Volume, task: Task) -> bool:
    """Return whether the scheduler made the record when it placed the task. A user's volume is older than the task."""
    created = volume.meta.created_at
    if not task.meta.created_at <= created <= (task.status.started_at or created):
        return False
    mounts = (mount for mount in task.spec.container.mounts if volume_name(task, mount) == volume.spec.name)
    labels = {key: value for key, value in volume.spec.labels.items() if key != SLOT_OF_LABEL}
    # With a part of a volume, or only to read, a team was given less than the volume.
    return any(
        not mount.read_only
        and not mount.volume_subpath
        and labels == mount.volume_labels
        and volume.spec.driver == (mount.volume_driver or Driver(name="local"))
        for mount in mounts
    )


def describe_databases(old: OldState) -> Iterator[Task | Volume]:
    """Before 0.9.0, tasks and volumes only listed the paths with a database. 0.9.0 keeps such lists up to date too."""
    for task in old.view.tasks():
        if task.status.database_paths and not task.status.contents:
            mounts = task.spec.container.mounts
            places = (declared_place(mounts, clean_path(path)) for path in task.status.database_paths)
            contents = tuple(map(_with_unidentified_database, places))
            yield replace(task, status=replace(task.status, contents=contents, database_paths=()))
    for volume in old.view.volumes():
        described = {content.subpath for content in volume.contents}
        targets = {use.subpath: use.path for use in volume.uses}
        source = "" if volume.owner else volume.spec.name
        places = (
            MountContent(target=targets.get(subpath, ""), source=source, subpath=subpath)
            for subpath in volume.database_subpaths
            if subpath not in described
        )
        contents = (*volume.contents, *map(_with_unidentified_database, places))
        yield replace(volume, contents=contents, database_subpaths=())


def _with_unidentified_database(place: MountContent) -> MountContent:
    return replace(place, has_content=True, database=DatabaseFiles())
