"""Metadata of this node's copies of named volumes: their sizes, generations and last writers."""

import asyncio
import json
import threading
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from node_agent.interfaces import VolumeDataMissing
from node_agent.threads import in_thread
from node_agent.volumes.store import is_empty
from pyswarm.host import durable, json_records, presence
from pyswarm.host.subprocesses import spawn
from pyswarm.objects import Generation, Task, Volume
from pyswarm.plumbing.clock import Clock, rfc3339
from pyswarm.plumbing.concurrency import Background
from pyswarm.rules.volumes.generations import StoredData, from_json, generation_of, may_serve, to_json

SIZE_TIME = 1.0
"""Seconds that a request waits for size measurements. Slower ones appear in a later response."""
SIZE_AGE = 10.0
"""Seconds for which a measured size is cached."""
WRITER = "writer.json"
GENERATION = "generation.json"
RECEIVED, COPIED = "received", "copied"
"""The names of two files next to a volume's data directory (see `node_agent.volumes.moves`).

RECEIVED holds the number of the last transfer from another node that arrived completely. COPIED exists only if the data
is a replica of another node's volume, and holds the time at which that volume's snapshot was taken.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Writer:
    """The last task that mounted a volume writable."""

    name: str = ""
    """The task's name, such as `shop_db.1`."""
    task_id: str = ""
    at: float = 0.0
    """The time when the task mounted the volume or, once the task has stopped, when it released the volume."""
    open_ids: tuple[str, ...] = ()
    """The replica's tasks that still have the volume, oldest first. An update has two."""


def stored_data(directory: Path) -> StoredData | None:
    """Describe the data in a volume's directory, or return None if there is none.

    Data that has replaced `_data` without a new mark has no generation: the mark names the inode that it describes."""
    data = directory / "_data"
    # An empty directory with nothing beside it was made by hand or by a bind mount, in place of a lost volume.
    if not presence.exists(data) or (list(directory.iterdir()) == [data] and is_empty(data)):
        return None
    mark = json_records.read(directory / GENERATION, dict[str, Any]) or {}
    generation = from_json(mark or None)
    if generation is None and presence.exists(directory / GENERATION):
        return StoredData()  # with a damaged mark, nothing shows that it may be overwritten
    # In a copy of the whole directory, both inodes differ, and the mark still holds.
    if mark.get("directory_inode") == directory.stat().st_ino and mark.get("inode") != data.stat().st_ino:
        generation = None
    return StoredData(generation=generation, replica_time=json_records.read(directory / COPIED, float))


def mark_generation(directory: Path, generation: Generation | None, inode: int | None = None) -> None:
    """Store the generation of the data in a volume's directory, or of the directory `inode` that will replace it."""
    if generation is None:
        durable.remove(directory / GENERATION)
        return
    mark = to_json(generation)
    with suppress(FileNotFoundError):  # no data yet
        mark.update(
            directory_inode=directory.stat().st_ino, inode=inode or (directory / "_data").stat().st_ino
        )
    if json_records.read(directory / GENERATION, dict[str, Any]) != mark:
        durable.write(directory / GENERATION, json.dumps(mark).encode())


