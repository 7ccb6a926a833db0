"""Lists one volume's restore points, and chooses the one that a restore means. Does no I/O."""

import hashlib
import math
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pyswarm.api.node_commands import Backup
from pyswarm.errors import Conflict
from pyswarm.objects import Volume, VolumeCopy
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.kept_data import DUPLICATES, cause_of, title_of
from pyswarm.rules.volumes.left_data import format_moment
from pyswarm.rules.volumes.volume_owners import display_name

_LAST_STATES = ("removed", "discarded")


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumePoint:
    id: str
    title: str
    """The name by which users know the volume."""
    at: float
    cause: str
    """`backup`, `left` for what a former home node was left with, or a `KeptCause`."""
    source: Backup | Volume | VolumeCopy
    node_id: str | None = None
    series: str | None = None
    is_own: bool = True
    """False if it is of another volume with this name, or from before an empty start."""
    is_latest: bool = False
    """Whether it is the backup that `latest` means."""

    @property
    def lineage(self) -> str:
        """Return what the restore points of one volume, and of its copies, share."""
        return _origin(self.series or self.id)


def _origin(series: str) -> str:
    return re.split("[/+]", series)[0]


def left_id(volume: Volume, node_id: str) -> str:
    """Return the id of the restore point that a former home node was left with."""
    return hashlib.sha256(f"{volume.id} {node_id}".encode()).hexdigest()


def list_points(
    volume: Volume | None,
    kept: Iterable[Volume],
    backups: Iterable[Backup] = (),
    latest: Backup | None = None,
) -> list[VolumePoint]:
    """Return the restore points of a volume, newest first. It is None if nothing but its data is known of it."""
    points = [_describe_kept(data, volume) for data in kept]
    points += _describe_others(volume, backups, latest) if volume else ()
    return sorted(points, key=lambda point: (point.at, point.cause not in DUPLICATES), reverse=True)


def _describe_kept(kept: Volume, volume: Volume | None) -> VolumePoint:
    series = kept.original_series or None
    return VolumePoint(
        id=kept.id,
        title=title_of(kept),
        at=kept.kept_at,
        cause=cause_of(kept),
        source=kept,
        node_id=kept.node_id,
        series=series,
        is_own=volume is not None and _is_own(volume, kept.kept_at, series),
    )


def _describe_others(
    volume: Volume, backups: Iterable[Backup], latest: Backup | None
) -> Iterator[VolumePoint]:
    title = display_name(volume)
    for backup in backups:
        id, at, series = backup["id"], backup["time"], backup["series"]
        is_own, is_latest = _is_own(volume, at, series or None), backup == latest
        yield VolumePoint(
            id=id,
            title=title,
            at=at,
            cause="backup",
            source=backup,
            series=series,
            is_own=is_own,
            is_latest=is_latest,
        )
    for left in (copy for copy in volume.replaced_copies if copy.was_home):
        id, is_own = left_id(volume, left.node_id), _is_own(volume, left.at, None)
        yield VolumePoint(
            id=id, title=title, at=left.at, cause="left", source=left, node_id=left.node_id, is_own=is_own
        )


def _is_own(volume: Volume, at: float, series: str | None) -> bool:
    if series is not None:
        return _origin(series) == _origin(volume.backups.series or volume.id)
    empty_starts = volume.replaced_at if generation_of(volume).origin == "empty" else ()
    return not volume.backups.is_unchosen or at > max(empty_starts, default=volume.meta.created_at)


def find_point(points: Iterable[VolumePoint], id: str) -> VolumePoint | None:
    return next((point for point in points if id in (point.id, point.id[:8])), None)


def choose_point(
    points: Sequence[VolumePoint], wanted: BackupReference, *, is_unchosen: bool
) -> VolumePoint | None:
    """Return the restore point that is `wanted`, or None if only the destination can have it. Raises Conflict rather
    than guess between volumes of one name. `is_unchosen` is as in `VolumeBackups`."""
    if wanted.snapshot != LATEST:
        return find_point(points, wanted.snapshot)
    if wanted.at is None:
        _refuse_to_guess(points, is_unchosen)
    elif named := [p for p in points if math.floor(p.at) == wanted.at and p.cause != "overwritten"]:
        return named[0]
    # Replaced data is a state that the volume has left on purpose, so only its own time or id selects it.
    earlier = [point for point in points if wanted.at is None or point.at <= wanted.at]
    saved = [point for point in earlier if point.is_latest or point.cause in ("checkpoint", *_LAST_STATES)]

    def rank(point: VolumePoint) -> tuple[bool, bool, float]:
        return point.is_own, wanted.at is not None or point.cause != "checkpoint", point.at

    return max(saved, key=rank, default=None)


def _refuse_to_guess(points: Sequence[VolumePoint], is_unchosen: bool) -> None:
    if own := [point for point in points if point.is_own]:
        earlier = [point for point in points if is_unchosen and not point.is_own and point.at < own[-1].at]
        choices = [own[0], *earlier[:1]]
    else:
        saved = (point for point in reversed(points) if point.cause in ("backup", *_LAST_STATES))
        choices = sorted({point.lineage: point for point in saved}.values(), key=lambda point: -point.at)
    if len(choices) > 1:
        name = choices[0].title
        lines = (
            f"\n  --snapshot {point.id[:8]}  {format_moment(point.at)}  {point.cause:9}  "
            + (
                "the last volume, which may have started empty"
                if point is choices[0]
                else "an earlier volume"
            )
            for point in choices[:5]
        )
        raise Conflict(
            t"several volumes have had the name {name}, so choose a restore point:{''.join(lines)}\n"
            t"`pyswarm volume backups {name}` lists all of them"
        )
