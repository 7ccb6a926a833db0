"""The node command that reads the proxy's access log."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from pyswarm.api import node_commands as ask

FOLLOW_PERIOD = 0.25
_BATCH = 100
"""Lines per message."""
_START = b'{"time":'
"""Begins each line. No value contains it, because quotes are escaped there."""


class ProxyCommands:
    def __init__(self, access_log: Path) -> None:
        self._log = access_log

    def handlers(self) -> Handlers:
        return on(ask.ReadAccessLog, self._read)

    async def _read(self, request: ask.ReadAccessLog, exchange: Exchange) -> int:
        if request.follow_from < 0:
            lines, offset = await asyncio.to_thread(self._history, request)
            await _send(exchange, lines)
            return offset
        offset = request.follow_from
        while True:
            lines, offset = await asyncio.to_thread(self._new_lines, request, offset)
            await _send(exchange, lines)
            await asyncio.sleep(FOLLOW_PERIOD)

    def _history(self, request: ask.ReadAccessLog) -> tuple[list[bytes], int]:
        older, current = _whole_lines(self._log.with_suffix(".log.1"), 0), _whole_lines(self._log, 0)
        lines = _matching((older + current).splitlines(), request.routes, request.since)
        return list(deque(lines, request.tail if request.tail >= 0 else None)), len(current)

    def _new_lines(self, request: ask.ReadAccessLog, offset: int) -> tuple[list[bytes], int]:
        """Return the lines after `offset`, and the next offset. A log shorter than `offset` has been rotated."""
        older = b""
        if not self._log.exists() or self._log.stat().st_size < offset:
            older, offset = _whole_lines(self._log.with_suffix(".log.1"), offset) if offset else b"", 0
        current = _whole_lines(self._log, offset)
        return list(_matching((older + current).splitlines(), request.routes, 0)), offset + len(current)


def _whole_lines(path: Path, offset: int) -> bytes:
    try:
        with path.open("rb") as file:
            file.seek(offset)
            data = file.read()
    except FileNotFoundError:
        return b""
    return data[: data.rfind(b"\n") + 1]


def _matching(lines: Iterable[bytes], routes: Collection[str], since: float) -> Iterator[bytes]:
    wanted = set(routes)
    for text in lines:
        # A full disk or a power cut can leave half a line before it.
        line = text[max(0, text.rfind(_START)) :]
        try:
            entry = json.loads(line)
            if entry["route"] in wanted and entry["time"] >= since:
                yield line
        except (ValueError, TypeError, KeyError):  # HAProxy's own notices
            continue


async def _send(exchange: Exchange, lines: list[bytes]) -> None:
    for start in range(0, len(lines), _BATCH):
        await exchange.send(b"\n".join(lines[start : start + _BATCH]))
