"""Serve logs: pages of history, a live stream, and a download.

To keep messages small, a log line only refers to its task; the tasks' details are sent in a separate table. The browser
acknowledges each batch of lines, so a slow, hidden or paused browser applies backpressure all the way to the nodes that
read the log files.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from aiohttp import web

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.errors import Invalid
from pyswarm.logs.tails import Replica, replica_of
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import run_concurrently, together
from pyswarm.remote.log_lines import Prefix, lines, log_sources
from pyswarm.remote.wait import last_lines
from web.request import Call, Route, Socket, json_response

if TYPE_CHECKING:
    from pyswarm.client import Client

PAGE_SIZE = 1_000
"""The approximate number of lines in a page of history."""
MAX_READ = 50_000
"""The maximum number of lines to read for one page when few match the search."""
MAX_LINE = 8 * 1024
"""The maximum number of characters shown per line. The download has whole lines."""
MAX_TAIL_LINE = 300
BATCH_DELAY = 0.05
"""Seconds for which lines are batched before they are sent."""
MAX_BATCH = 2_000
MAX_UNACKNOWLEDGED = 4
"""The maximum number of unacknowledged batches."""

Row = tuple[int, int, int, str]
"""The task's index in the table, microseconds since 1970, 1 for standard error, and the text."""


@dataclass(slots=True)
class Rows:
    """Converts log messages to compact rows for the browser.

    A row refers to its task by an index. The task's details are sent only once, before its first row."""

    known: dict[str, int] = field(default_factory=dict[str, int])
    new: list[tuple[str, str, int, str]] = field(default_factory=list[tuple[str, str, int, str]])
    """The tasks not yet sent, in index order: (task id, service name, slot, node id)."""

    def of(self, message: LogMessage) -> Row:
        index = self.known.get(message.task_id)
        if index is None:
            index = self.known[message.task_id] = len(self.known)
            self.new.append((message.task_id, message.service_name, message.slot, message.node_id))
        text = message.data.removesuffix(b"\n").removesuffix(b"\r").decode(errors="replace")
        if len(text) > MAX_LINE:
            text = f"{text[:MAX_LINE]} … ({len(text) - MAX_LINE} more characters in the download)"
        return index, message.nanos // 1000, int(message.stream == "stderr"), text

    def serialize(self, rows: Sequence[Row]) -> dict[str, object]:
        """Return the JSON message that sends these log rows to the browser. The rows are flattened into one list, which
        the browser parses faster."""
        new, self.new = self.new, []
        return {"tasks": new, "rows": [part for row in rows for part in row]}


async def _logs_request(call: Call) -> LogsRequest:
    """Build the logs request for the services, tasks and stacks named in the query parameter `of`. Without that
    parameter, the request covers all logs.
    """
    return (await log_sources(call.client, call.texts("of"))).request()


def _number(call: Call, name: str) -> float:
    text = call.text(name)
    try:
        found = float(text or "0")
    except ValueError:
        found = math.nan
    if not math.isfinite(found) or found < 0:
        raise Invalid(f"{name} must be a time in seconds since 1970, not {text!r}")
    return found


# ------------------------------------------------------------------------------------------- history


async def history(call: Call) -> web.StreamResponse:
    """Return one page of log history. The query parameter `before` is the time at which the page ends. With the
    parameter `find`, only lines that contain its text are returned.

    The response's `before` field is the cursor for the next older page, or null at the start of the logs.
    """
    wanted, before = await _logs_request(call), _number(call, "before")
    find = call.text("find").casefold()
    rows, warnings = Rows(), list[str]()
    found: list[Row] = []
    read, tail = 0, await _lines_per_replica(call.client, wanted)
    while True:
        piece = await _read_batch(call.client, wanted, before, tail)
        read += piece.read
        warnings += [warning for warning in piece.warnings if warning not in warnings]
        batch_rows = map(rows.of, piece.lines)
        found[:0] = [row for row in batch_rows if find in row[3].casefold()] if find else batch_rows
        if piece.before is None or len(found) >= PAGE_SIZE // 4 or read >= MAX_READ:
            return json_response({**rows.serialize(found), "before": piece.before, "warnings": warnings})
        tail = tail * 2 if len(piece.lines) < PAGE_SIZE // 4 else tail
        before = piece.before


async def task_tail(call: Call) -> web.StreamResponse:
    """Return a task's last log lines, which the web UI shows next to the task's error."""
    found = await last_lines(call.client, (await call.get_object(Task)).id)
    return json_response({"lines": [line[:MAX_TAIL_LINE] for line in found]})


