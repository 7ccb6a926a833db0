"""A certificate authority for tests of a node's identity."""

from dataclasses import dataclass, field
from pathlib import Path

from manager.keys.ca import Authority
from manager.keys.sealer import Sealer, new_key
from pyswarm.host.nodeconfig import NodeConfig, write_private
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS


@dataclass
class Ca:
    """A cluster's CA, and one node of it."""

    directory: Path
    authority: Authority = field(default_factory=lambda: Authority(Sealer(new_key()), SystemClock()))

    def __post_init__(self) -> None:
        self.cluster = self.authority.create_cluster("c1", ClusterSpec())

    def pair(self, role: pki.Role = "worker", age: float = 0.0, id: str = "n1") -> pki.KeyPair:
        subject = pki.Subject(id, role, "c1")
        return pki.issue(self.authority.root(self.cluster), subject, SystemClock().now() - age)

    def tls(self, pair: pki.KeyPair) -> TLS:
        return TLS(self.cluster.root_ca.cert.encode(), pair.cert, pair.key)

    def config(self, pair: pki.KeyPair, **settings: str) -> NodeConfig:
        config = NodeConfig(node_id="n1", cluster_id="c1", state_dir=str(self.directory), **settings)  # type: ignore[arg-type]
        config.certs.mkdir(exist_ok=True)
        for name, data in (("ca", self.cluster.root_ca.cert.encode()), ("node", pair.cert)):
            write_private(config.certs / f"{name}.pem", data)
        write_private(config.certs / "node.key", pair.key)
        return config
