"""Decides how long restore points and definitions stay, and deletes the rest. Does no I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from manager.core.planner import Transaction
from manager.core.state import Changed, Key, Plan, View
from manager.data.restore_points.definitions import store_definition
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Cluster,
    DefinitionFile,
    GitSource,
    Object,
    RestorePoint,
    SavedVolume,
    StackDefinition,
    StackRevision,
    StackVariables,
    Volume,
)
from pyswarm.rules.backups.retention import Keep, Snapshot, select_kept_times
from pyswarm.rules.backups.series import same_writer
from pyswarm.rules.volumes.backup_rules import backup_settings, log_retention

_WATCHED = (RestorePoint, StackDefinition, StackRevision, StackVariables, GitSource, Volume)
DAY = 86_400.0
LONGEST_RUN = 7 * DAY
"""Seconds after which a pending backup counts as interrupted."""
MOST_RECORDS: Keep = {"last": "1000", "daily": "10000"}
"""Bounds the records of backups that are never pruned. The others are listed like those of earlier releases."""


def select_spared(view: View, stack: str, wanted: Mapping[str, Collection[str]]) -> set[str]:
    """Return the snapshots of the stack's backups that any of its volumes keeps, so that they all expire together.

    `wanted` has, by name, what each volume that is being pruned keeps. Any other volume keeps all that it has.
    A backup also stays while a checkpoint has part of it."""

    checkpoints = (point for point in view.stack(stack).restore_points if point.kind == "checkpoint")
    pinned = {entry.snapshot for point in checkpoints for entry in point.volumes}

    def is_wanted(entry: SavedVolume) -> bool:
        if entry.snapshot in pinned:
            return True
        if entry.name in wanted:
            return entry.is_among(wanted[entry.name])
        volume = view.by_name(Volume, entry.name)
        if volume is None or (settings := backup_settings(volume, view.settings)) is None:
            return False
        # A volume that is never pruned must not end the pruning of the others.
        return bool(settings.keep) and _is_in_series(entry, volume)

    kept = (point for point in list_backups(view, stack) if any(map(is_wanted, point.volumes)))
    return {entry.snapshot for point in kept for entry in point.volumes}


def _is_in_series(entry: SavedVolume, volume: Volume) -> bool:
    """Return whether pruning the volume can delete this backup."""
    is_same_place = (entry.name, entry.destination) == (volume.spec.name, volume.backups.destination)
    return is_same_place and same_writer(entry.series, volume.backups.series)


def forget_pruned(tx: Transaction, volume: Volume, remaining: Collection[str]) -> None:
    """Delete the restore points that need a backup which is gone. `remaining` are all that the volume's series still
    has."""
    for point in list_backups(tx.view, stack_of(volume)):
        if any(not entry.is_among(remaining) for entry in point.volumes if _is_in_series(entry, volume)):
            tx.delete(point)


def list_backups(view: View, stack: str) -> list[RestorePoint]:
    return [
        point for point in view.stack(stack).restore_points if point.kind == "backup" and not point.is_pending
    ]


class RestorePointCollector:
    """The reconciler that deletes restore points without data and definitions without a use. While a stack has a
    database log, it also stores each of the stack's definitions."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.of(Cluster)
        if after is not None and (before is None or before.spec.data_backup != after.spec.data_backup):
            return self.everything(view)
        if isinstance(change.obj, _WATCHED):
            return [("stack", stack)] if (stack := stack_of(change.obj)) else []
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        records = (
            *view.all(RestorePoint),
            *view.all(StackDefinition),
            *view.all(DefinitionFile),
            *view.volumes(),
        )
        return [("stack", stack) for stack in set(map(stack_of, records)) if stack]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for _, stack in keys:
            if any(log_retention(volume, view.settings) for volume in view.stack(stack).members(Volume)):
                store_definition(view, plan.put, stack, now)
            if view.stack(stack).definitions:
                plan.wake_at(("stack", stack), now + DAY)
            for point in view.stack(stack).restore_points:
                if point.expires_at > now:
                    plan.wake_at(("stack", stack), point.expires_at)
            # A new definition may need an old file. Storing it brings the stack here again.
            if not any(stack_of(obj) == stack for obj in plan.puts):
                plan.deletes += _find_unused(view, stack, now)
        return plan


def _find_unused(view: View, stack: str, now: float) -> Iterator[Object]:
    points, definitions = view.stack(stack).restore_points, view.stack(stack).definitions
    kept = _select_kept_points(view, stack, now)
    yield from (point for point in points if point.id not in kept)
    used = {point.definition for point in points if point.id in kept}
    settings = (backup_settings(volume, view.settings) for volume in view.stack(stack).members(Volume))
    if retention := max((backup.point_in_time for backup in settings if backup), default=0.0):
        used.update(_select_live_since(definitions, _find_log_start(view, stack, now - retention)))
    # The log of a removed stack no longer moves on.
    removals = {point.removed_at for point in list_backups(view, stack) if point.removed_at}
    used.update(definition.id for definition in definitions if definition.removed_at in removals)
    yield from (definition for definition in definitions if definition.id not in used)
    files = {id for definition in definitions if definition.id in used for id in definition.files}
    files.update(id for point in points if point.id in kept for id in point.files)
    yield from (file for file in view.stack(stack).members(DefinitionFile) if file.id not in files)


def _select_kept_points(view: View, stack: str, now: float) -> set[str]:
    backups = [Snapshot(id=point.id, time=point.at) for point in list_backups(view, stack)]
    times = select_kept_times(backups, MOST_RECORDS if len(backups) > int(MOST_RECORDS["last"]) else {}, now)

    def stays(point: RestorePoint) -> bool:
        if point.expires_at:
            return now < point.expires_at
        if point.kind != "backup":
            return point.is_pending or _has_data(view, point)
        return now < point.at + LONGEST_RUN if point.is_pending else point.at in times

    return {point.id for point in view.stack(stack).restore_points if stays(point)}


def _has_data(view: View, point: RestorePoint) -> bool:
    kept = [view.by_name(Volume, entry.kept) for entry in point.volumes if not entry.snapshot]
    return bool(kept) and all(volume is not None and stack_of(volume) == point.stack for volume in kept)


def _find_log_start(view: View, stack: str, oldest_promised: float) -> float:
    """Return a time that no log's range precedes. A range starts at the last backup before the promised time."""
    earlier = (point.at for point in list_backups(view, stack) if point.at <= oldest_promised - DAY)
    return max(earlier, default=oldest_promised - DAY)


def _select_live_since(definitions: Sequence[StackDefinition], start: float) -> list[str]:
    first = max(sum(definition.since <= start for definition in definitions) - 1, 0)
    return [definition.id for definition in definitions[first:]]
