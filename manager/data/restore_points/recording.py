"""Records a stack's restore points, and marks those that a removed stack has left. Does no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.definitions import Put, store_definition
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import (
    Omission,
    RestorePoint,
    RestorePointKind,
    SavedVolume,
    Service,
    StackDefinition,
    StackRevision,
    Volume,
    VolumeBackups,
)
from pyswarm.rules.data.contents import holds_database, server_contents
from pyswarm.rules.data.mounts import is_system_path, written_sources
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.directories import is_recorded
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.specs import BackupSpec, VolumeSpec


def record_restore_point(
    view: View,
    put: Put,
    stack: str,
    kind: RestorePointKind,
    volumes: Sequence[SavedVolume],
    *,
    now: float,
    cause: str = "",
    omitted: Iterable[Omission] = (),
    is_pending: bool = False,
    live: StackRevision | None = None,
) -> RestorePoint:
    """Record that `volumes` belong with the code and settings that the stack has in `view`.

    To add volumes later, put the changed record: its definition stays that of this call."""
    definition = store_definition(view, put, stack, now, live) or _find_final_definition(view, stack)
    point = RestorePoint(
        id=view.new_id(),
        stack=stack,
        kind=kind,
        at=min((volume.at for volume in volumes), default=now),
        revision=definition.revision.number if definition else 0,
        cause=cause,
        definition=definition.id if definition else "",
        volumes=tuple(sorted(volumes, key=lambda volume: volume.name)),
        omitted=(*omitted, *list_unrecorded_binds(view, stack)),
        is_pending=is_pending,
        removed_at=definition.removed_at if definition else 0.0,
    )
    put(point)
    return point


def _find_final_definition(view: View, stack: str) -> StackDefinition | None:
    """Return the code that last wrote the volumes of a removed stack."""
    return next((last for last in view.stack(stack).definitions[-1:] if last.is_final), None)


def describe_volume(volume: Volume, at: float, *, snapshot: str = "", kept: str = "") -> SavedVolume:
    """Return the entry for the volume's data of the time `at`, which is in a backup or in a kept volume."""
    return SavedVolume(
        name=volume.spec.name,
        at=at,
        generation=generation_of(volume).id,
        snapshot=snapshot,
        kept=kept,
        node_id=volume.node_id,
        has_database=has_database(volume),
        owner=volume.owner,
        contents=volume.contents,
        series=volume.backups.series if snapshot else "",
        destination=volume.backups.destination if snapshot else "",
        secret=volume.spec.backup.secret if snapshot and volume.spec.backup else "",
    )


def find_backed_up_volume(view: View, stack: str, entry: SavedVolume) -> Volume:
    """Return the volume whose settings lead to a restore point's backup. For one that is gone, or no longer has
    backups, this is a stand-in that must not be stored."""
    volume = view.by_name(Volume, entry.name)
    if volume and stack_of(volume) == stack and backup_settings(volume, view.settings):
        return volume
    own = BackupSpec(to=entry.destination, secret=entry.secret) if entry.secret else None
    return Volume(
        id="",
        spec=VolumeSpec(name=entry.name, labels=stack_labels(stack), backup=own),
        node_id=entry.node_id,
        backups=VolumeBackups(snapshot=entry.snapshot, series=entry.series),
        contents=entry.contents,
    )


def has_database(volume: Volume) -> bool:
    """SQLite does not count, because its volume often has the app's files too."""
    return holds_database(server_contents(volume.contents))


def list_binds(view: View, stack: str) -> list[Omission]:
    """Return the nodes' own directories that the stack writes to."""
    services = (service for service in view.stack(stack).members(Service) if not service.pending_delete)
    paths = {path for service in services for path in written_sources(service.spec, "bind")}
    return [Omission(name=path, cause="bind") for path in sorted(paths) if not is_system_path(path)]


def list_unrecorded_binds(view: View, stack: str) -> list[Omission]:
    """Return those of `list_binds` that no restore point has: they have opted out, or are on shared storage."""
    return [bind for bind in list_binds(view, stack) if not is_recorded(view.directories(), stack, bind.name)]


def leave_restore_points(tx: Transaction, stack: str) -> None:
    """Mark the restore points of a stack that is being removed, so that no later stack of its name counts them as its
    own."""
    _change_removal(tx, stack, 0.0, tx.now)


def adopt_restore_points(tx: Transaction, stack: str, removed_at: float) -> None:
    """Give the stack the restore points of the one that was removed at that time, because a user has restored one of
    them."""
    if removed_at:
        _change_removal(tx, stack, removed_at, 0.0)


def _change_removal(tx: Transaction, stack: str, before: float, after: float) -> None:
    for record in (*tx.view.stack(stack).restore_points, *tx.view.stack(stack).definitions):
        if record.removed_at == before:
            tx.put(replace(record, removed_at=after))
