"""Time the everyday features of the CLI, the Docker socket, the Python API and the web UI, each beside a baseline.

`make bench NAME=everyday`, as root. One lab of three nodes grows from size to size. The result is a Markdown table on
standard output, and the exit code is 1 if a row has failed. docs/reference/benchmarks.md gives the method.
"""

import argparse
import os
import re
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack

from benchmarks.everyday_cluster import GROWTH, Site
from benchmarks.everyday_inputs import Size
from benchmarks.everyday_rows import ROWS
from benchmarks.everyday_timing import Result, Row, measure, table

BEGAN = time.monotonic()


def progress(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", file=sys.stderr, flush=True)


def measure_all(site: Site, rows: Sequence[Row], rounds: int) -> dict[Row, Result]:
    """Return the results of the rows that did not fail."""
    results: dict[Row, Result] = {}
    for row in rows:
        try:
            results[row] = seconds, ratio = measure(site, row, rounds)
        except Exception as error:
            progress(f"{row.call.title} FAILED: {error!r}")
        else:
            progress(f"{row.call.title}: {seconds.wall:.3f} s, ratio {ratio.wall:.2f} (CPU {ratio.cpu:.2f})")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sizes", nargs="+", type=float, default=[1, 10], help="multiples of the usual size")
    parser.add_argument(
        "--only", type=re.compile, default="", metavar="PATTERN", help="a regex for the rows' titles"
    )
    parser.add_argument("--rounds", type=int, default=3, help="the most rounds of a row")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    rows = [row for row in ROWS if options.only.search(row.call.title)]
    if not rows:
        parser.error(f"--only matches none of: {', '.join(row.call.title for row in ROWS)}")
    if not all(0.1 <= factor <= 10 for factor in options.sizes):
        parser.error("sizes must be from 0.1 to 10")  # beyond that, logs are rotated away and events expire

    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed pyswarm has bytecode
    results: dict[float, dict[Row, Result]] = {}
    with ExitStack() as cleanup:
        cleanup.callback(lambda: results and print(table(rows, results)))
        site = Site(cleanup, options.seed, with_peer=any(row.baseline.on_peer for row in rows))
        for factor in sorted(set(options.sizes)):
            for step in GROWTH:
                progress(f"size {factor:g}: {step.__name__}")
                step(site, Size(factor))
            results[factor] = measure_all(site, rows, options.rounds)
    progress(f"done, with a load average of {os.getloadavg()[1]:.1f} on {os.cpu_count()} cores")
    sys.exit(any(len(found) < len(rows) for found in results.values()))


if __name__ == "__main__":
    main()
