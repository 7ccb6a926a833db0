"""Batches of log lines in the container monitor's format: `time stream tag text`, where the tag `P` marks a partial
line. Individual lines are parsed only by readers that need them."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import time
from bisect import bisect_right
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import lru_cache
from typing import cast

from pyswarm.api import LogMessage

TIME, STREAM, TAG, TEXT = slice(0, 35), slice(36, 42), slice(43, 44), slice(45, None)
"""The fields of a line, whose widths are fixed."""
LONGEST_LINE = 1 << 20
"""Maximum number of bytes buffered while waiting for the end of a line."""


@dataclass(slots=True)
class Moments:
    """Parses the timestamps of log lines. It caches the most recently parsed date and time without the fraction,
    because consecutive lines are usually written in the same second.
    """

    _second: bytes = b""
    _zone: bytes = b""
    _number: int = 0

    def nanos(self, text: bytes) -> int | None:
        """Parse `2026-01-02T03:04:05.123456789+00:00`, in any zone, into Unix nanoseconds. Returns None if it is
        invalid."""
        second, zone = text[:19], text[29:]
        try:
            if second != self._second or zone != self._zone:
                parsed = datetime.fromisoformat((second + zone).decode())
                self._number = int(parsed.timestamp())
                self._second, self._zone = second, zone
            return self._number * 1_000_000_000 + int(text[20:29])
        except ValueError:
            return None


def batch(task_id: str, lines: Sequence[bytes]) -> LogMessage:
    """Pack a task's lines into one message."""
    parser = Moments()
    first = next((n for line in lines if (n := parser.nanos(line.partition(b" ")[0])) is not None), 0)
    return LogMessage(task_id=task_id, nanos=first, lines=b"\n".join(lines))


def as_batch(message: LogMessage) -> LogMessage:
    """Return a message with output in the form of a batch."""
    if message.lines:
        return message
    head = b"%s %s" % (format_time(message.nanos), message.stream.encode())
    *whole, rest = message.data.split(b"\n")
    lines = [b"%s F %s" % (head, text) for text in whole] + ([b"%s P %s" % (head, rest)] if rest else [])
    return replace(message, data=b"", lines=b"\n".join(lines))


def format_time(nanos: int) -> bytes:
    seconds, fraction = divmod(nanos, 1_000_000_000)
    return b"%s.%09d+00:00" % (_date_and_time(seconds), fraction)


@lru_cache(maxsize=16)
def _date_and_time(seconds: int) -> bytes:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)).encode()


def time_of(line: bytes) -> int:
    """Return the Unix nanoseconds of a line, or of a batch's first line; 0 if it is malformed."""
    return Moments().nanos(line[TIME]) or 0


class _WholeLines:
    """Joins the pieces of one task's lines. A line has the time of its first piece, and the place of its last."""

    def __init__(self) -> None:
        self._unfinished: dict[bytes, bytes] = {}
        """By stream."""

    def add(self, batch: bytes) -> list[bytes]:
        """Return the lines that a batch completes. One that exceeds LONGEST_LINE is returned in parts."""
        lines: list[bytes] = []
        offset = 0
        while offset < len(batch):
            if not self._unfinished:  # most lines are whole, so take all before the next one that may not be
                tag = batch.find(b" P ", offset)
                end = len(batch) if tag < 0 else batch.rfind(b"\n", offset, tag)
                if end >= 0:
                    lines += batch[offset:end].split(b"\n")
                    offset = end + 1
                if tag < 0:
                    break
            end = batch.find(b"\n", offset)
            end = len(batch) if end < 0 else end
            lines += self._join(batch[offset:end])
            offset = end + 1
        return lines

    def finish(self) -> list[bytes]:
        """Return the lines that were never completed."""
        lines, self._unfinished = list(self._unfinished.values()), {}
        return lines

    def _join(self, piece: bytes) -> list[bytes]:
        if start := self._unfinished.pop(piece[STREAM], None):
            piece = b"".join((start[: TAG.start], piece[TAG], start[TAG.stop :], piece[TEXT]))
        if piece[TAG] != b"P" or len(piece) - TEXT.start > LONGEST_LINE:
            return [piece]
        self._unfinished[piece[STREAM]] = piece
        return []


