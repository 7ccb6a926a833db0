"""The node command that reads the proxy's access log."""

import asyncio
from collections import deque
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.proxy.access_log import matching, whole_lines
from pyswarm.api import node_commands as ask

FOLLOW_PERIOD = 0.25
_BATCH = 100
"""Lines per message."""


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
        older, current = whole_lines(self._log.with_suffix(".log.1"), 0), whole_lines(self._log, 0)
        lines = matching((older + current).splitlines(), request.routes, request.since)
        return list(deque(lines, request.tail if request.tail >= 0 else None)), len(current)

    def _new_lines(self, request: ask.ReadAccessLog, offset: int) -> tuple[list[bytes], int]:
        """Return the lines after `offset`, and the next offset. A log shorter than `offset` has been rotated."""
        older = b""
        if not self._log.exists() or self._log.stat().st_size < offset:
            older, offset = whole_lines(self._log.with_suffix(".log.1"), offset) if offset else b"", 0
        current = whole_lines(self._log, offset)
        return list(matching((older + current).splitlines(), request.routes, 0)), offset + len(current)


async def _send(exchange: Exchange, lines: list[bytes]) -> None:
    for start in range(0, len(lines), _BATCH):
        await exchange.send(b"\n".join(lines[start : start + _BATCH]))
