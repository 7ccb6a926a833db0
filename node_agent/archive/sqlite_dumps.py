"""Dumps a task's SQLite database. Its image need not have `sqlite3`: the dump is the file that `cp` would give."""

import asyncio
import io
import posixpath
import tarfile
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path

from node_agent.archive.container_rootfs import ContainerFiles, Target
from node_agent.archive.files import Files
from node_agent.storage import confined
from node_agent.task_storage import inspection
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.rules.data.mounts import inspected_mounts
from pyswarm.rules.databases.dumps.tools import SUPPORTED


@dataclass(eq=False, repr=False)
class SqliteDumps:
    _container_files: ContainerFiles
    _files: Files

    async def dump(self, task: Task, write: Callable[[bytes], Awaitable[object]]) -> int:
        """Pass the database to `write`, and return its size. Raises Invalid unless the task has exactly one."""
        target, name = Target(task=task.id), task.service_name
        async with self._container_files.files(target) as paths:
            databases = await asyncio.to_thread(_list_databases, task, paths.root)
        if not databases:
            raise Invalid(
                f"no mount of service {name} holds a database of SQLite, {SUPPORTED}. Save its files with "
                "`pyswarm volume backup VOLUME`"
            )
        if len(databases) > 1:
            raise Invalid(
                f"service {name} has several SQLite files: {', '.join(map(repr, databases[:10]))}. "
                f"`pyswarm cp {name}:PATH .` makes a consistent copy of one, or of their directory"
            )
        head, size, sent = b"", None, 0
        async with aclosing(self._files.read(target, databases[0])) as chunks:
            async for chunk in chunks:
                if size is None:
                    if (member := _read_header(head := head + chunk)) is None:
                        continue
                    size, chunk = member.size, head[member.offset_data :]
                await write(chunk := chunk[: size - sent])
                sent += len(chunk)
        return sent


def _list_databases(task: Task, root: Path) -> list[str]:
    databases: set[str] = set()
    for mount in inspected_mounts(task.spec.container.mounts, task.status.image_volumes):
        with confined.path_in_root(root, mount.target) as pinned:
            files = inspection.list_sqlite_files(pinned)
        databases.update(posixpath.normpath(f"{mount.target}/{file}") for file in files)
    return sorted(databases)


def _read_header(head: bytes) -> tarfile.TarInfo | None:
    """Return an archive's first member, or None if `head` is too short to have its header."""
    if len(head) < tarfile.RECORDSIZE:  # the size of the smallest archive
        return None
    with tarfile.open(fileobj=io.BytesIO(head), mode="r:") as tar:
        return tar.next()
