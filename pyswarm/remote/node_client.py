"""Sends commands to a node's agent (images, volumes, disk usage) and selects the node.

asyncio is imported only where it is needed, because `pyswarm ps` sends commands without an event loop."""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from typing import Any
lazy import asyncio

from pyswarm.api import BuildEvent, Empty, NodeCommand, NodeReply
from pyswarm.api.node_commands import AwaitRemoval, ForwardPort, NodeRequest, RemoveImages
from pyswarm.errors import Outage, PyswarmError
from pyswarm.objects import Node, NodeState, Task
from pyswarm.plumbing.grouping import group_by
lazy from pyswarm.client import Client
lazy from pyswarm.plumbing.concurrency import run_concurrently, until_first
lazy from pyswarm.transport.compression import pack_pieces

CHUNK = 256 * 1024
"""Bytes per message of an archive."""

ProgressCallback = Callable[[str], None]
BuildCallback = Callable[[BuildEvent], Awaitable[None]]
"""Receives a build's events. While it waits, the build's output is held up."""


def _ignore_progress(text: str) -> None:
    del text


async def ask[Answer](
    client: Client,
    request: NodeRequest[Answer],
    *,
    node: str = "",
    data: AsyncIterator[bytes] | None = None,
    say: ProgressCallback = _ignore_progress,
    on_layers: ProgressCallback = _ignore_progress,
    on_build: BuildCallback | None = None,
) -> Answer:
    """Send a command to a node's agent and return the result. Raises the agent's error.

    `node` is a node id, or "" for the node of the manager that the client is connected to. `data` is streamed after the
    request, `say` receives progress lines, and `on_layers` the `layers` replies of a build. `on_build` receives a
    build's progress as events.
    """
    replies = _replies(client, request.command(node, eof=data is None), data, on_build)
    return await _read_result(replies, say=say, on_layers=on_layers)


async def remove_images(client: Client, request: RemoveImages, *, node: str = "") -> list[dict[str, str]]:
    """Like `ask`, with the client's consent to the removal's risks."""
    steps: list[dict[str, str]] = []

    async def send(command: NodeCommand) -> Empty:
        async with aclosing(_replies(client, command)) as replies:
            async for reply in replies:
                if reply.kind == "result":
                    steps.extend(json.loads(reply.text))
        return Empty()

    command = request.command(node)
    await (client.consent.send(command, send, client.check_risks) if client.consent else send(command))
    return steps


async def ask_streaming[Answer](
    client: Client, request: NodeRequest[Answer], write: Callable[[bytes], object], *, node: str = ""
) -> Answer:
    """Send a command to a node's agent like `ask`, for a command that streams data before its result. Each chunk is
    passed to `write`."""
    return await _read_result(_replies(client, request.command(node)), write=write)


async def converse[Answer](
    client: Client,
    request: NodeRequest[Answer],
    dialogue: Callable[[Callable[[], Awaitable[bytes]]], AsyncGenerator[bytes]],
    *,
    node: str = "",
    on_layers: ProgressCallback = _ignore_progress,
    on_build: BuildCallback | None = None,
) -> Answer:
    """Run an interactive command on a node's agent, and return its result. Unlike with `ask`, the data to send can
    depend on the agent's replies.

    `dialogue` is an async generator function that yields the data to send. It is called with one argument: a function
    that returns the agent's next message. Any error of the agent or of `dialogue` is raised.
    """
    received: asyncio.Queue[bytes] = asyncio.Queue()
    outgoing: asyncio.Queue[bytes | None] = asyncio.Queue(2)

    async def send_input() -> None:
        async with aclosing(dialogue(received.get)) as messages:
            async for message in messages:
                await outgoing.put(message)
        await outgoing.put(None)

    async def data() -> AsyncIterator[bytes]:
        while (message := await outgoing.get()) is not None:
            yield message

    replies = _replies(client, request.command(node, eof=False), data(), on_build)
    output = _read_result(replies, write=received.put_nowait, on_layers=on_layers)
    async with run_concurrently(output, send_input()) as (reading, sending):
        await until_first(reading, sending)
        if not reading.done():
            sending.result()
        return await reading


