"""Lets urllib connect through `dialing`."""

from __future__ import annotations

import socket
import ssl
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from typing import Any
from urllib.request import HTTPHandler, HTTPSHandler, Request

from pyswarm.host import dialing


class _Connection(HTTPConnection):
    _is_tunnel = False

    def set_tunnel(self, *args: Any, **kwargs: Any) -> None:  # `Any`: passed on unread
        super().set_tunnel(*args, **kwargs)
        self._is_tunnel = True

    def connect(self) -> None:
        if self._is_tunnel:  # the proxy chooses among the server's addresses
            super().connect()
        else:
            self.sock = dialing.connect(self.host, self.port, self.timeout)
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


class _TlsConnection(HTTPSConnection, _Connection):
    """`HTTPSConnection` adds TLS to the socket that the next base class has connected."""


class DialingHandler(HTTPHandler, HTTPSHandler):
    """Replaces an opener's handlers for HTTP and HTTPS. Each request must give a `timeout`, which may be None."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        HTTPSHandler.__init__(self, context=tls)
        self._tls = tls

    def http_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_Connection, req)

    def https_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_TlsConnection, req, context=self._tls)
