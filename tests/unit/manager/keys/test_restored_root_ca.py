"""A restore in place never brings back a retired root CA."""

from dataclasses import replace

import pytest

from manager.keys import trust
from manager.keys.ca import Authority
from manager.keys.sealer import Sealer, new_key
from manager.startup import bootstrap
from manager.store.backup import Backup
from pyswarm.api import RotateCARequest
from pyswarm.errors import Invalid
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Node, RootCA
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec, NodeSpec


def test_a_backup_is_refused_once_its_root_is_retired(tmp_path):
    key, clock = new_key(), SystemClock()
    authority = Authority(Sealer(key), clock)
    before = authority.create_cluster("c1", ClusterSpec())
    during = authority.begin_rotation(before, RotateCARequest())
    signer = trust.signer_of(during.root_ca)
    after = replace(during, root_ca=RootCA(cert=signer.cert, key=signer.key))
    node = Node(id="m1", role="manager", spec=NodeSpec(role="manager"))
    config = NodeConfig(
        node_id="m1",
        cluster_id="c1",
        role="manager",
        advertise_addr="127.0.0.1",
        state_dir=str(tmp_path),
        run_dir=str(tmp_path / "run"),
    )
    pair = authority.issue_node(during, node)
    config.certs.mkdir()
    (config.certs / "node.pem").write_bytes(pair.cert)
    (config.certs / "node.key").write_bytes(pair.key)

    def restore(saved, current):
        (config.certs / "ca.pem").write_text(trust.trust_of(current.root_ca))
        return bootstrap.records_in_place(config, Backup(0, 1, (saved, node), (key,)), "", clock.now())[0]

    for saved, current in ((before, during), (during, during), (after, after)):
        assert restore(saved, current).root_ca == saved.root_ca
    for saved in (before, during):
        with pytest.raises(Invalid, match="has since been replaced"):
            restore(saved, after)
