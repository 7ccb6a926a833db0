"""Probing another manager's socket to tell whether it is alive, dead or in an unknown state."""

import asyncio
import socket

import pytest

from manager.raft import liveness
from manager.raft.liveness import ProbeResult, probe, responding_hosts, until_gone
from pyswarm.host.tcp_connections import Connection, list_connections


@pytest.fixture(autouse=True)
def soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(liveness, "PERIOD", 0.01)


async def call_nobody() -> None:
    pass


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
        watch = asyncio.create_task(until_gone(address, call_nobody))
        assert not await settled(watch, 0.2)
    assert probe(address) is ProbeResult.REFUSED
    assert await settled(watch, 5)


@pytest.mark.virtual_time
async def test_an_address_that_has_never_answered_is_not_considered_dead() -> None:
    server, address = listening()
    server.close()
    watch = asyncio.create_task(until_gone(address, call_nobody))
    try:
        assert not await settled(watch, 0.2)
    finally:
        watch.cancel()
        await asyncio.gather(watch, return_exceptions=True)


async def test_a_leader_that_drops_new_connections_stays_while_its_member_answers() -> None:
    host, calls = "127.0.87.1", 0
    with (
        socket.create_server((host, 0), backlog=0) as api,  # full after one probe, so it drops the others
        socket.create_server((host, 0)) as member,
        socket.create_connection(member.getsockname()) as caller,
    ):

        async def call_members() -> None:
            nonlocal calls
            calls += 1
            while calls == 1:
                caller.send(b"?")
                await asyncio.sleep(0.01)

        await until_gone(f"{host}:{api.getsockname()[1]}", call_members)
    assert calls >= 2


def test_the_kernel_reports_the_round_trip_of_an_open_connection() -> None:
    with socket.create_server(("127.0.87.2", 0)) as server, socket.create_connection(server.getsockname()):
        (connection,) = list_connections({"127.0.87.2"})
    assert connection.round_trip > 0
    assert connection.deviation == pytest.approx(
        connection.round_trip / 2, abs=2e-6
    )  # RFC 6298's first sample


@pytest.mark.parametrize(("round_trip", "timeout"), [(0.001, 0.5), (0.15, 0.6), (1.0, 4.0), (9.0, 5.0)])
async def test_the_timeout_follows_the_round_trip(
    round_trip: float, timeout: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(liveness, "list_connections", lambda hosts: [Connection("far", 0, 0, round_trip, 0)])
    assert await liveness.measure_timeout({"far"}) == timeout


async def test_a_machine_with_a_closed_port_still_counts_as_answering() -> None:
    assert await responding_hosts({"127.0.0.1", "224.0.0.1"}) == {"127.0.0.1"}, (
        "the multicast address belongs to no machine"
    )
    assert await responding_hosts(()) == set()
