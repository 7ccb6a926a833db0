"""Changes of a node's address, tested on the loopback interface."""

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
    monkeypatch.setattr(address_change, "_is_reachable", lambda place, address: address == "10.0.0.7")
    config = replace(WORKER, **changes)
    configured = {"configured_advertise_addr": config.advertise_addr, "configured_data_path_addr": GONE}
    assert address_change.other_addresses(config) == (found and found | configured)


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


PRIVATE, PUBLIC = "10.0.0.7", "203.0.113.7"


@pytest.fixture
def settle(monkeypatch: pytest.MonkeyPatch):
    """Return a function that gives a node's settings on a machine with the addresses `own`."""

    def settled(config: NodeConfig, own: list[str], refused: str = "") -> NodeConfig:
        monkeypatch.setattr(addresses, "is_local", lambda address: address in own)
        monkeypatch.setattr(addresses, "source_towards", lambda managers: own[0])
        monkeypatch.setattr(address_change, "own_addresses", lambda config: own)
        monkeypatch.setattr(address_change, "_is_reachable", lambda manager, address: address != refused)
        return replace(config, **address_change.other_addresses(config))

    return settled


def test_a_worker_does_not_switch_to_an_address_that_the_managers_refuse(settle) -> None:
    joined = replace(WORKER, advertise_addr=PRIVATE, data_path_addr=PRIVATE)
    assert settle(joined, [PUBLIC], refused=PUBLIC) == joined


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"advertise_addr": PUBLIC},
        {"role": "manager", "managers": (f"{PRIVATE}:2378", "10.0.0.2:2378")},
        {"role": "manager", "managers": (f"{PRIVATE}:2378",)},
    ],
    ids=["worker", "advertises the address that it falls back to", "manager", "only manager"],
)
def test_a_node_returns_to_its_configured_address(changes, settle) -> None:
    joined = replace(replace(WORKER, advertise_addr=PRIVATE, data_path_addr=PRIVATE), **changes)
    away = settle(joined, [PUBLIC])
    assert away.data_path_addr == PUBLIC
    assert settle(away, [PUBLIC]) == away
    assert settle(away, [PUBLIC, PRIVATE]) == joined


def test_the_configured_address_outlasts_other_changes_and_must_reach_a_manager(settle) -> None:
    joined = replace(WORKER, advertise_addr=PRIVATE, data_path_addr=PRIVATE)
    away = settle(settle(joined, [GONE]), [PUBLIC])
    assert settle(away, [PUBLIC, PRIVATE], refused=PRIVATE) == away
    assert settle(away, [PUBLIC, PRIVATE]) == joined
