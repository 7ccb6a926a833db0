"""This node's copies of named volumes: how large each is, and who wrote to it last."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from pyswarm.clock import Clock, rfc3339
from pyswarm.concurrency import Background, ending
from pyswarm.objects import Task

SIZE_TIME = 1.0
"""Seconds that an answer waits for sizes; those that take longer are in a later one."""
SIZE_AGE = 10.0
"""Seconds for which a size counts."""
WRITER = "writer.json"
RECEIVED, COPIED = "received", "copied"
"""See `node_agent.volumes.moves`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Writer:
    """The last task that had a volume to write to."""

    name: str = ""
    """`shop_db.1`"""
    task_id: str = ""
    at: float = 0.0
    """When it was given the volume, and then when it let go of it."""


class VolumeCopies:
    """What is known of the volumes here, beside what they are."""

    def __init__(self, root: Path, clock: Clock) -> None:
        """`root` is the directory of the node's volumes."""
        self._root = root
        self._clock = clock
        self._sizes: dict[str, tuple[float, int]] = {}
        """When each was measured, and the bytes on the disk."""
        self._measuring: dict[str, asyncio.Task[None]] = {}
        self._background = Background()

    async def close(self) -> None:
        """Measure no more."""
        await self._background.end()

    def taken(self, names: Collection[str], task: Task) -> None:
        """The task may write to these volumes from now on: they are nobody's copy any more."""
        for mark in (self._root / volume / each for volume in names for each in (RECEIVED, COPIED)):
            mark.unlink(missing_ok=True)
        name = f"{task.service_name}.{task.slot or task.node_id}"
        self._write(names, Writer(name=name, task_id=task.id, at=self._clock.now()))

    def let_go(self, names: Collection[str], task_id: str) -> None:
        """The task has ended."""
        for name in names:
            writer = self.writer(name)
            if writer.task_id == task_id:
                self._write((name,), replace(writer, at=self._clock.now()))

    def _write(self, names: Collection[str], writer: Writer) -> None:
        for name in names:
            with suppress(FileNotFoundError):  # removed meanwhile
                fresh = self._root / name / f"{WRITER}.new"
                fresh.write_text(json.dumps(asdict(writer)))
                fresh.replace(self._root / name / WRITER)

    def writer(self, name: str) -> Writer:
        """Who wrote last, as far as it is known."""
        try:
            return Writer(**json.loads((self._root / name / WRITER).read_bytes()))
        except (OSError, ValueError, TypeError):
            return Writer()

    async def rows(self, names: Sequence[str]) -> Sequence[Mapping[str, Any]]:
        """What the managers are told of these volumes. `Size` is None where nobody knows it yet."""
        await self._measure(names)
        return [self._row(name, self.writer(name)) for name in names]

    def _row(self, name: str, writer: Writer) -> Mapping[str, Any]:
        _, size = self._sizes.get(name, (0.0, None))
        written_at = rfc3339(writer.at) if writer.at else ""
        copied = self._copied(name)
        copied_at = rfc3339(copied) if copied else ""
        return {
            "Name": name,
            "Size": size,
            "Writer": writer.name,
            "WriterId": writer.task_id,
            "WrittenAt": written_at,
            "CopiedAt": copied_at,
        }

    def _copied(self, name: str) -> float:
        """The moment that this node's copy is of; 0 for one that is no mere copy."""
        try:
            return float((self._root / name / COPIED).read_text())
        except (OSError, ValueError):
            return 0.0

    async def _measure(self, names: Sequence[str]) -> None:
        now = self._clock.monotonic()
        for name in names:
            if name not in self._measuring and self._sizes.get(name, (-SIZE_AGE, 0))[0] + SIZE_AGE <= now:
                self._measuring[name] = self._background.start(self._measure_one(name), f"measure {name}")
        if waited := [work for name, work in self._measuring.items() if name in names]:
            await asyncio.wait(waited, timeout=SIZE_TIME)

    async def _measure_one(self, name: str) -> None:
        """With `du`: to walk a large tree in this process would hold up everything else."""
        try:
            process = await asyncio.create_subprocess_exec(
                *(
                    "du",
                    "--summarize",
                    "--one-file-system",
                    "--block-size=1",
                    str(self._root / name / "_data"),
                ),
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.DEVNULL,
            )
            async with ending(process):
                output, _ = await process.communicate()
            if size := output.partition(b"\t")[0]:
                self._sizes[name] = (self._clock.monotonic(), int(size))
        finally:
            del self._measuring[name]
