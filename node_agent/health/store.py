"""Reads the state of this manager's etcd from its Prometheus metrics."""

from __future__ import annotations

import http.client
import re
import socket
import ssl
from dataclasses import dataclass

from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.transport.pki import ETCD_NAME
from pyswarm.transport.tls_trust import create_client_context

REQUEST_TIMEOUT = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Store:
    error: str = ""
    """The reason why etcd did not answer, or ""."""
    leads: bool = True
    """Whether the Raft group has a leader."""
    size: float = 0.0
    quota: float = 0.0
    slow: float = 0.0
    """The fraction of etcd's disk writes that took longer than `SLOW` seconds."""


SLOW = 0.128
"""A disk write that takes more seconds than this counts as slow. The value is one of the bucket bounds of
etcd's histogram.
"""


class _LocalConnection(http.client.HTTPConnection):
    """An HTTPS connection to etcd on 127.0.0.1. The server's certificate is verified against the host name `ETCD_NAME`,
    not against that address."""

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        super().__init__("127.0.0.1", port, timeout=REQUEST_TIMEOUT)
        self._context = context

    def connect(self) -> None:
        plain = socket.create_connection((self.host, self.port), self.timeout)
        self.sock = self._context.wrap_socket(plain, server_hostname=ETCD_NAME)


def inspect_store(config: NodeConfig) -> Store:
    try:
        context = create_client_context(cafile=str(config.store_roots))
        context.load_cert_chain(config.certs / "node.pem", config.certs / "node.key")
        connection = _LocalConnection(config.ports.etcd_client, context)
        connection.request("GET", "/metrics")
        return read(connection.getresponse().read().decode())
    except (OSError, http.client.HTTPException) as error:
        return Store(error=str(error) or type(error).__name__)


def read(metrics: str) -> Store:
    """Parse the text of etcd's `/metrics` endpoint."""

    def value(name: str) -> float:
        found = re.search(rf"^{re.escape(name)} (\S+)$", metrics, re.MULTILINE)
        return float(found[1]) if found else 0.0

    writes = value("etcd_disk_wal_fsync_duration_seconds_count")
    quick = value(f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{SLOW:g}"}}')
    return Store(
        leads=value("etcd_server_has_leader") == 1,
        size=value("etcd_mvcc_db_total_size_in_bytes"),
        quota=value("etcd_server_quota_backend_bytes"),
        slow=1 - quick / writes if writes else 0.0,
    )
