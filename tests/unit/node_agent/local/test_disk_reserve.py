"""The disk reserve. tests/e2e/test_disaster.py lends it on a real full disk."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import cast

import pytest

from node_agent.disk_reserve import INODES, MIB, Reserve, ReserveFiles
from node_agent.interfaces import Paths
from node_agent.worker import Worker
from pyswarm.host import full_disk
from pyswarm.objects import Task, TaskStatus


def held(directory: Path) -> tuple[int, int]:
    """Return the allocated MiB and the number of spare inodes."""
    return (directory / "space").stat().st_blocks * 512 // MIB, len(list(directory.glob("inode-*")))


def test_the_reserve_is_released_in_parts_and_taken_back(tmp_path: Path) -> None:
    files = ReserveFiles(tmp_path)
    files.top_up(3 * MIB)
    assert held(tmp_path) == (3, INODES)
    assert files.release(keep=MIB) == 3 * MIB
    assert held(tmp_path) == (1, 0)
    files.release()
    assert held(tmp_path) == (0, 0)
    files.take(3 * MIB)
    assert held(tmp_path) == (3, INODES)


class LockingWorker:
    """Holds a task's lock throughout its freeze, as a supervisor does."""

    def __init__(self) -> None:
        self.controls = self
        self.locks = {"a": asyncio.Lock(), "b": asyncio.Lock()}
        self.run_watchers: set[Callable[[str], None]] = set()
        self.asked = asyncio.Event()

    def tasks(self) -> dict[str, Task]:
        return {id: Task(id=id, status=TaskStatus(pid=1)) for id in self.locks}

    async def freeze(self, task_id: str, frozen: bool) -> None:
        self.asked.set()
        if frozen:
            await self.locks[task_id].acquire()
        else:
            self.locks[task_id].release()


async def test_a_loan_does_not_deadlock_with_a_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(full_disk, "is_full", Path.exists)
    worker = LockingWorker()
    reserve = Reserve(Paths(state=tmp_path, run=tmp_path), cast("Worker", worker), lambda: "worker")

    async def borrow() -> None:
        async with reserve.lent():
            assert all(lock.locked() for lock in worker.locks.values())

    async with worker.locks["a"]:  # a snapshot, which freezes b next
        loan = asyncio.create_task(borrow())
        await worker.asked.wait()
        blocked = worker.locks["b"].locked()
    await loan
    assert not blocked and not any(lock.locked() for lock in worker.locks.values())
