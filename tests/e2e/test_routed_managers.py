"""Managers behind NAT, with IPv6 only, and with both IP versions."""

import contextlib
import subprocess
from collections.abc import Iterator

import pytest

from pyswarm.errors import PyswarmError
from tests.e2e.cluster import until
from tests.e2e.echo_stack import DOMAIN_URL, LARGE_BODY, PORT_URL, echo_cluster
from tests.e2e.internet import Namespace, Uplink
from tests.e2e.routed_cluster import RoutedCluster, isolation_flags
from tests.e2e.ssh_site import Site

pytestmark = pytest.mark.e2e


@contextlib.contextmanager
def routed(*uplinks: Uplink, managers: int) -> Iterator[RoutedCluster]:
    with RoutedCluster("n", *uplinks, managers=managers) as cluster:
        yield cluster


def wait_for(cluster: RoutedCluster, *, ready: int, followers: int, at: int = 0) -> None:
    def settled() -> bool:
        with contextlib.suppress(PyswarmError):
            listing = cluster.lab.machines[at].pyswarm("node", "ls")
            return (listing.count("Ready"), listing.count("Reachable")) == (ready, followers)
        return False

    until(settled, f"{ready} nodes are ready, and {followers} managers follow", 90)


@pytest.mark.extended
def test_managers_in_three_clouds_outlive_the_first() -> None:
    with routed(Uplink.CLOUD, Uplink.CLOUD, Uplink.CLOUD, Uplink.HOME, managers=2) as cluster:
        cluster.init()
        assert "203.0.113.1:2377" in cluster.cli("join-token", "worker")
        with pytest.raises(PyswarmError, match="must reach each other directly"):
            cluster.first.pyswarm("node", "promote", "w2")
        cluster.cli("node", "promote", "w1")
        wait_for(cluster, ready=4, followers=2)
        with pytest.raises(PyswarmError, match="keep that address"):
            cluster.first.pyswarm("node", "update", "--external-addr", "", "m1")
        cluster.first.end_processes()
        wait_for(cluster, ready=3, followers=1, at=1)


@pytest.mark.extended
def test_a_neighbour_becomes_a_manager_at_the_private_address_but_a_home_does_not() -> None:
    with routed(Uplink.CLOUD, Uplink.CLOUD, Uplink.HOME, managers=3) as cluster:
        first, neighbour, home = cluster.lab.machines
        sites = cluster.internet.sites
        sites["m2"].router.ip("link set lan down", f"link set lan name lan2 netns {sites['m1'].router.path}")
        sites["m1"].router.ip("link set lan2 up", "address add 172.31.2.1/24 dev lan2")
        first.pyswarm("init", "--advertise-addr", "203.0.113.1", *isolation_flags(first))
        token = cluster.cli("join-token", "-q", "manager").strip()
        with pytest.raises(PyswarmError, match="must reach each other directly"):
            home.pyswarm("join", "--token", token, *isolation_flags(home), "203.0.113.1")
        neighbour.pyswarm("join", "--token", token, *isolation_flags(neighbour), "172.31.1.10")
        wait_for(cluster, ready=2, followers=1, at=1)


@pytest.mark.extended
def test_managers_with_only_ipv6_serve_the_web_ui() -> None:
    with routed(Uplink.IPV6, Uplink.IPV6, managers=2) as cluster:
        cluster.init()
        assert "[2001:db8:1::10]:2377" in cluster.cli("join-token", "worker")
        wait_for(cluster, ready=2, followers=1, at=1)
        cluster.cli("swarm", "update", "--ui-domain", "ui.internal")
        until(lambda: "<html" in cluster.get("m2", "https://ui.internal/"), "the web UI is served", 90)


@pytest.mark.extended
def test_a_dual_stack_manager_relays_between_ipv4_and_ipv6() -> None:
    with echo_cluster(Uplink.DUAL_STACK, Uplink.IPV6, Uplink.HOME) as stack:
        stack.wait_for_paths("w1", "w2")
        stack.check_no_payload_is_readable()
        for entry in stack.names:
            stack.wait_for_visits(entry, DOMAIN_URL, LARGE_BODY)
            stack.wait_for_visits(entry, PORT_URL, LARGE_BODY)


