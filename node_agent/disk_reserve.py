"""Keeps disk space and inodes in reserve, and lends them to the commands that clear a full disk.

The reserve is never simply released, because the container that filled the disk would use it up. It is lent only while
the node's containers are frozen, and is taken back before any of them runs.
"""

import asyncio
import logging
import os
import shutil
import threading
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from node_agent.command_exchange import Exchange, Handler, Handlers
from node_agent.interfaces import Paths
from node_agent.worker import Worker
from pyswarm.api import node_commands as ask
from pyswarm.errors import PyswarmError
from pyswarm.host import durable, full_disk
from pyswarm.plumbing.clock import in_step
from pyswarm.plumbing.concurrency import unbroken

log = logging.getLogger(__name__)

MIB = 1 << 20
SIZES = {"worker": 16 * MIB, "manager": 80 * MIB}
"""The reserve by role. etcd allocates a log file of 61 MiB when it starts."""
KEPT_FROM_MANAGER = 8 * MIB
"""The part that only the agent's own deletions borrow, because etcd keeps what it allocates."""
INODES = 128
PERIOD = 5.0
DELETIONS = (ask.RemoveImages, ask.PruneImages, ask.RemoveVolume, ask.PruneVolumes, ask.GiveUpVolume)
"""The node commands that free space, but may need some first."""
BORROWERS = (*DELETIONS, ask.SettleVolume)
"""A replicated volume that has left a full disk also needs space, to mark its old data as a replica."""


class ReserveFiles:
    """The files that hold the reserve. Every method waits for the disk."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._space = directory / "space"
        self._lock = threading.Lock()

    def size(self) -> int:
        return self._space.stat().st_size if self._space.exists() else 0

    def top_up(self, size: int) -> None:
        """Grow towards `size` bytes, but leave as much free, so that the reserve never fills the disk itself."""
        disk = os.statvfs(self._directory.parent)
        if not disk.f_files or disk.f_favail > 2 * INODES:
            spare = max(0, disk.f_bavail * disk.f_frsize - size)
            self.take(min(size, self.size() + spare))

    def take(self, size: int) -> None:
        """Hold `size` bytes and the inodes, or as much of them as the disk has."""
        with self._lock, suppress(OSError):
            self._directory.mkdir(mode=0o700, exist_ok=True)
            with self._space.open("ab") as file, suppress(OSError):
                for offset in range(self.size(), size, MIB):
                    os.posix_fallocate(file.fileno(), offset, min(MIB, size - offset))
            if not (self._directory / f"inode-{INODES - 1}").exists():
                for number in range(INODES):
                    (self._directory / f"inode-{number}").touch()

    def release(self, keep: int = 0) -> int:
        """Free the inodes, and all space except `keep` bytes. Returns the bytes that were held."""
        with self._lock:
            size = self.size()
            for path in self._directory.glob("inode-*"):
                path.unlink()
            if size > keep:
                os.truncate(self._space, keep)
                durable.sync(self._space)  # ext4 reuses freed blocks only after a journal commit
            return size

    def remove(self) -> None:
        shutil.rmtree(self._directory, ignore_errors=True)


class Reserve:
    """Maintains a node's reserve, and lends it to any number of commands at once."""

    def __init__(self, paths: Paths, worker: Worker, role: Callable[[], str]) -> None:
        self.files = ReserveFiles(paths.state / "reserve")
        self.is_lent = False
        self._state = paths.state
        self._worker = worker
        self._role = role
        self._record = paths.run / "frozen-for-reserve"
        """Lists the frozen tasks, for the next agent if this one is killed."""
        self._frozen: list[str] = []
        self._lent_bytes = 0
        self._borrowers = 0
        self._turn = asyncio.Lock()

    async def disk_is_full(self) -> bool:
        return self.is_lent or await asyncio.to_thread(full_disk.is_full, self._state)

    async def run(self) -> None:
        """Restore the reserve whenever there is room. On a full disk, delete the layers that a reboot left behind."""
        await self._recover()
        while True:
            async with self._turn:
                if await self.disk_is_full():
                    await self._worker.leftovers.release_lost_tasks()
                else:
                    with suppress(OSError):
                        await asyncio.to_thread(self.files.top_up, SIZES[self._role()])
            await asyncio.sleep(in_step(PERIOD))

    async def _recover(self) -> None:
        async with self._turn:
            if self._record.exists() and not self.is_lent:
                await asyncio.to_thread(self.files.take, SIZES[self._role()])
                for task_id in self._record.read_text().split():
                    with suppress(PyswarmError):
                        await self._worker.controls.thaw(task_id)
                self._record.unlink()

    def lend_to(self, handlers: Handlers) -> Handlers:
        """Return the handlers, changed so that those of `BORROWERS` borrow the reserve."""

        async def borrowing(handler: Handler, request: Any, exchange: Exchange) -> Any:  # Any: as in Handler
            async with self.lent():
                return await handler(request, exchange)

        return {
            request: partial(borrowing, handler) if request in BORROWERS else handler
            for request, handler in handlers.items()
        }

    @asynccontextmanager
    async def lent(self, keep: int = 0) -> AsyncGenerator[None]:
        """If the disk is full, freeze the containers and release all but `keep` bytes for the block."""
        self._borrowers += 1
        try:
            await unbroken(self._lend(keep))
            yield
        finally:
            self._borrowers -= 1
            await unbroken(self._end_loan())

    async def _lend(self, keep: int) -> None:
        async with self._turn:
            if not await asyncio.to_thread(full_disk.is_full, self._state):
                return
            log.warning("the disk is full: freezing the containers while a command uses the reserve")
            self.is_lent = True
            tasks = self._worker.tasks().values()
            running = {task.id for task in tasks if task.status.pid and not task.status.paused}
            self._record.write_text(" ".join(running))
            # One by one and in the order of volume snapshots, or the two could wait for each other forever.
            for task_id in sorted(running.difference(self._frozen)):
                await self._freeze(task_id)
            self._lent_bytes = max(self._lent_bytes, await asyncio.to_thread(self.files.release, keep))
            self._worker.controls.run_watchers.add(self._before_run)

    async def _freeze(self, task_id: str) -> None:
        with suppress(PyswarmError):  # it has exited
            await self._worker.controls.freeze(task_id, True)
            self._frozen.append(task_id)

    def _before_run(self, container: str) -> None:
        """Take the reserve back early, because a container is about to start, or to resume for its stop signal.

        This blocks the event loop on purpose: the container must not get to the space first."""
        self.files.take(self._lent_bytes)

    async def _end_loan(self) -> None:
        async with self._turn:
            if self._borrowers or not self.is_lent:
                return
            await asyncio.to_thread(self.files.take, self._lent_bytes)
            self._worker.controls.run_watchers.discard(self._before_run)
            while self._frozen:
                with suppress(PyswarmError, OSError):  # the others must still resume
                    await self._worker.controls.freeze(self._frozen.pop(), False)
            self._record.unlink(missing_ok=True)
            self.is_lent, self._lent_bytes = False, 0
