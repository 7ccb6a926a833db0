"""The node follows changes that other programs make to its machine, without waiting for the periodic repair."""

import asyncio
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import closing
from functools import partial

import pytest

from node_agent.network import link_messages, namespaces, netlink
from node_agent.network.host import lacks_ipv6_forwarding
from node_agent.network.probe import Peer
from tests.integration.network_lab import (
    HERE6,
    OUTSIDE,
    OUTSIDE6,
    Echo,
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    have_address6,
    ingress_port,
    open_lab,
    tables,
    task,
    tcp,
    udp,
)
from tests.unit.timing import eventually

pytestmark = pytest.mark.root

_UFW = "table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }"


@pytest.fixture
async def lab(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Lab]:
    monkeypatch.setenv("REPAIR_INTERVAL", "3600")
    async with open_lab(machines=1) as lab:
        yield lab


async def test_published_ports_come_back_after_a_firewall_reload(lab: Lab) -> None:
    (machine,), net = lab.machines, Net("n1", 4097, "10.0.1.0/24")
    net.member("web", "web", machine, 10)
    web = task("web", net)
    await machine.call("apply", tables(net), [ingress_port(net, 8080, ["web"])], by_id(web))
    await machine.call("attach", web)

    def answers() -> bool:
        try:
            return lab.in_outside(lambda: tcp(machine.addr, 8080, timeout=0.3)) == f"web {OUTSIDE}"
        except OSError:
            return False

    with echo(machine, "web"):
        for change in ("flush ruleset", _UFW):
            eventually(answers)
            subprocess.run(["nsenter", f"--net={machine.net}", "nft", change], check=True)  # noqa: ASYNC221
        eventually(answers)


def _mtus() -> dict[str, int]:
    with closing(netlink.Socket()) as route:
        return {link.name: link.mtu for link in route.links() if link.kind in ("veth", "bridge", "vxlan")}


def _set_mtu(machine: Machine, mtu: int) -> None:
    with closing(machine.inside(netlink.Socket)) as route:
        route.run([link_messages.link_mtu(2, mtu)])


async def test_networks_and_running_tasks_follow_the_links_mtu(lab: Lab) -> None:
    (machine,), net = lab.machines, Net("n1", 4097, "10.0.1.0/24")
    for name, number in (("old", 10), ("new", 11)):
        net.member(name, "web", machine, number)
    old, new = task("old", net), task("new", net)
    await machine.call("apply", tables(net), (), by_id(old, new))
    await machine.call("attach", old)
    fabric = machine.paths.run / "network/fabric"

    def everything_has(mtu: int) -> bool:
        inner = set(namespaces.run_in(fabric, _mtus).values())
        return machine.in_task("old", _mtus) == {"eth0": mtu - 50} and inner == {mtu, mtu - 50}

    assert everything_has(1500)
    for mtu in (1280, 9000):
        _set_mtu(machine, mtu)
        eventually(lambda mtu=mtu: everything_has(mtu))
    await machine.call("attach", new)
    assert machine.in_task("new", _mtus) == {"eth0": 8950}
    assert await machine.call("repair") == []

    machine.kill()
    _set_mtu(machine, 1400)
    await machine.start()
    await machine.call("apply", tables(net), (), by_id(old, new))
    assert everything_has(1400)


async def test_the_probe_measures_the_mtu_of_a_narrow_path() -> None:
    async with open_lab(machines=2) as lab:
        one, two = lab.machines
        with closing(namespaces.run_in(lab.switch, netlink.Socket)) as switch:
            (port,) = (link for link in switch.links() if link.name == two.name)
            switch.run([link_messages.link_mtu(port.index, 1280)])
        seen, _ = await asyncio.gather(
            one.call("probe", 1, [Peer(2, two.addr)], 4.0), two.call("probe", 2, [Peer(1, one.addr)], 4.0)
        )
        assert (seen[2].large, seen[2].mtu) == (False, 1280)


