"""Probing another manager's socket to tell whether it is alive, dead or in an unknown state."""

from __future__ import annotations

import asyncio
import socket

import pytest

from manager.raft import liveness
from manager.raft.liveness import ProbeResult, probe, responding_hosts, until_gone


@pytest.fixture(autouse=True)
def soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PERIOD", 0.01)


def listening() -> tuple[socket.socket, str]:
    server = socket.socket()
    server.bind(("127.0.0.1", 0))
    server.listen(100)  # holds the connections of all probes
    return server, f"127.0.0.1:{server.getsockname()[1]}"


async def settled(watch: asyncio.Task[None], seconds: float) -> bool:
    done, _ = await asyncio.wait({watch}, timeout=seconds)
    return bool(done)


@pytest.mark.virtual_time
async def test_a_paused_manager_is_alive_and_a_refused_connection_means_dead() -> None:
    server, address = listening()  # nothing calls accept, but the kernel still completes the connection
    with server:
        assert probe(address) is ProbeResult.ANSWERED
        watch = asyncio.create_task(until_gone(address))
        assert not await settled(watch, 0.2)
    assert probe(address) is ProbeResult.REFUSED
    assert await settled(watch, 5)


@pytest.mark.virtual_time
async def test_an_address_that_has_never_answered_is_not_considered_dead() -> None:
    server, address = listening()
    server.close()
    watch = asyncio.create_task(until_gone(address))
    try:
        assert not await settled(watch, 0.2)
    finally:
        watch.cancel()
        await asyncio.gather(watch, return_exceptions=True)


@pytest.mark.virtual_time
async def test_only_repeated_timeouts_mean_dead(monkeypatch: pytest.MonkeyPatch) -> None:
    """The probe results are scripted. The end-to-end tests cover a network that really drops packets."""
    signs = iter(
        [
            ProbeResult.ANSWERED,
            ProbeResult.SILENT,
            ProbeResult.ANSWERED,
            ProbeResult.SILENT,
            ProbeResult.SILENT,
        ]
    )
    seen: list[ProbeResult] = []

    def told(address: str) -> ProbeResult:
        seen.append(next(signs))
        return seen[-1]

    monkeypatch.setattr(liveness, "probe", told)
    async with asyncio.timeout(5):
        await until_gone("10.0.0.1:2378")
    assert len(seen) == 5, "one lost packet does not mean that the manager is dead"


async def test_a_machine_with_a_closed_port_still_counts_as_answering() -> None:
    assert await responding_hosts({"127.0.0.1", "224.0.0.1"}) == {"127.0.0.1"}, (
        "the multicast address belongs to no machine"
    )
    assert await responding_hosts(()) == set()
