"""`python -m tests.sim.stacks` takes the same options as `python -m tests.sim`, and shrinks a failing history.

The seeds from `FIRST_DATA_SEED` on give the histories that are biased to data, those from `FIRST_GUARD_SEED` on the
histories for guards, those from `FIRST_RISK_SEED` on the histories for refusals, and those from `FIRST_RECOVERY_SEED`
on the histories that restore the whole stack."""

import sys
from collections import Counter

from tests.sim.__main__ import count_situations, main
from tests.sim.history import Outcome
from tests.sim.stacks.coverage import pair_table
from tests.sim.stacks.history import EVENTS, STEPS_PER_HISTORY, History, play


def _explain(failure: Outcome, steps: int) -> str:
    print(f"seed {failure.seed}: {failure.error}\nshrinking", file=sys.stderr, flush=True)
    smallest = History.generate(failure.seed, steps).shrink()
    return f"{smallest.play().failure_report()}\n{smallest}"


def _summarize(exercised: Counter[str]) -> str:
    situations = Counter({name: count for name, count in exercised.items() if not name.startswith("pair: ")})
    return f"{count_situations(situations)}\n{pair_table(exercised, [action.__name__ for action in EVENTS])}"


if __name__ == "__main__":
    sys.exit(main("tests.sim.stacks", play, STEPS_PER_HISTORY, _explain, _summarize))
