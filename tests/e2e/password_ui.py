"""Serves the web UI with password sign-in on loopback, as a manager does behind TLS, until Ctrl-C."""

import asyncio
import os
import socket
from contextlib import suppress
from pathlib import Path

from aiohttp import web

from pyswarm.client import Client
from pyswarm.plumbing.clock import SystemClock
from web.app import application, serving
from web.auth.password_auth import PasswordAuth


async def serve():
    clock = SystemClock()
    async with Client.local(Path(os.environ["PYSWARM_RUN_DIR"], "pyswarm.sock")) as client:
        runner = await serving(application(PasswordAuth(client, clock), clock))
        listening = socket.create_server(("127.0.0.1", 0))
        await web.SockSite(runner, listening).start()
        print(f"http://127.0.0.1:{listening.getsockname()[1]}/", flush=True)
        try:
            await asyncio.Event().wait()
        finally:
            await runner.cleanup()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(serve())
