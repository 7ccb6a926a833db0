"""What a node makes of the peer table."""

from dataclasses import replace

import pytest

from node_agent.network.plan import overlay
from node_agent.network.plan.data_path import plan_data_path
from node_agent.network.plan.vxlan import plan_devices
from node_agent.network.route_messages import ON_BRIDGE, ON_DEVICE, forward
from node_agent.network.vxlan_devices import forwarding_changes
from pyswarm.objects import EncryptionPolicy, PeerEntry, PeerTable
from pyswarm.specs import Driver
from tests.unit.node_agent.network.sample_peers import AUTO, OWN, PUBLIC
from tests.unit.node_agent.network.sample_tables import NODE, REMOTE, THERE, table

PRIVATE = replace(PUBLIC, private=True)


def devices(*peers: PeerEntry, policy: EncryptionPolicy = AUTO):
    data_path = plan_data_path(PeerTable(policy=policy, peers=peers), NODE)
    return plan_devices(overlay.plan_network(table(REMOTE), NODE), NODE, data_path, {})


@pytest.mark.parametrize(
    ("peers", "used"),
    [
        ((OWN, PRIVATE), ["vx4097"]),
        ((OWN, PUBLIC), ["tx4097"]),
        ((OWN,), []),
        ((PRIVATE,), []),
        ((replace(OWN, local_addr="10.0.0.9"), PRIVATE), []),
    ],
)
def test_only_a_confirmed_private_pair_is_plain(peers: tuple[PeerEntry, ...], used: list[str]) -> None:
    assert [device.name for device in devices(*peers) if device.forwards] == used


@pytest.mark.parametrize(
    ("peer", "option", "mtu"),
    [
        (PRIVATE, "", 8951),
        (PUBLIC, "", 1370),
        (replace(PUBLIC, mtu=1460), "", 1330),
        (replace(PUBLIC, mtu=1280), "", 1280),
        (replace(PUBLIC, local_addr="2001:db8::2"), "", 1354),
        (PUBLIC, "1450", 1370),
        (PUBLIC, "1200", 1200),
    ],
)
def test_the_mtu_fits_every_tunnel(peer: PeerEntry, option: str, mtu: int) -> None:
    data_path = plan_data_path(PeerTable(policy=AUTO, peers=(OWN, peer)), NODE)
    network = table(driver=Driver(name="overlay", options={overlay.MTU_OPTION: option})).network
    assert (
        overlay.overlay_mtu(network, replace(NODE, underlay_mtu=9001, shared_mtu=data_path.shared_mtu)) == mtu
    )


def test_an_entry_reaches_the_new_device_before_it_leaves_the_old_one() -> None:
    plain, tunnel = before = devices(OWN, PUBLIC, policy=EncryptionPolicy(prepare="auto"))
    [mac] = plain.forwards
    assert forwarding_changes(before, devices(OWN, PUBLIC)) == [
        forward(tunnel.index, mac, THERE, on=ON_DEVICE),
        forward(tunnel.index, mac, THERE, on=ON_BRIDGE),
        forward(plain.index, mac, THERE, on=ON_BRIDGE, delete=True),
        forward(plain.index, mac, THERE, on=ON_DEVICE, delete=True),
    ]
