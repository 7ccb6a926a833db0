"""Decides which backups a `keep` setting retains. Does no I/O.

The periods are those of `restic forget`. restic cannot decide this itself, because it counts every snapshot, also
those that `--keep-tag` or `--keep-within` protect."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.specs import KEEP

Keep = Mapping[str, str]
"""A count for each period, as in `BackupSpec.keep`. An empty one keeps all backups."""

GRACE_PERIOD = 48 * 3600.0
"""Seconds for which a requested backup, and the last backup of replaced data, are kept whatever `keep` says."""
STATE_KEEP: Keep = {"last": "10", "hourly": "24", "daily": "30"}
"""The default for backups of the cluster's state."""
REQUESTED_TAG = "pyswarm:requested"
"""The restic tag of a backup that a user has requested."""
GENERATION_TAG = "pyswarm:generation="
"""Prefix of the tag that holds the id of the data's generation."""
LOG_TAG = "pyswarm:log="
"""Prefix of the tag that holds a base copy's `LogMark`."""
_PERIOD_FORMATS = {
    "last": "%F %T.%f",
    "hourly": "%F %H",
    "daily": "%F",
    "weekly": "%G %V",
    "monthly": "%Y %m",
    "yearly": "%Y",
}
"""Two times are in the same period if they look the same in its format."""


@dataclass(frozen=True, slots=True)
class LogMark:
    """Says that a backup was made while a history of PostgreSQL's log was being saved, so that it is a base copy."""

    history: str
    position: int
    """The backup needs no log from before this position."""

    def __str__(self) -> str:
        return f"{self.history}:{self.position}"

    @classmethod
    def parse(cls, text: str) -> LogMark | None:
        history, _, position = text.partition(":")
        return cls(history, int(position)) if position.isdecimal() else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    id: str
    time: float
    requested: bool = False
    generation: str | None = None
    log_mark: LogMark | None = None

    @classmethod
    def parse(cls, entry: Mapping[str, Any]) -> Snapshot:  # Any: restic's JSON
        tags: Sequence[str] = entry["tags"]
        generations = (tag.removeprefix(GENERATION_TAG) for tag in tags if tag.startswith(GENERATION_TAG))
        marks = (tag.removeprefix(LOG_TAG) for tag in tags if tag.startswith(LOG_TAG))
        return cls(
            id=entry["id"],
            time=parse_rfc3339(entry["time"]),
            requested=REQUESTED_TAG in tags,
            generation=next(generations, None),
            log_mark=LogMark.parse(next(marks, "")),
        )


def select_kept_times(snapshots: Iterable[Snapshot], keep: Keep, now: float) -> set[float]:
    """Return the times of the snapshots to keep, among those of one series."""
    ordered = sorted(snapshots, key=lambda snapshot: snapshot.time)
    times = {snapshot.time for snapshot in ordered}
    if not keep:
        return times
    requested = {snapshot.time for snapshot in ordered if snapshot.requested}
    recently_requested = {time for time in requested if now < time + GRACE_PERIOD}
    # The grace period starts with the new data's first backup: the old data's last one may be days old by then.
    recently_replaced = {
        snapshot.time
        for snapshot, successor in pairwise(ordered)
        if snapshot.generation != successor.generation and now < successor.time + GRACE_PERIOD
    }
    # Scheduled backups are counted among themselves, so that no requested one ever takes their place.
    scheduled = _apply_counts(sorted(times - requested), keep)
    requested_earlier = requested & _apply_counts(sorted(times - recently_requested), keep)
    return scheduled | requested_earlier | recently_requested | recently_replaced


def select_log_bases(snapshots: Iterable[Snapshot], retention: float, now: float) -> set[float]:
    """Return the times of the base copies with which the log reaches back for `retention` seconds.

    Each history keeps its first one of each day, so that no replay is long, and old log can be deleted."""
    bases = sorted((s.time, s.log_mark.history) for s in snapshots if s.log_mark and retention)
    cutoff = now - retention
    first_of_day = {(history, time // 86_400): time for time, history in reversed(bases) if time > cutoff}
    return {*first_of_day.values(), *[time for time, _ in bases if time <= cutoff][-1:]}


def _apply_counts(times: Sequence[float], keep: Keep) -> set[float]:
    """Return the last time in each of the newest periods that have one. `times` are oldest first."""
    kept: set[float] = set()
    for period, count in keep.items():
        pattern = _PERIOD_FORMATS[period]
        last_by_period = {datetime.fromtimestamp(time, UTC).strftime(pattern): time for time in times}
        kept.update(list(last_by_period.values())[-int(count) :])
        # Like newer versions of restic, spend a spare count on the oldest.
        if len(last_by_period) < int(count):
            kept.update(times[:1])
    return kept


def is_shortened(before: Keep, after: Keep) -> bool:
    """Return whether `after` has a lower count for any period."""
    if not before or not after:
        return bool(after)
    return any(int(after.get(period, 0)) < int(count) for period, count in before.items())


def combine_keeps(first: Keep, second: Keep) -> Keep:
    """Return the setting that keeps every backup that either of these keeps."""
    if not first or not second:
        return {}
    return {
        period: max(first.get(period, "0"), second.get(period, "0"), key=int)
        for period in {**first, **second}
    }


def describe_keep(keep: Keep) -> str:
    """Return the setting as `backup --keep` takes it."""
    return ",".join(f"{period}={keep[period]}" for period in KEEP if period in keep) or "all"
