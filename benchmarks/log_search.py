"""Compare a regex search in the web UI's Logs page with `pyswarm logs --grep`.

    python benchmarks/log_search.py [--lines 70000] [--rounds 11] [--seed 1]

The manager and the node's log reader share one process, and read a real file with a day's lines. The CLI, `pyswarm ui`
and Chromium are the real programs. The page is timed from the last keystroke until it shows every match.
"""

import argparse
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from playwright.sync_api import Page

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.e2e.browser import open_web_ui, visit
from tests.integration.log_nodes import log_nodes

PATTERN = r"order \d+ (failed|refused)"
MATCHES = 4
DAY = 86_400 * 10**9
SHOWN = """(count) => new Promise((resolve) => {
  const marks = document.getElementsByTagName("mark");
  const check = () => marks.length === count ? resolve() : requestAnimationFrame(check);
  check();
})"""
"""Playwright's own waiting polls at growing intervals."""


def log(count: int, seed: int) -> Iterator[tuple[int, str]]:
    """Yield the times and texts of a log whose first line is one of the matches."""
    rng, start = random.Random(seed), time.time_ns() - DAY
    matches = {0, *rng.sample(range(1, count), MATCHES - 1)}
    for number in range(count):
        outcome = "failed" if number in matches else "shipped"
        text = f"INFO order {rng.randrange(10**6)} {outcome} for customer {rng.getrandbits(64):x}"
        yield start + number * (DAY // count), text


def time_command(environment: Mapping[str, str]) -> float:
    command = [sys.executable, "-m", "cli.main", "logs", "--grep", PATTERN, "web"]
    start = time.perf_counter()
    printed = subprocess.run(
        command, env={**os.environ, **environment}, capture_output=True, check=True
    ).stdout
    assert len(printed.splitlines()) == MATCHES, printed
    return time.perf_counter() - start


def time_page(page: Page) -> float:
    visit(page, "/logs?of=web")
    page.get_by_text("Live", exact=True).wait_for()
    page.get_by_label("Search the logs").fill(f"/{PATTERN}/")
    start = time.perf_counter()
    page.evaluate(SHOWN, MATCHES)
    return time.perf_counter() - start


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--lines", type=int, default=70_000)
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, log_nodes(Path(name), "web") as nodes:
        nodes.write("web", log(options.lines, options.seed))
        environment = {"PYSWARM_RUN_DIR": name}
        with open_web_ui(environment, Path(name)) as page:
            times = [(time_command(environment), time_page(page)) for _ in range(options.rounds)]
    command, in_page = (statistics.median(column) for column in zip(*times, strict=True))
    print(
        f"{MATCHES} matches in {options.lines:,} lines: logs --grep {command:.2f} s, the page {in_page:.2f} s"
    )
    print(f"ratio: {in_page / command:.2f}")


if __name__ == "__main__":
    main()
