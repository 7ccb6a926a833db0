"""Changes of a node's address, tested on the loopback interface."""

from __future__ import annotations

from dataclasses import replace

import pytest

from node_agent import address_change
from pyswarm.host import addresses
from pyswarm.host.nodeconfig import NodeConfig

WORKER = NodeConfig(node_id="n", cluster_id="c", managers=("127.0.0.1:2378",))
GONE = "192.0.2.77"


def test_local_addresses_and_source_addresses_are_detected() -> None:
    assert addresses.is_local("127.0.0.1") and not addresses.is_local(GONE)
    assert addresses.source_towards(["nobody", "127.0.0.1"]) == "127.0.0.1"
    assert addresses.source_towards([]) == ""


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        ({}, {}),
        (
            {
                "role": "manager",
                "data_path_addr": GONE,
                "advertise_addr": GONE,
                "managers": ("10.0.0.2:2378", f"{GONE}:2378"),
            },
            {
                "data_path_addr": "10.0.0.7",
                "advertise_addr": "10.0.0.7",
                "managers": ("10.0.0.2:2378", "10.0.0.7:2378"),
            },
        ),
        (
            {"data_path_addr": GONE, "advertise_addr": GONE},
            {"data_path_addr": "10.0.0.7", "advertise_addr": "10.0.0.7", "managers": WORKER.managers},
        ),
        ({"data_path_addr": GONE, "advertise_addr": "198.51.100.1"}, {"data_path_addr": "10.0.0.7"}),
    ],
    ids=["as before", "a manager", "another address", "known outside by one that it never had"],
)
def test_only_a_lost_address_is_replaced(
    changes: dict[str, str], found: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "source_towards", lambda managers: "10.0.0.7")
    monkeypatch.setattr(
        address_change,
        "_is_reachable",
        lambda place, address: (place, address) == ("10.0.0.2:2378", "10.0.0.7"),
    )
    assert address_change.other_addresses(replace(WORKER, **changes)) == found


def test_a_machine_without_a_route_keeps_its_address(monkeypatch: pytest.MonkeyPatch) -> None:
    for way in ("", "127.0.0.1"):
        monkeypatch.setattr(addresses, "source_towards", lambda managers, way=way: way)
        assert address_change.other_addresses(replace(WORKER, data_path_addr=GONE)) == {}


@pytest.mark.parametrize(
    ("others", "answering", "own", "moves"),
    [
        (("10.0.0.2:2378",), False, {"10.0.0.7"}, False),  # a cable is unplugged: the route uses another link
        (("10.0.0.2:2378",), True, {"10.0.0.7", "172.16.0.1"}, True),
        ((), False, {"10.0.0.7"}, True),  # the only manager, a laptop on another network
        ((), False, {"10.0.0.7", "172.16.0.1"}, False),
    ],
)
def test_a_manager_does_not_switch_to_an_address_that_its_peers_may_not_reach(
    others: tuple[str, ...], answering: bool, own: set[str], moves: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "source_towards", lambda managers: "10.0.0.7")
    monkeypatch.setattr(address_change, "_is_reachable", lambda place, address: answering)
    monkeypatch.setattr(address_change, "own_addresses", lambda config: own)
    managers = (f"{GONE}:2378", *others)
    manager = replace(WORKER, role="manager", advertise_addr=GONE, data_path_addr=GONE, managers=managers)
    assert bool(address_change.other_addresses(manager)) is moves
