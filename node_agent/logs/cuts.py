"""Records the time from which a log is complete, after its earlier lines were deleted or lost.

The record is the modification time of an empty file, which needs no space on a full disk. All functions block."""

import logging
import os
from pathlib import Path

log = logging.getLogger(__name__)

_NAME = "complete-from"


def complete_from(directory: Path) -> int:
    """Return the Unix nanoseconds from which the logs in a directory lack no line; 0 if they never lost one."""
    try:
        return (directory / _NAME).stat().st_mtime_ns
    except FileNotFoundError:
        return 0


def record(directory: Path, nanos: int) -> None:
    """Record that lines before this time may be missing. A failure must not prevent their deletion."""
    try:
        if nanos > complete_from(directory):
            (directory / _NAME).touch(mode=0o600)
            os.utime(directory / _NAME, ns=(nanos, nanos))
    except OSError as error:
        log.warning("cannot record that the log in %s is incomplete: %s", directory, error)
