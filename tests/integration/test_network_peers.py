"""The overlay under a peer table: who may send plain VXLAN, the switch to encryption, and the repair of both."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import replace

import pytest

from node_agent.network import namespaces
from node_agent.network.plan.addresses import node_mac
from pyswarm.objects import EncryptionPolicy, PeerEntry, PeerTable, TunnelEnd
from pyswarm.rules.networks.data_path import tunnel_address
from tests.integration.network_lab import (
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    ingress_port,
    lab_fixture,
    tables,
    task,
    tcp,
)
from tests.integration.wire_capture import ENCRYPTED, send_text, tapped
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root
lab = lab_fixture(machines=3)

OFF = EncryptionPolicy()
AUTO = EncryptionPolicy(prepare="auto", send="auto", require="auto")
SECRET = b"the cake is in the cellar"


class Cluster:
    """One task on each machine, named after it. `m2` serves port 8080, and the second machine is not private."""

    def __init__(self, machines: Sequence[Machine]) -> None:
        self.machines = machines
        self.nets = [Net("app", 4097, "10.0.1.0/24"), Net("ingress", 4096, "10.0.0.0/24", ingress=True)]
        self.keys = {machine.name: machine.addr for machine in machines}

    async def peers(self, policy: EncryptionPolicy) -> PeerTable:
        entries = [
            PeerEntry(
                node_id=machine.name,
                node_addr=self.keys[machine.name],
                local_addr=machine.addr,
                number=number,
                private=number != 2,
                relay=number == 3,
                key=await machine.call("wireguard_key"),
            )
            for number, machine in enumerate(self.machines, 1)
        ]
        return PeerTable(policy=policy, peers=tuple(entries))

    async def apply(self, peers: PeerTable | None, *machines: Machine) -> None:
        for net in self.nets:
            net.members.clear()
            for number, machine in enumerate(self.machines, 11):
                net.member(machine.name, "web", machine, number)
            net.members = [replace(member, node_addr=self.keys[member.node_id]) for member in net.members]
        ports = [ingress_port(self.nets[1], 8080, ["m2"])]
        for machine in machines or self.machines:
            own = task(machine.name, *self.nets)
            await machine.call("apply", tables(*self.nets), ports, by_id(own), peers)
            await machine.call("attach", own)


def _shell(command: str) -> str:
    return subprocess.run(["sh", "-ec", command], capture_output=True, text=True, check=True).stdout


def _in_fabric(machine: Machine, command: str) -> str:
    return namespaces.run_in(machine.paths.run / "network" / "fabric", lambda: _shell(command))


def _udp_socket() -> socket.socket:
    return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)


def _arrives(sender: Machine, receiver: Machine, size: int = 100, timeout: float = 0.3) -> bool:
    """Return whether one datagram gets from one machine's task to the other's."""
    with (
        sender.in_task(sender.name, _udp_socket) as out,
        receiver.in_task(receiver.name, _udp_socket) as into,
    ):
        into.bind((f"10.0.1.1{receiver.name[1]}", 0))
        into.settimeout(timeout)
        out.sendto(SECRET.ljust(size), into.getsockname())
        with contextlib.suppress(TimeoutError):
            return len(into.recv(65536)) == size
        return False


def _exchange(connection: socket.socket) -> None:
    text = SECRET * 1000
    connection.sendall(text)
    with connection.makefile("rb") as replies:
        assert replies.read(len(text)) == text


@pytest.mark.parametrize("hook", ["input", "output"])
async def test_a_blocked_plain_path_is_reported_until_it_works_again(lab: Lab, hook: str) -> None:
    one, two, three = lab.machines
    cluster = Cluster(lab.machines)
    peers = await cluster.peers(OFF)
    await one.call("probe_quickly")
    await cluster.apply(peers)
    assert not await one.call("repair")
    three.kill()  # its kernel still answers

    def blocked() -> list[str]:
        return [path.peer_id for path in asyncio.run(one.call("path_report")).blocked]

    rule = f"type filter hook {hook} priority -10; meta l4proto udp drop;"
    two.inside(lambda: _shell(f"nft 'table ip provider {{ chain closed {{ {rule} }}; }}'"))
    await asyncio.to_thread(eventually, lambda: blocked() == ["m2"])
    two.inside(lambda: _shell("nft delete table ip provider"))
    await asyncio.to_thread(eventually, lambda: not blocked())


async def test_plain_vxlan_is_exchanged_only_with_known_nodes(lab: Lab) -> None:
    one, two, three = lab.machines
    cluster = Cluster(lab.machines)
    await cluster.apply(None)
    assert _arrives(three, one, timeout=DEADLINE)
    peers = await cluster.peers(OFF)
    await cluster.apply(replace(peers, peers=peers.peers[:2]), one)
    assert _arrives(two, one, timeout=DEADLINE) and _arrives(one, two, timeout=DEADLINE)
    assert not _arrives(three, one) and not _arrives(one, three)
    assert "mtu 1450" in one.in_task("m1", lambda: _shell("ip link show eth0"))
    assert not (one.paths.run / "network" / "tunnel").exists()

    one.inside(lambda: _shell("nft flush ruleset"))
    assert await one.call("repair") == ["nftables rules of the host"]
    assert not _arrives(three, one)

    with tapped(lab, two) as wire, one.in_task("m1", _udp_socket) as sender:
        sender.sendto(SECRET, (two.addr, two.port))
        sender.sendto(b"another port", (two.addr, 9))
        eventually(lambda: wire.carries(b"another port"))
    assert not wire.carries(SECRET), "a container cannot use its node's address to send VXLAN"

    for number, (here, there) in enumerate(((one, three), (three, one)), 1):
        commands = f"""ip link add other up type vxlan id 5000 dstport {here.port} remote {there.addr}
            ip address add 10.99.0.{number}/24 dev other"""
        here.inside(lambda commands=commands: _shell(commands))
    with pytest.raises(ConnectionRefusedError):  # another program's VXLAN on the same port still works
        three.inside(lambda: tcp("10.99.0.1"))


async def test_connections_survive_each_step_of_a_switch_and_back(lab: Lab) -> None:
    one, two, three = lab.machines
    cluster = Cluster(lab.machines)
    await cluster.apply(await cluster.peers(OFF))
    steps = [OFF, replace(OFF, prepare="auto"), replace(AUTO, require="off"), AUTO]
    with (
        echo(two, "m2"),
        one.in_task("m1", lambda: socket.create_connection(("10.0.1.12", 80), 30)) as between_tasks,
        lab.in_outside(lambda: socket.create_connection((one.addr, 8080), 30)) as from_outside,
    ):
        connections = between_tasks, from_outside
        assert all(connection.recv(100).startswith(b"m2 ") for connection in connections)

        async def switch(policies: Sequence[EncryptionPolicy]) -> None:
            for policy in policies:
                peers = await cluster.peers(policy)
                for machine in lab.machines:
                    await cluster.apply(peers, machine)
                    eventually(lambda: _arrives(one, two) and _arrives(two, one))
                for connection in connections:
                    _exchange(connection)

        await switch(steps[1:])
        with tapped(lab, two) as wire:
            one.kill()
            await one.start()
            _exchange(between_tasks)
            await cluster.apply(await cluster.peers(AUTO), one)
            assert await one.call("repair") == []
            _exchange(from_outside)
            for sender, receiver in ((one, two), (two, one), (three, one)):
                assert all(_arrives(sender, receiver, size, DEADLINE) for size in (1342, 1400, 9000))
        assert wire.frames and not wire.carries(SECRET)
        assert "vx4097" not in _in_fabric(two, "ip link")
        await switch(steps[-2::-1])
    assert "mtu 1450" in one.in_task("m1", lambda: _shell("ip link show eth0"))
    assert not (one.paths.run / "network" / "tunnel").exists()


async def test_a_translated_node_is_relayed_repaired_and_never_sent_plain_packets(lab: Lab) -> None:
    one, two, _ = lab.machines
    cluster = Cluster(lab.machines)
    await cluster.apply(None)
    with echo(two, "m2"):
        assert lab.in_outside(lambda: tcp(one.addr, 8080)).startswith("m2 ")
    cluster.keys["m2"] = tunnel_address(2)
    await cluster.apply(await cluster.peers(AUTO))
    eventually(lambda: _arrives(one, two))
    assert node_mac(tunnel_address(2)) in two.in_task("m2", lambda: _shell("ip neighbour show 10.0.1.1"))
    for drift in (
        "ip link delete tx4097",
        "ip link set tx4097 mtu 1000",
        "bridge link set dev vx4097 isolated off",
        "bridge fdb replace 02:42:0a:00:01:0c dev vx4097 master static",
        f"bridge fdb add 02:42:0a:00:01:0c dev vx4097 dst {two.addr}",
    ):
        _in_fabric(one, drift)
        assert await one.call("repair"), drift
        assert await one.call("repair") == [], drift
        assert _arrives(one, two, 5000, DEADLINE), drift

    for here, there in ((one, two), (two, one)):
        here.inside(
            lambda there=there: _shell(f"ip neighbour replace {there.addr} lladdr 2:0:0:0:0:1 dev eth0")
        )
    eventually(lambda: _arrives(one, two) and _arrives(two, one))
    assert f"dst {tunnel_address(2, via=3)}" in _in_fabric(one, "bridge fdb show dev tx4097")
    with echo(two, "m2"):
        assert lab.in_outside(lambda: send_text(one.addr, SECRET * 1000, 8080)) == b"m2 " + SECRET * 1000


async def test_the_first_peer_table_keeps_the_devices(lab: Lab) -> None:
    one, two, _ = lab.machines
    cluster = Cluster((one, two))
    peers = await cluster.peers(OFF)
    cluster.nets[0].driver = ENCRYPTED
    cluster.nets[0].tunnel_ends = tuple(
        TunnelEnd(node_addr=peer.node_addr, key=peer.key) for peer in peers.peers
    )
    await cluster.apply(None)
    one.kill()
    _in_fabric(one, f"ip link set wx4097 type vxlan local {one.addr}")
    for name in ("wx4097", "vx4096"):
        _in_fabric(one, f"ip link set {name} alias kept; bridge link set dev {name} isolated off")
    await one.start()
    await cluster.apply(peers, one)
    devices = _in_fabric(one, "ip -details link show wx4097; ip -details link show vx4096")
    assert [devices.count(text) for text in ("alias kept", "isolated on", f"local {one.addr}")] == [2, 2, 1]
    eventually(lambda: _arrives(one, two) and _arrives(two, one))
