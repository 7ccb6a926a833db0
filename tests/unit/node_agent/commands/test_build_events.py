"""A build's events reach the client, and wait while it does not read."""

import asyncio

import pytest

from node_agent.command_exchange import BATCH, on
from node_agent.commands.run import Commands
from node_agent.images.builds.run.container import read_lines
from node_agent.sandbox.event_pipe import read_events
from pyswarm.api import BuildStep
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.remote import node_client
from tests.servicers import streamed
from tests.unit.build_events import event
from tests.unit.node_link import NodeLink

REQUEST = BuildImage(context=".")
MAKE = BuildStep(id=1, stage="1/2", position="2/2", instruction="RUN make")
COPY = BuildStep(id=2, stage="2/2", position="2/2", instruction="COPY a /")
EVENTS = [
    event("started", MAKE),
    event("output", MAKE, "STEP 1/2: x\n\x1b[1m [1/2] DONE\n--> Using cache"),
    event("cached", COPY),
    event("stage_done", COPY),
    event("output", MAKE, "oops", is_error=True),
    event("done", MAKE),
]


async def report(request, exchange):
    for each in EVENTS:
        exchange.report(each)


async def received_from(build, received):
    async def on_build(each):
        received.append(each)

    await node_client.ask(NodeLink(on(BuildImage, build)).client, REQUEST, on_build=on_build)
    return received


def stream_of(data: bytes) -> asyncio.StreamReader:
    stream = asyncio.StreamReader()
    stream.feed_data(data)
    stream.feed_eof()
    return stream


async def test_a_client_gets_the_events_as_they_are() -> None:
    assert await received_from(report, []) == EVENTS


async def test_output_waits_for_a_client_that_does_not_read() -> None:
    written = 0

    async def flood(request, exchange):
        nonlocal written
        for _ in range(1000):
            exchange.report(event("output", text="x" * 1000))
            written += 1000
            await exchange.drain()

    replies = Commands(on(BuildImage, flood)).run(REQUEST.command(), streamed())
    first = await anext(replies)
    for _ in range(20):
        await asyncio.sleep(0)
    assert written <= 2 * BATCH
    *rest, _ = [reply async for reply in replies]
    assert sum(len(reply.events) for reply in (first, *rest)) == 1000


async def test_a_long_line_is_not_cut_inside_a_character() -> None:
    pieces = [text async for text in read_lines(stream_of(("a\r\n\nb\n" + "€" * 200_000).encode()))]
    assert pieces[0] == "a\nb" and "".join(pieces[1:]) == "€" * 200_000 and len(pieces) > 3


async def test_a_sandbox_that_sends_no_event_fails_its_build() -> None:
    with pytest.raises(Invalid, match="unreadable progress"):
        await anext(read_events(stream_of(b"hello\n")))
