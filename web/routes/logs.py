"""Serve logs: pages of history, a live stream, and a download. All three take the same search, which the nodes run.

The browser acknowledges each batch of live lines, so a slow, hidden or paused browser applies backpressure all the way
to the nodes that read the log files.
"""

import asyncio
import math
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

from aiohttp import web

from pyswarm.api import LogMessage, LogSearch, LogsRequest
from pyswarm.docker.expressions import literal
from pyswarm.errors import Invalid
from pyswarm.logs.batches import whole_batches
from pyswarm.logs.search import Search
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import run_concurrently, together
from pyswarm.remote.log_lines import Prefix, label_lines, log_sources
from pyswarm.remote.resuming import log_parts
from pyswarm.remote.wait import last_lines
from web.request import Call, Route, Socket, json_response
from web.views.log_pages import half_a_page_after, read_back, search_back
from web.views.log_rows import Row, Rows
lazy from pyswarm.client import Client

MAX_TAIL_LINE = 300
BATCH_DELAY = 0.05
"""Seconds for which lines are batched before they are sent."""
MAX_BATCH = 2_000
MAX_UNACKNOWLEDGED = 4
"""The maximum number of unacknowledged batches."""


async def _logs_request(call: Call) -> LogsRequest:
    """Build the request for the services, tasks and stacks named in the query parameter `of`, or else for all logs."""
    search = _parse_search(call.text("find"), call.text("level"))
    return replace((await log_sources(call.client, call.texts("of"))).request(), search=search)


def _parse_search(find: str, level: str) -> LogSearch | None:
    """`find` is a text or a `/regex/`, and its case does not matter. Raises Invalid."""
    if not (find or level):
        return None
    is_expression = len(find) > 2 and find.startswith("/") and find.endswith("/")
    search = LogSearch(pattern=find[1:-1] if is_expression else literal(find), level=level)
    try:
        Search(search)
    except Invalid as error:
        raise Invalid(f"invalid search: {error}") from None
    return replace(search, pattern=f"(?i){search.pattern}") if find else search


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
    """Return one page of log history, which ends at the time `before` or has the time `around` in its middle.

    The response's `before` is the cursor for the next older page, or null at the start of the logs. `since` is a time
    from which the live stream can take over, if the page's last line does not tell."""
    wanted, before, around = await _logs_request(call), _number(call, "before"), _number(call, "around")
    rows, now = Rows(wanted.search), call.clock.now()
    if around:
        before = await half_a_page_after(call.client, wanted, around)
    if wanted.search:
        page = await search_back(call.client, wanted, before, now, rows)
    else:
        page = await read_back(call.client, wanted, before, around or math.inf, rows)
    found = [rows.of(source, line) for _, source, line in page.lines]
    return json_response(
        {**rows.serialize(found), "before": page.before, "since": now if wanted.search else 0}
    )


async def nodes_away(call: Call) -> web.StreamResponse:
    """Return the ids of the nodes that have a part of the logs, and do not answer."""
    answer = call.client.log_batches(replace(await _logs_request(call), tail=0))
    return json_response(
        {"nodes": [message.node_id async for message in answer if message.warning and message.node_id]}
    )


async def task_tail(call: Call) -> web.StreamResponse:
    """Return a task's last log lines, which the web UI shows next to the task's error."""
    found = await last_lines(call.client, (await call.get_object(Task)).id)
    return json_response({"lines": [line[:MAX_TAIL_LINE] for line in found]})


# ------------------------------------------------------------------------------------------- live stream


async def follow(call: Call) -> web.StreamResponse:
    """Stream log lines to the browser over a WebSocket.

    The stream starts with the lines after the time `since`, of which `tail` limits those of each replica unless there
    is a search. Each message from the browser, whatever its content, acknowledges one batch of lines."""
    wanted = replace(await _logs_request(call), follow=True, since=_number(call, "since"))
    if call.text("tail") and not wanted.search:
        wanted = replace(wanted, tail=int(_number(call, "tail")))
    async with call.socket() as socket:
        window = asyncio.Semaphore(MAX_UNACKNOWLEDGED)
        rows = Rows(wanted.search)
        async with (
            run_concurrently(_count_acknowledgements(socket, window)),
            aclosing(together(_follow_rows(call.client, wanted, rows), MAX_BATCH, BATCH_DELAY)) as batches,
        ):
            async for batch in batches:
                await window.acquire()
                await socket.send_json(rows.serialize([row for row in batch if isinstance(row, Row)]))
    return socket.response


async def _count_acknowledgements(socket: Socket, window: asyncio.Semaphore) -> None:
    async for _ in socket:
        window.release()


async def _follow_rows(client: Client, wanted: LogsRequest, rows: Rows) -> AsyncGenerator[Row | str]:
    """Yield a row for each line, and each warning, so that a message is sent for it."""
    async with aclosing(whole_batches(client.log_batches(wanted))) as batches:
        async for message, lines in batches:
            if message.warning:
                rows.warn(message)
                yield message.warning
            for line in lines:
                yield rows.of(message, line)


# ------------------------------------------------------------------------------------------- download


async def file(call: Call) -> web.StreamResponse:
    """Download the logs up to `until`, or their matches, in the format of `pyswarm logs --timestamps`."""
    client, wanted = call.client, await _logs_request(call)
    wanted = replace(wanted, until=_number(call, "until"))
    nodes = {node.id: node.description.hostname for node in await client.nodes()}
    prefix = Prefix(nodes, resolve=True, task_ids=True, full=False, slots=1)
    name = "-".join(call.texts("of")) or "cluster"

    async def blocks() -> AsyncGenerator[bytes]:
        block = bytearray()
        async for part in log_parts(client, wanted):
            if not isinstance(part, LogMessage):
                block += b"\n".join(label_lines(part, prefix.of, timestamps=True)) + b"\n"
            elif part.warning:
                block += f"warning: {part.warning}\n".encode()
            if len(block) > 64 * 1024:
                yield bytes(block)
                block.clear()
        yield bytes(block)

    async with aclosing(blocks()) as chunks:
        return await call.download(f"{name[:80]}.log", "text/plain; charset=utf-8", chunks, compress=True)


ROUTES = (
    Route("GET", "/api/logs", history),
    Route("GET", "/api/logs/nodes-away", nodes_away),
    Route("GET", "/api/tasks/{id}/last-lines", task_tail),
    Route("GET", "/api/logs/follow", follow),
    Route("GET", "/api/logs/file", file),
)
