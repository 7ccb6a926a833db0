"""The pools from which networks get their subnets."""

from manager.networks.allocator import Allocator
from pyswarm.objects import Cluster
from pyswarm.rules.networks.address_pools import new_cluster_pools
from pyswarm.specs import ClusterSpec
from tests.unit.cli_manager import CliManager
from tests.unit.rounds import Rounds, network


def test_only_new_networks_follow_a_changed_pool():
    rounds = Rounds(Allocator())
    rounds.put(Cluster(id="c", spec=ClusterSpec(default_address_pool=new_cluster_pools(24))))
    rounds.put(network("ingress", ingress=True), network("old", created=2))
    rounds.put(Cluster(id="c", spec=ClusterSpec(default_address_pool=("172.20.0.0/16",))), network("new"))
    subnets = {allocated.id: allocated.pools[0].subnet for allocated in rounds.view.networks()}
    assert subnets == {"ingress": "10.56.0.0/16", "old": "10.57.0.0/24", "new": "172.20.0.0/24"}


def test_swarm_update_accepts_only_usable_pools(tmp_path):
    errors = {"x": "write it as", "10.0.0.0/28": "no subnet", "fd00::/48": "IPv4", "127.0.0.0/8": "reserved"}
    with CliManager(tmp_path, objects=[Cluster(id="cluster")]) as swarm:
        swarm("swarm", "update", "--default-addr-pool", "172.20.0.0/16")
        for pool, error in errors.items():
            assert error in swarm("swarm", "update", "--default-addr-pool", pool, code=1).stderr
        refused = swarm("swarm", "update", "--default-addr-pool-mask-length", "12", code=1)
        assert "172.20.0.0/16 holds no subnet of /12" in refused.stderr
