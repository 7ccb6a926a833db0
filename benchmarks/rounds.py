"""Compares the checkout with baselines in rounds. The sides take turns, so other load affects them all equally."""

import argparse
import atexit
import functools
import shutil
import statistics
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from cli.machine.lab import Lab
from tests.e2e import versions

CHECKOUT = "checkout"
Rounds = Mapping[str, Sequence[Mapping[str, float]]]
"""Each side's measurements by name, for each round. The first side is the one under test."""


def add_previous_option(parser: argparse._ActionsContainer) -> None:
    """Add `--previous`, whose value is a list of versions for `install`."""
    parser.add_argument(
        "--previous",
        action="append_const",
        const=versions.PREVIOUS_RELEASE,
        default=[],
        help="compare with the previous release",
    )


def install(lab: Lab, version: str) -> None:
    """Install a release or the checkout on a lab's machines. Both come from a wheel, so both have compiled bytecode."""
    for machine in lab.machines:
        (machine.directory / "env").symlink_to(_environment(version))


@functools.cache
def _environment(version: str) -> Path:
    directory = Path(tempfile.mkdtemp(prefix="psbench-", dir="/var/tmp"))
    atexit.register(shutil.rmtree, directory)
    if version == CHECKOUT:
        wheel = versions.current_wheel(directory)
    else:
        wheel = versions.previous_wheel(directory)
    versions.create_environment(directory / "env", wheel)
    return directory / "env"


def in_turn(titles: Iterable[str], number: int) -> list[str]:
    """Return the sides' order in a round. It is reversed in every other round, so that no side always comes last."""
    return list(titles)[:: -1 if number % 2 else 1]


def report(results: Rounds, unit: str = "") -> None:
    """Print each side's medians. Each baseline also gets the first side's ratio to it within a round: the median, and
    the quartiles that show its spread."""
    (title, ours), *baselines = results.items()
    print(
        f"\n{unit:36}{title:>10}" + "".join(f"{name:>14}  {'ratio (quartiles)':20}" for name, _ in baselines)
    )
    for row in ours[0]:
        values = [each[row] for each in ours]
        line = f"{row:36}{statistics.median(values):10.2f}"
        for _, rounds in baselines:
            line += _comparison(values, [each[row] for each in rounds]) if row in rounds[0] else " " * 36
        print(line.rstrip(), flush=True)


def _comparison(values: Sequence[float], baseline: Sequence[float]) -> str:
    ratios = sorted(ours / theirs for ours, theirs in zip(values, baseline, strict=True))
    low, high = (ratios[len(ratios) * quarter // 4] for quarter in (1, 3))
    spread = f"{statistics.median(ratios):.2f} ({low:.2f} to {high:.2f})"
    return f"{statistics.median(baseline):14.2f}  {spread:20}"
