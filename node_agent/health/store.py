"""Reads the state of this manager's etcd from its Prometheus metrics."""

import re
from dataclasses import dataclass

from pyswarm.host.http_client import HttpClient
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.transport.pki import ETCD_NAME
from pyswarm.transport.tls_trust import create_client_context

REQUEST_TIMEOUT = 3.0
MAX_METRICS_BYTES = 16 << 20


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


def inspect_store(config: NodeConfig) -> Store:
    try:
        context = create_client_context(cafile=str(config.store_roots))
        context.load_cert_chain(config.certs / "node.pem", config.certs / "node.key")
        client = HttpClient(tls=context, proxies=None, timeout=REQUEST_TIMEOUT, server_name=ETCD_NAME)
        url = f"https://127.0.0.1:{config.ports.etcd_client}/metrics"
        return read(client.fetch("GET", url, limit=MAX_METRICS_BYTES).body.decode())
    except OSError as error:
        return Store(error=str(error))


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
