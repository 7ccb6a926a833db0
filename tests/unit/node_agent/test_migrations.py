"""The agent brings its state directory up to date once, and starts even if it cannot."""

import errno
import itertools
import os
import signal
import sys
from pathlib import Path

import pytest

from node_agent.images.store.syncing import MARKER
from node_agent.migrations import NEWEST, migrate, steps
from pyswarm.host import durable
from pyswarm.rules.stacks.previews import sandbox_of

OBSOLETE = {
    f"sandboxes/previews{'0' * 24}/store/secret",
    f"sandboxes/previews{'1' * 24}/store/secret",
    "images-conf/steps.json",
    "images-conf/steps.new",
}
KEPT = {
    f"sandboxes/{sandbox_of('shop')}/store/layer",
    f"sandboxes/{sandbox_of('shop--a', is_preview=True)}/store/layer",
    "images-conf/pulled.json",
    *(f"images/overlay/{layer}/diff/file" for layer in ("old", "older", "recent")),
    "volumes/db/_data/steps.json",
}
MIGRATED = {*KEPT, f"images/overlay/old/{MARKER}", f"images/overlay/older/{MARKER}", "migrations"}


def old_state(state: Path) -> Path:
    for name in OBSOLETE | KEPT:
        (state / name).parent.mkdir(parents=True, exist_ok=True)
        (state / name).write_text("x")
    for layer in ("old", "older"):
        os.utime(state / "images/overlay" / layer, (0, 0))
    return state


def files(state: Path) -> set[str]:
    """Leaves out the temporary file of a killed write."""
    return {str(path.relative_to(state)) for path in state.rglob("[!.]*") if path.is_file()}


def number(state: Path) -> int:
    return int((state / "migrations").read_text())


def test_old_files_are_migrated_and_a_repetition_changes_nothing(tmp_path: Path) -> None:
    migrate(old_state(tmp_path))
    assert (files(tmp_path), number(tmp_path)) == (MIGRATED, len(steps.MIGRATIONS))
    assert len(steps.MIGRATIONS) == NEWEST
    times = {path: path.stat().st_ctime_ns for path in tmp_path.rglob("*")}
    for migration in steps.MIGRATIONS:
        migration(tmp_path)
    assert {path: path.stat().st_ctime_ns for path in tmp_path.rglob("*")} == times


def test_a_new_or_migrated_directory_imports_no_migration(tmp_path: Path, monkeypatch, caplog) -> None:
    monkeypatch.setitem(sys.modules, steps.__name__, None)
    migrate(tmp_path)
    assert number(tmp_path) == NEWEST
    migrate(old_state(tmp_path))
    assert files(tmp_path) >= OBSOLETE and not caplog.records


@pytest.mark.parametrize("record", ["", "\0\0", "-1", "true", str(NEWEST + 1)])
def test_a_damaged_or_later_number_repeats_all(tmp_path: Path, record: str) -> None:
    (old_state(tmp_path) / "migrations").write_text(record)
    migrate(tmp_path)
    assert (files(tmp_path), number(tmp_path)) == (MIGRATED, NEWEST)


def test_a_failed_migration_stops_no_other_and_is_retried(tmp_path: Path, monkeypatch) -> None:
    remove_tree = steps.remove_tree
    with monkeypatch.context() as patch:
        patch.setattr(steps, "remove_tree", lambda path: path.name == "steps.json" or remove_tree(path))
        migrate(old_state(tmp_path))
    assert number(tmp_path) == 1 and files(tmp_path) > MIGRATED
    migrate(tmp_path)
    assert (files(tmp_path), number(tmp_path)) == (MIGRATED, NEWEST)


def test_a_full_disk_still_loses_its_obsolete_files(tmp_path: Path, monkeypatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    old_state(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(durable, "write", fail)
        patch.setattr(Path, "touch", fail)
        migrate(tmp_path)
    assert files(tmp_path) == KEPT
    migrate(tmp_path)
    assert files(tmp_path) == MIGRATED


def test_the_docker_script_of_an_early_installation_becomes_todays(tmp_path: Path, monkeypatch) -> None:
    today = (Path(__file__).parents[3] / "pyswarm/self_update/docker.sh").read_text()
    script = tmp_path / "bin/docker"
    script.parent.mkdir()
    script.write_text(today.replace("from pyswarm.contexts.ssh import", "from cli.ssh import"))
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    migrate(old_state(tmp_path / "state"))
    assert script.read_text() == today and os.access(script, os.X_OK)


def is_killed_in_migration(state: Path, step: int) -> bool:
    """Migrate in a child process, which is killed before its `step`th access to a file, if it makes that many."""
    if child := os.fork():
        return os.WIFSIGNALED(os.waitpid(child, 0)[1])
    accesses = itertools.count()

    def kill(event: str, _: object) -> None:
        if event in ("open", "os.rename", "os.remove", "subprocess.Popen") and next(accesses) == step:
            os.kill(os.getpid(), signal.SIGKILL)

    try:
        sys.addaudithook(kill)
        migrate(state)
    finally:
        os._exit(0)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_migration_that_is_killed_at_any_step_finishes_at_the_next_start(tmp_path: Path) -> None:
    durable.sync_all([tmp_path])  # imports what it needs, which would count as steps
    step = 0
    while is_killed_in_migration(state := old_state(tmp_path / str(step)), step):
        migrate(state)
        assert (files(state), number(state)) == (MIGRATED, NEWEST), step
        step += 1
    assert step > len(OBSOLETE) and files(state) == MIGRATED
