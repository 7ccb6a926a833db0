"""Runs `make test-all` in parts of at most 30 minutes, and continues where the last run for this commit stopped.

A part is one run of a make target, in which this module is a pytest plugin. It leaves out the tests that earlier parts
have finished, and postpones a test whose timeout would end after the part. Each part writes a journal with one line for
each test: its outcome and its id."""

from __future__ import annotations

import argparse
import hashlib
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest

SUITES = ("test", "test-crun", "test-long", "test-extended", "test-migrate")
PART = 29 * 60
"""The seconds within which a part's tests end. That leaves a minute to remove their clusters."""
POSTPONED = "postponed to the next part"


def outcomes(journals: Iterable[Path]) -> dict[str, str]:
    """Return the latest outcome of each test."""
    lines = (line for journal in sorted(journals) for line in journal.read_text().splitlines())
    return {test: outcome for outcome, _, test in (line.partition(" ") for line in lines)}


class Part:
    """Chooses the tests of one pytest run, and writes their outcomes to the journal."""

    def __init__(self, journal: Path, ends_at: float, *, writes: bool) -> None:
        self._journal, self._ends_at, self._writes = journal, ends_at, writes
        earlier = outcomes(set(journal.parent.glob("*.journal")) - {journal})
        self._finished = {test for test, outcome in earlier.items() if outcome in ("passed", "skipped")}
        self._running: dict[str, str] = {}

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        items[:] = [item for item in items if item.nodeid not in self._finished]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        marker = item.get_closest_marker("timeout")
        timeout = marker.args[0] if marker else float(item.config.getini("timeout"))
        if time.time() + timeout > self._ends_at:
            pytest.skip(POSTPONED)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            postponed = report.skipped and POSTPONED in str(report.longrepr)
            self._running[report.nodeid] = "postponed" if postponed else report.outcome
        if report.when == "teardown" and self._writes:  # a test can still fail in its teardown
            with self._journal.open("a") as journal:
                print(self._running.pop(report.nodeid, "passed"), report.nodeid, file=journal)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._finished:
            session.exitstatus = pytest.ExitCode.OK


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part-journal", type=Path, help="set by `make test-all`: this part's journal")
    parser.addoption("--part-ends-at", type=float, help="set by `make test-all`: a Unix time")


def pytest_configure(config: pytest.Config) -> None:
    if journal := config.getoption("part_journal"):
        is_worker = hasattr(config, "workerinput")
        part = Part(config.rootpath / journal, config.getoption("part_ends_at"), writes=not is_worker)
        config.pluginmanager.register(part)


def checkout_id(root: Path) -> str:
    """Return the commit's id, followed by a digest of the uncommitted changes if there are any."""

    def git(*arguments: str) -> bytes:
        return subprocess.check_output(["git", *arguments], cwd=root)

    changes = git("diff", "--binary", "HEAD")
    for name in git("ls-files", "-z", "--others", "--exclude-standard").decode().split("\0"):
        if (root / name).is_file():
            changes += name.encode() + (root / name).read_bytes()
    commit = git("rev-parse", "--short=12", "HEAD").decode().strip()
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


def _counted(tests: dict[str, str]) -> str:
    return ", ".join(f"{count} {outcome}" for outcome, count in sorted(Counter(tests.values()).items()))


def run_part(root: Path, directory: Path) -> bool:
    """Run the next part of the suite whose journals are in `directory`, and return whether it passed."""
    suite, number = directory.name, len(list(directory.glob("*.journal"))) + 1
    journal, started_at = directory / f"{number:03}.journal", time.time()
    directory.mkdir(parents=True, exist_ok=True)
    journal.touch()
    options = f"--part-journal={journal.relative_to(root)} --part-ends-at={started_at + PART:.0f}"
    failed = subprocess.run(["make", "--no-print-directory", suite, f"ARGS={options}"], cwd=root).returncode
    tests = outcomes([journal])
    print(
        f"{suite}, part {number}: {_counted(tests) or 'no tests'} in {(time.time() - started_at) / 60:.0f} min"
    )
    if set(tests.values()) == {"postponed"}:
        print(f"these tests' timeouts do not fit into a part: {', '.join(tests)}")
        return False
    if not failed and "postponed" not in tests.values():
        (directory / "passed").touch()
    return not failed


def run(root: Path, suites: Sequence[str] = SUITES, parts: int = sys.maxsize) -> int:
    """Run at most `parts` of the remaining parts, and report each suite. Returns 0 only if all suites have passed."""
    checkout = checkout_id(root)
    directories = [root / "build/test-all" / checkout / suite for suite in suites]

    def remaining() -> list[Path]:
        return [directory for directory in directories if not (directory / "passed").exists()]

    for _ in range(parts):
        if not remaining() or not run_part(root, remaining()[0]):
            break
    print(f"\ntest-all for {checkout}:")
    for directory in directories:
        journals = list(directory.glob("*.journal"))
        state = "unfinished" if directory in remaining() else "passed"
        print(f"  {directory.name:<14} {state:<11} {_counted(outcomes(journals))}")
        for test in sorted(
            {t for j in journals for t, outcome in outcomes([j]).items() if outcome == "failed"}
        ):
            print(f"    has failed: {test}")
    if remaining():
        print("`make test-all` continues from here.")
    return 1 if remaining() else 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.parts", description=__doc__.partition("\n")[0])
    parser.add_argument("--parts", type=int, default=sys.maxsize, help="stop after this many parts")
    sys.exit(run(Path(__file__).parents[1], parts=parser.parse_args().parts))