async def whole_batches(
    messages: AsyncIterator[LogMessage],
) -> AsyncGenerator[tuple[LogMessage, list[bytes]]]:
    """Yield each message with the whole lines that it completes, and in the end those that were left unfinished."""
    logs: dict[str, tuple[LogMessage, _WholeLines]] = {}
    async with contextlib.aclosing(cast("AsyncGenerator[LogMessage]", messages)):
        async for message in messages:
            if not (message.lines or message.data):
                yield message, []
                continue
            if message.task_id not in logs:
                logs[message.task_id] = replace(message, data=b"", lines=b""), _WholeLines()
            yield message, logs[message.task_id][1].add(as_batch(message).lines)
    for source, log in logs.values():
        if lines := log.finish():
            yield source, lines


def texts(lines: bytes) -> Iterator[tuple[bytes, str, bytes]]:
    """Yield (time, stream, data) for each line. The data ends with a newline unless the line is partial. Malformed
    lines are skipped."""
    for line in lines.split(b"\n"):
        fields = line.split(b" ", 3)
        if len(fields) == 4:
            timestamp, stream, tag, text = fields
            if stream == b"stdout" or stream == b"stderr":
                yield timestamp, stream.decode(), text if tag[:1] == b"P" else text + b"\n"


async def unpacked(messages: AsyncIterator[LogMessage]) -> AsyncIterator[LogMessage]:
    """Split batches into one message per line."""
    parser = Moments()
    async for message in messages:
        if not message.lines:
            yield message
            continue
        for timestamp, stream, data in texts(message.lines):
            nanos = parser.nanos(timestamp)
            if nanos is not None:
                yield replace(message, nanos=nanos, stream=stream, data=data, lines=b"")


@dataclass(slots=True)
class _Run:
    """A batch of log lines that is being merged with other logs by time. Its first lines may already have been
    taken."""

    message: LogMessage
    lines: list[bytes] = field(init=False)
    at: int = 0

    def __post_init__(self) -> None:
        self.lines = self.message.lines.split(b"\n") if self.message.lines else []

    def taken(self, limit: int | None, parser: Moments) -> LogMessage:
        """Remove and return the batch's lines up to the time `limit`, but at least one line. Without a limit, return
        all lines."""
        start, end = self.at, len(self.lines)
        if limit is not None and end:
            end = bisect_right(self.lines, limit, start + 1, key=lambda line: _nanos(line, parser))
        self.at = end
        if start == 0 and end == len(self.lines):
            return self.message
        nanos = _nanos(self.lines[start], parser)  # the next merge orders the piece by it
        return replace(self.message, nanos=nanos, lines=b"\n".join(self.lines[start:end]))

    def first(self, parser: Moments) -> int:
        """Return the timestamp, in nanoseconds, of the first line that has not been taken from this batch yet."""
        return _nanos(self.lines[self.at], parser) if self.at else self.message.nanos


def _nanos(line: bytes, parser: Moments) -> int:
    return parser.nanos(line.partition(b" ")[0]) or 0


async def merged(sources: Sequence[AsyncGenerator[LogMessage]]) -> AsyncGenerator[LogMessage]:
    """Merge several logs by time, splitting a batch where another log's lines fall inside it."""
    if len(sources) == 1:
        async with contextlib.aclosing(sources[0]) as messages:
            async for message in messages:
                yield message
        return
    parser = Moments()
    async with contextlib.AsyncExitStack() as stack:
        for source in sources:
            await stack.enter_async_context(contextlib.aclosing(source))
        # Query all sources concurrently, so that unresponsive ones cause one delay rather than one each.
        heads = await asyncio.gather(*(anext(source, None) for source in sources))
        heap = [(m.nanos, index, _Run(m)) for index, m in enumerate(heads) if m is not None]
        heapq.heapify(heap)
        while heap:
            _, index, run = heapq.heappop(heap)
            yield run.taken(heap[0][0] if heap else None, parser)
            if run.at < len(run.lines):
                heapq.heappush(heap, (run.first(parser), index, run))
            elif (message := await anext(sources[index], None)) is not None:
                heapq.heappush(heap, (message.nanos, index, _Run(message)))
