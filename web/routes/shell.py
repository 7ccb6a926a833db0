"""Connect a browser terminal to a shell in a container: input, output and window size."""

import asyncio
import shlex

from aiohttp import web

from pyswarm.api import ExecStart
from pyswarm.errors import Invalid
from pyswarm.remote.terminal_session import Session, running_task
from web.request import Call, Route, Socket, read_object

SHELL = ("/bin/sh", "-c", "command -v bash >/dev/null 2>&1 && exec bash || exec sh")
"""Runs bash if the image has it, otherwise sh."""
MAX_UNDRAWN = 512 * 1024
"""The maximum number of bytes sent but not yet drawn. It keeps Ctrl-C responsive during heavy output."""
MAX_SIZE = 1_000
"""The maximum number of rows or columns."""


class _Browser:
    """The WebSocket connection to a terminal in the browser.

    The browser sends keystrokes as bytes. It sends JSON to report the terminal's size, and to acknowledge the output
    that it has displayed.
    """

    def __init__(self, socket: Socket, session: Session) -> None:
        self._socket = socket
        self._session = session
        self._messages = aiter(socket)
        self._undrawn = 0
        self._drawn = asyncio.Event()

    async def write(self, stream: str, data: bytes) -> None:
        """Send the container's output to the browser. For flow control, first wait while the browser has more than
        `MAX_UNDRAWN` bytes that it has not yet displayed."""
        del stream
        while self._undrawn > MAX_UNDRAWN:
            self._drawn.clear()
            await self._drawn.wait()
        self._undrawn += len(data)
        await self._socket.send_bytes(data)

    async def read(self) -> bytes:
        """Return the next input from the browser's terminal."""
        async for message in self._messages:
            if isinstance(message, bytes):
                if message:
                    return message
                continue
            fields = read_object(message)
            if "rows" in fields:
                await self._session.resize(size(fields["rows"]), size(fields.get("cols")))
            if isinstance(drawn := fields.get("drawn"), int):
                self._undrawn -= drawn
                self._drawn.set()
        return b""


def size(value: object) -> int:
    """Validate a number of rows or columns. Raises Invalid."""
    if not isinstance(value, int) or not 0 < value <= MAX_SIZE:
        raise Invalid(f"a terminal must have 1 to {MAX_SIZE} rows and columns, not {value!r}")
    return value


async def shell(call: Call) -> web.StreamResponse:
    """Run `command`, or else the best available shell, in a running task on any node."""
    try:
        argv = tuple(shlex.split(call.text("command"))) or SHELL
    except ValueError as error:
        raise Invalid(f"cannot parse the command: {error}") from None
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
