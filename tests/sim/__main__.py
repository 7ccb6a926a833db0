"""`--seeds N` runs N simulations; `--seed S` replays one and prints its log."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter

from tests.sim.history import STEPS_PER_HISTORY, Play, play
from tests.sim.pool import Pool

PROGRESS_INTERVAL = 500
"""The number of histories between two progress reports in a long run."""


def main(program: str = "tests.sim", play: Play = play, steps: int = STEPS_PER_HISTORY) -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {program}", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="how many histories (default 100)")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default 0)")
    parser.add_argument("--seed", type=int, help="replay this seed and print what happened")
    parser.add_argument("--steps", type=int, default=steps, help="steps of each history")
    parser.add_argument("--jobs", type=int, help="processes (default: one for each core)")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    options = parser.parse_args()
    if options.seed is not None:
        outcome = play(options.seed, options.steps)
        print(outcome.failure_report() if outcome.error else "\n".join(outcome.log))
        print(f"{outcome.commits} commits in {outcome.seconds:.0f} virtual seconds")
        return 1 if outcome.error else 0
    return _run_many(options, play)


def _run_many(options: argparse.Namespace, play: Play) -> int:
    seeds = range(options.first, options.first + options.seeds)
    started, commits, failed = time.perf_counter(), 0, 0
    exercised = Counter[str]()
    with Pool(options.jobs) as pool:
        for played, outcome in enumerate(pool.play(seeds, options.steps, play), 1):
            commits += outcome.commits
            exercised.update(outcome.exercised)
            if played % PROGRESS_INTERVAL == 0:
                print(f"{played} of {len(seeds)} played, {failed} failed", file=sys.stderr, flush=True)
            if outcome.error is None:
                continue
            failed += 1
            print(
                outcome.failure_report()
                if not options.keep_going
                else f"seed {outcome.seed}: {outcome.error}"
            )
            if not options.keep_going:
                return 1
    for situation, count in sorted(exercised.items()):
        print(f"{count:6}  {situation}")
    seconds = time.perf_counter() - started
    print(f"{options.seeds} histories, {commits} commits, {failed} failed, {seconds:.1f} s")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
