"""A build's events reach clients of this and of older releases, and wait for a client that does not read."""

import asyncio
from dataclasses import replace

import pytest

from node_agent.command_exchange import BATCH, on
from node_agent.commands.run import Commands
from node_agent.images.builds.run.container import read_lines
from node_agent.sandbox.event_pipe import read_events
from node_agent.stream_handlers import StreamHandlers
from pyswarm.api import BuildStep, Demand
from pyswarm.api.node_commands import RED, BuildImage
from pyswarm.errors import Invalid
from pyswarm.remote import node_client
from tests.unit.build_events import event, events_of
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
TEXT = [
    "[1/2] STEP 2/2: RUN make",
    *("| STEP 1/2: x", "| \x1b[1m [1/2] DONE", "| --> Using cache"),
    *("[2/2] STEP 2/2: COPY a /", "--> Using cache", "[2/2] DONE"),
    *("[1/2] STEP 2/2: RUN make", f"{RED}oops"),
]


async def report(request, exchange):
    for each in EVENTS:
        exchange.report(each)


async def received_from(build, received):
    async def on_build(each):
        received.append(each)

    await node_client.ask(NodeLink(on(BuildImage, build)).client, REQUEST, on_build=on_build)
    return received


async def nothing():
    return
    yield


def stream_of(data: bytes) -> asyncio.StreamReader:
    stream = asyncio.StreamReader()
    stream.feed_data(data)
    stream.feed_eof()
    return stream


async def test_a_client_gets_the_events_as_they_are() -> None:
    assert await received_from(report, []) == EVENTS


async def test_an_older_client_gets_text_in_which_output_begins_no_step() -> None:
    lines = []
    await node_client.ask(NodeLink(on(BuildImage, report)).client, REQUEST, say=lines.append)
    assert lines == TEXT
    assert [each.step for each in events_of(*lines) if each.kind == "started"] == [MAKE, COPY]


@pytest.mark.parametrize("is_older", [True, False])
async def test_only_an_older_leader_gets_text_for_a_newer_client(is_older) -> None:
    handlers = object.__new__(StreamHandlers)
    handlers._commands = Commands(on(BuildImage, report))
    demand = Demand(id="", command=replace(REQUEST.command(), reads_events=True), reads_events=not is_older)
    *replies, _ = [answer.reply async for answer in handlers.answer(demand, nothing())]
    assert [reply.text or list(reply.events) for reply in replies] == (TEXT if is_older else [EVENTS])


@pytest.mark.parametrize(
    ("error", "code", "source"),
    [
        ('building at STEP "RUN make": exit status 7', 7, ""),
        ('building at STEP "COPY a /": /a does not exist, or is excluded by .dockerignore', 0, "a"),
    ],
)
async def test_an_older_agents_error_is_the_failure_of_its_last_heading(error, code, source) -> None:
    async def fail(request, exchange):
        for line in TEXT:
            exchange.progress(line)
        raise Invalid(f"Dockerfile line 2: {error}")

    with pytest.raises(Invalid):
        await received_from(fail, received := [])
    assert received[-2] == event("output", MAKE, "oops", is_error=True)
    last = received[-1]
    assert (last.kind, last.step, last.exit_code, last.missing_source) == ("failed", MAKE, code, source)


@pytest.mark.parametrize("reads_events", [True, False])
async def test_output_waits_for_a_client_that_does_not_read(reads_events) -> None:
    written = 0

    async def flood(request, exchange):
        nonlocal written
        for _ in range(1000):
            exchange.report(event("output", text="x" * 1000))
            written += 1000
            await exchange.drain()

    command = replace(REQUEST.command(), reads_events=reads_events)
    replies = Commands(on(BuildImage, flood)).run(command, nothing())
    first = await anext(replies)
    for _ in range(20):
        await asyncio.sleep(0)
    assert written <= 2 * BATCH
    *rest, _ = [reply async for reply in replies]
    assert sum(len(reply.events) or 1 for reply in (first, *rest)) == 1000


async def test_a_long_line_is_not_cut_inside_a_character() -> None:
    pieces = [text async for text in read_lines(stream_of(("a\r\n\nb\n" + "€" * 200_000).encode()))]
    assert pieces[0] == "a\nb" and "".join(pieces[1:]) == "€" * 200_000 and len(pieces) > 3


async def test_a_sandbox_that_sends_no_event_fails_its_build() -> None:
    with pytest.raises(Invalid, match="unreadable progress"):
        await anext(read_events(stream_of(b"hello\n")))
