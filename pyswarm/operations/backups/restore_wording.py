"""Words restore points and restore plans for the command line and the web UI. A `zone` of None is this machine's."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import tzinfo

from pyswarm.api import (
    CompletedVolume,
    LogRange,
    RestoredVolume,
    RestorePlan,
    RestorePointsResponse,
    StayingCause,
    StayingData,
)
from pyswarm.docker import human
from pyswarm.objects import RestorePoint, Volume
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.backups.omissions import describe_omission
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_titles import bound_path

_ORIGINS = {
    "backup": "a backup",
    "checkpoint": "a checkpoint",
    "replaced": "replaced data",
    "log": "PostgreSQL's log",
}
_STAYING: Mapping[StayingCause, str] = {
    "excluded": "you have left it out",
    "excluded-files": "you have left it out, so restored rows do not get their deleted files back",
    "newest": "none of its files has been deleted since that time",
    "database": "it may hold a database, which old files could damage, so its deleted files do not come back",
    "unchecked": "its node did not say whether it holds a database, so its deleted files do not come back",
    "not-saved": "it has no backup from that time",
    "unchanged": "it was not replaced",
    "unused": "the restored services do not use it",
    "foreign": "it is not the stack's own",
    "bind": "it is a node's directory that has no backups, is shared with another stack, or needs an administrator",
    "lost": "it has no backup, and its services wait for its node, which is down",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanText:
    goal: str
    """The chosen time, and what makes it reachable."""
    deviation: str | None
    """Why that is not the time that was asked for."""
    rows: list[tuple[str, str]]
    """The code, and each volume and image, with what happens to it."""
    pause: str | None


def describe_plan(plan: RestorePlan, asked_at: float, now: float, zone: tzinfo | None = None) -> PlanText:
    """`asked_at` is `PlanRestoreRequest.at`."""
    age = human.ago(plan.at, now).lower()
    deviation = f"That is the latest time up to {format_time(asked_at, zone)} that can be reached."
    pause = f"Stops {', '.join(plan.paused)} for the switch, once the data is ready."
    return PlanText(
        goal=f"{format_time(plan.at, zone)} ({age}), from {describe_origin(plan)}",
        deviation=deviation if int(asked_at) > int(plan.at) else None,
        rows=[
            ("Code", describe_code(plan)),
            *((source.title, describe_source(plan, source, zone)) for source in plan.volumes),
            *((files.title, describe_completed(files, zone)) for files in plan.completed),
            *((data.title, describe_staying(data, zone)) for data in plan.staying),
            *((human.image(image), "comes back from the backup destination") for image in plan.images),
        ],
        pause=pause if plan.paused else None,
    )


def describe_outcome(plan: RestorePlan, zone: tzinfo | None = None) -> str:
    return f"{plan.stack} is restored to {format_time(plan.at, zone)}"


def describe_origin(plan: RestorePlan) -> str:
    """Say what makes the plan's time reachable."""
    if plan.is_removal:
        return "its removal"
    if plan.kind == "replaced" and plan.cause:
        return f"what `{plan.cause}` replaced"
    return _ORIGINS[plan.kind]


def describe_code(plan: RestorePlan) -> str:
    unchanged = "stays as it is, like the data that it needs" if plan.keeps_code else "as it is now"
    changes = "; ".join(plan.changes) or unchanged
    return f"revision {plan.code.revision}: {changes}"


def describe_source(plan: RestorePlan, source: RestoredVolume, zone: tzinfo | None = None) -> str:
    origin = _ORIGINS["log" if source.log_of else source.kind]
    text = f"loses the writes after {format_time(source.at, zone)}, from {origin}"
    if plan.is_removal:
        text = "comes back as it was removed"
    if not (source.kept or source.snapshot):
        text = "is emptied, as it was then"
    if source.has_database and int(source.at) < int(plan.at):
        text += ", since no log reaches later"
    if source.is_too_old:
        text += "; it is older than the database"
    text += describe_gap(source.complete_until, plan.at, zone) + describe_deletions(
        source.rows_at, source.at, zone
    )
    return f"{text}; goes to node {source.new_node}" if source.new_node else text


def describe_completed(files: CompletedVolume, zone: tzinfo | None = None) -> str:
    copies = " and ".join(f"{_ORIGINS[copy.kind]} of {format_time(copy.at, zone)}" for copy in files.copies)
    gap = describe_gap(files.complete_until, files.at, zone)
    gap += "".join(describe_deletions(copy.rows_at, copy.at, zone) for copy in files.copies)
    return f"keeps its files, and gets back the deleted ones from {copies}{gap}"


def describe_deletions(rows_at: float | None, files_at: float, zone: tzinfo | None) -> str:
    """Return a clause for files that were saved after their rows, or "" without `rows_at`."""
    if rows_at is None:
        return ""
    start, end = format_time(rows_at, zone), format_time(math.ceil(files_at), zone)
    return f"; that copy lacks the files that were deleted between {start} and {end}"


def describe_gap(start: float | None, end: float, zone: tzinfo | None) -> str:
    """Return a clause for rows that are newer than their files' copy, or "" without `start`."""
    if start is None:
        return ""
    span = f"between {format_time(start, zone)} and" if start else "before"
    return f"; no backup has the files that were added {span} {format_time(end, zone)} and are gone"


def describe_staying(data: StayingData, zone: tzinfo | None = None) -> str:
    if data.cause == "older":
        time = format_time(data.copy_at, zone)
        return (
            f"stays as it is: it is intact, and its copy of {time} is older; `--only` takes it back to that"
        )
    return f"stays as it is: {_STAYING[data.cause]}"


def name_volumes(volumes: Iterable[Volume]) -> dict[str, str]:
    """Return the names that users see, by the real names."""
    return {volume.spec.name: bound_path(volume) or display_name(volume) for volume in volumes}


def describe_restore_point(point: RestorePoint) -> str:
    """Return what sets a restore point apart from a complete, scheduled backup."""
    # `list_warnings` names what no backup covers.
    gaps = [omission for omission in point.omitted if omission.cause in ("failed", "other-schedule")]
    notes = {
        point.cause: point.cause not in ("", "scheduled"),
        "of a removed stack": bool(point.removed_at) and not point.is_removal,
        "its code is unknown": not point.revision,
        "has a new volume, which may be empty": point.is_provisional,
        f"without {', '.join(map(describe_omission, gaps))}": bool(gaps),
    }
    return "; ".join(note for note, applies in notes.items() if applies)


def describe_kind(point: RestorePoint) -> str:
    return "removed" if point.is_removal else point.kind


def describe_expiry(point: RestorePoint, zone: tzinfo | None = None) -> str:
    if point.expires_at:
        return format_time(point.expires_at, zone)
    return f"by keep {point.keep}" if point.keep else "never"


def select_ranges(listing: RestorePointsResponse) -> list[LogRange]:
    """Leave out the ranges without a whole second. They have only their base copy, which is listed as a restore
    point."""
    return [log for log in listing.ranges if math.ceil(log.start) <= log.end]


def describe_range(log: LogRange, zone: tzinfo | None = None) -> str:
    return f"any second since {format_time(math.ceil(log.start), zone)}"


def list_warnings(listing: RestorePointsResponse) -> list[str]:
    uncovered = ", ".join(map(describe_omission, listing.uncovered))
    return [*listing.warnings, *([f"no backup covers {escaped(uncovered)}"] if uncovered else [])]
