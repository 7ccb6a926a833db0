"""Rotates the log files of running containers. All functions block.

Rotation renames the file and then tells conmon, through the FIFO `ctl` in its bundle, to open a new one. Until it does,
conmon keeps writing to the renamed file.

In a flood, or while the agent is down, conmon enforces a hard limit by replacing `log` with an empty file. conmon 2.1.6
counts towards that limit across rotations, so it also does this to slow logs now and then. The agent therefore keeps a
hard link to the current file, and turns a replaced file into `log.1`."""

import itertools
import os
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.logs import cuts
from node_agent.logs.log_format import end_at, last_time, time_at, time_range
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.host.descriptors import closing_fd
from pyswarm.specs import Driver

DEFAULT_MAX_SIZE = 20 << 20
DEFAULT_MAX_FILES = 5
"""The defaults of Docker's `local` log driver. Without limits, logs fill disks."""
_MIN_HARD_LIMIT = 1 << 20
_FLOOD_BYTES = _MIN_HARD_LIMIT // 8
_REOPEN_TIMEOUT = 0.1
"""Seconds for which a rotation waits for conmon's new file."""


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


def numbered(path: Path, number: int) -> Path:
    return path.with_name(f"{path.name}.{number}")


def held(path: Path) -> Path:
    """Return the path of the hard link to a log's current file."""
    return path.with_name(f"held-{path.name}")


def rotate(path: Path, control: Path, limit: Limits, has_ended: Callable[[], bool]) -> bool:
    """Rotate a log if it exceeds the size limit, and return whether it was rotated. `control` is conmon's FIFO.

    For a log below the limit, the call costs only one stat(2). It completes a rotation that was interrupted."""
    try:
        if not limit.max_size or _hold(path, limit) < limit.max_size:
            return False
    except FileNotFoundError:
        if numbered(path, 1).exists():
            _reopen(control)
        return False
    if has_ended():
        return False
    _shift(path, path, limit)
    if not _reopen(control):
        return False
    deadline = time.monotonic() + _REOPEN_TIMEOUT
    while not hold_new(path) and time.monotonic() < deadline:
        time.sleep(0.001)
    return True


def hold_new(path: Path) -> bool:
    """Link a file that conmon has just created, before a flood can replace it. Returns whether it exists."""
    try:
        held(path).hardlink_to(path)
    except OSError as error:
        return not isinstance(error, FileNotFoundError)
    return True


def complete_from(path: Path) -> int:
    """Return the Unix nanoseconds from which a task's log lacks no line; 0 if it never lost one."""
    return max(cuts.complete_from(path.parent), _end_of_flood(path))


def _end_of_flood(path: Path) -> int:
    """Return the time of the current file's first line, if whole files came and went between the held one and it.

    conmon leaves no trace of them. They are assumed if much was written at the end of the held file, in as much time
    as lies between the two files. Without a loss, that time is only the pause between two lines."""
    try:
        with held(path).open("rb") as old, path.open("rb") as new:
            size, start = os.fstat(old.fileno()).st_size, time_at(new.fileno(), 0)
            if not size or os.path.sameopenfile(old.fileno(), new.fileno()):
                return 0
            end = last_time(old.fileno())
            recent_bytes = size - end_at(old.fileno(), end - (start - end))
    except FileNotFoundError:
        return 0
    return start if recent_bytes > _FLOOD_BYTES else 0


def _hold(path: Path, limit: Limits) -> int:
    """Keep a hard link to the log's current file, and return its size. A file that conmon replaced is rotated."""
    status, link = path.stat(), held(path)
    if status.st_nlink == 1 and status.st_size:
        with suppress(OSError):  # a full disk must not prevent rotation
            if link.exists():
                cuts.record(path.parent, _end_of_flood(path))
                _shift(path, link, limit)
            link.hardlink_to(path)
    return status.st_size


def _shift(path: Path, newest: Path, limit: Limits) -> None:
    """Rename `newest` to `log.1` and so on, and delete the oldest files beyond the limits."""
    files = [newest]
    while numbered(path, len(files)).exists():
        files.append(numbered(path, len(files)))
    totals = list(itertools.accumulate(file.stat().st_size for file in files))
    for index in reversed(range(len(files))):
        if index and (index + 1 >= limit.max_files or totals[index] > limit.hard_limit):
            cuts.record(path.parent, time_range(files[index])[1] + 1)
            files[index].unlink()
        else:
            files[index].rename(numbered(path, index + 1))
    held(path).unlink(missing_ok=True)


def _reopen(control: Path) -> bool:
    """Tell conmon to reopen its log. Returns False if it is not listening."""
    try:
        with closing_fd(os.open(control, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)) as descriptor:
            os.write(descriptor, b"2 0 0\n")
    except OSError:
        return False
    return True
