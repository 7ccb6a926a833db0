"""Multiplexes two streams on one connection: each chunk of output is preceded by an 8-byte header."""

import struct

from engine_api.http import versions

MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
"""Content type of a multiplexed response."""
RAW = "application/vnd.docker.raw-stream"
"""Content type of raw terminal output."""
HEAD = struct.Struct(">BxxxI")
"""Frame header: the stream number and the payload length."""
_STREAMS = {"stdin": 0, "stdout": 1, "stderr": 2, "error": 3}
OUTPUTS = {name.encode(): _STREAMS[name] for name in ("stdout", "stderr")}


def media_type(path: str, *, terminal: bool) -> str:
    """Return the content type for a stream response. Before API version 1.42, multiplexed streams had no type of their
    own."""
    return RAW if terminal or versions.requested(path) < (1, 42) else MULTIPLEXED


def framed(stream: str, data: bytes) -> bytes:
    """Prefix `data` with the frame header for `stream`, which is "stdout", "stderr" or "error". An "error" frame
    carries a server error, and makes clients stop reading."""
    return HEAD.pack(_STREAMS[stream], len(data)) + data
