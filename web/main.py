"""The process that serves the web UI on a manager: `python -m web.main STATE_DIR CONTROL page=FD`.

The manager listens on the web UI's port (see `manager.sockets.ui`). On the first connection, it starts this process and
passes it the listening socket as `FD`. This process uses the manager's control API, and exits after a period without
connections. With `link=FD` it serves the nodes' proxies instead, and stays, because they expect a prompt handshake.
"""

import asyncio
import logging
import socket
import ssl
import sys
from collections.abc import Sequence
from pathlib import Path
from weakref import WeakSet

from aiohttp import web

from pyswarm.client import Client
from pyswarm.errors import Fatal
from pyswarm.host import memory_cap, nodeconfig, telemetry
from pyswarm.host.limits import raise_file_limit
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import first_result, until_terminated
from pyswarm.rules.domains.syntax import HEALTH_PATH
from web import sign_in
from web.app import application, serving
from web.auth.password_auth import PasswordAuth
from web.link import Link
from web.routes import git_webhook, restore_points

log = logging.getLogger(__name__)

IDLE = 300.0
"""Seconds without a client after which the process exits."""
CHECK_PERIOD = 30.0
"""Seconds between checks for a renewed certificate and for idle connections."""
BACKLOG = 128
HSTS = f"max-age={30 * 24 * 3600}"


def any_host(name: str) -> bool:
    """Accept any Host header.

    DNS rebinding is not a risk here: if an attacker's host name resolves to this manager, the TLS certificate is not
    valid for that name, and the browser sends no session cookie to it.
    """
    del name
    return True


class Certificate:
    """The TLS certificate: the one from `swarm update --ui-cert`, or else the node's own."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._loaded: tuple[float, ...] = ()
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_2
        self.custom = False
        """Whether the certificate came from `--ui-cert`."""
        self.renew()

    async def add_hsts(self, request: web.Request, response: web.StreamResponse) -> None:
        """Add the HSTS header, which makes browsers always use TLS, if the user supplied a certificate with
        `--ui-cert`.

        Otherwise the web UI uses the node's own certificate, which browsers do not trust, and HSTS would stop users
        from accepting it manually.
        """
        del request
        if self.custom:
            response.headers["Strict-Transport-Security"] = HSTS

    def renew(self) -> None:
        """Reload the certificate if it has changed. New connections use it."""
        cert = self._config.page_certificate
        key = cert
        self.custom = cert.exists()
        if not self.custom:
            cert, key = self._config.certs / "node.pem", self._config.certs / "node.key"
        found = cert.stat().st_mtime, key.stat().st_mtime
        if found != self._loaded:
            self.context.load_cert_chain(cert, key)
            self._loaded = found


class IdleConnections:
    """Closes connections that are opened but never send a request.

    Call `close_idle` periodically. It closes each such connection that was already open at the previous call."""

    def __init__(self, app: web.Application) -> None:
        self._used: WeakSet[asyncio.BaseTransport] = WeakSet()
        self._idle_before: WeakSet[asyncio.BaseTransport] = WeakSet()
        app.on_response_prepare.append(self._record_request)

    async def _record_request(self, request: web.Request, response: web.StreamResponse) -> None:
        del response
        if request.transport is not None:
            self._used.add(request.transport)

    def close_idle(self, server: web.Server) -> None:
        open_now = {each.transport for each in server.connections if each.transport is not None}
        idle = open_now - set(self._used)
        for transport in idle & set(self._idle_before):
            transport.abort()
        self._idle_before = WeakSet(idle)

    async def keep_closing(self, server: web.Server) -> None:
        while True:
            await asyncio.sleep(CHECK_PERIOD)
            self.close_idle(server)


async def _run_until_idle(runner: web.AppRunner, certificate: Certificate, idle: IdleConnections) -> None:
    server = runner.server
    assert server is not None, "a runner that was set up has a server"
    quiet, before = 0.0, -1
    while quiet < IDLE:
        await asyncio.sleep(CHECK_PERIOD)
        try:
            certificate.renew()
        except (OSError, ssl.SSLError) as error:
            log.error("cannot load the web UI's new certificate, keeping the previous one: %s", error)
        idle.close_idle(server)
        is_restoring = bool(runner.app[restore_points.RESTORES])  # its browser may have left
        busy = bool(server.connections) or server.requests_count != before or is_restoring
        quiet, before = 0.0 if busy else quiet + CHECK_PERIOD, server.requests_count


async def serve_proxies(config: NodeConfig, control: str, listening: socket.socket) -> None:
    """Serve the web UI's domain until the process receives SIGTERM."""
    clock, link = SystemClock(), Link(config)
    async with Client(control) as client:
        app = application(PasswordAuth(client, clock), clock, any_host)
        app.middlewares.append(link.as_visitor)
        app.router.add_get(HEALTH_PATH, _answer_health_check)
        git_webhook.add_route(app, client)
        sign_in.add_routes(app, client)
        idle = IdleConnections(app)
        runner = await serving(app)
        assert runner.server is not None, "a runner that was set up has a server"
        try:
            await until_terminated(
                first_result(link.serve(listening, runner.server), idle.keep_closing(runner.server))
            )
        finally:
            await runner.cleanup()


async def _answer_health_check(request: web.Request) -> web.Response:
    """Answer a load balancer in place of the worker that has passed its connection on."""
    del request
    return web.Response(text="OK")


async def serve(config: NodeConfig, control: str, listening: socket.socket) -> None:
    """Serve until the server is idle or receives SIGTERM."""
    clock, certificate = SystemClock(), Certificate(config)
    async with Client(control) as client:
        app = application(PasswordAuth(client, clock), clock, any_host)
        app.on_response_prepare.append(certificate.add_hsts)
        git_webhook.add_route(app, client)
        sign_in.add_routes(app, client)
        idle = IdleConnections(app)
        runner = await serving(app)
        try:
            await web.SockSite(runner, listening, ssl_context=certificate.context, backlog=BACKLOG).start()
            await until_terminated(_run_until_idle(runner, certificate, idle))
        finally:
            await runner.cleanup()


def main(arguments: Sequence[str]) -> int:
    state, control, page = arguments
    telemetry.setup("page", nodeconfig.log_format(Path(state)))
    raise_file_limit()
    memory_cap.apply()
    kind, _, descriptor = page.partition("=")
    server = {"page": serve, "link": serve_proxies}.get(kind)
    if server is None:
        raise Fatal(f"invalid argument {page!r}: expected page=FD or link=FD, with a listening socket")
    listening = socket.socket(fileno=int(descriptor))
    listening.setblocking(False)
    return telemetry.exit_code(lambda: asyncio.run(server(nodeconfig.load(Path(state)), control, listening)))


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
