"""Runs `make test-all` in parts of at most 30 minutes, and continues where the last run for this commit stopped.

A part is one run of a make target, in which this module is a pytest plugin. It leaves out the tests that earlier parts
have passed, and postpones a test whose timeout would end after the part. Each part writes a journal with one line for
each test: its outcome and its id."""

import argparse
import hashlib
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest

SUITES = ("test", "test-crun", "test-alone", "test-long", "test-extended", "test-migrate")
PART = 29 * 60
"""The seconds within which a part's tests end. That leaves a minute to remove their clusters."""
POSTPONED = "postponed to the next part"


def outcomes(journals: Iterable[Path]) -> dict[str, str]:
    """Return the latest outcome of each test, and of each module that was skipped as a whole."""
    latest: dict[str, str] = {}
    for journal in sorted(journals):
        for line in journal.read_text().splitlines():
            outcome, _, test = line.partition(" ")
            module, _, _ = test.partition("::")
            latest.pop(module, None)
            latest[test] = outcome
    return latest


class Part:
    """Chooses the tests of one pytest run, and writes their outcomes to the journal."""

    def __init__(self, journal: Path, ends_at: float, *, writes: bool) -> None:
        self._journal, self._ends_at, self._writes = journal, ends_at, writes
        earlier = outcomes(set(journal.parent.glob("*.journal")) - {journal})
        self._finished = {test for test, outcome in earlier.items() if outcome in ("passed", "xfailed")}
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
        if report.skipped and hasattr(report, "wasxfail"):
            self._running[report.nodeid] = "xfailed"
        elif not report.passed:
            postponed = report.skipped and POSTPONED in str(report.longrepr)
            self._running[report.nodeid] = "postponed" if postponed else report.outcome
        if report.when == "teardown":  # a test can still fail in its teardown
            self._write(self._running.pop(report.nodeid, "passed"), report.nodeid)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:
            self._write("skipped", report.nodeid)

    def _write(self, outcome: str, test: str) -> None:
        if self._writes:
            with self._journal.open("a") as journal:
                print(outcome, test, file=journal)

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
    counts = sorted(Counter(tests.values()).items())
    return ", ".join(f"{count} {'not run' if outcome == 'skipped' else outcome}" for outcome, count in counts)


def _with_outcome(wanted: str, journals: Iterable[Path]) -> list[str]:
    return [test for test, outcome in outcomes(journals).items() if outcome == wanted]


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
    if set(tests.values()) - {"skipped"} == {"postponed"}:
        print("these tests' timeouts do not fit into a part:", *_with_outcome("postponed", [journal]))
        return False
    if not failed and "postponed" not in tests.values():
        (directory / "finished").touch()
    return not failed


def _report(directory: Path) -> None:
    journals = list(directory.glob("*.journal"))
    skipped = _with_outcome("skipped", journals)
    state = "incomplete" if skipped else "passed"
    if not (directory / "finished").exists():
        state = "unfinished"
    print(f"  {directory.name:<14} {state:<11} {_counted(outcomes(journals))}")
    for test in sorted({test for journal in journals for test in _with_outcome("failed", [journal])}):
        print(f"    has failed: {test}")
    for test in sorted(skipped):
        print(f"    not run: {test}")


def run(root: Path, suites: Sequence[str] = SUITES, parts: int = sys.maxsize) -> int:
    """Run at most `parts` of the remaining parts, and report each suite. Returns 0 only if no part remains."""
    checkout = checkout_id(root)
    directories = [root / "build/test-all" / checkout / suite for suite in suites]

    def remaining() -> list[Path]:
        return [directory for directory in directories if not (directory / "finished").exists()]

    if not remaining():  # the machine may now have what the skipped tests lacked
        for directory in directories:
            if _with_outcome("skipped", directory.glob("*.journal")):
                (directory / "finished").unlink()
    for _ in range(parts):
        if not remaining() or not run_part(root, remaining()[0]):
            break
    print(f"\ntest-all for {checkout}:")
    for directory in directories:
        _report(directory)
    if remaining():
        print("`make test-all` continues from here.")
    return 1 if remaining() else 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.parts", description=__doc__.partition("\n")[0])
    parser.add_argument("--parts", type=int, default=sys.maxsize, help="stop after this many parts")
    sys.exit(run(Path(__file__).parents[1], parts=parser.parse_args().parts))