async def _lines_per_replica(client: Client, wanted: LogsRequest) -> int:
    if wanted.services:
        tasks = await client.tasks([("service", each) for each in wanted.services])
        count = len({(task.service_id, task.slot or task.node_id) for task in tasks}) + len(wanted.tasks)
    else:
        count = len(wanted.tasks) or (await client.info()).tasks
    return max(5, PAGE_SIZE // max(count, 1))


@dataclass(slots=True)
class _Batch:
    lines: list[LogMessage]
    """All lines of all tasks after `before`, in time order."""
    before: float | None
    read: int
    warnings: list[str]


async def _read_batch(client: Client, wanted: LogsRequest, before: float, tail: int) -> _Batch:
    """Read each replica's last `tail` log lines up to the time `before`.

    For a busy replica these lines may cover one minute, and for a quiet one a day. The result then keeps only that
    minute, because the busy one's lines would be missing from the rest of the day. Older lines are left for the next
    page of history.
    """
    request = replace(wanted, until=before, tail=tail, tail_until=bool(before))
    found: list[LogMessage] = []
    warnings: list[str] = []
    counts: dict[Replica, int] = {}
    first: dict[Replica, int] = {}
    async for message in client.logs(request):
        if message.warning:
            warnings.append(message.warning)
            continue
        found.append(message)
        replica = replica_of(message)
        counts[replica] = counts.get(replica, 0) + 1
        first.setdefault(replica, message.nanos)
    busy = [first[replica] for replica, count in counts.items() if count >= tail]
    if not busy:
        return _Batch(found, None, len(found), warnings)
    border = _to_seconds(max(busy))
    kept = [each for each in found if each.nanos > round(border * 1e9)]
    return _Batch(kept, border, len(found), warnings)


def _to_seconds(nanos: int) -> float:
    """Convert nanoseconds to float seconds, the unit of times in log requests. If a float cannot hold the exact value,
    the result is rounded up."""
    seconds = nanos / 1e9
    while round(seconds * 1e9) < nanos:
        seconds = math.nextafter(seconds, math.inf)
    return seconds


# ------------------------------------------------------------------------------------------- live stream


async def follow(call: Call) -> web.StreamResponse:
    """Stream log lines to the browser over a WebSocket.

    The stream starts with each replica's last `tail` lines after the time `since` (both are query parameters), and
    continues with new lines. Each message from the browser, whatever its content, acknowledges one batch of lines."""
    wanted = replace(await _logs_request(call), follow=True, since=_number(call, "since"))
    wanted = replace(wanted, tail=int(_number(call, "tail")) if call.text("tail") else -1)
    async with call.socket() as socket:
        window = asyncio.Semaphore(MAX_UNACKNOWLEDGED)
        rows = Rows()
        async with (
            run_concurrently(_count_acknowledgements(socket, window)),
            aclosing(together(_read(call.client, wanted, rows), MAX_BATCH, BATCH_DELAY)) as batches,
        ):
            async for batch in batches:
                await window.acquire()
                found = sorted((each for each in batch if isinstance(each, tuple)), key=lambda row: row[1])
                warnings = [each for each in batch if isinstance(each, str)]
                await socket.send_json({**rows.serialize(found), "warnings": warnings})
    return socket.response


async def _count_acknowledgements(socket: Socket, window: asyncio.Semaphore) -> None:
    async for _ in socket:
        window.release()


async def _read(client: Client, wanted: LogsRequest, rows: Rows) -> AsyncGenerator[Row | str]:
    """Read the requested logs. Yields a `Row` for each log line, and a string for each warning."""
    async for message in client.logs(wanted):
        if not message.mark:
            yield message.warning or rows.of(message)


# ------------------------------------------------------------------------------------------- download


async def file(call: Call) -> web.StreamResponse:
    """Download the logs up to `until`, filtered by `find`, in the format of `pyswarm logs --timestamps`."""
    client, wanted = call.client, await _logs_request(call)
    wanted = replace(wanted, until=_number(call, "until"))
    find = call.text("find").casefold()
    nodes = {node.id: node.description.hostname for node in await client.nodes()}
    prefix = Prefix(nodes, resolve=True, task_ids=True, full=False, slots=1)
    name = "-".join(call.texts("of")) or "cluster"

    async def blocks() -> AsyncGenerator[bytes]:
        block = bytearray()
        async for message in client.logs(wanted):
            if message.warning:
                block += f"warning: {message.warning}\n".encode()
            elif not find or find in message.data.decode(errors="replace").casefold():
                block += b"".join(lines(message, prefix.of(message), timestamps=True))
            if len(block) > 64 * 1024:
                yield bytes(block)
                block.clear()
        yield bytes(block)

    async with aclosing(blocks()) as chunks:
        return await call.download(f"{name[:80]}.log", "text/plain; charset=utf-8", chunks, compress=True)


ROUTES = (
    Route("GET", "/api/logs", history),
    Route("GET", "/api/tasks/{id}/last-lines", task_tail),
    Route("GET", "/api/logs/follow", follow),
    Route("GET", "/api/logs/file", file),
)
