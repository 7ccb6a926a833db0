"""Reads the files that users name, and their standard input, within a limit. A wrong path may name a disk image."""

from pathlib import Path
from typing import IO

from pyswarm.errors import Invalid

MAX_SIZE = 1024 * 1024
"""The bytes of a file that has no limit of its own, such as a certificate or a list of variables."""


def read(path: Path | str, limit: int = MAX_SIZE) -> bytes:
    """Return a file's content. Raises OSError, or Invalid if it has more than `limit` bytes."""
    with open(path, "rb") as file:
        return read_stream(file, str(path), limit)


def read_stream(file: IO[bytes], name: str, limit: int = MAX_SIZE) -> bytes:
    """Like `read`, for an open file or pipe."""
    return _within(limit, file.read(limit + 1), name)


def read_line(file: IO[bytes], name: str) -> bytes:
    """Like `read_stream`, for its next line."""
    return _within(MAX_SIZE, file.readline(MAX_SIZE + 1), f"a line of {name}")


def _within(limit: int, data: bytes, name: str) -> bytes:
    if len(data) > limit:
        raise Invalid(f"{name} is larger than the limit of {limit} bytes")
    return data
