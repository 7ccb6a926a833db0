"""Relays one TCP connection between a node command's caller and a port on a container's loopback interface."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress

from node_agent.command_exchange import Exchange
from pyswarm.errors import Invalid, Unavailable
from pyswarm.plumbing.concurrency import both

CONNECT_TIMEOUT = 10.0
_CHUNK = 64 * 1024
_LOOPBACK = ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1"))


async def connect(
    open_socket: Callable[[socket.AddressFamily], Awaitable[socket.socket]], port: int
) -> socket.socket:
    """Connect to a loopback port in the namespace in which `open_socket` opens sockets. Raises Unavailable."""
    if not 0 < port < 65536:
        raise Invalid(f"invalid port {port}: use a number from 1 to 65535")
    reasons: list[str] = []
    for family, address in _LOOPBACK:
        try:
            with ExitStack() as on_failure:
                connection = on_failure.enter_context(await open_socket(family))
                connection.setblocking(False)
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                async with asyncio.timeout(CONNECT_TIMEOUT):
                    await asyncio.get_running_loop().sock_connect(connection, (address, port))
                on_failure.pop_all()
                return connection
        except OSError as error:
            reasons.append(os.strerror(error.errno).lower() if error.errno else "timed out")
    raise Unavailable(f"cannot connect to localhost:{port} in the container: {reasons[0]}")


async def relay(connection: socket.socket, exchange: Exchange) -> None:
    """Copy data both ways until both directions have ended. Raises Unavailable if either side is cut off."""
    loop = asyncio.get_running_loop()

    async def to_container() -> None:
        with suppress(OSError):  # the server has stopped reading, but its response must still arrive
            async for _, data in exchange.parts():
                await loop.sock_sendall(connection, data)
            connection.shutdown(socket.SHUT_WR)

    async def to_caller() -> None:
        try:
            while data := await loop.sock_recv(connection, _CHUNK):
                await exchange.send(data)
        except OSError:
            raise Unavailable("the container reset the connection") from None
        await exchange.send(b"")

    await both(to_container(), to_caller())
