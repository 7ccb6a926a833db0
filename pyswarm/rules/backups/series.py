"""Names backup series, and decides which series holds the latest backup. Does no I/O.

A series has one writer: one volume of one cluster, or one cluster's state. Restored data starts a new series, whose id
records where the data came from:

    A        an original
    A/x      a copy that was restored from A, such as a staging volume or a rehearsal
    A+x      the same writer, after a user has declared that it takes over from A

The id is an ordinary restic tag."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from pyswarm.plumbing.grouping import group_by

Times = Mapping[str, Sequence[float]]
"""The Unix times of each series' backups."""


def copy_of(series: str, writer: str) -> str:
    """Return the series for data that was restored from `series`. `writer` is a new random id."""
    return f"{series}/{writer[:10]}"


def is_copy(series: str) -> bool:
    return "/" in series


def taken_over(series: str) -> str:
    """Return the id under which a copy succeeds the series that it was restored from."""
    return "+".join(series.rsplit("/", 1))


def own_ids(series: str) -> Sequence[str]:
    """Return the ids under which the writer of `series` has written: after and before its takeover."""
    return sorted({series, re.sub(r"\+(\w+)$", r"/\1", series)})


def same_writer(series: str, other: str) -> bool:
    return _path(series) == _path(other)


def descends_from(series: str, ancestor: str) -> bool:
    return _path(series).startswith(_path(ancestor) + "/")


def latest_series(times: Times, own: str = "") -> Sequence[str]:
    """Return the series that holds the latest backup for the writer of `own`, or for a reader without a series.

    That is the writer's own series or, until it has a backup, the series that it was restored from, or that one's
    successor. Otherwise it is the original. Several series are returned if only the user can tell which is wanted."""
    if own:
        if mine := [series for series in times if same_writer(series, own)]:
            return [_successor(mine, times)]
        for separator in reversed(list(re.finditer("[/+]", own))):
            if line := [series for series in times if _continues(series, own[: separator.start()])]:
                return [_successor(line, times)]
    lines = group_by(times, lambda series: re.sub(r"(\+\w+)+$", "", series))
    heads = _without_untagged({line: _successor(members, times) for line, members in lines.items()})
    # A copy whose original has made a backup meanwhile is no recovery of it.
    return [
        head
        for line, head in heads.items()
        if not any(
            descends_from(line, other) and max(times[heads[other]]) > min(times[head]) for other in heads
        )
    ]


def series_at(times: Times, current: str, at: int) -> Sequence[str]:
    """Return the ids of the series that held the data of `current` in the second `at`: its own if it had a backup by
    then, or else those of the nearest series that it was restored from. Copies and unrelated series never count."""
    earlier = [series for series in times if min(times[series]) < at + 1]
    line = [series for series in earlier if same_writer(current, series) or descends_from(current, series)]
    nearest = max(line, key=len, default="")
    return [series for series in line if same_writer(series, nearest)]


def times_by_series(backups: Iterable[tuple[str, float]]) -> Times:
    times: dict[str, list[float]] = {}
    for series, time in backups:
        times.setdefault(series, []).append(time)
    return times


def _without_untagged(heads: Mapping[str, str]) -> Mapping[str, str]:
    """Leave out the snapshots from before 0.3.0, which have no series, if an original series has followed them."""
    if heads.get("") == "" and any(line and not is_copy(line) for line in heads):
        return {line: head for line, head in heads.items() if line}
    return heads


def _path(series: str) -> str:
    return series.replace("+", "/")


def _continues(series: str, origin: str) -> bool:
    """Return whether `series` is `origin`, or has taken over from it."""
    return same_writer(series, origin) or (
        descends_from(series, origin) and not is_copy(series[len(origin) :])
    )


def _successor(line: Collection[str], times: Times) -> str:
    """Return the current series of a line of takeovers. A replaced writer that comes back does not count."""
    current = [series for series in line if not any(descends_from(other, series) for other in line)]
    return max(current, key=lambda series: max(times[series]))
