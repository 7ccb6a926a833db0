"""The choice between crun and runc. `make test-crun` runs these tests where crun works."""

import asyncio
import os
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.runtime.oci import Conmon
from tests.integration.containers import Make, ended, run, runtime_of
from tests.unit.timing import DEADLINE


async def test_crun_is_the_default_where_it_works(runtime: Conmon, make: Make) -> None:
    assert runtime_of(make.paths, await run(runtime, make())) == ("crun" if runtime.uses_crun else "runc")


async def test_runc_replaces_a_broken_crun(
    runtime: Conmon, make: Make, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "crun").symlink_to("/bin/false")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with closing(Conmon(make.paths)) as fallback:
        assert runtime_of(make.paths, await run(fallback, make())) == "runc"


async def test_a_chosen_runtime_is_used(runtime: Conmon, make: Make) -> None:
    launch = make()
    task = replace(launch.task, spec=replace(launch.task.spec, runtime="runc"))
    assert runtime_of(make.paths, await run(runtime, replace(launch, task=task))) == "runc"


async def test_cruns_annotations_have_no_effect_by_default(runtime: Conmon, make: Make) -> None:
    launch = make(annotations={"run.oci.keep_original_groups": "1"})
    assert runtime_of(make.paths, await run(runtime, launch)) == "runc"


async def test_a_container_keeps_its_runtime_when_the_default_changes(runtime: Conmon, make: Make) -> None:
    launch = make()
    with closing(Conmon(make.paths, prefer_crun=False)) as earlier:
        task_id = await run(earlier, launch)
    await run(runtime, launch)
    assert runtime_of(make.paths, task_id) == "runc"
    assert await runtime.probe(task_id, ("/bin/echo", "hi"), DEADLINE) == (0, "hi\n")
    watchdog = await asyncio.create_subprocess_exec(*runtime.kill_command(launch.task))
    assert await watchdog.wait() == 0
    assert (await ended(runtime, task_id)).code == 137