class VolumeCopies:
    """Tracks the size, last writer and replica time of each volume on this node."""

    def __init__(self, root: Path, clock: Clock) -> None:
        """Create the tracker. `root` is the directory of the node's volumes."""
        self._root = root
        self._clock = clock
        self._sizes: dict[str, tuple[float, int]] = {}
        """By volume: the time of the last measurement, and the bytes on disk."""
        self._measuring: dict[str, asyncio.Task[None]] = {}
        self._background = Background()
        self._writer_lock = threading.Lock()

    async def close(self) -> None:
        """Cancel the running size measurements."""
        await self._background.end()

    def require_data(self, volume: Volume) -> None:
        """Raise VolumeDataMissing if this node, the volume's home, lacks the data that the record says it has."""
        if not may_serve(volume, stored_data(self._root / volume.spec.name)):
            raise VolumeDataMissing(volume.spec.name)

    def record_home(self, volume: Volume) -> None:
        """Record that this node's data is the volume's current generation, and no longer a replica."""
        directory, generation = self._root / volume.spec.name, generation_of(volume)
        # An unchecked record may be older than the mark, which is the evidence for correcting it.
        is_checked = volume.node_id not in volume.unchecked_nodes
        if is_checked and stored_data(directory) != StoredData(generation=generation):
            durable.remove(directory / COPIED)
            mark_generation(directory, generation)

    def record_acquired(self, names: Collection[str], task: Task) -> None:
        """Record that `task` has mounted these volumes for writing.

        If this node held one of them as a replica of another node's volume, it is no longer marked as a replica.
        """
        for mark in (self._root / volume / each for volume in names for each in (RECEIVED, COPIED)):
            mark.unlink(missing_ok=True)
        replica = f"{task.service_name}.{task.slot or task.node_id}"
        with self._writer_lock:
            for name in names:
                last = self.writer(name)
                others = (id for id in last.open_ids if id != task.id and last.name == replica)
                self._write(name, Writer(name=replica, task_id=task.id, open_ids=(*others, task.id)))

    def record_released(self, names: Collection[str], task_id: str) -> None:
        """Record that the task has stopped writing to these volumes. After a failed update, the old task is their
        writer again."""
        with self._writer_lock:
            for name in names:
                writer = self.writer(name)
                if task_id in (writer.task_id, *writer.open_ids):
                    others = tuple(id for id in writer.open_ids if id != task_id)
                    self._write(
                        name, replace(writer, task_id=others[-1] if others else task_id, open_ids=others)
                    )

    def _write(self, name: str, writer: Writer) -> None:
        record = asdict(replace(writer, at=self._clock.now()))
        with suppress(FileNotFoundError):  # removed meanwhile
            durable.write(self._root / name / WRITER, json.dumps(record).encode())

    def writer(self, name: str) -> Writer:
        """Return the task that last mounted the volume for writing, or an empty `Writer` if that is unknown."""
        return json_records.read(self._root / name / WRITER, Writer) or Writer()

    async def rows(self, names: Sequence[str], *, sizes: bool = True) -> Sequence[Mapping[str, Any]]:
        """Return a report on each volume for the managers. `Size` is None if it has not been measured yet."""
        await self._measure(names if sizes else ())
        return await in_thread(lambda: [self._row(name, self.writer(name)) for name in names])

    def _row(self, name: str, writer: Writer) -> Mapping[str, Any]:
        _, size = self._sizes.get(name, (0.0, None))
        written_at = rfc3339(writer.at) if writer.at else ""
        stored = stored_data(self._root / name) or StoredData()
        return {
            "Name": name,
            "Size": size,
            "Writer": writer.name,
            "WriterId": writer.task_id,
            "WrittenAt": written_at,
            "CopiedAt": rfc3339(stored.replica_time) if stored.replica_time else "",
            "Generation": stored.generation and to_json(stored.generation),
        }

    async def _measure(self, names: Sequence[str]) -> None:
        now = self._clock.monotonic()
        for name in names:
            if name not in self._measuring and self._sizes.get(name, (-SIZE_AGE, 0))[0] + SIZE_AGE <= now:
                self._measuring[name] = self._background.start(self._measure_one(name), f"measure {name}")
        if pending := [work for name, work in self._measuring.items() if name in names]:
            await asyncio.wait(pending, timeout=SIZE_TIME)

    async def _measure_one(self, name: str) -> None:
        """Measure a volume with `du`. Walking a large tree in this process would stall the agent."""
        try:
            path = str(self._root / name / "_data")
            async with spawn("du", "--summarize", "--one-file-system", "--block-size=1", path) as process:
                output, _ = await process.communicate()
            if size := output.partition(b"\t")[0]:
                self._sizes[name] = (self._clock.monotonic(), int(size))
        finally:
            del self._measuring[name]
