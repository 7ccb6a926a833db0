"""The tunnel with real WireGuard: NAT, relays, IPv6, small MTUs, and changes of addresses, keys and agents."""

import contextlib
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.network import namespaces
from node_agent.network.tunnel import Tunnel
from pyswarm.errors import Conflict
from pyswarm.status.codes import Code
from tests.integration.tunnel_lab import PORT, Site, TunnelLab
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[TunnelLab]:
    with contextlib.ExitStack() as cleanup:
        yield TunnelLab(tmp_path, cleanup)


def request(client: Site, server: Site) -> None:
    """Send full-size packets between two containers, in both directions."""
    payload = b"x" * 30_000
    connection = namespaces.run_in(client.container.path, socket.socket)
    with connection, connection.makefile("rb") as replies:
        connection.settimeout(DEADLINE)
        connection.connect((server.address, 80))
        connection.sendall(payload)
        assert replies.readline().split()[0].decode() == server.name
        assert replies.read(len(payload)) == payload


def request_while_probing(lab: TunnelLab, client: Site, server: Site) -> None:
    with ThreadPoolExecutor() as pool:
        response = pool.submit(request, client, server)
        lab.run_until(response.done)
        response.result()


def wait_for(lab: TunnelLab, one: Site, other: Site, state: str) -> None:
    lab.run_until(lambda: one.path(other).state == other.path(one).state == state)


def cause(one: Site, other: Site) -> str:
    reason = one.path(other).reason
    assert reason is not None
    return reason.code


def test_two_homes_stay_connected_through_a_manager(lab: TunnelLab) -> None:
    manager = lab.add("m1", "203.0.113.1", relays=True)
    one, two = lab.add("w1", "203.0.113.2", home=True), lab.add("w2", "203.0.113.3", home=True)
    lab.connect(*lab.sites)
    assert one.tunnel.unreachable == {manager.node.addr, two.node.addr}, "no path has worked yet"
    wait_for(lab, one, two, "relayed")
    for home in (one, two):
        wait_for(lab, manager, home, "direct")
    assert (one.path(two).relay_id, cause(one, two)) == ("m1", Code.TUNNEL_BEHIND_NAT)

    # Traffic needs no agent, and new agents change nothing.
    before = [(site.tunnel.destinations, site.endpoints()) for site in lab.sites]
    for site in lab.sites:
        site.tunnel.close()
        site.tunnel = Tunnel(site.directory, port=PORT)
    request(one, two)
    lab.connect(*lab.sites)
    assert [(site.tunnel.destinations, site.endpoints()) for site in lab.sites] == before
    assert not any(site.tunnel.unreachable for site in lab.sites)

    # A key is not renewed while a peer's agent could not follow.
    two.node = replace(two.node, down=True)
    lab.connect(one)
    assert one.tunnel.offered_key(renew_before=4e9) == one.node.key
    two.node = replace(two.node, down=False)
    lab.connect(one)

    # The manager learns of a new key last, so it must start the handshake at the router's random port.
    lab.run_until(lambda: manager.path(one).state == "direct")
    learned = manager.endpoints()[one.node.key]
    one.node = replace(one.node, key=one.tunnel.offered_key(renew_before=4e9))
    assert one.node.key not in manager.endpoints()
    lab.connect(one, two, manager)
    assert manager.endpoints()[one.node.key] == learned
    assert not manager.tunnel.unreachable
    request_while_probing(lab, two, one)

    lab.assign("w1", "203.0.113.99")
    lab.run_until(lambda: manager.path(one).endpoint.startswith("203.0.113.99:"))
    request_while_probing(lab, two, one)

    # The manager forgets its sessions and the homes' endpoints.
    manager.inside.ip(f"link delete {manager.device}")
    eventually(lambda: manager.tunnel.control is None)
    lab.connect(manager)
    request_while_probing(lab, two, one)

    # A node that joins at another's address does not inherit its path.
    two.node = replace(two.node, id="rejoined", key=two.tunnel.offered_key(renew_before=4e9))
    lab.connect(one)
    assert two.node.addr in one.tunnel.unreachable


def test_traffic_moves_between_relays_and_returns_to_the_direct_path(lab: TunnelLab) -> None:
    for number in (1, 2):
        lab.add(f"m{number}", f"203.0.113.{number}", f"2001:db8:{number}::1", relays=True)
    one, two = lab.add("w1", "2001:db8:3::1"), lab.add("w2", "203.0.113.4")
    lab.connect(*lab.sites)
    wait_for(lab, one, two, "relayed")
    assert cause(one, two) == Code.TUNNEL_NO_ROUTE

    relay = one.path(two).relay_id
    with lab.dropping(f"iifname {relay}"):
        request_while_probing(lab, one, two)
        assert {relay, one.path(two).relay_id} == {"m1", "m2"}

    # Only the second candidate of each works.
    lab.assign("w2", "203.0.113.4", "2001:db8:4::1")
    for site in (one, two):
        site.node = replace(site.node, candidates=("2001:db8:99::1", f"2001:db8:{site.node.number}::1"))
    lab.connect(one, two)
    wait_for(lab, one, two, "direct")
    with lab.dropping("iifname { m1, m2 }"):
        request_while_probing(lab, one, two)


def test_a_taken_port_a_firewall_and_a_link_that_silently_drops_large_packets(lab: TunnelLab) -> None:
    manager, home = lab.add("m1", "203.0.113.1", relays=True), lab.add("w1", "203.0.113.2", home=True)
    with namespaces.run_in(manager.host.path, lambda: socket.socket(type=socket.SOCK_DGRAM)) as program:
        program.bind(("", PORT))
        with pytest.raises(Conflict):
            lab.connect(manager)
    assert cause(manager, home) == Code.TUNNEL_PORT_IN_USE
    manager.tunnel.remove()

    with lab.dropping(f"udp dport {PORT}"):
        lab.connect(*lab.sites)
        wait_for(lab, manager, home, "down")
    assert str(home.path(manager).reason) == "no WireGuard handshake on UDP port 4790"
    home.tunnel.close()
    home.tunnel = Tunnel(home.directory, port=PORT)
    lab.connect(home)
    assert home.tunnel.unreachable == {manager.node.addr}, "a new agent remembers the failure"

    for site in lab.sites:
        site.container.nft(
            "table ip deaf { chain input { type filter hook input priority 0; ip protocol icmp drop; }; }"
        )
    with lab.dropping("meta length > 1300"):
        wait_for(lab, manager, home, "direct")
        request_while_probing(lab, home, manager)
        assert "mtu 1200" in subprocess.check_output(
            home.inside.argv("ip", "route", "show", "table", "all"), text=True
        )
