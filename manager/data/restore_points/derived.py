"""Makes restore points of the backups that have no record, such as those of earlier releases. Does no I/O."""

import math
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from manager.core.state import View
from manager.data.restore_points.recording import describe_volume, has_database, list_unrecorded_binds
from manager.data.restore_points.retention import list_backups
from pyswarm.api.node_commands import Backup
from pyswarm.errors import NotFound
from pyswarm.objects import Omission, RestorePoint, SavedVolume, Volume
from pyswarm.rules.backups.series import descends_from, same_writer
from pyswarm.rules.stacks.revisions import current
from pyswarm.rules.volumes.backup_rules import latest_candidates


def derive_restore_points(
    view: View, stack: str, listed: Mapping[str, Sequence[Backup]]
) -> list[RestorePoint]:
    """Return a restore point for each unrecorded backup of the stack's first database, or else of its first volume.
    `listed` has each volume's backups, oldest first."""
    recorded = tuple(entry.snapshot for point in list_backups(view, stack) for entry in point.volumes)
    members = sorted(view.stack(stack).members(Volume), key=lambda v: (not has_database(v), v.spec.name))
    own = {volume.id: _select_own(volume, listed.get(volume.spec.name, ())) for volume in members}
    if not (volumes := [volume for volume in members if own[volume.id]]):
        return []
    points: list[RestorePoint] = []
    # A backup that is running, or was interrupted, may have its database without its files.
    pending = (m.at for m in view.stack(stack).restore_points if m.kind == "backup" and m.is_pending)
    end = min(pending, default=math.inf)
    for first in (b for b in own[volumes[0].id] if not b["id"].startswith(recorded) and b["time"] < end):
        entries = [_describe(volumes[0], first)]
        omitted: list[Omission] = []
        for volume in volumes[1:]:
            if backup := _choose(view, volume, own[volume.id], entries):
                entries.append(_describe(volume, backup))
            else:
                omitted.append(Omission(name=volume.spec.name, cause="other-schedule"))
        at = min(entry.at for entry in entries if entry.has_database or entry is entries[0])
        points.append(
            RestorePoint(
                id=f"snapshot-{first['id'][:16]}",
                stack=stack,
                at=at,
                revision=_find_revision(view, stack, at),
                volumes=tuple(sorted(entries, key=lambda entry: entry.name)),
                omitted=(*omitted, *list_unrecorded_binds(view, stack)),
            )
        )
    return points


def _select_own(volume: Volume, backups: Sequence[Backup]) -> list[Backup]:
    """Return the backups of this volume and of the data that it continues, without those of a namesake elsewhere."""
    series = volume.backups.series or volume.id
    latest: Collection[Backup] = ()
    with suppress(NotFound):  # only a user can choose among several originals
        latest = latest_candidates([b for b in backups if not b["provisional"]] or backups, series)
    start = min((b["time"] for b in backups if same_writer(b["series"], series)), default=math.inf)
    return [b for b in backups if b in latest or (descends_from(series, b["series"]) and b["time"] < start)]


def _choose(
    view: View, volume: Volume, backups: Sequence[Backup], chosen: Sequence[SavedVolume]
) -> Backup | None:
    """Return the volume's backup that goes with those `chosen`, which include all databases if it has only files."""
    times = [entry.at for entry in chosen]
    if same_freeze := [backup for backup in backups if backup["time"] in times]:
        return same_freeze[0]
    databases = [entry.at for entry in chosen if entry.has_database]
    if has_database(volume) or not databases:
        return min(backups, key=lambda backup: abs(backup["time"] - times[0]))
    if later := [backup for backup in backups if backup["time"] >= max(databases)]:
        return later[0]
    # The present files are newer than the database too. Older ones are better only than none.
    is_present = view.is_ready(volume.node_id) and volume.meta.created_at <= backups[-1]["time"]
    return None if is_present else backups[-1]


def _describe(volume: Volume, backup: Backup) -> SavedVolume:
    entry = describe_volume(volume, backup["time"], snapshot=backup["id"])
    return replace(entry, generation="", series=backup["series"])


def _find_revision(view: View, stack: str, at: float) -> int:
    """Return the number of the revision that ran at a time, or 0 if the history does not prove it."""
    history = view.revisions(stack)
    earlier = [revision for revision in history if revision.applied_at <= at]
    if (live := current(earlier)) is None:
        return 0
    successors = (revision.number for revision in history if revision.applied_at > at)
    end = min(successors, default=history[-1].number)
    is_complete = {revision.number for revision in history} >= set(range(live.number, end))
    return live.number if is_complete else 0
