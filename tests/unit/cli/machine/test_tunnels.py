"""Diagnosing the overlay paths between nodes from each node's probe results."""

from itertools import permutations

from cli.machine.tunnels import path_findings, plain_peers
from tests.unit.rounds import node

HEALTHY = {"delay": 0.0005, "large": True}
UNREACHABLE = {"delay": -1.0, "large": False}


def reported_faults(answers: dict[tuple[str, str], dict[str, object]]) -> list[str]:
    ways = dict.fromkeys(permutations(("m1", "m2", "w1"), 2), HEALTHY)
    return [each.text.partition(":")[0] for each in path_findings({**ways, **answers}, 4789)]


def test_each_fault_is_reported_once() -> None:
    assert reported_faults({}) == []
    assert reported_faults({("m1", "w1"): UNREACHABLE}) == ["VXLAN packets are blocked between m1 and w1"]
    assert reported_faults({("m1", "w1"): UNREACHABLE, ("w1", "m1"): UNREACHABLE}) == [
        "VXLAN packets are blocked between m1 and w1"
    ]
    lost = {pair: UNREACHABLE for pair in permutations(("m1", "m2", "w1"), 2) if "w1" in pair}
    assert reported_faults(lost) == ["VXLAN packets are blocked between w1 and the other nodes"]
    narrow = {"delay": 0.0005, "large": False, "mtu": 0}
    assert reported_faults({("m1", "m2"): narrow}) == [
        "between m1 and m2 small packets pass, and large ones are lost"
    ]
    assert reported_faults({("m1", "m2"): {"delay": 0.25, "large": True}}) == [
        "the round-trip time between m1 and m2 is 250 ms"
    ]


def test_the_measured_mtu_is_advised_whichever_node_noticed() -> None:
    narrow = {"delay": 0.0005, "large": False, "mtu": 1280}
    (finding,) = path_findings({("m1", "w1"): HEALTHY, ("w1", "m1"): narrow}, 4789)
    assert "mtu 1280" in finding.remedy
    assert "driver.mtu=1230" in finding.remedy


def test_nat_is_not_blamed_on_a_firewall() -> None:
    (finding,) = path_findings({("m1", "w1"): UNREACHABLE, ("m2", "w1"): UNREACHABLE}, 4789, {"w1"})
    assert "w1 is behind NAT" in finding.text and "firewall" not in finding.remedy


def test_no_plain_probe_goes_to_an_encrypted_peer() -> None:
    addresses = ("10.0.0.1", "10.0.0.2", "203.0.113.3")
    nodes = {number: node(address, data_path_addr=address) for number, address in enumerate(addresses, 1)}
    for mode, expected in (("off", [2, 3]), ("auto", [2]), ("always", [])):
        assert [peer["number"] for peer in plain_peers(nodes, 1, mode)] == expected
