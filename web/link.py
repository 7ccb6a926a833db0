"""Accepts the connections that the nodes' proxies open for the web UI's domain, and finds each request's client.

A manager's proxy ends the browser's TLS, connects with mutual TLS, and names the client in `X-Real-IP`. A worker's
proxy has no key for the domain. It sends a PROXY header (version 2) that ends with `|ADDRESS|SIGNATURE`, and then
passes the browser's TLS on. See `node_agent.proxy.passthrough`."""

import asyncio
import hmac
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from ipaddress import ip_address, ip_network
from pathlib import Path

from aiohttp import web

from pyswarm.host import json_records
from pyswarm.host.nodeconfig import NodeConfig, UiPassthrough
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import readable

log = logging.getLogger(__name__)

HANDSHAKE_TIMEOUT = 30.0
ACCEPT_PAUSE = 1.0
"""Seconds without new connections after the process has run out of descriptors."""
_TLS_HANDSHAKE = b"\x16"
_PROXY_V2 = b"\r\n\r\n\0\r\nQUIT\n"
_MAX_HEADER = 512
_MAX_HOPS = 10

_passed_client: ContextVar[str | None] = ContextVar("passed_client")
"""The address that a worker has signed for this connection, or None for mutual TLS."""


def link_context(credentials: Path) -> ssl.SSLContext:
    """Return a TLS context that admits only the nodes' proxies."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(credentials)
    context.load_verify_locations(credentials)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


class Link:
    """The port on which a manager serves the proxies."""

    def __init__(self, config: NodeConfig) -> None:
        self._mutual_tls = link_context(config.ui_link_credentials)
        settings = json_records.parse(config.ui_passthrough.read_bytes(), UiPassthrough)
        self._key = settings.key.encode()
        self._trusted = [ip_network(cidr, strict=False) for cidr in settings.trusted_proxies]
        self._certificate = config.ui_domain_certificate
        self._loaded: tuple[bytes, ssl.SSLContext] | None = None

    async def serve(self, listening: socket.socket, server: web.Server) -> None:
        """Hand the proxies' connections to `server`, until cancelled."""
        async with asyncio.TaskGroup() as handshakes:
            while True:
                try:
                    connection, _ = await asyncio.get_running_loop().sock_accept(listening)
                except OSError as error:
                    log.warning("cannot accept a connection to the web UI: %s", error)
                    await asyncio.sleep(ACCEPT_PAUSE)
                else:
                    handshakes.create_task(self._admit(connection, server))

    async def _admit(self, connection: socket.socket, server: web.Server) -> None:
        try:
            async with asyncio.timeout(HANDSHAKE_TIMEOUT):
                await readable(connection.fileno())
                is_mutual = connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE
                # The tasks that handle the connection's requests inherit the variable.
                _passed_client.set(None if is_mutual else await self._read_client(connection))
                context = self._mutual_tls if is_mutual else self._domain_context()
                await asyncio.get_running_loop().connect_accepted_socket(server, connection, ssl=context)
        except OSError as error:  # includes timeouts and TLS errors; each probe of the port ends here too
            log.debug("refused a connection to the web UI: %s", error)
            connection.close()

    async def _read_client(self, connection: socket.socket) -> str:
        """Read a PROXY header, and return the address in it. Raises ConnectionError unless a proxy has signed it."""
        start = await _receive(connection, 16)
        length = int.from_bytes(start[-2:])
        if not start.startswith(_PROXY_V2) or length > _MAX_HEADER:
            raise ConnectionError("it is not from a proxy")
        rest, _, signature = (await _receive(connection, length)).rpartition(b"|")
        address = rest.rpartition(b"|")[2]
        if not hmac.compare_digest(
            signature.lower(), hmac.digest(self._key, address, "sha256").hex().encode()
        ):
            raise ConnectionError("its client's address is not signed")
        return address.decode()

    def _domain_context(self) -> ssl.SSLContext:
        """Return a context with the domain's current certificate. It offers no HTTP/2, so browsers use the connection
        for no other host."""
        pem = self._certificate.read_bytes()
        if self._loaded is None or self._loaded[0] != pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self._certificate)
            self._loaded = pem, context
        return self._loaded[1]

    @web.middleware
    async def as_visitor(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        """Give the request its visitor's address."""
        if (client := _passed_client.get()) is None:
            visitor = request.headers.get("X-Real-IP", "")  # the proxy always overwrites it
        else:
            visitor = self._find_visitor(
                client, ",".join(request.headers.getall("X-Forwarded-For", ())).split(",")
            )
        return await handler(request.clone(remote=visitor))

    def _find_visitor(self, client: str, forwarded_for: Sequence[str]) -> str:
        """Return the rightmost address that is not a trusted proxy's, as `node_agent.proxy.clients` does."""
        visitor = ip_address(client)
        for entry in reversed(forwarded_for[-_MAX_HOPS:]):
            earlier = hostport.parse_ip(entry.strip()) or hostport.parse_ip(hostport.host_of(entry.strip()))
            if earlier is None or not any(visitor in network for network in self._trusted):
                break
            visitor = earlier
        return str(visitor)


async def _receive(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (piece := await asyncio.get_running_loop().sock_recv(connection, size - len(data))):
            raise ConnectionError("it was closed")
        data += piece
    return data
