"""`--seeds N` runs N simulations; `--seed S` replays one and prints its log."""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Callable

from tests.sim.history import STEPS_PER_HISTORY, Outcome, Play, play
from tests.sim.pool import Pool

PROGRESS_INTERVAL = 500
"""The number of histories between two progress reports in a long run."""


Explain = Callable[[Outcome, int], str]
"""Describes the failure of a history with this many steps."""
Summarize = Callable[[Counter[str]], str]


def count_situations(exercised: Counter[str]) -> str:
    return "\n".join(f"{count:6}  {situation}" for situation, count in sorted(exercised.items()))


def main(
    program: str = "tests.sim",
    play: Play = play,
    steps: int = STEPS_PER_HISTORY,
    explain: Explain = lambda failure, _: failure.failure_report(),
    summarize: Summarize = count_situations,
) -> int:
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
        print(explain(outcome, options.steps) if outcome.error else "\n".join(outcome.log))
        print(f"{outcome.commits} commits in {outcome.seconds:.0f} virtual seconds")
        return 1 if outcome.error else 0
    return _run_many(options, play, explain, summarize)


def _run_many(options: argparse.Namespace, play: Play, explain: Explain, summarize: Summarize) -> int:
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
                explain(outcome, options.steps)
                if not options.keep_going
                else f"seed {outcome.seed}: {outcome.error}"
            )
            if not options.keep_going:
                return 1
    if exercised:
        print(summarize(exercised))
    seconds = time.perf_counter() - started
    print(f"{options.seeds} histories, {commits} commits, {failed} failed, {seconds:.1f} s")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
