"""Finds where a restore point's data is, and how long it stays there. Does no I/O."""

from dataclasses import replace
from functools import reduce

from manager.core.state import View
from manager.data.restore_points.recording import find_backed_up_volume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.images.access import without_password
from pyswarm.objects import RestorePoint, SavedVolume, Volume
from pyswarm.rules.backups.retention import combine_keeps, describe_keep
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.kept_data import cause_of


def locate(view: View, point: RestorePoint) -> RestorePoint:
    """Return the restore point with the fields that only a listing has."""
    if point.kind == "backup":
        volumes = (find_backed_up_volume(view, point.stack, entry) for entry in point.volumes)
        # Only an existing volume's backups are pruned, and they stay while any volume keeps its own.
        keeps = [
            own.keep for v in volumes if v.id and (own := backup_settings(v, view.settings)) and own.keep
        ]
        destinations = sorted({without_password(entry.destination) for entry in point.volumes})
        keep = describe_keep(reduce(combine_keeps, keeps)) if keeps else ""
        return replace(point, place=", ".join(destinations), keep=keep)
    if point.is_removal:
        point = replace(point, volumes=tuple(_with_kept(view, point.stack, entry) for entry in point.volumes))
    local = [entry for entry in point.volumes if not entry.snapshot]
    holders = list(filter(None, (view.by_name(Volume, entry.kept or entry.name) for entry in local)))
    places = sorted({view.hostname(volume.node_id) for volume in holders if volume.node_id})
    if len(local) < len(point.volumes):
        places.append("the backup destination")
    expires_at = min(
        filter(None, (point.expires_at, *(volume.expires_at for volume in holders))), default=0.0
    )
    return replace(point, place=", ".join(places) or "the managers", expires_at=expires_at)


def _with_kept(view: View, stack: str, entry: SavedVolume) -> SavedVolume:
    """Add the data of a volume that was removed with its stack or after it."""
    own = (v for v in view.stack(stack).members(Volume) if v.spec.labels.get(KEPT_OF) == entry.name)
    removed = (v for v in own if cause_of(v) == "removed" and v.kept_at >= entry.at)
    kept = min(removed, key=lambda v: (v.kept_at, v.node_id != entry.node_id), default=None)
    return replace(entry, kept=kept.spec.name) if kept else entry
