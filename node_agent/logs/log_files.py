"""Reads and follows the container log files that conmon writes, and does their log rotation.

Even with the `json-file` logging driver, the format is Kubernetes' CRI format, `time stream tag text`, with tag `P` for
a partial line and `F` for the final piece. conmon appends to `log`; rotated files are `log.1` (the newest), `log.2` and
so on. Lines do not pass through the agent, so none are lost while it is down.

Rotation renames the file and then tells conmon, through the FIFO `ctl` in its bundle, to open a new one. Until it does,
conmon keeps writing to the renamed file. A reader knows that a file is complete when the name `log` refers to a
different inode.

In a flood, or while the agent is down, conmon enforces a hard limit by replacing `log` with an empty file. conmon 2.1.6
counts towards that limit across rotations, so it also does this to slow logs now and then. The agent therefore keeps a
hard link to the current file, and turns a replaced file into `log.1`."""

from __future__ import annotations

import asyncio
import itertools
import os
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, cast

from node_agent.interfaces import LogLine, LogSelection, Paths
from node_agent.logs import inotify
from node_agent.logs.exact_times import LineTimes, with_time
from node_agent.threads import in_thread
from pyswarm.clock import Clock, SystemClock
from pyswarm.concurrency import within
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid, Unavailable
from pyswarm.logs.batches import Moments, texts
from pyswarm.specs import Driver

DEFAULT_MAX_SIZE = 20 << 20
DEFAULT_MAX_FILES = 5
"""The defaults of Docker's `local` log driver. Without limits, logs fill disks."""
_MIN_HARD_LIMIT = 1 << 20
_HELD = "held-log"
"""The hard link to the current file."""
_CHUNK = 1 << 18
_BLOCK_SIZE = 1 << 12
_HEAD = 64
"""Number of bytes at the start of a log line that hold its time and stream."""
_FLOAT_ERROR = 1000
"""Nanoseconds by which a Unix time in a float can be off."""
_MTIME_ERROR = 1.0
"""Seconds by which a file's modification time can precede its last line."""
_TICK = 2.0
"""Seconds after which a follower checks the file anyway, in case an event was lost."""

Stream = Literal["stdout", "stderr"]


@dataclass(frozen=True, slots=True)
class Limits:
    """A task's log limits: bytes per file (0 for unlimited), and the number of files."""

    max_size: int = DEFAULT_MAX_SIZE
    max_files: int = DEFAULT_MAX_FILES

    @property
    def hard_limit(self) -> int:
        """The bytes that neither one file nor all rotated files together can exceed; 0 for unlimited."""
        return self.max_size and max(self.max_size * max(self.max_files, 2), _MIN_HARD_LIMIT)


def limits(driver: Driver | None) -> Limits:
    """Parse a log driver's `max-size` and `max-file` options, as `docker run --log-opt` accepts them."""
    options = driver.options if driver is not None else {}
    size, files = options.get("max-size", ""), options.get("max-file", "")
    if files and (not files.isdecimal() or int(files) < 1):
        raise Invalid(f"logging.options.max-file: {files!r} must be a number of at least 1")
    return Limits(
        _size(size) if size else DEFAULT_MAX_SIZE,
        int(files) if files else DEFAULT_MAX_FILES,
    )


def _size(text: str) -> int:
    if text.strip() == "-1":
        return 0
    found = parse_size(text)
    if found is None:
        raise Invalid(f"logging.options.max-size: {text!r} is not a size: write it as 500k, 10m or 1g")
    return found


# ---------------------------------------------------------------------------------------------- lines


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
        step = min(_CHUNK, position)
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
    files: Sequence[int], count: int, streams: frozenset[bytes], until: int = 0
) -> tuple[int, int]:
    """Find where the last `count` lines of these streams start, and return that position as (index into `files`,
    offset).

    Lines newer than `until` (in nanoseconds; 0 for no limit) are ignored. A long line that is stored in several
    pieces counts as one line, and so does a stream's unfinished last line.
    """
    last = len(files) - 1
    seen: set[bytes] = set()
    for index in range(last, -1, -1):
        size = end_at(files[index], until) if until else os.fstat(files[index]).st_size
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


# ---------------------------------------------------------------------------------------------- reading


@dataclass(slots=True)
class _Files:
    """The open files of one log, oldest first, and the read position in the current one."""

    path: Path
    descriptors: list[int] = field(default_factory=list[int])
    offset: int = 0
    carry: bytes = b""

    def open(self) -> None:
        """Open the current log file and all its rotated files.

        They are opened newest first, so that no file is missed if the log is rotated at the same time. A rotation can
        make one file turn up under two names; the duplicate is dropped.
        """
        found: dict[tuple[int, int], int] = {}
        current = (self.path, self.path.with_name(_HELD))
        for path in itertools.chain(current, (_numbered(self.path, number) for number in itertools.count(1))):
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

    def read(self) -> list[bytes] | None:
        """Return the next complete lines of the current file, or None at its end."""
        if not self.descriptors:
            return None
        block = os.pread(self.descriptors[0], _CHUNK, self.offset)
        if not block:
            return None
        self.offset += len(block)
        lines = (self.carry + block).split(b"\n")
        self.carry = lines.pop()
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


