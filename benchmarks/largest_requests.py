"""Measures how long an operator's largest requests stall the leader. Exits with 1 if one exceeds a second.

A stall is one iteration of the event loop, or one round of the control loop, during which reads and writes wait. Both
are measured in CPU time, so that other processes matter little. The store is in memory.

    make bench-requests ARGS="domains ports"
"""

import argparse
import asyncio
import gc
import time

from manager.leader.gc_tuning import GcTuner
from tests.large_requests import STACKS, life_of, operating

LIMIT = 1.0


class Stalls:
    """Records the longest stall."""

    def __init__(self) -> None:
        self.longest = 0.0
        self._round_started = time.thread_time()

    def tick(self, previous: float) -> None:
        now = time.thread_time()
        self.longest = max(self.longest, now - previous)
        asyncio.get_running_loop().call_later(0.001, self.tick, now)

    def publish(self, revision: int) -> None:
        """The control loop publishes 0 before a round, and the revision after it."""
        if revision:
            self.longest = max(self.longest, time.thread_time() - self._round_started)
        self._round_started = time.thread_time()


async def measure(kind: str, size: int) -> dict[str, float]:
    """Return the longest stall of each step."""
    calls, stalls, tuner = life_of(STACKS[kind][1](size)), Stalls(), GcTuner()
    longest: dict[str, float] = {}
    async with operating(stalls.publish) as operator:
        gc.unfreeze()
        tuner.start()
        operator.leader.controller.observe(tuner.observe)
        stalls.tick(time.thread_time())
        for step, call in calls.items():
            stalls.longest = 0.0
            await operator.send(*call)
            await asyncio.sleep(0.005)  # for the last tick
            longest[step] = stalls.longest
    return longest


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=", ".join(STACKS))
    worst = 0.0
    print(f"{'kind':26}{'size':>8}{'tenth':>8}{'full':>8}{'ratio':>7}  seconds of each step at full size")
    for kind in parser.parse_args().kinds or STACKS:
        size = STACKS[kind][0]
        tenth = max(asyncio.run(measure(kind, size // 10)).values())
        steps = asyncio.run(measure(kind, size))
        full = max(steps.values())
        details = ", ".join(f"{step} {seconds:.2f}" for step, seconds in steps.items())
        print(f"{kind:26}{size:8,}{tenth:8.2f}{full:8.2f}{full / tenth:7.1f}  {details}", flush=True)
        worst = max(worst, full)
    return int(worst > LIMIT)


if __name__ == "__main__":
    raise SystemExit(main())
