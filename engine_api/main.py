"""The process that serves Docker's clients and Prometheus:
`python -m engine_api.main STATE_DIR CONTROL open|locked KIND=FD...`.

`manager.sockets.engine` starts it. CONTROL is the address of the manager's control API, which this process uses just as
the command line does. `locked` means that the manager is waiting for its unlock key. Each KIND=FD names an inherited
file descriptor:
- `local` and `far` are the Engine API's listening sockets, for local and for remote (TLS) clients.
- `metrics` is the listening socket for Prometheus.
- `revision` is a `SharedRevision`, the counter in shared memory that shows whether cached responses are still valid.

The process exits after being idle for a while."""

import asyncio
import logging
import socket
import ssl
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from aiohttp import web

from engine_api.app import USED_CONNECTIONS, serving
from engine_api.http.raw_body import Recorder
from engine_api.http.request import Backend
from engine_api.http.tls import accept_tls
from engine_api.metrics import exporting
from engine_api.response_cache import CachingStub
from pyswarm.client import Client
from pyswarm.errors import Locked, PyswarmError
from pyswarm.host import nodeconfig, telemetry
from pyswarm.host.limits import raise_file_limit
from pyswarm.host.nodeconfig import SOCKET_GROUP, NodeConfig
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import Background, until_terminated
from pyswarm.transport.local_socket import gid_of, lets_in
from pyswarm.transport.revision import SharedRevision

log = logging.getLogger(__name__)

IDLE = 300.0
"""Seconds without a client after which the process exits."""
CONNECTIONS = 1_000
"""Maximum number of concurrent clients. Further connections are closed."""
HANDSHAKE_TIMEOUT = 10.0
"""Seconds that a client has for the TLS handshake, and again for sending its first request's headers."""
ACCEPT_RETRY_DELAY = 1.0
"""Seconds before accepting again after the process ran out of file descriptors."""


class Server:
    """Accepts client connections. On the local socket, `pyswarm.transport.local_socket` decides which users may
    connect. Remote clients must present a TLS certificate."""

    def __init__(self, backend: Backend, sockets: Mapping[str, socket.socket]) -> None:
        """`sockets` are the listening sockets by kind."""
        self._backend = backend
        self._sockets = sockets
        self._group = gid_of(SOCKET_GROUP)
        self._tasks = Background()

    async def run(self) -> None:
        """Serve until idle for a while, or until cancelled."""
        runner, exporter = await serving(self._backend), await exporting(self._backend)
        try:
            for kind, listening in self._sockets.items():
                listening.setblocking(False)
                if kind == "metrics":
                    await web.SockSite(exporter, listening).start()
                else:
                    self._tasks.start(self._accept(runner, listening, remote=kind == "far"))
            while await self._was_used(runner, exporter):
                pass
        finally:
            await self._tasks.end()
            await asyncio.gather(runner.cleanup(), exporter.cleanup())

    async def _was_used(self, *runners: web.AppRunner) -> bool:
        """Wait for one idle period, and return whether any client was connected or made a request during it."""
        servers = [_server(runner) for runner in runners]
        before = [server.requests_count for server in servers]
        await asyncio.sleep(IDLE)
        return any(server.connections for server in servers) or [s.requests_count for s in servers] != before

    async def _accept(self, runner: web.AppRunner, listening: socket.socket, *, remote: bool) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listening)
            except OSError as error:
                log.warning("cannot accept a connection from a Docker client: %s", error)
                await asyncio.sleep(ACCEPT_RETRY_DELAY)
                continue
            if len(self._tasks) + len(_server(runner).connections) >= CONNECTIONS:
                log.warning("refused a Docker client: the limit of %d connections is reached", CONNECTIONS)
                connection.close()
            elif remote or lets_in(connection, self._group):
                self._tasks.start(self._serve(runner, connection, remote=remote))
            else:
                connection.close()

    async def _serve(self, runner: web.AppRunner, connection: socket.socket, *, remote: bool) -> None:
        """Hand a connection to the HTTP server, and close it if no request arrives in time."""
        loop, server = asyncio.get_running_loop(), _server(runner)
        try:
            if remote:
                transport = await accept_tls(
                    server, connection, _tls(self._backend.config), HANDSHAKE_TIMEOUT
                )
            else:
                transport, _ = await loop.connect_accepted_socket(lambda: Recorder(server()), connection)
        except (OSError, PyswarmError) as error:
            log.info("cannot set up the connection with a Docker client: %s", error)
            connection.close()
            return
        loop.call_later(HANDSHAKE_TIMEOUT, _hang_up, transport, runner.app)


def _server(runner: web.AppRunner) -> web.Server:
    assert runner.server is not None, "a runner that was set up has a server"
    return runner.server


def _hang_up(transport: asyncio.Transport, app: web.Application) -> None:
    """Abort the connection if the client has not sent any request headers yet."""
    if transport not in app[USED_CONNECTIONS]:
        transport.abort()


def _tls(config: NodeConfig) -> ssl.SSLContext:
    """Build the mutual TLS context. The node's certificate is reread for each client, because the agent renews it."""
    if nodeconfig.locked(config):
        raise Locked
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(config.certs / "node.pem", config.certs / "node.key")
    context.load_verify_locations(config.certs / "ca.pem")
    return context


async def serve(config: NodeConfig, control: str, locked: bool, descriptors: Mapping[str, int]) -> None:
    """Serve until idle, or until SIGTERM."""
    stub = CachingStub(control, SharedRevision(descriptors.get("revision")))
    sockets = {kind: socket.socket(fileno=each) for kind, each in descriptors.items() if kind != "revision"}
    async with Client(control, stub=stub) as client:
        await until_terminated(Server(Backend(client, config, SystemClock(), locked), sockets).run())


def main(arguments: Sequence[str]) -> int:
    state, control, lock, *inherited = arguments
    telemetry.setup("docker", nodeconfig.log_format(Path(state)))
    raise_file_limit()
    named = (text.partition("=") for text in inherited)
    descriptors = {kind: int(descriptor) for kind, _, descriptor in named}
    return telemetry.exit_code(
        lambda: asyncio.run(serve(nodeconfig.load(Path(state)), control, lock == "locked", descriptors))
    )


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
