"""Measures how far a node's backup or restore has come."""

import asyncio
import json
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from pyswarm.api.node_commands import Transfer, TransferPhase

_SUMMARY = b'{"message_type":"summary"'
_STATUS = b'{"message_type":"status"'


@dataclass
class Meter:
    """An upload is measured by restic's status lines. A download is measured by the bytes that the process has
    written, because restic before 0.16 reports nothing about it."""

    phase: TransferPhase = "preparing"
    done: int = 0
    total: int = 0
    pid: int = 0
    """restic's process, while it runs."""
    printed: int = 0
    """The size of restic's output, which grows even if restic has stalled."""
    _parts: list[Meter] = field(default_factory=list["Meter"])

    def add_part(self) -> Meter:
        """Return the meter of one of several uploads. Once one has begun, this meter shows their sum."""
        self._parts.append(part := Meter())
        return part

    def read(self) -> Transfer:
        if parts := [part for part in self._parts if part.phase == "uploading"]:
            done, total = sum(part.done for part in parts), sum(part.total for part in parts)
            return {"phase": "uploading", "done": done, "total": total}
        if self.phase == "downloading" and self.pid:
            with suppress(OSError):  # the kernel has no I/O accounting, or restic has just exited
                written = io_counters(self.pid)["wchar"]
                self.done = min(written, self.total or written)
        return {"phase": self.phase, "done": self.done, "total": self.total}

    async def follow(self, pid: int, stdout: asyncio.StreamReader) -> bytes:
        """Measure a restic process, and return its output without the status lines."""
        output, rest, earlier = bytearray(), b"", self.total
        self.pid, self.printed = pid, 0
        try:
            while chunk := await stdout.read(1 << 16):
                self.printed += len(chunk)
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    if line.startswith(_STATUS):
                        status = json.loads(line)
                        self.done = earlier + status.get("bytes_done", 0)
                        self.total = max(earlier + status.get("total_bytes", 0), self.done)
                        continue
                    if line.startswith(_SUMMARY):
                        self.done = self.total = earlier + json.loads(line).get("total_bytes_processed", 0)
                    output += line + b"\n"
        finally:
            self.pid = 0
        return bytes(output) + rest


def io_counters(pid: int) -> dict[str, int]:
    """Return a process's I/O counters, such as `rchar` and `wchar`. Raises OSError."""
    lines = Path(f"/proc/{pid}/io").read_text().splitlines()
    return {name: int(value) for name, value in (line.split(": ") for line in lines)}
