"""A pytest plugin that knows how long each test module takes. A parallel run starts the longest first, so that no
worker begins a long module while the others are finishing, and names the slow modules without a record."""

import json
from collections import Counter, defaultdict
from collections.abc import Container, Mapping
from pathlib import Path

import pytest

RECORD = Path(__file__).with_name("durations.json")
SHORTEST = 5
"""Modules that take fewer seconds than this are not recorded. They start last, in the order of their paths."""
SLOW = 3 * SHORTEST
"""A module that takes this long needs a recorded duration. The margin keeps a busy machine from naming short ones."""


def suite_of(markers: Container[str]) -> str:
    """Return the make target that runs a test with these markers."""
    if "extended" in markers:
        return "test-extended"
    return "test" if "fast" in markers or "core" in markers else "test-long"


def recorded() -> dict[str, dict[str, int]]:
    """Return the seconds of each module, with its fixtures, by suite."""
    return json.loads(RECORD.read_text())


def unrecorded(measured: Mapping[str, Counter[str]]) -> list[tuple[str, float]]:
    """Return the slow modules that a recorded suite lacks, with their seconds."""
    return [
        (module, seconds)
        for suite, modules in recorded().items()
        for module, seconds in measured.get(suite, Counter()).most_common()
        if seconds >= SLOW and module not in modules
    ]


def _module_of(node_id: str) -> str:
    return node_id.partition("::")[0]


class Stopwatch:
    """Measures the modules of a parallel run. With `record`, they replace the whole record of their suite, so that no
    module stays in a suite that it has left."""

    def __init__(self, *, record: bool) -> None:
        self._record = record
        self._seconds: defaultdict[str, Counter[str]] = defaultdict(Counter)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[suite_of(report.keywords)][_module_of(report.nodeid)] += report.duration

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._record:
            measured = {
                suite: {
                    module: round(seconds) for module, seconds in modules.most_common() if seconds >= SHORTEST
                }
                for suite, modules in self._seconds.items()
            }
            RECORD.write_text(json.dumps(recorded() | measured, indent=1) + "\n")
        elif slow := unrecorded(self._seconds):
            terminalreporter.section(f"slow modules that {RECORD.name} lacks", yellow=True)
            for module, seconds in slow:
                terminalreporter.line(f"{seconds:4.0f} s  {module}")
            terminalreporter.line(
                "Record them on an idle machine: make test test-long ARGS=--record-durations"
            )


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--record-durations", action="store_true", help=f"write a whole suite's durations to {RECORD.name}"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("numprocesses", None) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Stopwatch(record=config.getoption("record_durations")))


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
