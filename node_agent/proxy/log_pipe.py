"""Keeps HAProxy from waiting for the disk: it writes its access log to a pipe, and drops lines while that is full."""

from __future__ import annotations

import fcntl
import os
import subprocess
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

PIPE_SIZE = 1 << 20
_COPY = f"chrt --batch --pid 0 $$; exec 3<&0; until dd bs={PIPE_SIZE} <&3; do sleep 1; done &"
"""Each read empties the pipe, so the lines of an old and a new HAProxy stay whole. dd fails while the disk is full.

As a batch process, dd does not preempt the HAProxy thread whose write wakes it. That thread holds the log's lock, and
the other threads drop their lines rather than wait for it."""


@contextmanager
def log_pipe(path: Path) -> Generator[int]:
    """Yield a non-blocking pipe. A detached process appends its content to `path` until its last writer closes it."""
    if not path.exists():  # mkdir and O_CREAT wait for a frozen file system, even if the name exists
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch()
    with ExitStack() as stack:
        log = os.open(path, os.O_WRONLY | os.O_APPEND)
        stack.callback(os.close, log)
        reader, writer = os.pipe()
        stack.callback(os.close, reader)
        stack.callback(os.close, writer)
        os.set_blocking(writer, False)
        with suppress(PermissionError):  # above the machine's limit
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_SIZE)
        subprocess.run(
            ["sh", "-c", _COPY],
            stdin=reader,
            stdout=log,
            stderr=subprocess.DEVNULL,
            cwd="/",
            start_new_session=True,
            check=False,
        )
        yield writer
