"""Reads and follows the container log files that conmon writes.

conmon appends to `log`; rotated files are `log.1` (the newest), `log.2` and so on. Lines do not pass through the agent,
so none are lost while it is down. A reader knows that a file is complete when the name `log` refers to a different
inode."""

import asyncio
import itertools
import math
import os
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path

from node_agent.interfaces import LogLine, LogSelection, Paths
from node_agent.logs import log_format, rotation
from node_agent.logs.exact_times import SPLIT_NANOS, LineTimes
from node_agent.logs.log_format import Parser, end_at, last_time, lines_backward, tail_start, time_at
from node_agent.logs.rotation import Limits, held, numbered
from node_agent.threads import entered, in_thread
from pyswarm.errors import Unavailable
from pyswarm.host import inotify
from pyswarm.logs.batches import STREAM, time_of
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.plumbing.concurrency import within

_FLOAT_ERROR = 1000
"""Nanoseconds by which a Unix time in a float can be off."""
_MARGIN = 1.0
"""Seconds before `since` at which reading begins. A file's modification time can precede its last line, and a line's
first piece decides whether the others are selected."""
_TICK = 2.0
"""Seconds after which a follower checks the file anyway, in case an event was lost."""


class Point(Enum):
    """A point in a followed log, between two batches of lines."""

    LIVE = auto()
    """The lines that existed at first have all been read."""
    GAP = auto()
    """Lines were deleted before the reader got to them."""


Locate = Callable[[], Path]
"""Returns the path of a log's newest file, which changes when the log's task is deleted."""


@dataclass(slots=True)
class _Files:
    """The open files of one log, oldest first, and the read position in the current one."""

    path: Path
    descriptors: list[int] = field(default_factory=list[int])
    offset: int = 0
    carry: bytes = b""
    end: int | None = None
    """The size of the newest file when it was opened, where the past ends. None while new lines are read."""
    has_gap: bool = False
    """Whether `advance` has passed over deleted lines."""

    def open_at(self, locate: Locate) -> None:
        """Open a log that may be moved meanwhile."""
        self.path = locate()
        self.open()
        if (moved := locate()) != self.path:
            self.close()
            self.path = moved
            self.open()
        self.end = os.fstat(self.descriptors[-1]).st_size if self.descriptors else 0

    def copy(self) -> _Files:
        """Return a second reader at the same position, with the same end."""
        return replace(self, descriptors=[os.dup(descriptor) for descriptor in self.descriptors])

    def open(self) -> None:
        """Open the current log file and all its rotated files.

        They are opened newest first, so that no file is missed if the log is rotated at the same time. A rotation can
        make one file turn up under two names; the duplicate is dropped.
        """
        found: dict[tuple[int, int], int] = {}
        current = (self.path, held(self.path))
        for path in itertools.chain(current, (numbered(self.path, number) for number in itertools.count(1))):
            descriptor = _open(path)
            if descriptor is None and path not in current:
                break
            if descriptor is not None:
                status = os.fstat(descriptor)
                if (status.st_dev, status.st_ino) in found:
                    os.close(descriptor)
                else:
                    found[status.st_dev, status.st_ino] = descriptor
        self.descriptors = list(reversed(found.values()))

    def close(self) -> None:
        for descriptor in self.descriptors:
            os.close(descriptor)
        self.descriptors.clear()

    def start(self, index: int, offset: int) -> None:
        """Continue reading at this position, and close the older files."""
        for descriptor in self.descriptors[:index]:
            os.close(descriptor)
        del self.descriptors[:index]
        self.offset, self.carry = offset, b""

    def read(self) -> bytes | None:
        """Return the next complete lines of the current file as a batch, which may be empty, or None at its end."""
        if not self.descriptors:
            return None
        size = log_format.CHUNK
        if self.end is not None and len(self.descriptors) == 1:
            size = max(0, min(size, self.end - self.offset))
        block = os.pread(self.descriptors[0], size, self.offset)
        if not block:
            return None
        self.offset += len(block)
        lines, _, self.carry = (self.carry + block).rpartition(b"\n")
        return lines

    def previous_group(self) -> list[bytes]:
        """Return the last lines before the read position that share a timestamp, in order."""
        lines = (line for _, line in lines_backward(self.descriptors[0], self.offset)) if self.offset else ()
        for _, group in itertools.groupby(lines, key=lambda line: line.partition(b" ")[0]):
            return list(group)[::-1]
        return []

    def written(self) -> float:
        """Return the modification time of the newest file, or 0 if there is none."""
        return os.fstat(self.descriptors[-1]).st_mtime if self.descriptors else 0.0

    def superseded(self) -> bool:
        """Return whether a newer file exists, which means that the current one is complete."""
        if len(self.descriptors) > 1:
            return True
        try:
            youngest = self.path.stat()
        except FileNotFoundError:
            return False
        return not self.descriptors or not os.path.samestat(youngest, os.fstat(self.descriptors[0]))

    def advance(self) -> None:
        """Continue reading at the start of the next newer log file. If no newer file is open, first open any that log
        rotation has created."""
        if len(self.descriptors) < 2:
            newer = _Files(self.path)
            newer.open()
            newer.start(self._position_in(newer) + 1, 0)
            is_first = not self.descriptors
            if not is_first and (cut := rotation.complete_from(self.path)):
                self.has_gap = cut > last_time(self.descriptors[0]) + 1
            self.descriptors += newer.descriptors
            if is_first or len(self.descriptors) < 2:
                return
        self.start(1, 0)

    def _position_in(self, others: _Files) -> int:
        """Return the index in `others` of the file that this object is reading. `others` is a newly opened set of the
        same log's files.

        Returns -1 if log rotation has deleted that file, or if this object has no file open.
        """
        if self.descriptors:
            first_stat = os.fstat(self.descriptors[0])
            for index, descriptor in enumerate(others.descriptors):
                if os.path.samestat(first_stat, os.fstat(descriptor)):
                    return index
        return -1


