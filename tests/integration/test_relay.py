"""IPv6 clients of published ports: the agent proxies a few itself, and many through a helper process."""

import asyncio
import socket
import struct
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress

import pytest

from node_agent.network import relay as module
from node_agent.network.relay import Relay
from tests.lane import free_port


class Server:
    """An IPv4 server that sends `hello`, echoes its input, and sends `bye` when the client has finished."""

    def __init__(self) -> None:
        self._listening = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.target = self._listening.getsockname()
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            try:
                connection, _ = self._listening.accept()
            except OSError:
                return
            threading.Thread(target=self._talk, args=(connection,), daemon=True).start()

    def _talk(self, connection: socket.socket) -> None:
        with connection, suppress(ConnectionError):
            connection.sendall(b"hello ")
            while data := connection.recv(1 << 16):
                connection.sendall(data)
            connection.sendall(b" bye")

    def close(self) -> None:
        self._listening.shutdown(socket.SHUT_RDWR)
        self._listening.close()


@pytest.fixture
def server() -> Iterator[Server]:
    server = Server()
    yield server
    server.close()


@pytest.fixture
async def relay() -> AsyncIterator[Relay]:
    relay = Relay()
    yield relay
    await relay.close()


async def ask(port: int, text: bytes = b"you") -> bytes:
    reader, writer = await asyncio.open_connection("::1", port)
    try:
        writer.write(text)
        with suppress(OSError):  # the connection was reset, so reading raises an error
            writer.write_eof()
        return await reader.read()
    finally:
        writer.close()


async def test_data_is_proxied_both_ways(relay: Relay, server: Server) -> None:
    port = free_port("::1")
    await relay.serve({("::", "tcp", port): server.target})
    assert await ask(port) == b"hello you bye"
    long = b"0123456789" * 300_000
    assert await ask(port, long) == b"hello " + long + b" bye"
    reader, writer = await asyncio.open_connection("::1", port)
    assert await reader.readexactly(6) == b"hello "
    await relay.serve({})
    with pytest.raises(ConnectionRefusedError):
        await ask(port)
    writer.write(b"still there")
    assert await reader.readexactly(11) == b"still there"
    writer.close()


async def test_a_port_without_a_server_resets(relay: Relay) -> None:
    port, nobody = free_port("::1"), free_port("::1")
    await relay.serve({("::", "tcp", port): ("127.0.0.1", nobody)})
    with pytest.raises(ConnectionResetError):
        await ask(port)


@pytest.fixture
async def ends(relay: Relay) -> AsyncIterator[tuple[socket.socket, socket.socket]]:
    """The client's and the task's end of a proxied connection."""
    port = free_port("::1")
    with socket.create_server(("127.0.0.1", 0)) as listening:
        await relay.serve({("::", "tcp", port): listening.getsockname()})
        with socket.create_connection(("::1", port)) as client:
            client.sendall(b"half")
            with (await asyncio.to_thread(listening.accept))[0] as task:
                assert await asyncio.to_thread(task.recv, 4) == b"half"
                yield client, task


async def test_a_stopping_relay_resets_both_ends(relay: Relay, ends) -> None:
    await relay.close()
    for end in ends:
        with pytest.raises(ConnectionResetError):
            await asyncio.to_thread(end.recv, 1)


async def test_a_stopping_relay_does_not_reset_a_complete_response(relay: Relay, ends) -> None:
    client, task = ends
    task.shutdown(socket.SHUT_WR)
    assert await asyncio.to_thread(client.recv, 1) == b""
    await relay.close()
    with pytest.raises(ConnectionResetError):
        await asyncio.to_thread(task.recv, 1)
    assert client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0


async def test_a_reset_by_the_task_reaches_the_client(ends) -> None:
    client, task = ends
    task.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("@ii", 1, 0))
    task.close()
    with pytest.raises(ConnectionResetError):
        await asyncio.to_thread(client.recv, 1)


async def test_many_clients_are_proxied_by_a_helper_process(
    relay: Relay, server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "BURST_SECONDS", 60.0)
    one, other = free_port("::1"), free_port("::1")
    await relay.serve({("::", "tcp", one): server.target})
    async with asyncio.timeout(60):
        while relay.helper is None:
            assert await ask(one) == b"hello you bye"
        here = relay.accepted
        assert {await ask(one) for _ in range(20)} == {b"hello you bye"}
        await relay.serve({("::", "tcp", one): server.target, ("::", "tcp", other): server.target})
        assert await ask(other) == b"hello you bye"
        assert relay.accepted == here, "the helper process accepted these connections"
        await relay.serve({("::", "tcp", other): server.target})
        while True:
            with suppress(ConnectionResetError):  # the relay notices the change a moment later
                try:
                    await ask(one)
                except ConnectionRefusedError:
                    break
        relay.helper.close()  # as if it had died
        while relay.accepted == here:
            with suppress(ConnectionResetError):  # the helper's open connections die with it
                assert await ask(other) == b"hello you bye"
