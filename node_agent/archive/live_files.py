"""Decides whether a copy out of a running container needs a snapshot, and freezes the files' writers for it."""

import asyncio
import stat
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.interfaces import RuntimePort
from node_agent.runtime import open_files
from node_agent.storage import confined
from node_agent.task.controls import TaskControls
from node_agent.task_storage import inspection
from node_agent.threads import in_thread
from node_agent.volumes.freeze import VolumeFreezer
from node_agent.volumes.store import remove_tree
from pyswarm.errors import Invalid
from pyswarm.objects import Task, volume_name
from pyswarm.objects.anonymous_volumes import is_within, mounts_of
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.data.mounts import is_machine_path, is_written

MAX_PAUSE, WATCH_TIME = 10.0, 0.25


@dataclass(eq=False, repr=False)
class LiveFiles:
    _controls: TaskControls
    _runtime: RuntimePort
    _freezer: VolumeFreezer
    _volumes: Path
    """The directory of the node's volumes."""
    _clock: Clock

    async def may_change(self, task_id: str, root: Path, path: str) -> bool:
        """Return whether the path is or holds a database: a known one, or a file that is held or changed like one."""
        pids = self._runtime.processes(task_id)

        def look() -> bool:
            with confined.path_in_root(root, path) as pinned:
                real = str(pinned.readlink())
                if is_machine_path(real):  # the whole container, the kernel's files, or logs
                    return False
                is_held = any(is_within(file, real) for file in open_files.list_held_files(pids))
                return is_held or bool(inspection.inspect(pinned).database) or self._changes_in_place(pinned)

        with suppress(OSError):  # the copy itself reports that
            return await asyncio.to_thread(look)
        return False

    def _changes_in_place(self, pinned: Path) -> bool:
        """Watch a file that has just changed. One that only grows, as a log does, needs no snapshot. Blocks."""
        before = pinned.stat()
        if not stat.S_ISREG(before.st_mode) or before.st_mtime < self._clock.now() - WATCH_TIME:
            return False
        time.sleep(WATCH_TIME)
        after = pinned.stat()
        return after.st_mtime != before.st_mtime and after.st_size <= before.st_size

    @asynccontextmanager
    async def scratch(self) -> AsyncGenerator[Path]:
        """Provide an empty directory on the volumes' disk."""
        directory = (
            self._volumes / f".{RandomIds().new_id()}.backup"
        )  # a restarted agent removes such directories
        await in_thread(directory.mkdir, mode=0o700, parents=True)
        try:
            await in_thread(
                (directory / "stage").mkdir
            )  # its owner will change, so it needs a private parent
            yield directory / "stage"
        finally:
            await unbroken(asyncio.to_thread(remove_tree, directory))

    @asynccontextmanager
    async def frozen(self, task_id: str, path: str) -> AsyncGenerator[None]:
        """Freeze the task, and those that write to the same volumes or directories at or below `path`."""
        mounted = _written_sources(self._controls.started(task_id).task)
        sources = {source for at, source in mounted.items() if is_within(at, path) or is_within(path, at)}
        tasks = self._controls.assigned_tasks()
        writers = {task.id for task in tasks if sources.intersection(_written_sources(task).values())}
        try:
            async with self._freezer.hold_tasks({task_id, *writers}), asyncio.timeout(MAX_PAUSE):
                yield
        except TimeoutError:
            raise Invalid(
                f"{path} is in use, and a snapshot of it would freeze the container for more than {MAX_PAUSE:g} s: "
                "copy a part of it, or use `pyswarm volume backup`"
            ) from None


def _written_sources(task: Task) -> dict[str, str]:
    """Return the volumes and node paths that a task writes to, by their targets."""
    mounts = (mount for mount in mounts_of(task) if is_written(mount) and mount.source)
    return {mount.target: volume_name(task, mount) or mount.source for mount in mounts}