@dataclass(frozen=True, slots=True)
class Reading:
    """An opened log. The start and the end of its past are offsets, which later lines and rotations do not change."""

    wanted: LogSelection
    files: _Files

    def past(self) -> AbstractAsyncContextManager[Reading]:
        """Open a second reading of the same past."""
        return entered(lambda: closing(Reading(replace(self.wanted, follow=False), self.files.copy())))

    def first_time(self) -> int:
        """Return the time, in nanoseconds, of the line at the start; 0 if there is none. Blocks."""
        descriptors, offset = self.files.descriptors, self.files.offset
        times = (time_at(descriptor, 0 if index else offset) for index, descriptor in enumerate(descriptors))
        return next(filter(None, times), 0)

    def close(self) -> None:
        self.files.close()


@asynccontextmanager
async def opened(wanted: LogSelection, locate: Locate) -> AsyncGenerator[Reading]:
    """Open a log at the first line that can be wanted."""
    async with entered(lambda: closing(Reading(wanted, _Files(Path())))) as reading:
        await in_thread(_seek_start, reading.files, wanted, locate)
        yield reading


class Logs:
    """Reads, follows and rotates the container logs in one agent's state directory."""

    def __init__(self, paths: Paths, *, clock: Clock | None = None) -> None:
        self._paths = paths
        self._clock = clock or SystemClock()
        self._inotify: inotify.Inotify | None = None

    async def read(self, task_id: str, wanted: LogSelection) -> AsyncIterator[LogLine]:
        """Yield the selected lines of a task's log in order, starting with the rotated files."""
        parser = Parser(task_id)
        async for lines in self.batches(task_id, wanted):
            for text in lines:
                line = parser.parse(text)
                if line is not None:
                    yield line

    async def batches(self, task_id: str, wanted: LogSelection) -> AsyncIterator[Sequence[bytes]]:
        """Yield the selected lines of a task's log in batches, unparsed.

        Following stops when the container has exited and its last line was read.
        """
        async with (
            opened(wanted, lambda: self._paths.log(task_id)) as reading,
            aclosing(self.stream(task_id, reading)) as parts,
        ):
            async for part in parts:
                if not isinstance(part, Point):
                    yield part.split(b"\n")

    async def stream(self, task_id: str, reading: Reading) -> AsyncGenerator[bytes | Point]:
        """Yield an opened log in the format of `pyswarm.logs.batches`, with the points between the batches."""
        files, wanted = reading.files, reading.wanted
        chosen = await in_thread(_LineFilter, wanted, files)
        source = self._followed(task_id, files, wanted.until) if wanted.follow else _existing_lines(files)
        async with aclosing(source):
            async for part in source:
                if found := part if isinstance(part, Point) else chosen.of(part):
                    yield found
                if chosen.done:
                    return

    async def _followed(self, task_id: str, files: _Files, until: float) -> AsyncGenerator[bytes | Point]:
        async for lines in _existing_lines(files):
            yield lines
        yield Point.LIVE
        files.end = None
        changed = asyncio.Event()

        def wake(name: str) -> None:
            if not name or name == task_id or name.startswith("log"):
                changed.set()

        subscriptions: list[inotify.Subscription] = []
        try:
            while True:
                if not subscriptions:
                    subscriptions = self._subscribe(task_id, wake)
                changed.clear()
                ended = await in_thread(self._is_complete, task_id)
                while (lines := await in_thread(_next, files)) is not None:
                    if files.has_gap:
                        files.has_gap = False
                        yield Point.GAP
                    yield lines
                if ended or (until and self._clock.now() > until):
                    return
                await within(_TICK, changed.wait())
        finally:
            self._unsubscribe(subscriptions)

    def _subscribe(self, task_id: str, wake: inotify.Changed) -> list[inotify.Subscription]:
        """Subscribe `wake` to inotify events for the directory of the task's log, and for the directory in which a
        file appears when a container exits.

        Returns the subscriptions. Returns [] if the log's directory does not exist yet or no inotify instance is
        available; the caller then polls.
        """
        try:
            if self._inotify is None:
                self._inotify = inotify.Inotify()
            mask = inotify.MODIFY | inotify.MOVED_TO | inotify.CREATE
            subscriptions = [self._inotify.add(self._paths.task_state(task_id), mask, wake)]
        except FileNotFoundError, Unavailable:
            return []
        with suppress(FileNotFoundError, Unavailable):
            subscriptions.append(self._inotify.add(self._paths.run / "exits", inotify.MOVED_TO, wake))
        return subscriptions

    def _unsubscribe(self, subscriptions: Sequence[inotify.Subscription]) -> None:
        if self._inotify is not None:
            for subscription in subscriptions:
                self._inotify.remove(subscription)
            if self._inotify.idle:
                self._inotify.close()
                self._inotify = None

    def _is_complete(self, task_id: str) -> bool:
        """Return whether no more lines will be written to the task's log.

        That is the case once the exit code has been written (which happens after the last line), or the container
        or its monitor is gone. Returns False while the task's process is being restarted.
        """
        if self._paths.restarting(task_id).exists():
            return False
        if (self._paths.run / "exits" / task_id).exists():
            return True
        bundle = self._paths.task_run(task_id) / "bundle"
        if not bundle.exists():
            return self._paths.log(task_id).exists() or not self._paths.task_run(task_id).exists()
        with suppress(OSError):
            pid = (bundle / "conmon.pid").read_text().strip()
            return not _is_monitor(pid, task_id)
        return False

    def rotate(self, task_id: str, limit: Limits) -> bool:
        """Rotate a running container's log if it exceeds the size limit, and return whether it was rotated."""
        control = self._paths.task_run(task_id) / "bundle" / "ctl"
        return rotation.rotate(self._paths.log(task_id), control, limit, lambda: self._is_complete(task_id))


