"""Two streams on one connection: each piece of output stands behind a head of eight bytes."""

from __future__ import annotations

import struct

from engine_api.http import versions

MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
"""The type of an answer of such frames."""
RAW = "application/vnd.docker.raw-stream"
"""The type of what a terminal shows, as it comes."""
HEAD = struct.Struct(">BxxxI")
"""Number of the stream, and bytes that follow."""
_STREAMS = {"stdin": 0, "stdout": 1, "stderr": 2, "error": 3}
OUTPUTS = {name.encode(): _STREAMS[name] for name in ("stdout", "stderr")}


def media_type(path: str, *, terminal: bool) -> str:
    """Of the answer to a request: before version 1.42 of the API, frames had none of their own."""
    return RAW if terminal or versions.asked(path) < (1, 42) else MULTIPLEXED


def framed(stream: str, data: bytes) -> bytes:
    """A piece of `stdout` or `stderr`; or an `error` of the server's, at which clients stop."""
    return HEAD.pack(_STREAMS[stream], len(data)) + data
