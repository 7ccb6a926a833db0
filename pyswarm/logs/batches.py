"""Batches of log lines in the container monitor's format: `time stream tag text`, where the tag `P` marks a partial
line. Individual lines are parsed only by readers that need them."""

import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import lru_cache
from typing import cast

from pyswarm.api import LogMessage

TIME, STREAM, TAG, TEXT = slice(0, 35), slice(36, 42), slice(43, 44), slice(45, None)
"""The fields of a line, whose widths are fixed."""
UTC_TIME, ZONE = slice(0, 29), slice(29, 35)
"""The parts of the time. The first is in UTC only if the zone is `+00:00`."""
OUTPUTS = frozenset((b"stdout", b"stderr"))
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


class WholeLines:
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
            lines += self.join(batch[offset:end])
            offset = end + 1
        return lines

    def finish(self) -> list[bytes]:
        """Return the lines that were never completed."""
        lines, self._unfinished = list(self._unfinished.values()), {}
        return lines

    @property
    def is_inside_line(self) -> bool:
        return bool(self._unfinished)

    def join(self, piece: bytes) -> list[bytes]:
        """Return the line that a piece completes, if any."""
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
    logs: dict[str, tuple[LogMessage, WholeLines]] = {}
    async with contextlib.aclosing(cast("AsyncGenerator[LogMessage]", messages)):
        async for message in messages:
            if not (message.lines or message.data):
                yield message, []
                continue
            if message.task_id not in logs:
                logs[message.task_id] = replace(message, data=b"", lines=b""), WholeLines()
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
