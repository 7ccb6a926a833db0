"""The two ends of a direct transfer between nodes."""

import ssl
from contextlib import aclosing
from pathlib import Path

import pytest

from node_agent.volumes import peer_transfer
from node_agent.volumes.copy import PassRequest, VolumeReceiver, VolumeSender, snapshot
from node_agent.volumes.peer_transfer import ExpectedTransfer, PeerTransfers, Target
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.transport import pki
from tests.lane import free_port
from tests.unit.timing import DEADLINE

CLOCK = SystemClock()


class Pair:
    """Two nodes of one cluster, and a third node that neither expects."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(peer_transfer, "CONNECT_TIMEOUT", DEADLINE)
        root = pki.create_root(CLOCK.now())
        self.port = free_port()
        self.ends = {name: self._end(directory / name, root, name) for name in ("one", "two", "three")}
        self.here, self.there = directory / "here", directory / "there"
        (self.here / "sub").mkdir(parents=True)
        (self.here / "sub" / "file").write_bytes(b"x" * 3_000_000)
        (self.here / "gone").write_text("x")
        self.sender = VolumeSender(self.here, directory / "sent")
        self.receiver = VolumeReceiver(self.there, directory / "receiving")

    def _end(self, certs: Path, root: pki.KeyPair, node: str) -> PeerTransfers:
        certs.mkdir()
        own = pki.issue(root, pki.Subject(node, "worker", "cluster"), CLOCK.now())
        for name, content in (("node.key", own.key), ("node.pem", own.cert), ("ca.pem", root.cert)):
            (certs / name).write_bytes(content)
        return PeerTransfers(certs, lambda: ("127.0.0.1", self.port), CLOCK)

    async def reach(self, sender: str = "one", node: str = "two") -> ssl.SSLSocket | None:
        to = Target(node=node, at=f"127.0.0.1:{self.port}")
        return await self.ends[sender].connect(to, "data", "1")

    async def take(self, *, whole: bool = True) -> None:
        async with self.ends["two"].expect(ExpectedTransfer(node="one", name="data", number="1")) as arrival:
            await self.receiver.prepare(whole=whole)
            await self.ends["two"].receive(await arrival, self.receiver)

    async def bring(self, number: str, since: str = "") -> None:
        async with run_concurrently(self.take(whole=not since)) as (taking,):
            connection = await self.reach()
            assert connection is not None
            async with self.sender.prepare_pass(number, since) as made:
                await self.ends["one"].send(connection, self.sender, made)
            await taking


async def send_snapshot(sender: VolumeSender, number: str, since: str, freeze):
    """Yield the pieces of a pass that shows the volume as it is during `freeze`."""
    async with (
        snapshot([PassRequest(sender=sender, number=number, since=since)], freeze) as (prepared,),
        aclosing(sender.pieces(prepared)) as pieces,
    ):
        async for piece in pieces:
            yield piece
