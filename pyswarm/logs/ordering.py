"""Merges logs by time, in two steps, so that lines travel in large batches however closely they interleave.

Nodes and the leader only order whole batches, by their first lines (`merged`). The last reader then sorts the lines of
the batches that overlap (`in_order`)."""

import asyncio
import heapq
from bisect import bisect_right
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import replace
from itertools import accumulate, groupby
from operator import itemgetter
from typing import cast

from pyswarm.api import LogMessage
from pyswarm.logs.batches import (
    OUTPUTS,
    STREAM,
    TAG,
    TIME,
    UTC_TIME,
    ZONE,
    Moments,
    WholeLines,
    as_batch,
    format_time,
    time_of,
)
from pyswarm.plumbing.grouping import group_by

Line = tuple[bytes, LogMessage, bytes]
"""A line's time in UTC, as sortable text; the message that it came in, which names its task; and the line itself."""
Part = list[Line] | LogMessage
"""Consecutive lines of any number of tasks, or a message without output: a warning or a mark."""


async def merged(sources: Sequence[AsyncGenerator[LogMessage]]) -> AsyncGenerator[LogMessage]:
    """Merge several logs by the first lines of their batches, which may overlap. See `LogMessage.horizon`."""
    if len(sources) == 1:
        async with aclosing(sources[0]) as messages:
            async for message in messages:
                yield message
        return
    async with AsyncExitStack() as stack:
        for source in sources:
            await stack.enter_async_context(aclosing(source))
        # Query all sources concurrently, so that unresponsive ones cause one delay rather than one each.
        heads = await asyncio.gather(*(anext(source, None) for source in sources))
        heap = [(head.nanos, index, head) for index, head in enumerate(heads) if head is not None]
        heapq.heapify(heap)
        horizon = 0
        while heap:
            _, index, message = heapq.heappop(heap)
            if message.lines or message.data:
                horizon = message.nanos
            yield replace(message, horizon=horizon)
            if (message := await anext(sources[index], None)) is not None:
                heapq.heappush(heap, (message.nanos, index, message))


def lines_of(message: LogMessage) -> list[Line]:
    """Return a message's lines, except damaged ones."""
    parser = Moments()
    return [
        (
            (line if line[ZONE] == b"+00:00" else format_time(parser.nanos(line[TIME]) or 0))[UTC_TIME],
            message,
            line,
        )
        for line in as_batch(message).lines.split(b"\n")
        if line[STREAM] in OUTPUTS
    ]


class _Overlap:
    """Holds the lines before which others may still arrive: at most one batch of each task."""

    def __init__(self) -> None:
        self._held: dict[str, list[tuple[bytes, Line]]] = {}
        """By task: the lines, each with the latest time so far, which keeps their order if the clock was set back."""

    def add(self, message: LogMessage) -> list[Line]:
        """Take the next message, and return the lines that are now known to come next."""
        if not message.horizon:
            return self.take() + lines_of(message)
        horizon = format_time(message.horizon)[UTC_TIME]
        if not (lines := lines_of(message)):
            return self.take(horizon)
        if earlier := self._held.get(message.task_id):
            horizon = max(horizon, earlier[-1][0])
        ready = self.take(horizon)
        times = accumulate(map(itemgetter(0), lines), max)
        self._held[message.task_id] = list(zip(times, lines, strict=True))
        return ready

    def take(self, horizon: bytes | None = None) -> list[Line]:
        """Remove and return the lines up to a time, or all."""
        ready: list[tuple[bytes, Line]] = []
        for task_id, held in list(self._held.items()):
            count = len(held) if horizon is None else bisect_right(held, horizon, key=itemgetter(0))
            ready += held[:count]
            del held[:count]
            if not held:
                del self._held[task_id]
        ready.sort(key=itemgetter(0))
        return [line for _, line in ready]


async def in_order(messages: AsyncIterator[LogMessage]) -> AsyncGenerator[Part]:
    """Yield a log's lines in order of time, and its other messages."""
    overlap = _Overlap()
    async with aclosing(cast("AsyncGenerator[LogMessage]", messages)):
        async for message in messages:
            if lines := overlap.add(message):
                yield lines
            if not (message.lines or message.data):
                yield replace(message, horizon=0)
    if lines := overlap.take():
        yield lines


async def whole(parts: AsyncGenerator[Part], *, in_turn: bool = False) -> AsyncGenerator[Part]:
    """Join the pieces of lines. Unfinished lines come last or, if the tasks ran `in_turn`, before the next task's."""
    joiner = _Joiner()
    async with aclosing(parts):
        async for part in parts:
            if isinstance(part, LogMessage):
                yield part
            elif lines := joiner.add(part, in_turn):
                yield lines
    if lines := joiner.finish():
        yield lines


class _Joiner:
    """Gives each task's pieces to a `WholeLines` of its own."""

    def __init__(self) -> None:
        self._logs: dict[str, WholeLines] = defaultdict(WholeLines)
        self._unfinished: dict[str, LogMessage] = {}
        """The tasks that are in the middle of a line."""

    def add(self, pieces: list[Line], in_turn: bool) -> list[Line]:
        lines: list[Line] = []
        for piece in pieces:
            _, source, text = piece
            if in_turn and self._unfinished and source.task_id not in self._unfinished:
                lines += self.finish()
            if text[TAG] != b"P" and source.task_id not in self._unfinished:
                lines.append(piece)
                continue
            log = self._logs[source.task_id]
            lines += _of_task(source, log.join(text))
            self._unfinished[source.task_id] = source
            if not log.is_inside_line:
                del self._unfinished[source.task_id], self._logs[source.task_id]
        return lines

    def finish(self) -> list[Line]:
        sources, self._unfinished = self._unfinished.values(), {}
        return [
            line for source in sources for line in _of_task(source, self._logs.pop(source.task_id).finish())
        ]


def _of_task(source: LogMessage, lines: list[bytes]) -> list[Line]:
    return [(format_time(time_of(line))[UTC_TIME], source, line) for line in lines]


async def in_batches(parts: AsyncGenerator[Part], *, overlapping: bool = False) -> AsyncGenerator[LogMessage]:
    """Yield a message for each run of one task's lines or, for a reader that sorts, for all its lines in a part."""
    parser = Moments()
    async with aclosing(parts):
        async for part in parts:
            if isinstance(part, LogMessage):
                yield part
                continue
            runs = (
                group_by(part, _task_of).values()
                if overlapping
                else (list(run) for _, run in groupby(part, _task_of))
            )
            for run in runs:
                _, source, first = run[0]
                nanos, lines = parser.nanos(first[TIME]) or 0, b"\n".join([line for _, _, line in run])
                yield replace(source, nanos=nanos, data=b"", lines=lines, horizon=nanos if overlapping else 0)


def _task_of(line: Line) -> str:
    return line[1].task_id


def without_overlap(messages: AsyncIterator[LogMessage]) -> AsyncGenerator[LogMessage]:
    """Split batches where another task's lines fall inside them."""
    return in_batches(in_order(messages))
