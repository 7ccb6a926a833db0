"""If the agent is killed at any point in a container's lifecycle, the next agent recovers and nothing leaks."""

import asyncio
import os
import random
import shutil
import signal
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest

from node_agent.interfaces import ImageConfig, Launch, Paths
from node_agent.runtime.oci import Conmon
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec, TaskSpec
from tests.integration.containers import ended
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

_TASKS = 6


def launches(paths: Paths, rootfs: Path) -> Sequence[Launch]:
    """Half of the containers keep running. The others exit, each with its own exit code."""
    return [
        Launch(
            task=Task(
                id=f"{number:025d}",
                service_name="killed",
                slot=1,
                spec=TaskSpec(
                    container=ContainerSpec(
                        command=("/bin/sleep", "1000") if number % 2 else ("/bin/sh", "-c", f"exit {number}")
                    )
                ),
            ),
            image=ImageConfig(id="i", digest="d"),
            rootfs=rootfs,
            cgroup_parent=paths.cgroup_parent,
        )
        for number in range(_TASKS)
    ]


async def live(paths: Paths, rootfs: Path) -> None:
    """The process that gets killed: it creates, starts and removes containers in a loop."""
    runtime = Conmon(paths, prefer_crun=os.environ.get("PYSWARM_TEST_RUNTIME") != "runc")

    async def one(launch: Launch) -> None:
        while True:
            await runtime.create(launch)
            await runtime.start(launch.task.id)
            await runtime.delete(launch.task.id)

    print("begun", flush=True)
    await asyncio.gather(*(one(launch) for launch in launches(paths, rootfs)))


@pytest.mark.parametrize("seed", range(8))
async def test_killed_at_any_moment(runtime: Conmon, paths: Paths, rootfs: Path, seed: int) -> None:
    moment = random.Random(seed).uniform(0.0, 0.4)
    victim = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "tests.integration.test_runtime_killed",
        str(paths.state),
        str(paths.run),
        paths.cgroup_parent,
        str(rootfs),
        stdout=asyncio.subprocess.PIPE,
        cwd=Path(__file__).parents[2],
    )
    assert victim.stdout is not None
    async with asyncio.timeout(DEADLINE):
        await victim.stdout.readline()
    await asyncio.sleep(moment)  # the test varies this delay to hit different points
    victim.send_signal(signal.SIGKILL)
    await victim.wait()

    for launch in launches(paths, rootfs):
        async with asyncio.timeout(60):
            assert await runtime.create(launch) > 0
            await runtime.start(launch.task.id)
        number = int(launch.task.id)
        if number % 2:
            assert await runtime.running(launch.task.id) or (await ended(runtime, launch.task.id)).code == 137
        else:
            assert (await ended(runtime, launch.task.id)).code in (number, 137)
    await asyncio.gather(*(runtime.delete(launch.task.id) for launch in launches(paths, rootfs)))
    assert await runtime.known() == ()
    files = {p.name for name in ("runc", "exits", "attach") for p in (paths.run / name).iterdir()}
    # All of crun's containers share its compiled seccomp filters, and the directory that it mounts on masked paths.
    assert files <= {".cache", ".empty-directory"}
    assert left_behind(str(paths.run)) == []


async def test_a_monitor_that_has_no_pid_file_yet_is_adopted(
    runtime: Conmon, paths: Paths, rootfs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    slow, started = tmp_path / "conmon", tmp_path / "started"
    os.mkfifo(started)
    slow.write_text(f'#!/bin/sh\necho > {started}; sleep 0.5; exec {shutil.which("conmon")} "$@"\n')
    slow.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    launch = launches(paths, rootfs)[1]
    with closing(Conmon(paths, prefer_crun=runtime.uses_crun)) as previous:
        creation = asyncio.create_task(previous.create(launch))
        await asyncio.to_thread(started.read_text)
        slow.unlink()
        assert await runtime.create(launch) == await creation


def left_behind(mark: str) -> list[str]:
    """Return the command lines of live processes that mention the directory."""
    found: list[str] = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            try:
                line = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            except OSError:
                continue
            if mark in line:
                found.append(line)
    return found


if __name__ == "__main__":
    asyncio.run(
        live(
            Paths(state=Path(sys.argv[1]), run=Path(sys.argv[2]), cgroup_parent=sys.argv[3]),
            Path(sys.argv[4]),
        )
    )