class _LineFilter:
    """Filters log lines by stream and time."""

    def __init__(self, wanted: LogSelection, files: _Files) -> None:
        """Create a filter for the log lines that `wanted` selects, from the position of `files` on. Blocks.

        Normally the filter stops at the first line whose timestamp is after `wanted.until`. But if the file was last
        modified at or before `wanted.until`, such a line shows that the clock was set back. Later lines may then
        match again, so the filter keeps reading.
        """
        self._in_order = files.written() > wanted.until
        self._streams = {name.encode() for name in wanted.streams}
        self._first, self._last = round(wanted.since * 1e9), round(wanted.until * 1e9)
        self._times, self._is_exact = LineTimes(), wanted.exact is not None
        self._resumed = self._first - _FLOAT_ERROR
        """A resumed request has a later `since` than its exact one, and may start inside a line."""
        if wanted.exact:
            self._first, self._last = wanted.exact.since, wanted.exact.until
        self._parser = Parser("")
        self.done = False
        """Whether all remaining lines are newer than `until`."""
        self._changes_times = wanted.exact is not None and not wanted.exact.bounds_only
        if wanted.exact:  # a line's time must not depend on where the tail starts
            self._select(self._times.spread(files.previous_group()))

    def of(self, batch: bytes) -> bytes:
        is_within_bounds = self._is_within_bounds(batch)
        if is_within_bounds and len(self._streams) == 2 and not self._changes_times:
            return batch
        lines = batch.split(b"\n")
        if self._is_exact and (self._changes_times or not is_within_bounds):
            lines = self._times.spread(lines)
        if is_within_bounds:
            return b"\n".join([line for line in lines if line[STREAM] in self._streams])
        return b"\n".join(self._select(lines))

    def _is_within_bounds(self, batch: bytes) -> bool:
        """Return whether all lines are so far from the bounds that none needs a decision of its own."""
        if not (self._first or self._last or self._resumed > 0):
            return True
        lines = batch.split(b"\n")
        times = [time_of(line) for line in (lines[0], lines[-1], min(lines), max(lines))]
        margin = SPLIT_NANOS if self._is_exact else 0
        first, last = max(self._first, self._resumed), self._last or math.inf
        return first + margin < min(times) and max(times) < last - SPLIT_NANOS

    def _select(self, lines: Sequence[bytes]) -> list[bytes]:
        found: list[bytes] = []
        for text in lines:
            line = self._parser.parse(text)
            if line is None:
                continue
            start = self._times.start_of(line)
            is_early = (start if self._is_exact else line.nanos) < self._first
            if text[STREAM] not in self._streams or is_early or line.nanos < self._resumed:
                continue
            if self._last and start > self._last:
                if not self._in_order:
                    continue
                self.done = True
                break
            found.append(text)
        return found


