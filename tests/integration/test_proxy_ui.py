"""The web UI's route in the real HAProxy, with the managers' TLS settings on servers on loopback."""

import socket
import ssl
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from manager.domains.ui_domain import new_link
from manager.sockets.ui import WebUISocket
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Certificate, CertificateSource, ProxyCertificate, UiLink
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import ProxySettings, Route
from tests.integration.proxy_rig import (
    REFUSING,
    App,
    certificate,
    client,
    curl,
    plain,
    running,
    send_raw,
    service,
)
from web.link import Link, link_context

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


@asynccontextmanager
async def ending_tls(directory: Path, link: UiLink, served: ProxyCertificate) -> AsyncGenerator[App]:
    """Serve a manager's port for the proxies, which answers with the visitor's address. It trusts 127.0.0.2."""
    config = NodeConfig(node_id="n1", cluster_id="c1", state_dir=str(directory), run_dir=str(directory))
    config.page_certificate.parent.mkdir(parents=True)
    files = WebUISocket(config, "", bytes)
    files._write_link(link, ("127.0.0.2",))
    source = CertificateSource(managers_only=True)
    files.follow_certificates([Certificate(id=served.id, source=source, chain=served.chain, key=served.key)])

    async def name_visitor(request: web.Request) -> web.Response:
        return web.Response(text=request.remote)

    port = Link(config)
    app = web.Application(middlewares=[port.as_visitor])
    app.router.add_get("/", name_visitor)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        async with run_concurrently(port.serve(listener, runner.server)):
            yield App("manager", listener.getsockname()[1])
    await runner.cleanup()


async def test_a_worker_passes_the_tls_on_and_vouches_for_the_clients_address(tmp_path: Path) -> None:
    link, ui_certificate = new_link("c1", time.time(), bytes), certificate("ui.a.test")
    others = certificate("shop.test"), replace(certificate("*.a.test"), covers_ui=True)

    async def visitor(source: str) -> str:
        claims = {"X-Real-IP": "192.0.2.1", "X-Forwarded-For": "192.0.2.2, [2001:db8::3]:80, 127.0.0.2"}
        trust = ssl.create_default_context(cadata=ui_certificate.chain)
        async with client(local_addr=(source, 0)) as session:
            return await (await session.get(rig.url("ui.a.test", "https"), ssl=trust, headers=claims)).text()

    async with ending_tls(tmp_path / "m", link, ui_certificate) as own, running(tmp_path) as rig:
        ui = service("web-ui", [Route(host="ui.a.test")], REFUSING, own, link=link, passthrough=True)
        shop = service("shop", [Route(host="shop.test"), Route(host="*.a.test")], await rig.app("shop"))
        report = await rig.serve(ui, shop, certificates=others)
        assert "ui.a.test" in report.certificates and not report.problems
        sources = [f"127.0.0.{number}" for number in range(3, 12)]
        assert [await visitor(source) for source in sources] == sources
        assert await visitor("127.0.0.2") == "2001:db8::3"

        seen = await rig.seen("shop.test", method="POST", trust=others[0])
        assert (seen["x-real-ip"], seen["x-forwarded-proto"]) == ("127.0.0.1", "https")
        assert await curl(rig, "shop.test", "-H", "Host: ui.a.test") == "2 421"
        assert await curl(rig, "127.0.0.1", "-H", "Host: ui.a.test") == "2 421", "without a server name"
        balancer = "GET / HTTP/1.0\r\nHost: ui.a.test\r\nX-Forwarded-Proto: https\r\n\r\n"
        assert " 308 " in await send_raw(balancer)
        trusting = ProxySettings(trusted_proxies=("127.0.0.1",))
        await rig.serve(ui, shop, certificates=others, settings=trusting)
        assert " 421 " in await send_raw(balancer), "a balancer has ended the TLS"
        assert await curl(rig, "blog.a.test") == "1.1 200"

        await rig.serve(replace(ui, link=new_link("c1", time.time(), bytes)))
        with pytest.raises(aiohttp.ClientConnectionError):
            await visitor("127.0.0.3")

        await rig.serve(replace(ui, passthrough=False), shop, certificates=(ui_certificate, *others))
        assert await visitor("127.0.0.3") == "127.0.0.3", "a manager's proxy ends the TLS"
        assert await curl(rig, "blog.a.test") == "2 200"