async def removal(client: Client, tasks: Iterable[Task]) -> None:
    """Wait until the nodes have cleaned up these removed tasks, so that their images and volumes can be removed.
    Unreachable nodes are skipped."""
    by_node = group_by(tasks, lambda task: task.node_id)

    async def on(node: str, own: list[Task]) -> None:
        with suppress(PyswarmError):
            await ask(client, AwaitRemoval(tasks=tuple(sorted(task.id for task in own))), node=node)

    await asyncio.gather(*(on(node, own) for node, own in by_node.items() if node))


async def pieces(
    client: Client, asked: NodeRequest[Any], *, node: str = "", data: AsyncIterator[bytes] | None = None
) -> AsyncGenerator[bytes]:
    """Stream the data that a node's agent responds with, while sending it `data`. Raises the agent's error."""
    async with aclosing(_replies(client, asked.command(node, eof=data is None), data)) as replies:
        async for reply in replies:
            if reply.kind == "data":
                yield reply.data


async def named_pieces[Answer](
    client: Client,
    request: NodeRequest[Answer],
    *,
    node: str = "",
    on_result: Callable[[Answer], object] = lambda _: None,
) -> AsyncGenerator[tuple[str, bytes]]:
    """Stream the data that a node's agent responds with, as (name, chunk) pairs. The name says which file or part the
    chunk belongs to."""
    async with aclosing(_replies(client, request.command(node))) as replies:
        async for reply in replies:
            if reply.kind == "data":
                yield reply.text, reply.data
            elif reply.kind == "result":
                on_result(json.loads(reply.text))


async def _read_result(
    replies: AsyncGenerator[NodeReply],
    *,
    write: Callable[[bytes], object] = lambda _: None,
    say: ProgressCallback = _ignore_progress,
    on_layers: ProgressCallback = _ignore_progress,
) -> Any:
    async with aclosing(replies):
        async for reply in replies:
            if reply.kind == "data":
                write(reply.data)
            elif reply.kind == "progress":
                say(reply.text)
            elif reply.kind == "layers":
                on_layers(reply.text)
            elif reply.kind == "result":
                return json.loads(reply.text)
    raise AssertionError("the node's reply ended without a result or an error")


async def _replies(
    client: Client,
    command: NodeCommand,
    data: AsyncIterator[bytes] | None = None,
    on_build: BuildCallback | None = None,
) -> AsyncGenerator[NodeReply]:
    """Yield the replies up to and including the result. Raises the agent's error if one comes instead."""

    async def inputs() -> AsyncIterator[NodeCommand]:
        yield command
        if data is None:
            return
        pieces = (("", chunk) async for chunk in data)
        # A forwarded connection may mix secrets with a stranger's text, which compressed sizes would reveal.
        async for name, chunk in pieces if command.verb == ForwardPort.verb else pack_pieces(pieces):
            yield NodeCommand(verb=name, data=chunk)
        yield NodeCommand(eof=True)

    async with aclosing(client.command(inputs())) as replies:
        async for reply in replies:
            if on_build is not None:
                for event in reply.events:
                    await on_build(event)
            if reply.kind == "error":
                raise reply.error()
            yield reply
            if reply.kind == "result":
                return
    raise Outage(f"the node's agent closed the stream without responding to {command.verb}")


async def chosen(client: Client, name: str) -> str:
    """Return the id of the node called `name`, or "" (the manager's own node) if no name is given."""
    return (await client.get(Node, name)).id if name else ""


async def ready(client: Client) -> list[Node]:
    """Return all nodes that are ready."""
    return [node for node in await client.nodes() if node.status.state == NodeState.READY]