async def test_tasks_call_out_and_serve_on_a_host_without_an_ipv4_route(lab: Lab) -> None:
    (machine,), net = lab.machines, Net("n1", 4097, "10.0.1.0/24")
    hidden = Net("n2", 4098, "10.0.2.0/24", internal=True)
    net.member("web", "web", machine, 10)
    hidden.member("db", "db", machine, 10)
    tasks = by_id(task("web", net), task("db", hidden), task("alone"))
    assignment = tables(net, hidden), [ingress_port(net, 8080, ["web"])], tasks
    await machine.call("apply", *assignment)
    machine.inside(lambda: have_address6(HERE6))
    lab.in_outside(lambda: have_address6(OUTSIDE6))
    routes = f"ip route del default && ip route add default via {OUTSIDE6}"
    subprocess.run(["nsenter", f"--net={machine.net}", "sh", "-c", routes], check=True)  # noqa: ASYNC221
    assert machine.inside(lacks_ipv6_forwarding)

    machine.kill()
    await machine.start()
    await machine.call("apply", *assignment)
    await machine.call("attach_many", list(tasks.values()))
    assert not machine.inside(lacks_ipv6_forwarding)
    with lab.in_outside(lambda: Echo("outside", host="::")), echo(machine, "web"):
        for name in ("web", "alone"):
            assert machine.in_task(name, lambda: tcp(OUTSIDE6)) == f"outside {HERE6}"
        with pytest.raises(OSError):
            machine.in_task("db", lambda: tcp(OUTSIDE6, timeout=3))
        with pytest.raises(ConnectionRefusedError):
            machine.in_task("web", lambda: tcp("203.0.113.1"))
        assert lab.in_outside(lambda: tcp(HERE6, 8080)).startswith("web ")
    assert await machine.call("repair") == []


async def _publish(lab: Lab, **port: str) -> Machine:
    (machine,), net = lab.machines, Net("n1", 4097, "10.0.1.0/24")
    net.member("web", "web", machine, 10)
    web = task("web", net)
    await machine.call("apply", tables(net), [ingress_port(net, 8080, ["web"], **port)], by_id(web))
    await machine.call("attach", web)
    return machine


async def test_repair_turns_forwarding_on_again(lab: Lab) -> None:
    machine = await _publish(lab)
    machine.inside(lambda: namespaces.write_sysctls({"net/ipv4/ip_forward": "0"}))
    assert "IP forwarding" in await machine.call("repair")
    with echo(machine, "web"):
        assert lab.in_outside(lambda: tcp(machine.addr, 8080)) == f"web {OUTSIDE}"


async def test_a_udp_flow_that_began_without_the_rules_recovers(lab: Lab) -> None:
    machine = await _publish(lab, protocol="udp")
    reload = (
        "flush ruleset; table inet f { chain c { type filter hook input priority 0; ct state new accept; }; }"
    )
    with echo(machine, "web"), lab.in_outside(lambda: socket.socket(type=socket.SOCK_DGRAM)) as client:
        client.settimeout(5)
        machine.inside(lambda: subprocess.run(["nft", reload], check=True))
        client.sendto(b"lost", (machine.addr, 8080))
        await machine.call("repair")
        client.sendto(b"hello", (machine.addr, 8080))
        assert client.recv(100).startswith(b"web")


async def test_a_loopback_port_is_closed_to_a_neighbour(lab: Lab) -> None:
    machine = await _publish(lab, host_ip="127.0.0.1")
    route = f"ip address flush dev lo; ip route add 127.0.0.1 via {machine.addr}"
    lab.in_outside(lambda: namespaces.write_sysctls({"net/ipv4/conf/all/route_localnet": "1"}))
    lab.in_outside(lambda: subprocess.run(["sh", "-ec", route], check=True))
    with echo(machine, "web"):
        assert machine.inside(lambda: tcp("127.0.0.1", 8080)).startswith("web ")
        with pytest.raises(TimeoutError):
            lab.in_outside(lambda: tcp("127.0.0.1", 8080, timeout=0.5))


