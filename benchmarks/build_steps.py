"""Time the build of a Dockerfile of 30 short steps, compared with BuildKit and earlier releases.

Run it with `make bench NAME=build_steps`, as root. The steps do almost nothing, so the results show what a builder
spends on each. The last row builds a single step with much output. The clusters are those of `deploy.py`, and the CPU
time includes the command and all their daemons.
"""

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import rounds
from benchmarks.deploy import Cost, Docker, Platform, Pyswarm, cost, largest, median_of, print_round

BASE = 'FROM scratch\nCOPY busybox /bin/\nRUN ["/bin/busybox", "--install", "-s", "/bin"]\n'
PARTS = range(5)
STEPS = """\
ARG VERSION_{part}=1
ENV PART={part}
WORKDIR /app/{part}
COPY source{part} .
RUN cat source{part} > result
LABEL part{part}=done
"""
EDITED = "source2"
"""Step 16 copies this file, so an edit repeats half of the steps."""


def measure(platform: Platform, context: Path, runs: int) -> dict[str, Cost]:
    context.mkdir()
    shutil.copy("/bin/busybox", context)
    (context / "Dockerfile").write_text(BASE)
    platform.build(context, "base")
    (context / "busybox").unlink()
    (context / "Dockerfile").write_text("FROM base\n" + "".join(STEPS.format(part=part) for part in PARTS))

    def build_after_writing(*names: str) -> Cost:
        for name in names:
            (context / name).write_text(os.urandom(8).hex())
        return cost(platform, partial(platform.build, context, "app"))

    def build_loudly() -> Cost:
        (context / "Dockerfile").write_text(f"FROM base\nRUN seq 100000 # {os.urandom(8).hex()}\n")
        return cost(platform, partial(platform.build, context, "loud"))

    return {
        "first build": build_after_writing(*(f"source{part}" for part in PARTS)),
        "after an edit": median_of(runs, partial(build_after_writing, EDITED)),
        "nothing changed": median_of(runs, build_after_writing),
        "a step prints 100,000 lines": median_of(runs, build_loudly),
    }


def print_costs(results: dict[str, list[dict[str, Cost]]]) -> None:
    def select(value: Callable[[Cost], float]) -> rounds.Rounds:
        return {
            title: [{row: value(result) for row, result in rows.items()} for rows in measured]
            for title, measured in results.items()
        }

    rounds.report(select(lambda result: result.seconds), "seconds")
    rounds.report(select(lambda result: result.cpu.total()), "CPU seconds")
    for title, measured in results.items():
        print(f"\nCPU seconds by program in the last round: {title}")
        for row, result in measured[-1].items():
            print(f"{row:36}{largest(result.cpu, '.2f', 5)}")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3, help="the number of rounds, each on fresh clusters")
    parser.add_argument("--runs", type=int, default=3, help="the later rows are medians of this many runs")
    rounds.add_previous_option(parser)
    options = parser.parse_args()
    sides: dict[str, Callable[..., Platform]] = {
        version: partial(Pyswarm, version=version) for version in (rounds.CHECKOUT, *options.previous)
    }
    sides["Docker"] = Docker
    results: dict[str, list[dict[str, Cost]]] = {title: [] for title in sides}
    for number in range(options.rounds):
        for title in rounds.in_turn(sides, number):
            with (
                tempfile.TemporaryDirectory(dir="/var/tmp", prefix="psdeploy-") as name,
                contextlib.ExitStack() as stack,
            ):
                platform = sides[title](Path(name), stack, distant=False)
                results[title].append(measure(platform, Path(name, "context"), options.runs))
                print_round(title, platform, results[title][-1])
    print_costs(results)


if __name__ == "__main__":
    main()