_CLOUDS = """table ip clouds {
    map inside { type ipv4_addr : ipv4_addr; elements = { 203.0.113.1 : 172.31.1.10, 203.0.113.2 : 172.31.2.10 }; }
    map outside { type ipv4_addr : ipv4_addr; elements = { 172.31.1.10 : 203.0.113.1, 172.31.2.10 : 203.0.113.2 }; }
    chain arrive { type nat hook prerouting priority -100; dnat to ip daddr map @inside; }
    chain laptop { type nat hook output priority -100; dnat to ip daddr map @inside; }
    chain leave { type nat hook postrouting priority 100; snat to ip saddr map @outside; }
    chain transit { type filter hook forward priority 0; policy drop; ct status dnat accept; }
}"""


@pytest.mark.extended
@pytest.mark.timeout(900)  # it installs pyswarm on two servers
def test_servers_behind_nat_are_set_up_over_ssh_without_flags() -> None:
    with contextlib.closing(Site()) as site:
        site.start(2)
        router, known_hosts = Namespace(site.network), site.home / "known_hosts"
        subprocess.run(router.argv("sysctl", "-qw", "net.ipv4.ip_forward=1"), check=True)
        router.nft(_CLOUDS)
        known_hosts.write_text(known_hosts.read_text().replace("198.19.0.", "203.0.113."))
        for number, server in enumerate(site.servers, 1):
            link, subnet = f"port{number}", f"172.31.{number}"
            router.ip(
                f"link set {link} nomaster",
                f"address add {subnet}.1/24 dev {link}",
                f"route add 203.0.113.{number} dev {link}",
            )
            server.run("ip", "address", "flush", "dev", "eth0")
            server.run("ip", "address", "add", f"{subnet}.10/24", "dev", "eth0")
            server.run("ip", "route", "add", "default", "via", f"{subnet}.1")
        site.pyswarm("init ssh://root@203.0.113.1")
        assert "203.0.113.1:2377" in site.pyswarm("join-token worker")
        site.pyswarm("node add --role manager ssh://root@203.0.113.2")
        until(lambda: "Reachable" in site.pyswarm("node ls"), "both servers are managers")


_IPV6_SERVER = """
set -e
ip address add "2001:db8::$1/64" dev eth0 nodad
ip route add default via 2001:db8::ffff
for match in '-i lo' '-p icmpv6' '-m state --state ESTABLISHED,RELATED' '-p tcp --dport 22'; do
    ip6tables -A INPUT $match -j ACCEPT
done
ip6tables -A INPUT -j REJECT
"""


@pytest.mark.extended
@pytest.mark.timeout(900)  # it installs pyswarm on two servers
@pytest.mark.parametrize("dual_stack", [False, True], ids=["IPv6-only manager", "dual-stack manager"])
def test_a_worker_with_only_ipv6_is_added_over_ssh_through_firewalls(dual_stack: bool) -> None:
    with contextlib.closing(Site()) as site:
        site.start(2)
        Namespace(site.network).ip("address add 2001:db8::ffff/64 dev lan nodad")
        known_hosts = site.home / "known_hosts"
        keys = known_hosts.read_text()
        known_hosts.write_text(keys + keys.replace("198.19.0.", "2001:db8::"))
        for number, server in enumerate(site.servers, 1):
            server.run("sh", "-c", _IPV6_SERVER, "sh", str(number))
        for server in site.servers[1:] if dual_stack else site.servers:
            server.run("ip", "-4", "address", "flush", "dev", "eth0")
        manager = "server1" if dual_stack else "[2001:db8::1]"
        site.pyswarm(f"init ssh://root@{manager} --open-firewall 2001:db8::/64")
        added = site.pyswarm("node add ssh://root@[2001:db8::2] --open-firewall 2001:db8::/64")
        assert added.count("Path to server1: direct, encrypted") == 1
        assert site.pyswarm("node ls").count("Ready") == 2