class Logs:
    """Reads, follows and rotates the container logs in one agent's state directory. Implements `LogPort`."""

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
        files = _Files(self._paths.log(task_id))
        try:
            await in_thread(files.open)
            await in_thread(_position, files, wanted)
            source = self._followed(task_id, files, wanted.until) if wanted.follow else _existing_lines(files)
            chosen = _LineFilter(wanted, await in_thread(files.written))
            if wanted.exact:  # a line's time must not depend on where the tail starts
                chosen.of(await in_thread(files.previous_group))
            async for lines in source:
                found = chosen.of(lines)
                if found:
                    yield found
                if chosen.done:
                    return
        finally:
            await in_thread(files.close)

    async def _followed(self, task_id: str, files: _Files, until: float) -> AsyncIterator[list[bytes]]:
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
        except (FileNotFoundError, Unavailable):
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

    # ------------------------------------------------------------------------------------ rotation

    def rotate(self, task_id: str, limit: Limits) -> bool:
        """Rotate a running container's log if it exceeds the size limit, and return whether it was rotated.

        For a log below the limit, the call costs only one stat(2). If an earlier rotation was interrupted, this
        call completes it.
        """
        path = self._paths.log(task_id)
        control = self._paths.task_run(task_id) / "bundle" / "ctl"
        try:
            if not limit.max_size or _hold(path, limit) < limit.max_size:
                return False
        except FileNotFoundError:
            if _numbered(path, 1).exists():
                _reopen(control)
            return False
        if not self._is_complete(task_id):
            _shift(path, path, limit)
            return _reopen(control)
        return False


class _LineFilter:
    """Filters log lines by stream and time."""

    def __init__(self, wanted: LogSelection, written: float) -> None:
        """Create a filter for the log lines that `wanted` selects. `written` is the log file's modification time.

        Normally the filter stops at the first line whose timestamp is after `wanted.until`. But if the file was last
        modified at or before `wanted.until`, such a line shows that the clock was set back. Later lines may then
        match again, so the filter keeps reading.
        """
        self._in_order = written > wanted.until
        self._streams = wanted.streams
        self._first, self._last = round(wanted.since * 1e9), round(wanted.until * 1e9)
        self._times = LineTimes() if wanted.exact else None
        self._resumed = self._first - _FLOAT_ERROR
        """A resumed request has a later `since` than its exact one, and may start inside a line."""
        if wanted.exact:
            self._first, self._last = wanted.exact.since, wanted.exact.until
        self._parser = Parser("")
        self.done = False
        """Whether all remaining lines are newer than `until`."""

    def of(self, lines: Sequence[bytes]) -> Sequence[bytes]:
        if len(self._streams) == 2 and not (self._first or self._last or self._times):
            return lines
        found: list[bytes] = []
        for text in lines:
            line = self._parser.parse(text)
            if line is None:
                continue
            nanos, start = self._times.assign(line) if self._times else (line.nanos, line.nanos)
            if line.stream not in self._streams or start < self._first or nanos < self._resumed:
                continue
            if self._last and start > self._last:
                if not self._in_order:
                    continue
                self.done = True
                break
            found.append(text if nanos == line.nanos else with_time(text, nanos))
        return found


def _position(files: _Files, wanted: LogSelection) -> None:
    """Seek to the first line that can match the request."""
    if not files.descriptors:
        return
    if wanted.tail >= 0:
        names = frozenset(name.encode() for name in wanted.streams)
        end = round(wanted.until * 1e9) if wanted.tail_until else 0
        index, offset = tail_start(files.descriptors, wanted.tail, names, end)
        files.start(index, offset)
    elif wanted.since:
        last = len(files.descriptors) - 1
        index = next(
            (
                i
                for i, descriptor in enumerate(files.descriptors)
                if os.fstat(descriptor).st_mtime >= wanted.since - _MTIME_ERROR
            ),
            last,
        )
        files.start(index, 0)


async def _existing_lines(files: _Files) -> AsyncIterator[list[bytes]]:
    """Yield the lines that exist now, up to the end of the newest file."""
    while files.descriptors:
        lines = await in_thread(files.read)
        if lines is not None:
            yield lines
        elif len(files.descriptors) > 1:
            await in_thread(files.start, 1, 0)
        else:
            return


def _next(files: _Files) -> list[bytes] | None:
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


def _numbered(path: Path, number: int) -> Path:
    return path.with_name(f"{path.name}.{number}")


def _open(path: Path) -> int | None:
    try:
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None


def _hold(path: Path, limit: Limits) -> int:
    """Keep a hard link to the log's current file, and return its size. A file that conmon replaced is rotated."""
    status, held = path.stat(), path.with_name(_HELD)
    if status.st_nlink == 1 and status.st_size:
        with suppress(OSError):  # a full disk must not prevent rotation
            if held.exists():
                _shift(path, held, limit)
            held.hardlink_to(path)
    return status.st_size


def _shift(path: Path, newest: Path, limit: Limits) -> None:
    """Rename `newest` to `log.1` and so on, and delete the oldest files beyond the limits."""
    files = [newest]
    while _numbered(path, len(files)).exists():
        files.append(_numbered(path, len(files)))
    totals = list(itertools.accumulate(file.stat().st_size for file in files))
    for index in reversed(range(len(files))):
        if index and (index + 1 >= limit.max_files or totals[index] > limit.hard_limit):
            files[index].unlink()
        else:
            files[index].rename(_numbered(path, index + 1))
    path.with_name(_HELD).unlink(missing_ok=True)


def _reopen(control: Path) -> bool:
    """Tell conmon to reopen its log. Returns False if it is not listening."""
    try:
        descriptor = os.open(control, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        os.write(descriptor, b"2 0 0\n")
    except OSError:
        return False
    finally:
        os.close(descriptor)
    return True


def _is_monitor(pid: str, task_id: str) -> bool:
    """Return whether the process with this pid is running and is the task's conmon."""
    with suppress(OSError):
        return task_id.encode() in Path(f"/proc/{pid}/cmdline").read_bytes()
    return False
