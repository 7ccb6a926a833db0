"""Keeps Python's garbage collector from scanning the objects of the cluster state.

They are frozen dataclasses without cycles, so reference counting frees them. A full collection would still scan them
all, blocking the manager for about a second at 30,000 tasks. Automatic full collections are therefore disabled.
Instead, after a number of changes, one collection is run, and the objects that survive it are excluded from later
collections (`gc.freeze`). Some of those become garbage later, which `keep_collecting` frees."""

import asyncio
import gc
from collections.abc import Sequence

from manager.core.state import Changed
from pyswarm.plumbing.clock import in_step

CHANGES_PER_COLLECTION = 5_000
"""The number of object changes between two garbage collections."""
THRESHOLDS = (10_000, 20, 1_000_000)
"""The arguments of `gc.set_threshold`: collect the youngest generation often and the oldest never."""
COLLECT_PERIOD = 120.0
GROWTH = 1.1
"""The factor by which the number of frozen objects may grow before all of them are scanned again."""


class GcTuner:
    """Runs the garbage collector after a fixed number of changes to the cluster state. The surviving objects are then
    excluded from later collections (`gc.freeze`)."""

    def __init__(self) -> None:
        self._changes = 0

    def start(self) -> None:
        """Exclude the cluster state from garbage collection (`gc.freeze`) once it is loaded."""
        gc.set_threshold(*THRESHOLDS)
        gc.collect()
        gc.freeze()

    def observe(self, revision: int, changes: Sequence[Changed]) -> None:
        self._changes += len(changes)
        if self._changes >= CHANGES_PER_COLLECTION:
            self._changes = 0
            gc.collect()
            gc.freeze()


async def keep_collecting() -> None:
    """Free cycles periodically, also while the state does not change and after leadership has ended."""
    baseline = 0
    while True:
        await asyncio.sleep(in_step(COLLECT_PERIOD))
        baseline = collect(baseline)


def collect(baseline: int) -> int:
    """Collect garbage, including frozen objects if their number has outgrown `baseline`. Returns the next baseline."""
    gc.collect()
    gc.freeze()
    if (frozen := gc.get_freeze_count()) <= GROWTH * baseline:
        return min(baseline, frozen)
    gc.unfreeze()
    gc.collect()
    gc.freeze()
    return gc.get_freeze_count()
