"""A request to the web UI's API: its user, its parameters, and helpers to respond."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from types import TracebackType
from typing import Any, cast

from aiohttp import WSMsgType, web

from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, PyswarmError
from pyswarm.objects import Object, PersonRole, kind_of
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import Background
from web.auth.authenticator import Authenticator, SignedInUser
from web.consent import Question
from web.views.serialize import version_of

log = logging.getLogger(__name__)


MAX_JSON = 16 * 1024 * 1024
"""The maximum size of a signed-in user's request body, in bytes."""
BODY_TIMEOUT = 30.0
"""Seconds that a client has to send a body."""
HEARTBEAT = 20.0
"""Seconds between WebSocket pings, which detect a browser that disappeared without closing."""
PAGE_PING = ""
"""The message with which a page checks that this server still answers. It is sent back."""
MAX_MESSAGE_SIZE = 4 * 1024 * 1024
"""The maximum size of a WebSocket message from a browser, in bytes."""


class Changed(Conflict):
    """A write names a version of its subject that is no longer current."""

    def __init__(self, message: str, version: str = "") -> None:
        super().__init__(message)
        self.version = version
        """What the browser names instead, once it has shown the difference."""


@dataclass(frozen=True, slots=True)
class Call:
    """An authenticated and authorized request. Its accessors raise Invalid for bad input."""

    request: web.Request
    user: SignedInUser
    auth: Authenticator
    clock: Clock
    client: Client
    """A control API client that acts as the requesting user, and asks before a risky change."""

    def part(self, name: str) -> str:
        """Return a path parameter, such as `id` in `/api/services/{id}`."""
        return self.request.match_info[name]

    async def get_object[ObjectT: Object](self, cls: type[ObjectT]) -> ObjectT:
        """Fetch the object whose `id` is in the path. Raises Changed unless it is as the user has seen it."""
        found = await self.client.get(cls, self.part("id"))
        self.require_seen(version_of(found), f"the {kind_of(found)}")
        return found

    def require_seen(self, version: str, subject: str) -> None:
        """Raise Changed if the query parameter `seen` names another version than the current one."""
        if self.request.query.get("seen", version) != version:
            raise Changed(f"{subject} was changed in the meantime, so nothing was done", version)

    def text(self, name: str) -> str:
        """Return a query parameter; "" if it is absent."""
        return self.request.query.get(name, "")

    def texts(self, name: str) -> list[str]:
        """Return all values of a repeated query parameter."""
        return self.request.query.getall(name, [])

    async def body(self) -> dict[str, Any]:
        """Return the JSON object in the body; {} if the body is empty."""
        data = await read_body(self.request, MAX_JSON)
        return read_object(data) if data.strip() else {}

    async def download(
        self, name: str, content_type: str, chunks: AsyncIterator[bytes], *, compress: bool = False
    ) -> web.StreamResponse:
        """Stream a file at the browser's pace. An error before the first chunk is raised. A later one breaks the
        connection before the body's end, so that the browser reports a failed download."""
        first = await anext(chunks, b"")
        safe = "".join(letter if letter.isalnum() or letter in "._-" else "_" for letter in name)
        headers = {"Content-Type": content_type, "Content-Disposition": f'attachment; filename="{safe}"'}
        response = web.StreamResponse(headers=headers)
        if compress:
            response.enable_compression()
        await response.prepare(self.request)
        try:
            await response.write(first)
            async for chunk in chunks:
                await response.write(chunk)
        except Exception as error:
            is_expected = isinstance(error, PyswarmError | ConnectionError)
            log.warning("the download of %s failed: %s", safe, error, exc_info=not is_expected)
            if self.request.transport is not None:
                self.request.transport.abort()
        else:
            await response.write_eof()
        return response

    def socket(self) -> Socket:
        """The request as a WebSocket: `async with call.socket() as socket`, then `return socket.response`."""
        return Socket(self.request)


