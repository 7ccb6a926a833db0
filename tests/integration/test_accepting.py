"""An open port is told from one whose server accepts connections, on a real socket."""

import asyncio
import os
import socket

import pytest

from node_agent.runtime import listeners
from pyswarm.plumbing.concurrency import run_concurrently, within


@pytest.mark.root
async def test_the_wait_ends_once_the_server_accepts():
    with socket.create_server(("127.0.0.1", 0)) as server:
        wait = listeners.until_accepting(os.getpid(), [server.getsockname()[1]])
        async with run_concurrently(wait) as (accepting,):
            assert not await within(1, asyncio.shield(accepting))
            server.accept()[0].close()
            assert await within(30, asyncio.shield(accepting))
