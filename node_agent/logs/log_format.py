"""Parses the lines of a container's log file, and finds them by time or by number without reading the rest.

Even with the `json-file` logging driver, the format is Kubernetes' CRI format, `time stream tag text`, with tag `P` for
a partial line and `F` for the final piece."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, cast

from node_agent.interfaces import LogLine
from pyswarm.logs.batches import Moments, texts

CHUNK = 1 << 18
_BLOCK_SIZE = 1 << 12
_HEAD = 64
"""Number of bytes at the start of a log line that hold its time and stream."""

Stream = Literal["stdout", "stderr"]


@dataclass(slots=True)
class Parser:
    """Turns conmon's lines into LogLines."""

    task_id: str
    _timestamp_parser: Moments = field(default_factory=Moments)

    def parse(self, line: bytes) -> LogLine | None:
        """Parse a line without its newline. Returns None if it is truncated or not in conmon's format."""
        for timestamp, stream, data in texts(line):
            nanos = self._timestamp_parser.nanos(timestamp)
            if nanos is not None:
                return LogLine(task_id=self.task_id, nanos=nanos, stream=cast("Stream", stream), data=data)
        return None


def lines_backward(descriptor: int, size: int) -> Iterator[tuple[int, bytes]]:
    """Yield (offset, line without newline) for the complete lines in a file's first `size` bytes, last first."""
    position, head, complete = size, b"", False
    while position > 0:
        step = min(CHUNK, position)
        position -= step
        block = os.pread(descriptor, step, position) + head
        head, *lines = block.split(b"\n")
        offset = position + len(block)
        for line in reversed(lines):
            offset -= len(line)
            if complete:
                yield offset, line
            complete = True  # the text after the last newline is not a complete line yet
            offset -= 1
    if complete:
        yield 0, head


def end_at(descriptor: int, nanos: int) -> int:
    """Return the offset of a file's first line that is newer than `nanos`, or the file's size if there is none. Uses a
    binary search, so it reads only a few lines."""
    parser = Parser("")
    low, high = 0, os.fstat(descriptor).st_size
    end = high
    while low < high:
        middle = (low + high) // 2
        start = middle if middle == low else _after_newline(descriptor, middle - 1, high)
        if start >= high:
            high = middle
            continue
        line = parser.parse(_line(descriptor, start, end))
        if line is not None and line.nanos > nanos:
            high, end = middle, start
        else:
            low = _after_newline(descriptor, start, end)
    return end


def _after_newline(descriptor: int, offset: int, end: int) -> int:
    """Return the offset of the next line, or `end` if none begins before that."""
    while offset < end:
        block = os.pread(descriptor, min(_BLOCK_SIZE, end - offset), offset)
        found = block.find(b"\n")
        if found >= 0 or not block:
            return min(offset + found + 1, end) if block else end
        offset += len(block)
    return end


def _line(descriptor: int, start: int, end: int) -> bytes:
    """Return the beginning of a line, which is enough to parse its time."""
    return os.pread(descriptor, min(_HEAD, end - start), start).partition(b"\n")[0]


def tail_start(
    files: Sequence[int], count: int, streams: frozenset[bytes], until: int = 0, end: int | None = None
) -> tuple[int, int]:
    """Find where the last `count` lines of these streams start, and return that position as (index into `files`,
    offset).

    Lines newer than `until` (in nanoseconds; 0 for no limit) are ignored. A long line that is stored in several
    pieces counts as one line, and so does a stream's unfinished last line. `end` limits the newest file.
    """
    last = len(files) - 1
    seen: set[bytes] = set()
    for index in range(last, -1, -1):
        size = end_at(files[index], until) if until else os.fstat(files[index]).st_size
        if index == last and end is not None:
            size = min(size, end)
        for offset, line in lines_backward(files[index], size):
            fields = line.split(b" ", 3)
            if len(fields) != 4 or fields[1] not in streams:
                continue
            if fields[2].startswith(b"P") and fields[1] in seen:
                continue
            if count == 0:
                return index, offset + len(line) + 1
            seen.add(fields[1])
            count -= 1
    return 0, 0


def time_at(descriptor: int, offset: int) -> int:
    """Return the time, in nanoseconds, of the line that begins at an offset; 0 if there is none."""
    line = Parser("").parse(_line(descriptor, offset, offset + _HEAD))
    return line.nanos if line else 0


def last_time(descriptor: int) -> int:
    """Return the time, in nanoseconds, of a file's last line; 0 if there is none."""
    lines = lines_backward(descriptor, os.fstat(descriptor).st_size)
    return next((line.nanos for _, text in lines if (line := Parser("").parse(text))), 0)


def time_range(path: Path) -> tuple[int, int]:
    """Return the times of a file's first and last lines."""
    with path.open("rb") as file:
        return time_at(file.fileno(), 0), last_time(file.fileno())
