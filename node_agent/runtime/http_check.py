"""Sends a route check to a container, from inside its network namespace, and reads the response's status."""

import asyncio
import re
import socket
import ssl
from contextlib import suppress
from pathlib import Path

from node_agent.network import namespaces
from pyswarm import __version__
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.tasks import route_checks
from pyswarm.specs import Route

_STATUS_LINE = re.compile(rb"HTTP/1\.[01] ([2-5][0-9][0-9])\b")
_INTERIM = re.compile(rb"HTTP/1\.1 1[0-9][0-9]\b")
_MAX_BODY, _BODY_TIMEOUT = 1 << 20, 0.2
"""How much of the body is read, and for how many seconds. Servers log an error if a client leaves too early."""


async def request_status(pid: int, address: str, port: int, route: Route) -> int:
    """Return the HTTP status that the server in the network namespace of process `pid` answers; 0 if it does not."""
    try:
        async with asyncio.timeout(route_checks.TIMEOUT):
            with await asyncio.to_thread(
                namespaces.run_in, Path(f"/proc/{pid}/ns/net"), socket.socket
            ) as sock:
                sock.setblocking(False)
                await asyncio.get_running_loop().sock_connect(sock, (address, port))
                return await _exchange(sock, route)
    # ValueError: a line is too long. PyswarmError: the process has just exited.
    except OSError, TimeoutError, ValueError, PyswarmError:
        return 0


async def _exchange(sock: socket.socket, route: Route) -> int:
    if route.protocol == "https":
        host = route_checks.check_host(route)
        reader, writer = await asyncio.open_connection(
            sock=sock, ssl=_any_certificate(), server_hostname=host
        )
    else:
        reader, writer = await asyncio.open_connection(sock=sock)
    try:
        writer.write(_request(route))
        status = await _read_status(reader)
        await within(_BODY_TIMEOUT, _skip_body(reader))
        return status
    finally:
        writer.transport.abort()
        await asyncio.sleep(0)  # the transport lets go of the socket in the loop's next turn


def _request(route: Route) -> bytes:
    """Return the request, with the headers that the proxy would add. Without them, many apps only redirect."""
    host = route_checks.check_host(route)
    lines = [
        f"GET {route_checks.check_path(route)} HTTP/1.1",
        f"Host: {host}",
        f"X-Forwarded-Host: {host}",
        f"X-Forwarded-Proto: {'http' if route.tls == 'off' else 'https'}",
        "X-Forwarded-For: 127.0.0.1",
        f"User-Agent: pyswarm-check/{__version__}",
        "Accept: */*",
        "Connection: close",
    ]
    if route.stripped_prefix:
        lines.append(f"X-Forwarded-Prefix: {route.stripped_prefix}")
    return "".join(f"{line}\r\n" for line in (*lines, "")).encode()


async def _read_status(reader: asyncio.StreamReader) -> int:
    line = await reader.readline()
    while _INTERIM.match(line):  # such as 103 Early Hints
        while (await reader.readline()).strip():
            pass
        line = await reader.readline()
    status = _STATUS_LINE.match(line)
    return int(status[1]) if status else 0


async def _skip_body(reader: asyncio.StreamReader) -> None:
    with suppress(asyncio.IncompleteReadError, OSError):  # it usually ends earlier
        await reader.readexactly(_MAX_BODY)


def _any_certificate() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
