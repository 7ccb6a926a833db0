"""The addresses at which nodes reach each other through NAT and over IPv6."""

from dataclasses import replace
from pathlib import Path

import pytest

from cli.output import pretty
from cli.ssh.server import Server
from manager.keys import join_address
from manager.raft import addresses, roles
from manager.raft.membership import MemberState
from node_admin import initializing
from pyswarm.api import IssueRequest
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Conflict, Invalid
from pyswarm.host.nodeconfig import Ports
from pyswarm.objects import ManagerStatus, Node, NodeStatus
from pyswarm.objects.nodes import NodeAddresses
from pyswarm.plumbing import hostport
from pyswarm.rules.networks import node_addresses
from pyswarm.transport import callback
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE


def node(local: str, *, advertised: str = "", seen: str = "", external: str = "") -> Node:
    return Node(
        id=local + advertised + seen + external,
        status=NodeStatus(addr=advertised or local),
        data_path_addr=local,
        addresses=NodeAddresses(local=(local,), observed=seen or local, translated=bool(advertised or seen)),
        external_addrs=(external,) if external else (),
    )


def manager(member: Node) -> Node:
    return replace(
        member, manager_status=ManagerStatus(api=hostport.join(member.status.addr, 2378), raft_id="1")
    )


FIRST = manager(node("10.0.0.4", external="203.0.113.1"))
NEIGHBOUR = node("10.0.0.5")
CLOUD = node("10.0.0.4", advertised="203.0.113.2", seen="203.0.113.2")
HOME = node("192.168.1.10", seen="203.0.113.3")


@pytest.mark.parametrize(
    ("source", "target", "host"),
    [
        (NEIGHBOUR, FIRST, "10.0.0.4"),
        (HOME, FIRST, "203.0.113.1"),
        (FIRST, CLOUD, "203.0.113.2"),
        (FIRST, HOME, ""),
        (node("192.168.1.11", seen="203.0.113.4"), HOME, ""),
        (node("192.168.1.11", seen="203.0.113.3"), HOME, "192.168.1.10"),
    ],
)
def test_a_transfer_uses_a_private_address_only_within_its_network(
    source: Node, target: Node, host: str
) -> None:
    assert node_addresses.transfer_host(source, target) == host


def test_a_private_address_that_two_managers_have_is_not_tried() -> None:
    assert node_addresses.manager_hosts([FIRST]) == {"10.0.0.4:2378": ("10.0.0.4", "203.0.113.1")}
    assert [*node_addresses.manager_hosts([FIRST, manager(CLOUD)]).values()] == [
        ("203.0.113.1",),
        ("203.0.113.2",),
    ]


def test_the_second_manager_decides_the_first_ones_etcd_address() -> None:
    for first, public in ((FIRST, "203.0.113.1"), (CLOUD, "203.0.113.2")):
        assert addresses.peer_host(first, "10.0.0.5") == "10.0.0.4"
        assert addresses.peer_host(first, "203.0.113.9") == public


@pytest.mark.parametrize(
    ("worker", "cause"),
    [(HOME, "behind NAT"), (CLOUD, "private network"), (node("2001:db8::2"), "IP version")],
)
def test_a_node_that_the_managers_cannot_reach_is_not_promoted(worker: Node, cause: str) -> None:
    addresses.check_promotion("w", CLOUD, [FIRST])
    with pytest.raises(Conflict, match=cause):
        addresses.check_promotion("w", worker, [FIRST, manager(NEIGHBOUR)])


async def test_another_machine_at_the_joining_nodes_address_is_not_taken_for_it(monkeypatch) -> None:
    monkeypatch.setattr(callback, "TIMEOUT", DEADLINE)
    async with (
        callback.listening("127.0.0.2", 0, "other") as port,
        callback.listening("127.0.0.3", port, "own"),
    ):
        request = IssueRequest(csr="own", token="", addr="127.0.0.2", callback_port=port)
        assert await join_address.choose(request, "127.0.0.3", "manager", []) == "127.0.0.3"
        assert await join_address.choose(request, "127.0.0.4", "worker", []) == "127.0.0.2"
        with pytest.raises(Conflict, match="must reach each other directly, and NAT"):
            await join_address.choose(request, "127.0.0.4", "manager", [])