async def read_body(request: web.Request, limit: int) -> bytes:
    """Read a request's body, once. Every route reads its body through this function.

    `limit` counts the bytes after decompression, about which `Content-Length` says nothing. Raises an HTTP error if
    the body is too large or too slow, and Invalid if it cannot be decoded."""
    try:
        async with asyncio.timeout(BODY_TIMEOUT):
            return await request.clone(client_max_size=limit).read()
    except TimeoutError:
        raise web.HTTPRequestTimeout from None
    except web.HTTPRequestEntityTooLarge:
        reason = f"the request body is larger than {limit >> 10} KiB"
        raise web.HTTPRequestEntityTooLarge(limit, reason=reason) from None
    except web.RequestPayloadError:
        raise Invalid("the request body does not match its Content-Encoding or Transfer-Encoding") from None


def read_object(data: bytes | str) -> dict[str, Any]:
    """Parse a JSON object. Raises Invalid for anything else."""
    try:
        found = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise Invalid(f"invalid JSON: {error}") from None
    if not isinstance(found, dict):
        raise Invalid("expected a JSON object")
    return cast("dict[str, Any]", found)


class Socket:
    """A WebSocket as a context manager. If the browser closes it, the `async with` block is cancelled. An error
    raised in the block is sent as the last message."""

    def __init__(self, request: web.Request) -> None:
        self.response = web.WebSocketResponse(heartbeat=HEARTBEAT, max_msg_size=MAX_MESSAGE_SIZE)
        self._request = request
        self._messages: asyncio.Queue[str | bytes] = asyncio.Queue(64)
        self._reading = Background()
        self._gone = False

    async def __aenter__(self) -> Socket:
        await self.response.prepare(self._request)
        block = asyncio.current_task()
        assert block is not None, "a handler runs in a task"
        self._reading.start(self._read(block), f"reading {self._request.path}")
        return self

    async def _read(self, block: asyncio.Task[Any]) -> None:
        async for message in self.response:
            if message.type == WSMsgType.TEXT and message.data == PAGE_PING:
                with suppress(ConnectionError):  # the next read ends the loop
                    await self.response.send_str(PAGE_PING)
            elif message.type in (WSMsgType.TEXT, WSMsgType.BINARY):
                await self._messages.put(message.data)
        self._gone = True
        block.cancel()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        await self._reading.end()
        task = asyncio.current_task()
        if isinstance(error, asyncio.CancelledError) and self._gone and task is not None:
            return task.uncancel() == 0
        if isinstance(error, ConnectionError):
            return True
        if isinstance(error, Question) and not self.response.closed:
            await self.send_json({"unconfirmed": True, "risks": error.risks})
        elif isinstance(error, Exception) and not self.response.closed:
            if not isinstance(error, PyswarmError):
                log.error("WebSocket request %s failed", self._request.path, exc_info=error)
            await self.send_json({"error": str(error) or type(error).__name__})
        await self.response.close()
        return error is None or isinstance(error, Exception)

    async def send_json(self, message: object) -> None:
        await self.response.send_str(json.dumps(message, separators=(",", ":"), ensure_ascii=False))

    async def send_bytes(self, data: bytes) -> None:
        await self.response.send_bytes(data)

    async def __aiter__(self) -> AsyncIterator[str | bytes]:
        """Yield the browser's messages. When it disconnects, the enclosing block is cancelled."""
        while True:
            yield await self._messages.get()


Handler = Callable[[Call], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Route:
    """A route of the web UI's API, and the role that it needs."""

    method: str
    path: str
    handler: Handler
    needs: PersonRole = "viewer"


def json_response(body: object, status: int = 200) -> web.Response:
    """Return a JSON response."""
    data = json.dumps(body, separators=(",", ":"), ensure_ascii=False).encode()
    response = web.Response(body=data, status=status, content_type="application/json")
    if len(data) > 2_000:
        response.enable_compression()
    return response


def error_response(status: int, text: str, **extra: object) -> web.Response:
    """Return an error response in the form that the browser displays."""
    return json_response({"error": text, **extra}, status)
