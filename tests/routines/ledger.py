"""Compares the shop's files and jobs after a restore with what the restore's plan has named. Does no I/O.

A plan prints whole seconds, so each of its times may be up to a second early."""

import itertools
import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

_TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d (?:UTC|[+-]\d\d:\d\d)"
_QUEUE_GOES_BACK = re.compile(rf"^  shop_redis\S* +loses the writes after ({_TIME})", re.MULTILINE)
_FILES_ARE_GONE = re.compile(
    rf"no backup has the files that were added (?:between ({_TIME}) and|before) ({_TIME})"
)
_FILES_WERE_DELETED = re.compile(rf"lacks the files that were deleted between ({_TIME}) and ({_TIME})")
_COPIES_FILES_LATER = "rows may lack those that are deleted in between"


@dataclass(frozen=True)
class Span:
    start: float
    end: float

    def overlaps(self, other: Span) -> bool:
        return self.start <= other.end and other.start <= self.end


@dataclass(frozen=True)
class Rewind:
    """A command that said that it takes the queue back to the time `to`."""

    to: float
    command: Span


@dataclass
class Ledger:
    """What the shop has told its visitors, and what the plans have told the team."""

    uploads: dict[str, Span] = field(default_factory=dict)
    """When each order's file was uploaded."""
    deletions: dict[str, Span] = field(default_factory=dict)
    """When a visitor deleted each order with its file."""
    jobs: dict[str, float] = field(default_factory=dict)
    """When the shop acknowledged each job."""
    rewinds: list[Rewind] = field(default_factory=list)
    gaps: list[Span] = field(default_factory=list)
    """The times whose deleted files no backup has."""
    early_deletions: list[Span] = field(default_factory=list)
    """The times whose deletions a copy of the files has, but not the copy of the rows."""
    lost_uploads: list[Span] = field(default_factory=list)
    """The times whose files are all gone with their volume."""

    def note_plan(self, output: str, command: Span) -> None:
        if (to := queue_time(output)) is not None:
            self.rewinds.append(Rewind(to, command))
        self.gaps += gaps_in(output)
        self.early_deletions += (Span(*map(_parse, times)) for times in _FILES_WERE_DELETED.findall(output))
        if _COPIES_FILES_LATER in output:
            self.early_deletions.append(command)

    def unnamed_missing_files(self, orders: Collection[str]) -> list[str]:
        """Return those of these orders without a file, of which no plan has warned."""
        return sorted(order for order in orders if not self._may_lack_file(order))

    def _may_lack_file(self, order: str) -> bool:
        upload, deletion = self.uploads[order], self.deletions.get(order)
        if any(map(upload.overlaps, self.lost_uploads)):
            return True
        if deletion is None:
            return False
        return any(map(upload.overlaps, self.gaps)) or any(map(deletion.overlaps, self.early_deletions))

    def lost_jobs(self, runs: Mapping[str, Sequence[float]], until: float) -> list[str]:
        """Return the jobs from before `until` that never ran, although no plan has dropped them."""
        missing = (job for job, at in dict(self.jobs).items() if at < until and job not in runs)
        return [job for job in missing if not any(self._drops(self.jobs[job]))]

    def _drops(self, acknowledged: float) -> Iterator[bool]:
        """Follow the queue's data back in time, so that a restore that was undone excuses nothing."""
        time = math.inf
        for rewind in reversed(self.rewinds):
            if rewind.command.end <= time:
                yield rewind.to <= acknowledged <= rewind.command.end
                time = rewind.to

    def repeated_jobs(self, runs: Mapping[str, Sequence[float]]) -> list[str]:
        """Return the jobs that ran again, although no plan has taken the queue back to before their earlier run."""
        return [
            job
            for job, times in runs.items()
            if not all(self._may_repeat(Span(*pair)) for pair in itertools.pairwise(times))
        ]

    def _may_repeat(self, between: Span) -> bool:
        return any(rewind.to <= between.start and rewind.command.overlaps(between) for rewind in self.rewinds)


def queue_time(output: str) -> float | None:
    """Return the time to which a plan takes the queue back, or None if it loses nothing."""
    row = _QUEUE_GOES_BACK.search(output)
    return _parse(row[1]) if row else None


def gaps_in(output: str) -> list[Span]:
    return [
        Span(_parse(start) if start else 0, _parse(end) + 1) for start, end in _FILES_ARE_GONE.findall(output)
    ]


def _parse(text: str) -> float:
    return datetime.fromisoformat(text.replace(" UTC", "Z")).timestamp()
