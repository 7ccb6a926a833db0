"""Reads the proxy's access log, which has one JSON object per request. Its functions block."""

import json
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

_START = b'{"time":'
"""Begins each line. No value contains it, because quotes are escaped there."""
_TAIL = 64 * 1024
"""The bytes that `read_last_requests` reads: about 300 requests."""


def whole_lines(path: Path, offset: int) -> bytes:
    try:
        with path.open("rb") as file:
            file.seek(offset)
            data = file.read()
    except FileNotFoundError:
        return b""
    return data[: data.rfind(b"\n") + 1]


def matching(lines: Iterable[bytes], routes: Collection[str], since: float) -> Iterator[bytes]:
    """Yield the lines about the routes with these ids, from the Unix time `since`."""
    return (line for line, _ in _parse(lines, routes, since))


def read_last_requests(path: Path, routes: Collection[str], since: float) -> list[Any]:
    """Return the last entries about the routes with these ids, from the Unix time `since`."""
    try:
        lines = whole_lines(path, max(0, path.stat().st_size - _TAIL)).splitlines()
    except OSError:
        return []
    return [entry for _, entry in _parse(lines, routes, since)]


def _parse(lines: Iterable[bytes], routes: Collection[str], since: float) -> Iterator[tuple[bytes, Any]]:
    wanted = set(routes)
    for text in lines:
        # A full disk or a power cut can leave half a line before it.
        line = text[max(0, text.rfind(_START)) :]
        try:
            entry = json.loads(line)
            if entry["route"] in wanted and entry["time"] >= since:
                yield line, entry
        except ValueError, TypeError, KeyError:  # HAProxy's own notices
            continue
