"""Converts a node's progress output to the JSON lines that Docker's clients print."""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing
from typing import Any

from aiohttp import web

from engine_api.http.request import Call
from pyswarm.api.node_commands import NodeRequest
from pyswarm.errors import PyswarmError, reworded
from pyswarm.plumbing.concurrency import filled, run_concurrently
from pyswarm.remote.node_client import ProgressCallback, pieces

CHUNK = 512 * 1024
Line = Mapping[str, Any]


def _message_only(text: str) -> Line:
    return {"message": text}


async def stream_progress(
    call: Call,
    work: Callable[[ProgressCallback], Awaitable[Any]],
    line: Callable[[str], Line | None],
    last: Callable[[Any], list[Line]],
    *,
    send_headers: bool = False,
) -> web.StreamResponse:
    """Run `work`, and stream its progress and result to the client as Docker's JSON lines (see `lines` and
    `stream`)."""
    return await stream(call, lines(work, line, last), send_headers=send_headers)


async def lines(
    work: Callable[[ProgressCallback], Awaitable[Any]],
    line: Callable[[str], Line | None],
    last: Callable[[Any], list[Line]],
) -> AsyncGenerator[Line]:
    """Run `work`, and yield its progress as JSON lines. `line` converts each progress message to a line, or returns
    None to skip it. When `work` is done, `last` converts its result to the final lines."""
    pending: asyncio.Queue[str | None] = asyncio.Queue()
    async with run_concurrently(work(pending.put_nowait)) as (working,):
        working.add_done_callback(lambda _: pending.put_nowait(None))
        while (text := await pending.get()) is not None:
            if (entry := line(text)) is not None:
                yield entry
        for entry in last(await working):
            yield entry


async def stream(
    call: Call,
    entries: AsyncGenerator[Line],
    error_detail: Callable[[str], Line] = _message_only,
    *,
    send_headers: bool = False,
) -> web.StreamResponse:
    """Stream `entries` to the client as JSON lines. A failure before the response headers are sent becomes a normal
    error response, and a later failure is reported in the last line. The headers are sent with the first line or, with
    `send_headers`, immediately. `error_detail` converts an error's message to Docker's `errorDetail` object."""
    response = web.StreamResponse(headers={"Content-Type": "application/json"})
    if send_headers:
        await response.prepare(call.request)

    async def write(entry: Line) -> None:
        await response.prepare(call.request)
        await response.write(json.dumps(entry, separators=(",", ":")).encode() + b"\r\n")

    async with aclosing(entries) as found:
        try:
            async for entry in found:
                await write(entry)
        except PyswarmError as error:
            detail = error_detail(str(error))
            text = detail["message"]
            if not response.prepared:
                raise reworded(error, text) from None
            await write({"errorDetail": detail, "error": text})
    await response.prepare(call.request)
    await response.write_eof()
    return response


def body(call: Call) -> AsyncIterator[bytes]:
    """Return the request body as a stream of chunks."""
    return filled(call.request.content, CHUNK)


async def sent(
    call: Call, response: web.StreamResponse, request: NodeRequest[Any], *, node: str = ""
) -> web.StreamResponse:
    """Send `request` to a node, and stream the data that the node returns to the client. `node=""` means this manager's
    node. A failure before the first chunk is reported as an HTTP error response."""
    async with aclosing(pieces(call.client, request, node=node)) as data:
        async for piece in data:
            await response.prepare(call.request)
            await response.write(piece)
    await response.write_eof()
    return response
