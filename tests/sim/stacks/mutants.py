"""A bug for each lifecycle rule, with the violation that it must cause.

`python -m tests.sim.stacks.mutants [NAME]` searches for new seeds, after a change has altered the histories."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from dataclasses import dataclass
from unittest.mock import patch

from manager import replica_volumes
from manager.orchestrator import slots, stop_order, tasks, update
from manager.scheduler.scheduler import Scheduler
from pyswarm.status import restarts, startup
from tests.sim.stacks.agent import StackAgent
from tests.sim.stacks.history import play


@dataclass(frozen=True, slots=True)
class Mutant:
    target: object
    attribute: str
    value: object
    violation: str
    """Part of the violated invariant's message."""
    seed: int = 0
    """A history that finds it."""

    def find_seed(self, seeds: Iterable[int]) -> int | None:
        with patch.object(self.target, self.attribute, self.value):
            return next((seed for seed in seeds if self.violation in str(play(seed).error)), None)


def _always(answer):
    return lambda *args, **kwargs: answer


async def _always_written(*args):
    return True


EMPTY = "starts without the data"
MUTANTS = {
    "written volumes are not recorded": Mutant(replica_volumes, "new_records", _always(()), EMPTY),
    "a write during shutdown is not passed on": Mutant(slots, "_pass_on_volumes", _always(None), EMPTY),
    "a single replica leaves its data": Mutant(
        Scheduler, "_may_leave_volumes", _always(True), "gave up its data", seed=4
    ),
    "several replicas wait for a lost node": Mutant(
        Scheduler, "_may_leave_volumes", _always(False), "finds no node", seed=1
    ),
    "unwritten volumes are kept": Mutant(StackAgent, "keep_if_written", _always_written, "nobody wrote to"),
    "each task has its own host name": Mutant(tasks, "_replica_hostname", _always(""), "new host name"),
    "a check ends a start with data": Mutant(
        startup, "has_unlimited_start", _always(False), "its check ended", seed=1
    ),
    "a deadline ends a start with data": Mutant(
        update, "_postpones_rollback", _always(False), "a deadline rolls back", seed=6
    ),
    "unhealthy tasks keep running": Mutant(startup, "outlives_failed_checks", _always(True), "is unhealthy"),
    "a failed step is repeated": Mutant(restarts, "is_given_up", _always(False), "runs again"),
    "a stack stops all at once": Mutant(stop_order, "waits_until", _always(0.0), "is stopped before"),
    "a removal waits for a stuck dependent": Mutant(stop_order, "KILL_MARGIN", 3600.0, "too late", seed=7),
}


def main() -> int:
    survivors = 0
    for name, mutant in MUTANTS.items():
        if all(part in name for part in sys.argv[1:]):
            seed = mutant.find_seed((mutant.seed, *range(100)))
            survivors += seed is None
            print(f"{name:45}  {'SURVIVES' if seed is None else seed}", flush=True)
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main())
