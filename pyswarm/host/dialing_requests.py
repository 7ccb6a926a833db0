"""Lets `requests` connect through `dialing`, with the subclasses that urllib3's own SOCKS support uses."""

from __future__ import annotations

import socket
from typing import Any

import requests
from requests.adapters import HTTPAdapter
from urllib3 import HTTPConnectionPool, HTTPSConnectionPool
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import ConnectTimeoutError, NewConnectionError

from pyswarm.host import dialing


class _Connection(HTTPConnection):
    def _new_conn(self) -> socket.socket:
        try:
            connection = dialing.connect(self.host, self.port, self.timeout)
        except TimeoutError as error:
            raise ConnectTimeoutError(self, f"Connection to {self.host} timed out") from error
        except (OSError, UnicodeError) as error:
            raise NewConnectionError(self, f"Failed to establish a new connection: {error}") from error
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection


class _TlsConnection(_Connection, HTTPSConnection):
    pass


# The connections of urllib3 itself do not match the protocol that it declares for `ConnectionCls`.
class _Pool(HTTPConnectionPool):
    ConnectionCls = _Connection  # pyright: ignore[reportAssignmentType]


class _TlsPool(HTTPSConnectionPool):
    ConnectionCls = _TlsConnection  # pyright: ignore[reportAssignmentType]


class DialingAdapter(HTTPAdapter):
    def init_poolmanager(self, *args: Any, **kwargs: Any) -> None:  # `Any`: passed on unread
        super().init_poolmanager(*args, **kwargs)
        pools: dict[str, type[HTTPConnectionPool] | type[HTTPSConnectionPool]]
        pools = {"http": _Pool, "https": _TlsPool}
        self.poolmanager.pool_classes_by_scheme = pools


def use_dialing(session: requests.Session) -> None:
    for prefix in ("http://", "https://"):
        session.mount(prefix, DialingAdapter())
