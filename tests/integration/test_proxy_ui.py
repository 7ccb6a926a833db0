"""The web UI's route in the real HAProxy, with the managers' TLS settings on servers on loopback."""

from __future__ import annotations

import socket
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from manager.domains.ui_domain import new_link
from pyswarm.objects import UiLink
from tests.integration.proxy_rig import App, plain, running, service
from web.main import link_context

pytestmark = [pytest.mark.root, pytest.mark.needs("haproxy")]


@asynccontextmanager
async def manager(file: Path, own: UiLink, trusted: UiLink) -> AsyncGenerator[App]:
    file.write_bytes(own.manager + trusted.root.encode())
    listener = socket.create_server(("127.0.0.1", 0))
    app = App(file.name, listener.getsockname()[1])
    runner = web.ServerRunner(web.Server(app.handle), shutdown_timeout=0.1)
    await runner.setup()
    await web.SockSite(runner, listener, ssl_context=link_context(file)).start()
    try:
        yield app
    finally:
        await runner.cleanup()


async def test_only_a_verified_manager_gets_the_web_uis_requests(tmp_path: Path) -> None:
    link, other = (new_link("c1", time.time(), bytes) for _ in range(2))
    async with (
        manager(tmp_path / "foreign", other, link) as foreign,
        manager(tmp_path / "own", link, link) as own,
        running(tmp_path) as rig,
    ):
        await rig.serve(
            service("web-ui", [plain("ui.test", sticky=True)], foreign, own, link=link),
            service("shop", [plain("ui.test/api"), plain("*.test")], await rig.app("shop"), rolled_back=True),
        )
        for method in ("GET", "GET", "POST", "POST"):
            assert (await rig.seen("ui.test/api/session", method=method))["task"] == "own"
