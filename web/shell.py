"""A shell in a container, in the browser: keys one way, the terminal's bytes the other, and its size."""

from __future__ import annotations

import asyncio
import shlex

from aiohttp import web

from pyswarm.api import ExecStart
from pyswarm.errors import Invalid
from pyswarm.remote.terminal_session import Session, running_task
from web.request import Call, Route, Socket, read_object

SHELL = ("/bin/sh", "-c", "command -v bash >/dev/null 2>&1 && exec bash || exec sh")
"""bash where the image has it."""
AHEAD = 512 * 1024
"""Bytes that may be on their way before the browser has drawn them: so Ctrl-C is heard in a flood, too."""
LARGEST = 1_000
"""Rows and columns."""


class _Browser:
    """The person at the terminal: keys come as bytes, sizes and what was drawn as JSON."""

    def __init__(self, socket: Socket, session: Session) -> None:
        self._socket = socket
        self._session = session
        self._messages = aiter(socket)
        self._on_the_way = 0
        self._drawn = asyncio.Event()

    async def write(self, stream: str, data: bytes) -> None:
        """See `pyswarm.remote.terminal_session.TerminalUser`."""
        del stream
        while self._on_the_way > AHEAD:
            self._drawn.clear()
            await self._drawn.wait()
        self._on_the_way += len(data)
        await self._socket.send_bytes(data)

    async def read(self) -> bytes:
        """See `pyswarm.remote.terminal_session.TerminalUser`."""
        async for message in self._messages:
            if isinstance(message, bytes):
                if message:
                    return message
                continue
            said = read_object(message)
            if "rows" in said:
                await self._session.resize(size(said["rows"]), size(said.get("cols")))
            if isinstance(drawn := said.get("drawn"), int):
                self._on_the_way -= drawn
                self._drawn.set()
        return b""


def size(value: object) -> int:
    """Rows or columns. Raises Invalid."""
    if not isinstance(value, int) or not 0 < value <= LARGEST:
        raise Invalid(f"a terminal has from 1 to {LARGEST} rows and columns, not {value!r}")
    return value


async def shell(call: Call) -> web.StreamResponse:
    """A command in a task that runs, on whichever node: the best shell that it has, or `command`."""
    try:
        argv = tuple(shlex.split(call.text("command"))) or SHELL
    except ValueError as error:
        raise Invalid(f"the command cannot be read: {error}") from None
    task = await running_task(call.client, call.part("task"))
    start = ExecStart(
        task=task.id,
        argv=argv,
        env=("TERM=xterm-256color",),
        user=call.text("user"),
        tty=True,
        stdin=True,
        rows=24,
        cols=80,
    )
    async with call.socket() as socket:
        session = Session()
        code = await session.talk(call.client, start, _Browser(socket, session), None)
        await socket.send_json({"exit": code})
    return socket.response


ROUTES = (Route("GET", "/api/shell/{task}", shell, needs="operator"),)
