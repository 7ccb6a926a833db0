"""`pyswarm port-forward`: forwards local TCP ports to a container, with one node command per connection."""

import asyncio
import os
import re
import socket
import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from functools import partial
from typing import TypedDict

import click

from cli.app import connected, warn
from cli.completers import complete
from cli.output.answers import OwnCommand, emit
from cli.project import TASK, name_argument
from cli.reply import wants_json
from pyswarm.api.node_commands import ForwardPort
from pyswarm.errors import Conflict, Invalid, PermissionDenied, PyswarmError
from pyswarm.objects import Task
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import Background, first_result
from pyswarm.plumbing.retrying import retry
from pyswarm.remote import node_client
from pyswarm.remote.terminal_session import running_task
lazy from pyswarm.client import Client

REPLACEMENT_TIMEOUT = 15.0
"""Seconds that a new connection waits for a service to have a running task again."""
_POLL_INTERVAL = 0.25
_CHUNK = 64 * 1024
_PORTS = re.compile(r"(?:([0-9]{0,5}):)?([0-9]{1,5})(?:/tcp)?")


class Forward(TypedDict):
    address: str
    local_port: int
    port: int


@click.command("port-forward", cls=OwnCommand, events=lambda: Forward)
@click.option("--address", default="127.0.0.1", show_default=True, help="Local address to listen on.")
@name_argument("name", TASK, metavar="TASK|SERVICE[.N]", shell_complete=complete("task"))
@click.argument("ports", nargs=-1, required=True, metavar="[LOCAL:]PORT...")
@connected
async def port_forward(client: Client, address: str, name: str, ports: tuple[str, ...]) -> None:
    """Forward local TCP ports to a container's localhost, until interrupted.

    LOCAL defaults to PORT, and 0 picks a free port. Each connection goes to a task that is running at that moment.
    This needs the same role as `exec`.
    """
    pairs = [parse_ports(text) for text in ports]
    if not address:
        raise Invalid("--address is empty: use 0.0.0.0 to listen on all addresses")
    await _check_access(client, await running_task(client, name))
    connections = Background()

    def accept(port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.start(_serve(client, name, port, reader, writer))

    async with AsyncExitStack() as cleanup:
        cleanup.push_async_callback(connections.end)
        forwards: list[Forward] = []
        for local, port in pairs:
            try:
                server = await asyncio.start_server(partial(accept, port), address, local)
            except OSError as error:
                raise _listen_error(error, address, local, port) from None
            cleanup.callback(server.close)
            for host, number, *_ in (bound.getsockname() for bound in server.sockets):
                forwards.append(Forward(address=host, local_port=number, port=port))
        _announce(forwards, name)
        await asyncio.Event().wait()


def _announce(forwards: Sequence[Forward], name: str) -> None:
    if wants_json():
        emit(forwards)
        return
    for forward in forwards:
        local = hostport.join(forward["address"], forward["local_port"])
        click.echo(f"Forwarding {local} to {name}:{forward['port']}")


def parse_ports(text: str) -> tuple[int, int]:
    """Parse `[LOCAL:]PORT` into the local port and the container's port. Raises Invalid."""
    if match := _PORTS.fullmatch(text):
        port = int(match[2])
        local = port if match[1] is None else int(match[1] or 0)
        if 0 < port < 65536 and local < 65536:
            return local, port
    raise Invalid(f"invalid port {text!r}: use PORT or LOCAL:PORT, with TCP ports from 1 to 65535")


def _listen_error(error: OSError, address: str, local: int, port: int) -> Conflict:
    reason = os.strerror(error.errno).lower() if error.errno and error.errno > 0 else "not a local address"
    return Conflict(
        f"cannot listen on {hostport.join(address, local)}: {reason}: choose another --address or local port "
        f"(0:{port} picks a free one)"
    )


async def _check_access(client: Client, task: Task) -> None:
    """Fail now, instead of at the first connection, if the user's role is insufficient."""
    try:
        await node_client.ask(client, ForwardPort(task=task.id), node=task.node_id)
    except PermissionDenied:
        raise PermissionDenied(
            f"you may not forward ports to {task.name}: this requires the operator role for its stack, or the admin "
            "role if the container has privileges on its node"
        ) from None


async def _serve(
    client: Client, name: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Forward one connection. A failure resets it, so that the peer cannot mistake it for the end of the data."""
    try:
        with suppress(OSError):  # the local peer has disconnected
            find_task = partial(running_task, client, name)
            task = await retry(find_task, Conflict, pause=_POLL_INTERVAL, seconds=REPLACEMENT_TIMEOUT)
            await _relay(client, task, port, reader, writer)
    except PyswarmError as error:
        warn(f"A connection to {name}:{port} failed: {error}")
        with suppress(OSError):
            writer.get_extra_info("socket").setsockopt(
                socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
            )
    finally:
        writer.close()


async def _relay(
    client: Client, task: Task, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    reset = asyncio.Event()

    async def upload() -> AsyncIterator[bytes]:
        try:
            while data := await reader.read(_CHUNK):
                yield data
        except OSError:
            reset.set()

    async def download() -> None:
        request = ForwardPort(task=task.id, port=port)
        async with aclosing(node_client.pieces(client, request, node=task.node_id, data=upload())) as chunks:
            async for chunk in chunks:
                if chunk:
                    writer.write(chunk)
                    await writer.drain()
                else:
                    writer.write_eof()

    await first_result(download(), reset.wait())