async def test_udp_replies_come_from_the_ipv6_address_that_was_called(lab: Lab) -> None:
    machine, second = await _publish(lab, protocol="udp"), f"{HERE6}:2"
    machine.inside(lambda: (have_address6(HERE6), have_address6(second)))
    lab.in_outside(lambda: have_address6(OUTSIDE6))
    with (
        echo(machine, "web"),
        lab.in_outside(lambda: socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)) as client,
    ):
        client.settimeout(10)
        for address in (HERE6, second):
            client.sendto(b"hello", (address, 8080))
            assert client.recvfrom(100)[1][0] == address


def _ask(address: str, protocol: str) -> str:
    """Return the name of the task that answers on port 8080, or `refused`."""
    try:
        return {"tcp": tcp, "udp": udp}[protocol](address, 8080).split()[0]
    except ConnectionRefusedError:
        return "refused"


@pytest.mark.parametrize("mode", ["ingress", "host"])
async def test_a_port_on_one_ipv6_address_is_open_on_exactly_that_address(lab: Lab, mode) -> None:
    machine, second = lab.machines[0], f"{HERE6}:2"
    machine.inside(lambda: (have_address6(HERE6), have_address6(second)))
    lab.in_outside(lambda: have_address6(OUTSIDE6))
    net = Net("net", 4096, "10.0.0.0/24", ingress=mode == "ingress", node_addrs=(machine.addr,))
    tasks, ports = [], []
    for number, (name, address) in enumerate({"local": "::1", "web": HERE6}.items(), 11):
        net.member(name, name, machine, number)
        entries = [
            ingress_port(net, 8080, [name], host_ip=address, protocol=protocol, publish_mode=mode)
            for protocol in ("tcp", "udp")
        ]
        tasks.append(task(name, net, ports=[entry.port for entry in entries]))
        ports += entries
    if mode == "ingress":  # the port was open on all addresses before
        await machine.call("apply", tables(net), [ingress_port(net, 8080, ["web"])], by_id(*tasks))
    await machine.call("apply", tables(net), ports if mode == "ingress" else [], by_id(*tasks))
    await machine.call("attach_many", tasks)
    for published in tasks:
        await machine.call("publish", published)

    with echo(machine, "local"), echo(machine, "web"):
        for protocol in ("tcp", "udp"):
            for address, answer in {"::1": "local", HERE6: "web", "127.0.0.1": "refused"}.items():
                assert machine.inside(partial(_ask, address, protocol)) == answer
            for address, answer in {HERE6: "web", second: "refused", machine.addr: "refused"}.items():
                assert lab.in_outside(partial(_ask, address, protocol)) == answer


async def test_a_port_opens_when_its_ipv6_address_appears(lab: Lab) -> None:
    machine = await _publish(lab, host_ip=HERE6)
    machine.inside(lambda: have_address6(HERE6))
    with echo(machine, "web"):
        assert machine.inside(lambda: _ask(HERE6, "tcp")) == "web"


async def test_a_tasks_segments_fit_the_route_that_they_leave_by(lab: Lab) -> None:
    (machine,), alone = lab.machines, task("alone")
    await machine.call("apply", tables(), (), by_id(alone))
    await machine.call("attach", alone)
    narrow = f"ip route add {OUTSIDE}/32 src {machine.addr} via {OUTSIDE} mtu 1280"
    subprocess.run(["nsenter", f"--net={machine.net}", *narrow.split()], check=True)  # noqa: ASYNC221
    with (
        lab.in_outside(lambda: socket.create_server((OUTSIDE, 80))) as server,
        machine.in_task("alone", lambda: socket.create_connection((OUTSIDE, 80), timeout=10)),
        server.accept()[0] as accepted,
    ):
        assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1240
