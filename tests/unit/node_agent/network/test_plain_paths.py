"""Which plain VXLAN paths a node probes, and when it reports one."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from node_agent.network.plain_paths import DOWN, PlainPaths
from node_agent.network.plan.addresses import Node
from node_agent.network.plan.data_path import plan_data_path
from node_agent.network.plan.probe_network import MAX_TARGETS, Target, choose_targets
from pyswarm.objects import EncryptionPolicy, Member, Network, NetworkTable, PeerEntry, PeerTable
from pyswarm.specs import NetworkSpec


def entry(number, **changes):
    address = f"10.0.{number >> 8}.{number & 255}"
    peer = PeerEntry(node_id=f"n{number}", node_addr=address, local_addr=address, number=number, private=True)
    return replace(peer, **changes)


def node_of(peer):
    addresses = {"addr": peer.node_addr, "local_addr": peer.local_addr}
    return Node(id=peer.node_id, underlay_mtu=1500, host_address="", fabric_address="", **addresses)


def data_path(own, peers):
    return plan_data_path(PeerTable(policy=EncryptionPolicy(send="auto"), peers=tuple(peers)), node_of(own))


def table(peers, *, healthy=True, **spec):
    members = tuple(
        Member(
            task_id="t",
            service_id="s",
            node_id=peer.node_id,
            node_addr="",
            address="",
            mac_address="",
            healthy=healthy,
        )
        for peer in peers
    )
    return NetworkTable(
        network=Network(id="net", vni=4097, spec=NetworkSpec(name="net", **spec)), members=members
    )


ONE, TWO = entry(1), entry(2)


@pytest.mark.parametrize(
    ("peer", "network", "accepts_clients", "is_probed"),
    [
        pytest.param(TWO, table([ONE, TWO]), False, True, id="shared network"),
        pytest.param(TWO, table([TWO], ingress=True), True, True, id="published port"),
        pytest.param(TWO, table([ONE, TWO], ingress=True), False, False, id="no clients here"),
        pytest.param(TWO, table([ONE]), True, False, id="no task there"),
        pytest.param(TWO, table([TWO], healthy=False), True, False, id="starting or down"),
        pytest.param(entry(2, private=False), table([TWO]), True, False, id="encrypted path"),
    ],
)
def test_only_plain_paths_with_traffic_are_probed(peer, network, accepts_clients, is_probed):
    targets = choose_targets(data_path(ONE, [ONE, peer]), [network], accepts_clients=accepts_clients)
    assert list(targets.values()) == ([Target("n2", ("net",))] if is_probed else [])


def test_the_probes_of_a_large_cluster_are_bounded_and_spread_evenly():
    peers = [entry(number) for number in range(1, MAX_TARGETS + 11)]
    probed = [
        target.node_id
        for own in peers
        for target in choose_targets(data_path(own, peers), [table(peers)], accepts_clients=False).values()
    ]
    assert {probed.count(peer.node_id) for peer in peers} == {MAX_TARGETS}


def test_a_path_is_reported_after_several_silent_rounds_in_a_row():
    paths, targets = PlainPaths(), {"address": Target("n2", ("net",))}

    def is_blocked_after(rounds, replies=(), targets=targets):
        for _ in range(rounds):
            paths.check(Mock(replies=lambda: replies), targets)
        return bool(paths.blocked)

    assert not is_blocked_after(DOWN)
    assert is_blocked_after(1)
    assert not is_blocked_after(1, replies={"address"})
    assert not is_blocked_after(DOWN - 1)
    assert not is_blocked_after(1, targets={})
    assert not is_blocked_after(DOWN), "a node that returns starts afresh"
