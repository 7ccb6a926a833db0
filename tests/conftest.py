"""Shared pytest settings. Tests in `integration`, `e2e` and `machines` need root, and fast runs do not collect them."""

import gc
import signal
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.requirements import check_requirements
from tests.suites import CORE, GUEST, LONG

pytest_plugins = ["tests.closing_loops", "tests.durations", "tests.inherited", "tests.parts"]
# Failed assertions in these support modules show their values, as those in test modules do.
pytest.register_assert_rewrite(
    "tests.e2e.backup_lab",
    "tests.e2e.example_stacks",
    "tests.e2e.rolling_upgrade",
    "tests.e2e.terminal_process",
    "tests.integration.proxy_rig",
    "tests.integration.sandbox_builds",
    "tests.integration.ssh_servers",
    "tests.integration.transfer_pair",
    "tests.integration.web_pages",
    "tests.unit.manager.core.skewed_leader",
)

TESTS = Path(__file__).parent
NEED_ROOT = (TESTS / "integration", TESTS / "e2e", TESTS / "machines")
CORE_MODULES = {TESTS / module for module in CORE}
LONG_MODULES = {TESTS / module for module in LONG}
SLOW_MARKERS = {"long", "root", "e2e", "sim", "differential"}
OTHER_GUESTS = [path for path in (TESTS / "machines").glob("test_*.py") if path != TESTS / GUEST]
collect_ignore = [*map(str, OTHER_GUESTS), "migrate", "tools"]
"""These run only when they are named, as `make test-machines`, `test-migrate` and `test-tools` do."""
FAILED = pytest.StashKey[bool]()

settings.register_profile(
    "seeded", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("seeded")
# Hypothesis also draws the literals of whatever modules are imported by then, and has no setting against it: examples
# would depend on which tests a worker has run before.
providers._get_local_constants = lambda: providers._local_constants


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Importing these modules takes as long as a sixth of the fast tests."""
    selection = str(config.option.markexpr)
    if selection in ("core", "fast or core"):
        skipped = collection_path.parent in NEED_ROOT and collection_path not in CORE_MODULES
    else:
        skipped = collection_path in NEED_ROOT and (selection == "fast" or "not root" in selection)
    return True if skipped else None


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--backwards",
        action="store_true",
        help="run the tests in reverse order, to find those that depend on an earlier test",
    )


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if missing := [str(path) for path in CORE_MODULES | LONG_MODULES if not path.exists()]:
        raise pytest.UsageError(f"tests/suites.py lists modules that do not exist: {', '.join(missing)}")
    if config.getoption("backwards"):
        items.reverse()


def pytest_collection_finish() -> None:
    """Freeze the imported modules: scanning them for garbage takes a tenth of the fast tests' time."""
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)


def pytest_itemcollected(item: pytest.Item) -> None:
    if any(item.path.is_relative_to(place) for place in NEED_ROOT):
        item.add_marker(pytest.mark.root)
    if item.path in CORE_MODULES:
        item.add_marker(pytest.mark.core)
    if item.path in LONG_MODULES:
        item.add_marker(pytest.mark.long)
    if SLOW_MARKERS.isdisjoint(marker.name for marker in item.iter_markers()):
        item.add_marker(pytest.mark.fast)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    check_requirements(item)


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer():
    """Repeat the timeout's signal until the test ends, because an asyncio task can swallow the first failure."""
    result = yield
    if seconds := signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, seconds, min(seconds, 20))
    return result


def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    if call.when == "call" and call.excinfo is not None and item.get_closest_marker("root"):
        item.stash[FAILED] = not call.excinfo.errisinstance(pytest.skip.Exception)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Tear down the real cluster after a failed test, so that its logs are in that test's report and the next test
    gets a fresh one. pytest has no public way to finalize a module's fixtures."""
    if item.stash.get(FAILED, False):
        item.session._setupstate.teardown_exact(None)


# Fixtures for more than one directory. Each imports what it needs, so that other tests start without the manager.


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The working directory of the commands."""
    from manager.releases import supervisor
    from pyswarm.remote import releases

    directory = tmp_path / "project"
    directory.mkdir()
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(directory)
    monkeypatch.setattr(supervisor, "PERIOD", 0.02)
    monkeypatch.setattr(releases, "POLL", 0.02)
    return directory


@pytest.fixture
def callers(monkeypatch):
    """The last entry is the user who runs commands. Request this before `swarm`, which reads the patch at its start."""
    from pyswarm.transport.rpc import Peer
    from tests.unit import cli_manager

    peers = [Peer("admin")]
    monkeypatch.setattr(cli_manager, "identify_local", lambda context: peers[-1])
    return peers


@pytest.fixture
def swarm(tmp_path, project):
    from tests.unit.stack_releases import running

    with running(tmp_path / "run") as manager:
        yield manager


@pytest.fixture
def restorable_shop(tmp_path, project):
    from tests.unit.restore_points import running_shop

    with running_shop(tmp_path / "run", project) as swarm:
        yield swarm


@pytest.fixture
def repository(tmp_path):
    from tests import git_server

    with git_server.serving(tmp_path / "shop") as served:
        yield served


@pytest.fixture
def git_manager(tmp_path, project, monkeypatch):
    """A manager whose follower is not running."""
    from manager.releases.git import follower
    from tests.unit import cli_manager
    from tests.unit.stack_releases import running

    facts, run = cli_manager._facts, tmp_path / "run"
    places = {"state_dir": str(project), "run_dir": str(run), "inner_socket": str(run / "pyswarm.sock")}
    monkeypatch.setattr(cli_manager, "_facts", lambda node: replace(facts(node), **places))
    monkeypatch.setattr(follower, "RETRY_DELAY", 0.01)
    monkeypatch.setenv("PYTHONPATH", str(TESTS.parent))
    with running(run) as found:
        yield found


@pytest.fixture
def registry(tmp_path: Path):
    """A registry without authentication."""
    from tests.integration.image_lab import serve_registry

    yield from serve_registry(tmp_path, "")


@pytest.fixture
def locked_registry(tmp_path: Path):
    """A registry that requires a login: the user alice with the password wonderland."""
    from tests.integration.image_lab import PASSWORD_FILE, serve_registry

    (tmp_path / "users").write_text(PASSWORD_FILE)
    yield from serve_registry(tmp_path, f"auth:\n  htpasswd:\n    realm: test\n    path: {tmp_path}/users\n")
