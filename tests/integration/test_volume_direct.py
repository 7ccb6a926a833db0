"""Direct volume transfers between nodes accept only the expected peer, and apply completely or not at all."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest

from node_agent.volumes import peer_pieces, peer_transfer
from node_agent.volumes.copy import VolumeSender, digest
from node_agent.volumes.peer_transfer import ExpectedTransfer
from pyswarm.errors import Invalid, Unavailable
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.transport.compression import Compressor, unpack
from tests.integration.transfer_pair import Pair
from tests.unit.timing import DEADLINE, NEVER
from tests.volume_moves import volume_moves

pytestmark = pytest.mark.root


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pair:
    return Pair(tmp_path, monkeypatch)


async def test_passes_go_from_node_to_node(pair: Pair) -> None:
    await pair.bring("1")
    assert await digest(pair.there) == await digest(pair.here)
    (pair.here / "gone").unlink()
    (pair.here / "new").write_text("x")
    await pair.bring("2", "1")
    assert await digest(pair.there) == await digest(pair.here)


async def test_only_the_two_expected_nodes_can_connect(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peer_transfer, "EXPECT_TIMEOUT", 0.1)
    async with pair.ends["two"].expect(ExpectedTransfer(node="one", name="data", number="1")) as arrival:
        assert await pair.reach(node="three") is None, "the receiver is not the expected node"
        stranger = await pair.reach(sender="three")
        assert stranger is not None
        with stranger:
            assert await asyncio.to_thread(stranger.recv, 1) == b"", "an unexpected sender is disconnected"
        assert not arrival.done()
    monkeypatch.setattr(peer_transfer, "CONNECT_TIMEOUT", 0.1)  # a refused sender tries again for this long
    assert await pair.reach(sender="three", node="three") is None, (
        "the node does not listen unless it expects a transfer"
    )


async def test_a_distant_pass_is_compressed(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = []

    def measure(name, data):
        sizes.append(len(data))
        return unpack(name, data)

    monkeypatch.setattr(peer_pieces, "unpack", measure)
    monkeypatch.setattr(peer_pieces, "_NEARBY_MICROSECONDS", 0)
    await pair.bring("1")
    assert await digest(pair.there) == await digest(pair.here)
    assert 0 < sum(sizes) < 30_000


async def test_an_interrupted_pass_fails(pair: Pair) -> None:
    async with run_concurrently(pair.take()) as (taking,):
        connection = await pair.reach()
        assert connection is not None
        connection.sendall(b"0\n")
        peer_pieces.send(Compressor(), ("tar", b"the beginning of an archive"), connection)
        connection.close()
        with pytest.raises(Unavailable):
            await taking


async def test_the_failing_side_reports_the_cause(pair: Pair) -> None:
    async with run_concurrently(pair.take()) as (taking,):
        connection = await pair.reach()
        assert connection is not None
        with connection:
            connection.sendall(b"0\n")
            peer_pieces.send(Compressor(), ("tar", b"no archive" * 1000), connection)
            await asyncio.to_thread(peer_pieces.finish, connection)
        with pytest.raises(Invalid, match="tar"):
            await taking


async def test_a_pass_ends_when_its_receiver_is_gone(pair: Pair) -> None:
    async with run_concurrently(pair.take()) as (taking,):
        connection = await pair.reach()
        assert connection is not None
        async with asyncio.timeout(DEADLINE), pair.sender.prepare_pass("1") as made:
            taking.cancel()
            with pytest.raises(Unavailable):
                await pair.ends["one"].send(connection, pair.sender, made)


async def test_data_is_relayed_when_no_direct_connection_works(pair: Pair, tmp_path: Path) -> None:
    """The managers relay the data, and no connection arrives at the target's listener."""
    moves = volume_moves(tmp_path / "volumes", peers=pair.ends["two"])
    pieces = VolumeSender(pair.here, tmp_path / "sent", blocks=True).send("1")
    async with aclosing(pieces):
        await moves.receive_from("one", "data", "1", "", pieces)
    await moves.settle("data", {})
    assert await moves.digest("data") == await digest(pair.here)


async def test_a_sender_may_connect_before_its_transfer_is_expected(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The port is already open when another volume is arriving at the same time."""
    receiver, early = pair.ends["two"], asyncio.Event()
    wait_until_expected = receiver._wait_until_expected

    async def noting(transfer: ExpectedTransfer) -> None:
        early.set()
        await wait_until_expected(transfer)

    monkeypatch.setattr(receiver, "_wait_until_expected", noting)
    monkeypatch.setattr(peer_transfer, "EXPECT_TIMEOUT", NEVER)
    async with (
        asyncio.timeout(DEADLINE),
        receiver.expect(ExpectedTransfer(node="one", name="wal", number="1")),
    ):
        connection = await pair.reach()
        assert connection is not None
        await early.wait()
        async with run_concurrently(pair.take()) as (taking,), pair.sender.prepare_pass("1") as made:
            await pair.ends["one"].send(connection, pair.sender, made)
            await taking
    assert await digest(pair.there) == await digest(pair.here)


async def test_a_sender_that_never_got_through_is_a_failure_to_retry(pair: Pair, tmp_path: Path) -> None:
    """A sender whose direct connection was dropped ends the relayed stream without any data."""

    async def nothing():
        for piece in ():
            yield piece

    moves = volume_moves(tmp_path / "volumes", peers=pair.ends["two"])
    with pytest.raises(Unavailable, match="connection"):
        await moves.receive_from("one", "data", "1", "", nothing())
