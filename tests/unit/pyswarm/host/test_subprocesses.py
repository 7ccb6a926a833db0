"""No subprocess outlives its caller, and ending one never hangs."""

import asyncio
from pathlib import Path

import pytest

from manager.core import child_process
from pyswarm.host import subprocesses
from pyswarm.host.subprocesses import spawn
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.timeout(2 * DEADLINE)


def alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def written_pid(path):
    eventually(lambda: path.exists() and path.read_text().endswith("\n"))
    return int(path.read_text())


@pytest.mark.parametrize("iterations", range(2, 14))
async def test_cancelling_at_any_step_of_the_start_kills_the_children(tmp_path, iterations):
    command = ("sh", "-c", 'sleep 600 & echo $! > "$0"; wait', str(tmp_path / "pid"))
    task = asyncio.create_task(child_process.run(command, timeout=600))
    for _ in range(iterations):
        await asyncio.sleep(0)
    child = written_pid(tmp_path / "pid")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    eventually(lambda: not alive(child))


async def test_a_process_ends_although_its_output_was_not_read(monkeypatch):
    monkeypatch.setattr(subprocesses, "PIPE_TIMEOUT", None)
    async with spawn("yes", limit=16) as process:
        await process.stdout.readline()
        for _ in range(10):  # asyncio stops reading the pipe when its buffer is full
            await asyncio.sleep(0.01)
    assert process.returncode == -9


async def test_children_are_killed_after_their_parent_has_exited():
    async with spawn("sh", "-c", "sleep 600 & echo $!", group=True) as process:
        child = int(await process.stdout.readline())
        eventually(lambda: not alive(process.pid))
    eventually(lambda: not alive(child))


async def test_a_child_that_keeps_the_pipes_open_does_not_block_the_caller(monkeypatch, tmp_path):
    monkeypatch.setattr(subprocesses, "PIPE_TIMEOUT", 0.1)
    script = 'while [ -d "$0" ]; do sleep 0.05; done & echo started; wait'
    (running := tmp_path / "running").mkdir()
    async with spawn("sh", "-c", script, str(running)) as process:
        await process.stdout.readline()
    assert process.returncode == -9
    running.rmdir()
    await process.communicate()


async def test_a_cancellation_during_the_cleanup_still_reaps_the_process():
    processes = []

    async def use():
        async with spawn("sleep", "600") as process:
            processes.append(process)
            task.cancel()

    task = asyncio.create_task(use())
    with pytest.raises(asyncio.CancelledError):
        await task
    assert processes[0].returncode == -9 and processes[0].stdout.at_eof()
