"""`python -m tests.chaos.soak --seed N --for 15m`: half of the time with faults, then half to measure growth."""

import argparse
import time

from pyswarm.docker.time_parsing import duration
from tests.chaos.soak import growth
from tests.chaos.soak.rounds import soak


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--for", dest="seconds", metavar="DURATION", type=duration, default="15m")
    parser.add_argument("--no-faults", action="store_true", help="measure growth for the whole time")
    options = parser.parse_args()
    start = time.monotonic()
    with soak(options.seed) as server:
        for fault in () if options.no_faults else server.shuffled_faults():
            server.play(fault)
            if time.monotonic() > start + options.seconds / 2:
                break
        server.fill_history()
        samples: list[growth.Sample] = []
        while len(samples) < growth.MIN_SAMPLES or time.monotonic() < start + options.seconds:
            samples.append(server.play_calm_round())
        server.check_growth(samples)


if __name__ == "__main__":
    main()
