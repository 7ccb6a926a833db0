"""Many lines of a log in one message, as their container's monitor has written them: `time stream tag text`, with the
tag `P` for a piece of a line that goes on. Reading each line is left to who wants to know of it."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from bisect import bisect_right
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from pyswarm.api import LogMessage


@dataclass(slots=True)
class Moments:
    """Reads times. Keeps the last second's number, for most lines share it."""

    _second: bytes = b""
    _zone: bytes = b""
    _number: int = 0

    def nanos(self, text: bytes) -> int | None:
        """Of `2026-01-02T03:04:05.123456789+00:00`, with whatever zone the monitor has; None for what is no time."""
        second, zone = text[:19], text[29:]
        try:
            if second != self._second or zone != self._zone:
                moment = datetime.fromisoformat((second + zone).decode())
                self._number = int(moment.timestamp())
                self._second, self._zone = second, zone
            return self._number * 1_000_000_000 + int(text[20:29])
        except ValueError:
            return None


def batch(task_id: str, lines: Sequence[bytes]) -> LogMessage:
    """A message of a task's lines."""
    moments = Moments()
    first = next((n for line in lines if (n := moments.nanos(line.partition(b" ")[0])) is not None), 0)
    return LogMessage(task_id=task_id, nanos=first, lines=b"\n".join(lines))


def texts(lines: bytes) -> Iterator[tuple[bytes, str, bytes]]:
    """(time, stream, data) of each line; data ends with a newline unless the line goes on. What is torn or foreign is
    left out."""
    for line in lines.split(b"\n"):
        fields = line.split(b" ", 3)
        if len(fields) == 4:
            moment, stream, tag, text = fields
            if stream == b"stdout" or stream == b"stderr":
                yield moment, stream.decode(), text if tag[:1] == b"P" else text + b"\n"


async def unpacked(messages: AsyncIterator[LogMessage]) -> AsyncIterator[LogMessage]:
    """A message for each line."""
    moments = Moments()
    async for message in messages:
        if not message.lines:
            yield message
            continue
        for moment, stream, data in texts(message.lines):
            nanos = moments.nanos(moment)
            if nanos is not None:
                yield replace(message, nanos=nanos, stream=stream, data=data, lines=b"")


@dataclass(slots=True)
class _Run:
    """A message on its way into a merged stream, from which its first lines may have been taken."""

    message: LogMessage
    lines: list[bytes] = field(init=False)
    at: int = 0

    def __post_init__(self) -> None:
        self.lines = self.message.lines.split(b"\n") if self.message.lines else []

    def taken(self, limit: int | None, moments: Moments) -> LogMessage:
        """What is not younger than `limit`, but at least a line; all without a limit."""
        start, end = self.at, len(self.lines)
        if limit is not None and end:
            end = bisect_right(self.lines, limit, start + 1, key=lambda line: _nanos(line, moments))
        self.at = end
        if start == 0 and end == len(self.lines):
            return self.message
        return replace(self.message, lines=b"\n".join(self.lines[start:end]))

    def first(self, moments: Moments) -> int:
        """The time of the next line."""
        return _nanos(self.lines[self.at], moments) if self.at else self.message.nanos


def _nanos(line: bytes, moments: Moments) -> int:
    return moments.nanos(line.partition(b" ")[0]) or 0


async def merged(sources: Sequence[AsyncGenerator[LogMessage]]) -> AsyncGenerator[LogMessage]:
    """Several logs in order of time: messages of many lines are cut where another log's lines come between."""
    if len(sources) == 1:
        async with contextlib.aclosing(sources[0]) as messages:
            async for message in messages:
                yield message
        return
    moments = Moments()
    async with contextlib.AsyncExitStack() as stack:
        for source in sources:
            await stack.enter_async_context(contextlib.aclosing(source))
        # All are asked at once: one that does not answer holds the others up once, not each in turn.
        firsts = await asyncio.gather(*(anext(source, None) for source in sources))
        heap = [(m.nanos, index, _Run(m)) for index, m in enumerate(firsts) if m is not None]
        heapq.heapify(heap)
        while heap:
            _, index, run = heapq.heappop(heap)
            yield run.taken(heap[0][0] if heap else None, moments)
            if run.at < len(run.lines):
                heapq.heappush(heap, (run.first(moments), index, run))
            elif (message := await anext(sources[index], None)) is not None:
                heapq.heappush(heap, (message.nanos, index, _Run(message)))
