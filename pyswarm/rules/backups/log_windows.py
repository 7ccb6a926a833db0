"""Decides what the stored log of a PostgreSQL reaches, and which of it has expired. Does no I/O.

A *history* is the log of one server's data on one node, without a gap. It is stored in *windows*: restic snapshots with
up to an hour of it. Each upload replaces the newest window's snapshot with a longer one."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pyswarm.api import LogBase, LogRange
from pyswarm.api.node_commands import Backup, StoredLog, Stretch
from pyswarm.objects import LogState
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.backups.retention import LogMark
from pyswarm.rules.backups.series import descends_from, is_copy, same_writer


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSource:
    """What must stay the same for a log to continue."""

    system: int
    """PostgreSQL's system identifier."""
    timeline: int
    segment_size: int

    def segment_start(self, position: int) -> int:
        return position - position % self.segment_size

    def segment_name(self, position: int) -> str:
        """Return the name of the file with the byte at this position."""
        return f"{self.timeline:08X}{position >> 32:08X}{position % (1 << 32) // self.segment_size:08X}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Window:
    history: str
    series: str
    generation: str
    directory: str
    """The data directory in the volume."""
    source: LogSource
    start: int
    """The start of a segment, so that a replay can begin with any window."""
    end: int
    at: float
    """The log up to `end` has all commits until this Unix time."""
    tail: str
    """A digest of the last bytes, which shows whether a server's log still continues them."""
    snapshot: str = ""


def format_position(position: int) -> str:
    """Return a position as PostgreSQL writes it."""
    return f"{position >> 32:X}/{position % (1 << 32):X}"


def current_windows(windows: Iterable[Window]) -> list[Window]:
    """Return the windows that no other one contains, ordered by history and position."""
    ordered = sorted(windows, key=lambda window: (window.history, window.start, window.end, window.at))
    return list({(window.history, window.start): window for window in ordered}.values())


def find_stretches(windows: Iterable[Window]) -> list[list[Window]]:
    """Split the windows wherever log is missing between them."""
    stretches: list[list[Window]] = []
    for window in current_windows(windows):
        last = stretches[-1][-1] if stretches else None
        if last is not None and last.history == window.history and window.start <= last.end:
            stretches[-1].append(window)
        else:
            stretches.append([window])
    return stretches


def describe_stretch(windows: Sequence[Window]) -> Stretch:
    first, last = windows[0], windows[-1]
    return Stretch(
        history=first.history, generation=first.generation, start=first.start, end=last.end, at=last.at
    )


def _begins_in(mark: LogMark | None, stretch: Stretch) -> bool:
    if mark is None or mark.history != stretch["history"]:
        return False
    return stretch["start"] <= mark.position <= stretch["end"]


def find_ranges(volume: str, log: StoredLog, known: LogState) -> Iterator[LogRange]:
    """Yield the times that can be reached. `known` extends the range of a database that has since written nothing."""
    for stretch in log["stretches"]:
        end = stretch["at"]
        if known.history == stretch["history"] and stretch["start"] <= known.position <= stretch["end"]:
            end = max(end, known.at)
        bases = tuple(
            LogBase(snapshot=base["id"], at=base["time"])
            for base in log["bases"]
            if _begins_in(LogMark.parse(base.get("log_mark", "")), stretch) and base["time"] <= end
        )
        if bases:
            yield LogRange(
                volume=volume, start=bases[0].at, end=end, generation=stretch["generation"], bases=bases
            )


def select_for_replay(windows: Iterable[Window], mark: LogMark, until: float | None) -> list[Window]:
    """Return the windows that lead from a base copy to a time, or to the log's end. Empty if there is a gap."""
    own = [window for window in windows if window.history == mark.history]
    for stretch in find_stretches(own):
        if _begins_in(mark, describe_stretch(stretch)):
            needed = [window for window in stretch if window.end >= mark.position]
            for index, window in enumerate(needed):
                if until is not None and window.at >= until:
                    return needed[: index + 1]
            has_later_log = any(window.start > needed[-1].end for window in own)
            return [] if has_later_log else needed
    return []


def select_expired(
    windows: Sequence[Window], bases: Iterable[Backup], live: Window, cutoff: float
) -> list[Window]:
    """Return the windows that no time after `cutoff` needs. `live` is the one that was just written."""
    marks = [LogMark.parse(base.get("log_mark", "")) for base in bases if base["time"] <= cutoff]
    expired: list[Window] = []
    for history, members in group_by(windows, lambda window: window.history).items():
        if not _may_delete(live.series, members[0].series):
            continue
        current = current_windows(members)
        # Without a base copy from before the cutoff, the oldest one may need all of the history.
        needed_from = max((mark.position for mark in marks if mark and mark.history == history), default=0)
        is_recent = history == live.history or current[-1].at > cutoff
        kept = {window.snapshot for window in current if is_recent and window.end >= needed_from}
        expired += (window for window in members if window.snapshot not in kept)
    return expired


def _may_delete(own: str, series: str) -> bool:
    """A rehearsal or a staging copy shares the repository with its original."""
    return same_writer(own, series) or (descends_from(own, series) and not is_copy(own))


def is_in_line(own: str, series: str) -> bool:
    """Return whether a series' log counts for the volume that writes `own`. That of somebody's copy does not."""
    return not is_copy(series) or same_writer(own, series) or descends_from(own, series)
