"""Trusted proxies from `swarm update` to the stored settings."""

import json

from engine_api.structs.swarm import cluster_spec, cluster_spec_json
from pyswarm.docker.gotemplate import to_json
from pyswarm.objects import Cluster
from pyswarm.specs import ClusterSpec, ProxySettings
from tests.unit.cli_manager import CliManager


def test_ranges_are_added_shown_and_removed(tmp_path):
    with CliManager(tmp_path, objects=[Cluster(id="cluster", spec=ClusterSpec())]) as swarm:
        swarm("swarm", "update", "--trusted-proxy", "192.0.2.1/24\r\n2001:DB8::/32,10.0.0.1")
        swarm("swarm", "update", "--proxy-protocol", "10.0.0.2", "--trusted-proxy-rm", "10.0.0.1/32")
        for bad in ("cloudflare", "", "10.0.0.0/33", "fe80::1%eth0"):
            assert "not an IP address" in swarm("swarm", "update", "--trusted-proxy", bad, code=1).stderr
        assert "not in the list" in swarm("swarm", "update", "--proxy-protocol-rm", "10.0.0.3", code=1).stderr
        assert "Trusted Proxies: 192.0.2.0/24 2001:db8::/32\n" in swarm("info").stdout
        assert "PROXY Protocol From: 10.0.0.2/32\n" in swarm("info").stdout
        swarm(
            "swarm",
            "update",
            "--proxy-protocol-rm",
            "10.0.0.2",
            "--trusted-proxy-rm",
            "192.0.2.0/24,2001:db8::/32",
        )
        assert "Trusted Proxies" not in swarm("info").stdout


def test_docker_swarm_update_keeps_the_ranges():
    spec = ClusterSpec(proxy=ProxySettings(trusted_proxies=("192.0.2.0/24",)))
    assert cluster_spec(json.loads(to_json(cluster_spec_json(spec))), spec).proxy == spec.proxy