def _seek_start(files: _Files, wanted: LogSelection, locate: Locate) -> None:
    files.open_at(locate)
    if files.descriptors and wanted.tail >= 0:
        names = frozenset(name.encode() for name in wanted.streams)
        until = round(wanted.until * 1e9) if wanted.tail_until else 0
        files.start(*tail_start(files.descriptors, wanted.tail, names, until, files.end))
    elif files.descriptors and wanted.since:
        files.start(*_time_start(files.descriptors, wanted.since - _MARGIN))


def _time_start(files: Sequence[int], since: float) -> tuple[int, int]:
    """Return the position of the first line after `since`, as (index into `files`, offset)."""
    index = next((i for i, each in enumerate(files) if os.fstat(each).st_mtime >= since), len(files) - 1)
    offset = end_at(files[index], round(since * 1e9))
    last_line = next(lines_backward(files[index], offset), None)  # conmon may be in the middle of a line
    return index, last_line[0] + len(last_line[1]) + 1 if last_line else 0


async def _existing_lines(files: _Files) -> AsyncGenerator[bytes]:
    """Yield the lines that existed when the files were opened."""
    while files.descriptors:
        lines = await in_thread(files.read)
        if lines is not None:
            yield lines
        elif len(files.descriptors) > 1:
            await in_thread(files.start, 1, 0)
        else:
            return


def _next(files: _Files) -> bytes | None:
    """Return the next lines of a log that is being written, or None if there are none yet."""
    while True:
        lines = files.read()
        if lines is not None or not files.superseded():
            return lines
        # Lines written between that read and the rename are in the old file.
        lines = files.read()
        if lines is not None:
            return lines
        files.advance()


def _open(path: Path) -> int | None:
    try:
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None


def _is_monitor(pid: str, task_id: str) -> bool:
    """Return whether the process with this pid is running and is the task's conmon."""
    with suppress(OSError):
        return task_id.encode() in Path(f"/proc/{pid}/cmdline").read_bytes()
    return False
