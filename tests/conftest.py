"""What `integration` and `e2e` hold works on the machine itself: it needs root, and fast runs do not even read it."""

from __future__ import annotations

import gc
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

TESTS = Path(__file__).parent
ON_THE_MACHINE = (TESTS / "integration", TESTS / "e2e")
BROKE_OFF = pytest.StashKey[bool]()

settings.register_profile(
    "seeded", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("seeded")
# Hypothesis also draws the literals of whatever modules are imported by then, and has no setting against it: examples
# would depend on which tests a worker has run before.
providers._get_local_constants = lambda: providers._local_constants


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Importing these modules takes as long as a sixth of the fast tests."""
    skipped = collection_path in ON_THE_MACHINE and "not root" in str(config.option.markexpr)
    return True if skipped else None


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--backwards",
        action="store_true",
        help="run the last test first: shows those that need another one to have run, and so fail any second try",
    )


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("backwards"):
        items.reverse()


def pytest_collection_finish() -> None:
    """What was imported and collected stays: looking through it for garbage takes a tenth of the fast tests."""
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)


def pytest_itemcollected(item: pytest.Item) -> None:
    if any(item.path.is_relative_to(place) for place in ON_THE_MACHINE):
        item.add_marker(pytest.mark.root)


def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    if call.when == "call" and call.excinfo is not None and item.get_closest_marker("root"):
        item.stash[BROKE_OFF] = not call.excinfo.errisinstance(pytest.skip.Exception)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """A real cluster is in any state after a failed test: it goes, with its logs in that test's report, and the next
    test gets a new one. pytest has no public way to end a module's fixtures."""
    if item.stash.get(BROKE_OFF, False):
        item.session._setupstate.teardown_exact(None)


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """What passed at the second try alone is a fault to look for: `make test` shows it at its end."""
    noted = config.rootpath / "build/second-tries"
    if config.getoption("lf", default=False):
        noted.parent.mkdir(exist_ok=True)
        with noted.open("a") as file:
            file.writelines(f"{report.nodeid}\n" for report in terminalreporter.stats.get("passed", ()))
    if noted.exists() and (names := noted.read_text()):
        terminalreporter.section("passed at the second try alone")
        terminalreporter.write(names)
