"""Bulk data is compressed to suit its link, and unpacking is bounded."""

import random
from compression import zstd
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_agent.command_exchange import on
from node_agent.commands.images.transfer import TransferCommands
from node_agent.commands.run import Commands
from pyswarm.api.node_commands import ForwardPort, LoadImages, SendImage
from pyswarm.errors import Invalid
from pyswarm.remote import node_client
from pyswarm.transport.compression import MAX_PIECE, ZSTD, Compressor, unpack

TEXT = Path(random.__file__).read_bytes()
MEGABYTE = 1_000_000


@pytest.mark.parametrize(
    ("nearby", "megabits", "reading_seconds", "level"),
    [
        (False, [10], 0, 9),
        (False, [100], 0, 6),
        (True, [100], 0, 6),
        (False, [1_000], 0, None),
        (False, [10, 1_000], 0, None),
        (False, [1_000, 10], 0, 9),
        (False, [10_000], 0.1, 3),
        (True, [10_000], 0.1, None),
    ],
)
def test_the_level_follows_the_link(nearby, megabits, reading_seconds, level):
    now = 0.0
    compressor = Compressor(nearby=nearby, now=lambda: now)
    for rate in megabits:
        for _ in range(20):
            now += reading_seconds
            with compressor.sending(MEGABYTE):
                now += 8 / rate
    assert compressor.level == level


@pytest.mark.parametrize("data", [b"", random.Random(0).randbytes(9_000), bytes(MAX_PIECE + 1)], ids=len)
def test_empty_incompressible_and_oversized_pieces_stay_as_they_are(data):
    assert Compressor().pack("a", data) == ("a", data)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        zstd.compress(bytes(MAX_PIECE + 1)),
        zstd.compress(TEXT, options={zstd.CompressionParameter.content_size_flag: 0}),
        zstd.compress(TEXT)[:-1],
        zstd.compress(TEXT) * 2,
    ],
    ids=["empty", "too large", "no size", "cut", "two frames"],
)
def test_a_bad_piece_is_refused(data):
    with pytest.raises(Invalid):
        unpack(ZSTD, data)


@pytest.mark.parametrize(
    ("asked", "compressed"), [(LoadImages(), True), (ForwardPort(task="t", port=1), False)]
)
async def test_an_upload_is_compressed_unless_it_is_a_forwarded_connection(asked, compressed):
    sent, arrived = bytearray(), bytearray()

    async def handle(request, exchange):
        async for data in exchange.received():
            arrived.extend(data)

    async def record(messages):
        async for message in messages:
            sent.extend(message.data)
            yield message

    async def command(messages):
        first = await anext(messages)
        async for reply in Commands(on(type(asked), handle)).run(first, record(messages)):
            yield reply

    async def upload():
        yield TEXT

    await node_client.ask(SimpleNamespace(command=command), asked, data=upload())
    assert arrived == TEXT
    assert len(sent) < len(TEXT) / 2 if compressed else sent == TEXT


async def test_an_image_is_relayed_compressed():
    async def export(reference, have):
        yield "layer", TEXT

    agent = TransferCommands(
        None, None, SimpleNamespace(export=export, size=lambda *_: len(TEXT)), None, None, None, None
    )

    async def command(messages):
        async for reply in Commands(agent.handlers()).run(await anext(messages), messages):
            yield reply

    pieces = node_client.named_pieces(SimpleNamespace(command=command), SendImage(reference="app"))
    (piece,) = [piece async for piece in pieces]
    assert (piece[0], unpack(*piece)) == ("layer+zstd", ("layer", TEXT))
