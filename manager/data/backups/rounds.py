"""Decides which backup runs share a round, and when each may start. Does no I/O.

Every start of restic costs half a second, and a check or a listing reads about all volumes. So runs with the same
repositories share a round: each node unlocks and checks them before its first run, and prunes them at the end."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups.runs import BackupRun
from manager.data.backups.steps import Part
from manager.mounts.backup_series import destination_of

ADMISSION_TIME = 300.0
"""Seconds for which a round starts runs. This bounds the age of its checks, and gives other work a turn."""
MAX_RUNS = 8
"""How many runs of a round work at once. Each restic reads the locks of all others."""


@dataclass(eq=False)
class Round:
    id: str
    repositories: frozenset[str]
    admits_until: float | None = None
    """A monotonic time; None until the round has its repositories."""
    has_queue: bool = False
    """Whether a run is waiting only for a busy node."""
    closed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set once no further run will start."""
    runs: dict[asyncio.Task[None], BackupRun] = field(default_factory=dict["asyncio.Task[None]", BackupRun])
    """Those that have not ended."""
    started: set[str] = field(default_factory=set[str])
    """The ids of the volumes that have had their turn."""
    opened: set[tuple[str, str]] = field(default_factory=set[tuple[str, str]])
    """The pairs of a node and a repository that it has checked."""
    opening: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Two processes that create a repository at the same time corrupt it."""
    to_prune: list[Part] = field(default_factory=list[Part])
    record_last: Callable[[Transaction], None] | None = None
    """Stores the last run's outcome together with that of the pruning, so that a waiting client sees both."""

    def is_open(self, now: float) -> bool:
        return self.admits_until is not None and now < self.admits_until and not self.closed.is_set()

    def admits(self, run: BackupRun, now: float) -> bool:
        return self.is_open(now) and self.started.isdisjoint(volume.id for volume in run.volumes)

    def has_room(self, run: BackupRun) -> bool:
        """A node takes part in one run at a time, so that it needs room for only that run's temporary copies."""
        return len(self.runs) < MAX_RUNS and all(run.nodes.isdisjoint(r.nodes) for r in self.runs.values())

    def add(self, run: BackupRun, task: asyncio.Task[None]) -> None:
        self.runs[task] = run
        self.started.update(volume.id for volume in run.volumes)
        task.add_done_callback(self.runs.pop)


def list_repositories(view: View, run: BackupRun) -> frozenset[str]:
    return frozenset(destination_of(view, volume) for volume in run.volumes)


def in_turn(runs: Sequence[BackupRun]) -> list[BackupRun]:
    """Return the runs that users wait for, and then those whose last attempts are oldest."""

    def rank(run: BackupRun) -> tuple[bool, float, str]:
        tried = 0.0 if run.is_requested else min(volume.backups.tried for volume in run.volumes)
        return not run.is_requested, tried, min(volume.spec.name for volume in run.volumes)

    return sorted(runs, key=rank)
