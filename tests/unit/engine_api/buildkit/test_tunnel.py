"""The channel to the gRPC server that a build client runs on its hijacked connection."""

import asyncio
import socket

import pytest

from engine_api.buildkit.tunnel import Hijacked, open_channel


async def test_the_hijacked_connection_is_joined_once(tmp_path_factory) -> None:
    run = tmp_path_factory.mktemp("run")
    ours, theirs = socket.socketpair()
    client, client_writer = await asyncio.open_unix_connection(sock=theirs)
    connection = Hijacked(*await asyncio.open_unix_connection(sock=ours))
    try:
        async with open_channel(connection, run):
            assert await client.readexactly(14) == b"PRI * HTTP/2.0"
            (path,) = run.glob("*/socket")
            with socket.socket(socket.AF_UNIX) as second, pytest.raises(ConnectionRefusedError):
                second.connect(str(path))
        await connection.wait_closed()
        assert not list(run.iterdir())
    finally:
        connection.close()
        client_writer.close()
