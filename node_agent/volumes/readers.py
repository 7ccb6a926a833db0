"""Keeps a volume's readers out of the way while its data is replaced on this node.

The managers stop a volume's writers first, but not a global service or standalone container that only reads it. A mount
stays with the directory that it was made from, so such a reader has to start again to see the new data."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Protocol

from node_agent.threads import in_thread
from pyswarm.objects import Task
from pyswarm.objects.volumes import only_reads
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.volumes.directories import is_writing, written_paths


class ReaderControls(Protocol):
    """The operations on this node's tasks that `VolumeReaders` uses."""

    def assigned_tasks(self) -> Sequence[Task]: ...

    async def stop_until(self, task_id: str, replaced: asyncio.Event) -> None: ...


class VolumeReaders:
    """Tells the readers of this node's volumes from their writers, and restarts the readers."""

    def __init__(
        self,
        users: Callable[[str], Sequence[str]],
        controls: ReaderControls,
        node_path: Callable[[str], str] = lambda name: "",
    ) -> None:
        """`users` returns the ids of the tasks and standalone containers that have mounted a volume. `node_path`
        returns the directory that a volume stands for, or ""."""
        self._node_path = node_path
        self._users = users
        self._controls = controls

    def writers_of(self, name: str) -> Sequence[str]:
        """Return the volume's users, except those that are known only to read it. Blocks."""
        if path := self._node_path(name):
            return [
                task.layer or task.id for task in self._controls.assigned_tasks() if is_writing(task, path)
            ]
        readers = self._readers_of([name]).values()
        return [user for user in self._users(name) if user not in readers]

    def list_written_paths(self) -> set[str]:
        """Return the node's paths that its tasks bind writable."""
        return written_paths(
            m for task in self._controls.assigned_tasks() for m in task.spec.container.mounts
        )

    def _readers_of(self, names: Collection[str]) -> Mapping[str, str]:
        """Map each reading task's id to its id as a user, which for a standalone container is the container's."""
        users = {name: self._users(name) for name in names}
        readers: dict[str, str] = {}
        for task in self._controls.assigned_tasks():
            user = task.layer or task.id
            if any(user in users[name] and only_reads(task, name) for name in names):
                readers[task.id] = user
        return readers

    @asynccontextmanager
    async def stopped(self, names: Collection[str]) -> AsyncGenerator[None]:
        """Stop the volumes' readers for the block. Afterwards they start again, on the data that is then in place."""
        readers, replaced = await in_thread(self._readers_of, names), asyncio.Event()
        try:
            await self._stop(readers, replaced)
            yield
        finally:
            replaced.set()
        # A reader that was prepared meanwhile may have mounted the previous directory.
        latecomers = (await in_thread(self._readers_of, names)).keys() - readers.keys()
        await self._stop(latecomers, replaced)

    async def _stop(self, task_ids: Collection[str], replaced: asyncio.Event) -> None:
        # All are asked at once and serve in order, so replacements that share readers cannot wait for each other.
        async with run_concurrently(*(self._controls.stop_until(id, replaced) for id in task_ids)) as stops:
            await asyncio.gather(*stops)
