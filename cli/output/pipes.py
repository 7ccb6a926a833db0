"""Writes to standard output or error without blocking the event loop while the reader pauses."""

import io
import os
import select
from typing import IO

from pyswarm.plumbing.concurrency import writable


async def write_all(stream: IO[bytes], data: bytes) -> None:
    """Write all of `data`, waiting as long as the reader needs. Raises BrokenPipeError if the reader is gone.

    The descriptor is shared with other processes, so it cannot be made non-blocking. Instead, each write is no larger
    than a writable pipe is sure to accept."""
    try:
        descriptor = stream.fileno()
    except io.UnsupportedOperation:  # an in-memory stream
        stream.write(data)
        return
    remaining = memoryview(data)
    while remaining:
        while not select.select((), (descriptor,), (), 0)[1]:
            await writable(descriptor)
        remaining = remaining[os.write(descriptor, remaining[: select.PIPE_BUF]) :]