@pytest.mark.parametrize("host", ["name.invalid", "0.0.0.0", "fe80::1%a b"])
def test_a_joining_node_names_only_ip_addresses(host: str) -> None:
    with pytest.raises(Invalid):
        join_address.check(IssueRequest(csr="", token="", manager_addr=host))


def test_a_manager_behind_nat_neither_binds_nor_calls_its_public_address() -> None:
    config = initializing.node_config(initializing.NodeOptions(), "203.0.113.1", "127.0.0.2", Ports())
    assert (config.advertise_addr, config.data_path_addr) == ("203.0.113.1", "127.0.0.2")
    assert replace(config, role="manager").endpoints_of(config.api_address) == ["127.0.0.1:2378"]


@pytest.mark.parametrize(
    ("options", "external"),
    [
        ("-oHostName=203.0.113.1", "203.0.113.1"),
        ("-oHostName=10.0.0.4", ""),
        ("-oHostName=203.0.113.1 -p 2222", ""),
        ("-oHostName=203.0.113.1 -J gateway", ""),
    ],
)
def test_only_a_direct_ssh_connection_shows_the_public_address(
    options: str, external: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYSWARM_SSH", f"ssh -F /dev/null {options}")
    assert Server(Address("server"), "root", "10.0.0.4", port=22).external_ip() == external


def test_a_learned_address_neither_outranks_nor_displaces_an_external_one() -> None:
    first = node_addresses.with_learned(FIRST, "198.51.100.9")
    assert addresses.peer_host(first, "203.0.113.2") == "203.0.113.1"
    assert (
        node_addresses.manager_host(HOME, first) == node_addresses.transfer_host(HOME, first) == "203.0.113.1"
    )
    second = node_addresses.with_learned(manager(NEIGHBOUR), "203.0.113.1")
    assert [*node_addresses.manager_hosts([FIRST, second]).values()] == [
        ("10.0.0.4", "203.0.113.1"),
        ("10.0.0.5",),
    ]


def test_an_administrator_replaces_and_removes_external_and_learned_addresses(tmp_path: Path) -> None:
    first = replace(FIRST, id="m1", learned_addrs=("198.51.100.9",))
    with CliManager(tmp_path, objects=[first]) as pyswarm:

        def update(*hosts: str, code: int = 0) -> tuple[str, ...]:
            pyswarm("node", "update", *(f"--external-addr={host}" for host in hosts), "m1", code=code)
            return pyswarm.objects(lambda view: view.node("m1").outside_addrs)

        assert update() == first.outside_addrs
        for invalid in ("example.com", "203.0.113.5:2377", "0.0.0.0", "127.0.0.1", "fe80::1%eth0"):
            assert update(invalid, code=1) == first.outside_addrs
        assert update(*(f"192.0.2.{host}" for host in range(1, 6)), code=1) == first.outside_addrs
        assert update("203.0.113.5", "2001:DB8:0::5") == ("203.0.113.5", "2001:db8::5")
        assert update("") == ()


def test_the_address_that_other_managers_use_is_not_removed(tmp_path: Path) -> None:
    member = MemberState("1", FIRST.id, "https://203.0.113.1:2380", "", learner=False)
    with CliManager(tmp_path, objects=[*roles.with_health([FIRST], [member]), manager(CLOUD)]) as pyswarm:
        assert (
            "at 203.0.113.1: keep" in pyswarm("node", "update", "--external-addr=", FIRST.id, code=1).stderr
        )
        pyswarm("node", "update", "--external-addr=203.0.113.5", "--external-addr=203.0.113.1", FIRST.id)


def test_etcd_leaves_an_external_address_that_was_removed() -> None:
    cleared = replace(FIRST, external_addrs=())
    assert addresses.may_move(cleared, "203.0.113.1")
    assert not addresses.may_move(cleared, "10.0.0.4")
    assert addresses.may_move(FIRST, "10.0.0.4")


def test_inspect_shows_the_addresses_that_differ_from_the_advertised_one() -> None:
    assert "Address: 192.168.1.10 Observed Address: 203.0.113.3 Platform" in " ".join(
        pretty.node(HOME).split()
    )
    assert pretty.node(NEIGHBOUR).count("Address") == 1
