"""A pytest plugin that records how long each test module takes, and starts the longest first in a parallel run, so that
no worker begins a long module while the others are finishing."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Container
from pathlib import Path

import pytest

RECORD = Path(__file__).with_name("durations.json")
SHORTEST = 5
"""Modules that take fewer seconds than this are not recorded. They start last, in the order of their paths."""


def suite_of(markers: Container[str]) -> str:
    """Return the make target that runs a test with these markers."""
    if "extended" in markers:
        return "test-extended"
    return "test" if "fast" in markers or "core" in markers else "test-long"


def recorded() -> dict[str, dict[str, int]]:
    """Return the seconds of each module, with its fixtures, by suite."""
    return json.loads(RECORD.read_text())


def _module_of(node_id: str) -> str:
    return node_id.partition("::")[0]


class Recorder:
    """Replaces the recorded durations of the modules that this run includes."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._seconds: Counter[tuple[str, str]] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[suite_of(report.keywords), _module_of(report.nodeid)] += report.duration

    def pytest_sessionfinish(self) -> None:
        suites = recorded()
        for (suite, module), seconds in self._seconds.items():
            suites.setdefault(suite, {})[module] = round(seconds)
        for suite, modules in suites.items():
            suites[suite] = {
                module: seconds
                for module, seconds in Counter(modules).most_common()
                if seconds >= SHORTEST and (self._root / module).exists()
            }
        RECORD.write_text(json.dumps(suites, indent=1) + "\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--record-durations", action="store_true", help=f"write the modules' durations to {RECORD.name}"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("record_durations") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config.rootpath))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Sort the selected tests by the recorded duration of their module, in the suites that they belong to."""
    if not hasattr(config, "workerinput"):  # not a parallel run
        return
    suites = recorded()
    seconds: Counter[str] = Counter()
    for suite, module in {(suite_of(item.keywords), _module_of(item.nodeid)) for item in items}:
        seconds[module] += suites.get(suite, {}).get(module, 0)
    items.sort(key=lambda item: -seconds[_module_of(item.nodeid)])
