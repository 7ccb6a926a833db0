"""The configuration of an etcd member: addresses, files and flags."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from manager.raft import log_settings
from manager.raft.versions import Version
from pyswarm.plumbing import hostport
from pyswarm.specs import RaftSettings
from pyswarm.transport.pki import ETCD_NAME

CLIENT_PORT = 2379
PEER_PORT = 2380
HEARTBEAT_MS, ELECTION_MS = 100, 500
QUOTA = 4 * 1024**3
RETAINED_REVISIONS = 1_000


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdConfig:
    """One member's configuration. `initial_cluster` maps names to peer URLs, and matters only for the first start."""

    name: str
    """The node's id."""
    directory: Path
    """The directory for etcd's data, TLS files, log and lock."""
    address: str
    """The IP address at which the other managers reach this one."""
    listen_address: str = ""
    """The address to listen on besides 127.0.0.1. "" means `address`."""
    client_port: int = CLIENT_PORT
    peer_port: int = PEER_PORT
    initial_cluster: Mapping[str, str] | None = None
    """None starts a new cluster with only this member. Otherwise the member joins an existing one."""
    key_file: Path | None = None
    """Where etcd's TLS private key is written; None puts it below `directory`. Managers keep it off the disk, for
    autolock."""
    cluster_token: str = "pyswarm"
    """Determines the Raft ids of a new cluster."""
    quota: int = QUOTA
    retained_revisions: int = RETAINED_REVISIONS

    @property
    def data_dir(self) -> Path:
        return self.directory / "data"

    @property
    def tls_key(self) -> Path:
        return self.key_file if self.key_file is not None else self.directory / "tls/key.pem"

    @property
    def log(self) -> Path:
        return self.directory / "etcd.log"

    @property
    def local_endpoint(self) -> str:
        return f"127.0.0.1:{self.client_port}"

    @property
    def client_endpoint(self) -> str:
        return hostport.join(self.address, self.client_port)

    @property
    def peer_url(self) -> str:
        return f"https://{hostport.join(self.address, self.peer_port)}"


def arguments(
    config: EtcdConfig, version: Version, force_new_cluster: bool, settings: RaftSettings | None = None
) -> list[str]:
    """Return etcd's command-line flags."""
    listen = config.listen_address or config.address
    loopback = f"https://{config.local_endpoint}"
    clients = [loopback, f"https://{hostport.join(listen, config.client_port)}"]
    if listen in ("127.0.0.1", "0.0.0.0", "::"):
        clients = clients[1:]
    peers = {config.name: config.peer_url, **(config.initial_cluster or {})}
    skip_san = "peer-skip-client-san-verification"
    flags = {
        "name": config.name,
        "data-dir": str(config.data_dir),
        "listen-client-urls": ",".join(clients),
        "advertise-client-urls": f"https://{config.client_endpoint}",
        "listen-peer-urls": f"https://{hostport.join(listen, config.peer_port)}",
        "initial-advertise-peer-urls": config.peer_url,
        "initial-cluster": ",".join(f"{name}={url}" for name, url in sorted(peers.items())),
        "initial-cluster-state": "new" if config.initial_cluster is None else "existing",
        "initial-cluster-token": config.cluster_token,
        **_tls_flags(config.directory / "tls", config.tls_key),
        "heartbeat-interval": str(HEARTBEAT_MS),
        "election-timeout": str(ELECTION_MS),
        # Commits are written to the log immediately, so the database can be flushed less often than the default 100 ms,
        # which wakes an idle etcd for nothing.
        "backend-batch-interval": "1s",
        "max-wals": "2",  # of 64 MB each; those since the last snapshot are always kept
        "max-txn-ops": "10000",
        "max-request-bytes": "10485760",
        "quota-backend-bytes": str(config.quota),
        "auto-compaction-mode": "revision",
        "auto-compaction-retention": str(config.retained_revisions),
        **log_settings.flags(settings or RaftSettings(), version),
        "enable-grpc-gateway": "false",
        "logger": "zap",
        "log-outputs": "stderr",
        "log-level": "warn",
        # A member with several addresses may connect from one that its certificate does not list.
        skip_san if version >= (3, 6, 0) else f"experimental-{skip_san}": "true",
    }
    if version < (3, 6, 0):
        flags["enable-v2"] = "false"
        flags["pre-vote"] = "true"
    return [f"--{name}={value}" for name, value in flags.items()] + (
        ["--force-new-cluster"] if force_new_cluster else []
    )


def _tls_flags(directory: Path, key: Path) -> dict[str, str]:
    """Return etcd's flags for mutual TLS. They make etcd accept only certificates that include the host name
    `ETCD_NAME`, which only managers' certificates do."""
    flags: dict[str, str] = {}
    flags["client-crl-file"] = flags["peer-crl-file"] = str(directory / "crl.pem")
    for prefix in ("", "peer-"):
        flags[f"{prefix}cert-file"] = str(directory / "cert.pem")
        flags[f"{prefix}key-file"] = str(key)
        flags[f"{prefix}trusted-ca-file"] = str(directory / "ca.pem")
        flags[f"{prefix}client-cert-auth"] = "true"
    return flags | {"client-cert-allowed-hostname": ETCD_NAME, "peer-cert-allowed-hostname": ETCD_NAME}
