"""The Docker socket on a worker: accepts connections from containers and relays them to the managers.

The socket exists only while the managers allow this node to have it. The managers check that permission again
for each connection.
"""

import asyncio
import contextlib
import json
import logging
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from pathlib import Path

from pyswarm.errors import PyswarmError
from pyswarm.host.nodeconfig import SOCKET_GROUP
from pyswarm.plumbing.concurrency import first_result
from pyswarm.transport.calling_task import calling_task
from pyswarm.transport.local_socket import gid_of, lets_in, listen

log = logging.getLogger(__name__)

CHUNK_SIZE = 64 * 1024
Dial = Callable[[AsyncIterator[bytes], str], AsyncGenerator[bytes]]
"""Sends bytes to the managers' socket on behalf of a task, and yields the response bytes."""


class DockerRelay:
    """Serves the Docker socket at `path` on a worker, and relays its connections to the managers."""

    def __init__(self, path: Path, dial: Dial) -> None:
        self._path = path
        self._dial = dial
        self._offered = False
        self._changed = asyncio.Event()

    def offer(self, offered: bool) -> None:
        """Set whether this node should serve the socket."""
        if offered != self._offered:
            self._offered = offered
            self._changed.set()

    async def run(self) -> None:
        """Serve the worker's Docker socket whenever the managers allow it, and remove the socket file otherwise. Runs
        until cancelled."""
        try:
            while True:
                self._changed.clear()
                if self._offered:
                    await self._serve_until_changed()
                else:
                    self._path.unlink(missing_ok=True)
                    await self._changed.wait()
        finally:
            self._path.unlink(missing_ok=True)

    async def _serve_until_changed(self) -> None:
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        group = gid_of(SOCKET_GROUP)
        with listen(self._path, group) as listening:
            await first_result(self._accept_all(listening, group), self._changed.wait())

    async def _accept_all(self, listening: socket.socket, group: int | None) -> None:
        """Accept and relay connections. Cancelling closes all of them."""
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as connections:
            while True:
                connection, _ = await loop.sock_accept(listening)
                if lets_in(connection, group):
                    reader, writer = await asyncio.open_unix_connection(sock=connection)
                    connections.create_task(self._relay(reader, writer, calling_task(connection)))
                else:
                    connection.close()

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, task_id: str) -> None:
        """Relay one container's connection to the managers. If they are unreachable, send the container an error in the
        Engine API's format."""
        response_started = False
        try:
            async with contextlib.aclosing(self._dial(_read_chunks(reader), task_id)) as responses:
                async for data in responses:
                    response_started = True
                    writer.write(data)
                    await writer.drain()
        except PyswarmError as error:
            log.info("a container's connection to the Docker socket was closed: %s", error)
            if not response_started:
                writer.write(_error_response(str(error)))
        except OSError:
            pass  # the container closed the connection
        finally:
            with contextlib.suppress(OSError):
                writer.close()


async def _read_chunks(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    with contextlib.suppress(OSError):
        while data := await reader.read(CHUNK_SIZE):
            yield data


def _error_response(text: str) -> bytes:
    body = json.dumps({"message": text}).encode() + b"\n"
    head = (
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body
