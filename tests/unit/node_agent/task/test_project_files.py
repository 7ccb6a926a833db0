"""When a task's project files are fetched, checked and mounted."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from node_agent.bundles.cache import BundleCache, UnpackedBundle
from node_agent.interfaces import ProjectFileConflict
from pyswarm.errors import Unavailable
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Task, TaskState
from pyswarm.specs import Mount
from pyswarm.status.codes import Code
from tests.agent_fakes import FakeStorage
from tests.unit.node_agent.task.worker_bench import Bench, delta, task

pytestmark = pytest.mark.virtual_time

MOUNT = Mount(source="site", target="/site", project_path="./site", bundle="b")


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    """A node whose first download fails, and whose volume has a conflict."""
    downloads = [Unavailable("no leader"), *[UnpackedBundle("b", tmp_path, ())] * 9]
    conflict = ProjectFileConflict("./site/a", "/site", "./site")
    monkeypatch.setattr(BundleCache, "get", AsyncMock(side_effect=downloads))
    monkeypatch.setattr(FakeStorage, "check_project_files", AsyncMock(side_effect=conflict))
    bench = Bench(tmp_path)
    bench.options = replace(bench.options, resource_retry_delay=0)
    return bench


def successor() -> Task:
    return replace(task("t2", mounts=(MOUNT,)), service_name=task().service_name, rollout="replacing")


async def test_a_conflict_fails_an_update_while_the_old_task_runs(bench: Bench) -> None:
    async with bench.agent_running(task()) as worker:
        await worker.apply(delta(replace(task(), preflight_for="t2"), successors=(successor(),)))
        await bench.until(lambda: bench.last("t1").preflight is not None)
        assert bench.last("t1").preflight.error.code == Code.PROJECT_FILE_CONFLICT
        await worker.apply(delta(successor()))
        status = await bench.reaches("t2", TaskState.REJECTED)
        assert "./site/a" in status.err and "x-pyswarm: {on_conflict: keep}" in status.err
        assert "--bind ./site=replace" in status.err


async def test_without_an_old_task_the_files_are_mounted_at_the_start_despite_a_conflict(
    bench: Bench,
) -> None:
    async with bench.agent_with(replace(successor(), desired_state=TaskState.READY)):
        await bench.reaches("t2", TaskState.READY)
        assert not bench.happened("mount project files t2")
        await bench.start(successor())
        journal = bench.machine.journal
        assert journal.index("mount project files t2") < journal.index("create t2")


@pytest.mark.parametrize(("labels", "changed"), [({DEFAULTS_LABEL: "compose"}, ("conf",)), ({}, ())])
async def test_a_changed_file_is_reported_with_the_end_of_a_stacks_task(bench, monkeypatch, labels, changed):
    monkeypatch.setattr(FakeStorage, "has_changed_file", AsyncMock(return_value=True))
    mount = Mount(source="conf", target="/a.conf", project_path="./a.conf", volume_subpath="content")
    writer = replace(task(mounts=(mount,)), service_labels=labels)
    async with bench.agent_running(writer):
        assert (await bench.stop(writer)).changed_files == changed
