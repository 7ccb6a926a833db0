"""Sends HTTP requests with aiohttp, which tries a server's addresses side by side (RFC 8305).

aiohttp is imported on first use: it costs 8 MiB and 160 ms, and most managers and commands never send a request."""

import asyncio
import base64
import os
import socket
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Protocol
from urllib.parse import unquote_to_bytes, urlsplit

lazy import aiohttp
lazy from aiohttp import AddrInfoType, ClientHandlerType, ClientRequest, ClientResponse
lazy from aiohttp.http import HttpProcessingError
lazy from yarl import URL

from pyswarm import __version__
from pyswarm.host.cloud_metadata import refuse_metadata

USER_AGENT = f"pyswarm/{__version__}"
"""Cloudflare's browser check refuses Python's default User-Agent."""
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
_MAX_HEADER_BYTES = 65_536


class Proxies(Protocol):
    def proxy_for(self, scheme: str, address: str) -> str | None:
        """Return the URL of the proxy for `host[:port]`, or None if it is contacted directly."""
        ...


class RequestFailed(OSError):
    """A request got no complete response. The message never quotes a URL, which may hold a secret."""


class UntrustedServer(RequestFailed):
    """The server's certificate could not be verified."""


@dataclass(frozen=True, slots=True)
class Response:
    url: str
    """The URL that answered, after any redirects."""
    status: int
    reason: str
    headers: Mapping[str, str]
    """By lower-case name. The values of a repeated header are joined by commas."""
    body: bytes

    @property
    def ok(self) -> bool:
        return 200 <= self.status < 300


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpClient:
    """The settings for requests. It keeps no connections or cookies, and decompresses nothing.

    It never connects to a cloud's metadata service, to which a user's URL, its DNS name or a redirect may lead."""

    tls: ssl.SSLContext
    proxies: Proxies | None
    timeout: float
    """The most seconds for connecting, and between two pieces of a response."""
    total_timeout: float | None = None
    follows_redirects: bool = True
    server_name: str | None = None
    """The name that the server's certificate must have, instead of the URL's host."""

    def fetch(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
        *,
        limit: int,
    ) -> Response:
        """Like `request`, but read the first `limit` bytes of the response. It blocks, and runs its own event loop."""

        async def read() -> Response:
            async with self.request(method, url, headers, body) as response:
                try:
                    data = await response.content.readexactly(limit)
                except asyncio.IncompleteReadError as shorter:
                    data = shorter.partial
                joined = {name.lower(): ", ".join(response.headers.getall(name)) for name in response.headers}
                return Response(str(response.url), response.status, response.reason or "", joined, data)

        return asyncio.run(read())

    @asynccontextmanager
    async def request(
        self, method: str, url: str, headers: Mapping[str, str] | None = None, body: bytes | None = None
    ) -> AsyncGenerator[ClientResponse]:
        """Yield the response, whatever its status. Raises RequestFailed, also while its body is read.

        A redirect to another scheme, host or port drops the Authorization header, and a login in the URL."""
        timeout = aiohttp.ClientTimeout(self.total_timeout, connect=self.timeout, sock_read=self.timeout)
        try:
            url, login = _split_login(url, "Authorization")
            async with (
                _sockets() as open_socket,
                # Not `trust_env`: that would also send the logins in ~/.netrc.
                aiohttp.ClientSession(
                    connector=aiohttp.TCPConnector(socket_factory=open_socket),
                    headers={"User-Agent": USER_AGENT, "Accept-Encoding": "identity", **login},
                    timeout=timeout,
                    cookie_jar=aiohttp.DummyCookieJar(),
                    auto_decompress=False,
                    requote_redirect_url=False,
                    max_field_size=_MAX_HEADER_BYTES,
                    middlewares=[partial(_route, self.proxies)],
                ) as session,
                session.request(
                    method,
                    _encoded(url),
                    headers=headers,
                    data=body,
                    ssl=self.tls,
                    server_hostname=self.server_name,
                    # A body may hold a secret, and status 307 would have it sent on.
                    allow_redirects=self.follows_redirects and body is None,
                ) as response,
            ):
                yield response
        except aiohttp.ClientConnectorCertificateError as error:
            raise UntrustedServer(str(error.certificate_error)) from None
        except (aiohttp.ClientError, HttpProcessingError, TimeoutError, ValueError) as error:
            raise RequestFailed(_describe(error)) from None


@asynccontextmanager
async def _sockets() -> AsyncGenerator[Callable[[AddrInfoType], socket.socket]]:
    """Yield the function that opens a request's sockets, and end all their connections afterwards.

    aiohttp forgets a TLS connection that it has closed. That stays open until the server confirms, and so would outlive
    the loop of `fetch`. asyncio has no public way to reach the transport beneath TLS."""
    opened: list[socket.socket] = []
    transports: Mapping[int, asyncio.Transport] = getattr(asyncio.get_running_loop(), "_transports", {})

    def open_socket(target: AddrInfoType) -> socket.socket:
        family, kind, protocol, _, address = target
        refuse_metadata(str(address[0]))
        opened.append(socket.socket(family, kind, protocol))
        return opened[-1]

    try:
        yield open_socket
    finally:
        for each in opened:
            if transport := transports.get(each.fileno()):
                transport.abort()


async def _route(proxies: Proxies | None, request: ClientRequest, send: ClientHandlerType) -> ClientResponse:
    """Send a request through the proxy for its server, which may be another after each redirect."""
    url = request.url = _encoded(str(request.url))
    if proxies and (proxy := proxies.proxy_for(url.scheme, url.raw_authority)):
        proxy, login = _split_login(proxy, "Proxy-Authorization")
        request.update_proxy(_encoded(proxy), None, login)
        if not request.is_ssl():  # there is no CONNECT request to carry the login
            request.headers.update(login)
    return await send(request)


def _encoded(url: str) -> URL:
    """Percent-encode a URL, unless it is encoded already: another spelling would break a signature in it."""
    return URL(url, encoded=url.isascii() and url.isprintable() and " " not in url)


def _split_login(url: str, header: str) -> tuple[str, Mapping[str, str]]:
    """Return a URL without its login, and the login as a header. aiohttp would send it in Latin-1, not in UTF-8."""
    parts = urlsplit(url)
    login, _, address = parts.netloc.rpartition("@")
    if not login:
        return url, {}
    token = base64.b64encode(unquote_to_bytes(login if ":" in login else f"{login}:"))
    return parts._replace(netloc=address).geturl(), {header: f"Basic {token.decode()}"}


def _describe(error: BaseException) -> str:
    """Return the cause of a failure. aiohttp's own messages quote URLs, even a proxy's with its password."""
    match error:
        case aiohttp.ClientConnectorError():
            return _describe(error.os_error)
        case TimeoutError():
            return "timed out"
        case ssl.SSLError() | socket.gaierror():
            return error.strerror or str(error)
        case aiohttp.ClientOSError() if error.__cause__:
            return _describe(error.__cause__)
        case OSError():
            return os.strerror(error.errno) if error.errno else str(error) or "the connection was closed"
        case aiohttp.ClientHttpProxyError():
            return f"the proxy answered {error.status} {error.message}"
        case aiohttp.TooManyRedirects():
            return "too many redirects"
        case aiohttp.RedirectClientError():
            return "a redirect has no HTTP or HTTPS URL"
        case ValueError() | aiohttp.NonHttpUrlClientError():
            return "the URL or a header is not valid"
        case aiohttp.ClientPayloadError() | aiohttp.ClientConnectionError():
            return "the connection was closed before the response was complete"
        case _:
            return "the response is not valid HTTP"
