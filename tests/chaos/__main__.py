"""`python -m tests.chaos --seed N --duration SECONDS`: inject faults into a real cluster and check it; as root.

With CHAOS=1h in the environment (or --for 1h), it runs successive seeds for two minutes each until the time is up.
"""

import argparse
import os
import re
import sys
import time
from pathlib import Path

from tests.chaos.run import Outcome, run

DEFAULT_DURATION = 120.0
"""The seconds of fault injection per seed, unless --duration is given."""


def seconds(text: str) -> float:
    """Parse a duration such as `90`, `90s`, `5m` or `1h`."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?)([smh]?)", text)
    if found is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write it as 90s, 5m or 1h")
    return float(found[1]) * {"": 1, "s": 1, "m": 60, "h": 3600}[found[2]]


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.chaos", description=(__doc__ or "").splitlines()[0]
    )
    parser.add_argument("--seed", type=int, default=1, help="the (first) seed (default 1)")
    parser.add_argument("--duration", type=seconds, help="how long each seed's faults last (default 120s)")
    parser.add_argument(
        "--for", dest="budget", type=seconds, help="continue with further seeds for this long"
    )
    parser.add_argument(
        "--logs", type=Path, default=Path("/tmp/pyswarm-chaos"), help="where logs of failures go"
    )
    options = parser.parse_args()
    budget = options.budget if options.budget is not None else seconds(os.environ.get("CHAOS") or "0")
    end = time.monotonic() + budget
    failed, seed = 0, options.seed
    while True:
        outcome = run(seed, options.duration or DEFAULT_DURATION, logs=options.logs, show=True)
        failed += _print_outcome(outcome)
        seed += 1
        if time.monotonic() >= end:
            return 1 if failed else 0


def _print_outcome(outcome: Outcome) -> int:
    """Print the result of a run. Return 1 if it failed, and otherwise 0."""
    if outcome.error is not None:
        print(f"\nFAILED\n{outcome.report()}\n", flush=True)
        return 1
    print(f"seed {outcome.seed}: passed\n", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
