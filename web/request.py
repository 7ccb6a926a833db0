"""One request of the page: who asks, what it asks, and the ways to answer it."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from types import TracebackType
from typing import Any, TypeVar, cast

from aiohttp import WSMsgType, web

from pyswarm.client import Client
from pyswarm.clock import Clock
from pyswarm.concurrency import Background
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import Object, PersonRole
from web.auth import Authenticator, SignedInUser

log = logging.getLogger(__name__)

ObjectT = TypeVar("ObjectT", bound=Object)

BODY_TIMEOUT = 30.0
"""Seconds that a browser has to send a body of JSON."""
HEARTBEAT = 20.0
"""Seconds between the pings of a WebSocket: a browser that is gone without a word is noticed."""
LARGEST_MESSAGE = 4 * 1024 * 1024
"""Bytes of a message from a browser."""


@dataclass(frozen=True, slots=True)
class Call:
    """A request of somebody who may make it. What it gets wrong is raised as Invalid."""

    request: web.Request
    person: SignedInUser
    auth: Authenticator
    clock: Clock

    @property
    def client(self) -> Client:
        """The control API, as the person who asks."""
        return self.auth.client(self.person)

    def part(self, name: str) -> str:
        """A part of the path: `id` of `/api/services/{id}`."""
        return self.request.match_info[name]

    async def named(self, cls: type[ObjectT]) -> ObjectT:
        """The object whose `id` is in the path."""
        return await self.client.get(cls, self.part("id"))

    def text(self, name: str) -> str:
        """A parameter of the query."""
        return self.request.query.get(name, "")

    def texts(self, name: str) -> list[str]:
        """A parameter that may be given several times."""
        return self.request.query.getall(name, [])

    async def body(self) -> dict[str, Any]:
        """The JSON object that came along; {} where there is none."""
        try:
            async with asyncio.timeout(BODY_TIMEOUT):
                data = await self.request.read()
        except TimeoutError:
            raise web.HTTPRequestTimeout from None
        if not data.strip():
            return {}
        return read_object(data)

    def socket(self) -> Socket:
        """The request as a WebSocket: `async with call.socket() as socket`, then `return socket.response`."""
        return Socket(self.request)


def read_object(data: bytes | str) -> dict[str, Any]:
    """A JSON object. Raises Invalid for anything else."""
    try:
        found = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise Invalid(f"invalid JSON: {error}") from None
    if not isinstance(found, dict):
        raise Invalid("send a JSON object")
    return cast("dict[str, Any]", found)


class Socket:
    """A WebSocket. When the browser closes it, the block that it is for is left; what the block raises on purpose is
    told as the last message."""

    def __init__(self, request: web.Request) -> None:
        self.response = web.WebSocketResponse(heartbeat=HEARTBEAT, max_msg_size=LARGEST_MESSAGE)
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
            if message.type in (WSMsgType.TEXT, WSMsgType.BINARY):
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
        if isinstance(error, Exception) and not self.response.closed:
            if not isinstance(error, PyswarmError):
                log.error("%s failed", self._request.path, exc_info=error)
            await self.send_json({"error": str(error) or type(error).__name__})
        await self.response.close()
        return error is None or isinstance(error, Exception)

    async def send_json(self, message: object) -> None:
        await self.response.send_str(json.dumps(message, separators=(",", ":"), ensure_ascii=False))

    async def send_bytes(self, data: bytes) -> None:
        await self.response.send_bytes(data)

    async def __aiter__(self) -> AsyncIterator[str | bytes]:
        """What the browser sends; when it goes, the whole block ends."""
        while True:
            yield await self._messages.get()


Handler = Callable[[Call], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Route:
    """A method and path of the page's API."""

    method: str
    path: str
    handler: Handler
    needs: PersonRole = "viewer"


def answer(body: object, status: int = 200) -> web.Response:
    """Any JSON."""
    data = json.dumps(body, separators=(",", ":"), ensure_ascii=False).encode()
    response = web.Response(body=data, status=status, content_type="application/json")
    if len(data) > 2_000:
        response.enable_compression()
    return response


def refusal(status: int, text: str, **more: object) -> web.Response:
    """An error, as the page shows it."""
    return answer({"error": text, **more}, status)
