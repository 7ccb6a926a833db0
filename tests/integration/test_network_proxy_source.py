"""The address from which tasks see the HTTP proxies connect, and which no other client may have."""

from contextlib import closing
from ipaddress import ip_address

import pytest

from node_agent.network import netlink, route_messages
from pyswarm.rules.networks.address_pools import PROXY_SUBNET
from pyswarm.specs import Driver
from tests.integration.network_lab import (
    HERE6,
    OUTSIDE,
    OUTSIDE6,
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    have_address6,
    ingress_port,
    lab_fixture,
    tables,
    task,
    tcp,
)

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


async def run_task(lab: Lab, name: str, *nets: Net) -> str:
    """Run a task with the published port 8080 on the first machine, and return its address on the ingress network."""
    home, other = lab.machines
    mesh = Net("mesh", 4096, "10.0.0.0/24", ingress=True, node_addrs=(home.addr, other.addr))
    for net in (mesh, *nets):
        net.member(name, "web", home, 10)
    web, ports = task(name, mesh, *nets), (ingress_port(mesh, 8080, [name]),)
    await home.call("apply", tables(mesh, *nets), ports, by_id(web))
    await other.call("apply", tables(mesh), ports, {})
    await home.call("attach", web)
    return mesh.members[0].address


async def proxy_source(machine: Machine, address: str) -> str:
    endpoints = await machine.call("open_to_proxy", {(address, 80)})
    return source(machine.inside(lambda: tcp(*endpoints[address, 80])))


def source(reply: str) -> str:
    return reply.split()[1]


async def test_every_proxy_comes_from_the_proxies_subnet(lab: Lab) -> None:
    home = lab.machines[0]
    for name, nets in {
        "bare": [],
        "usual": [Net("app", 4097, "10.0.1.0/24")],
        "internal": [Net("back", 4098, "10.0.2.0/24", internal=True)],
    }.items():
        address = await run_task(lab, name, *nets)
        with echo(home, name):
            for machine in lab.machines:
                assert ip_address(await proxy_source(machine, address)) in PROXY_SUBNET, (name, machine.name)
        await home.call("detach", name)
    assert await home.call("repair") == []


@pytest.mark.parametrize(
    "driver", [Driver(name="overlay"), Driver(name="macvlan", options={"parent": "eth0"})]
)
async def test_a_task_whose_network_has_that_subnet_sees_its_gateway(lab: Lab, driver: Driver) -> None:
    nets = Net("app", 4097, "10.0.1.0/24"), Net("wide", 4098, "172.31.0.0/16", driver=driver)
    address = await run_task(lab, "web", *nets)
    with echo(lab.machines[0], "web"):
        assert [await proxy_source(machine, address) for machine in lab.machines] == ["10.0.1.1"] * 2


async def test_no_client_of_a_published_port_comes_from_that_subnet(lab: Lab) -> None:
    home, other = lab.machines
    await run_task(lab, "web", Net("app", 4097, "10.0.1.0/24"))
    other.inside(lambda: have_address6(HERE6))
    lab.in_outside(lambda: have_address6(OUTSIDE6))

    def move_into_the_subnet() -> None:
        neighbour = str(PROXY_SUBNET[7])
        with closing(netlink.Socket()) as route:
            route.run([route_messages.address(2, neighbour)])
            route.run(route_messages.route(m.addr, index=2, source=neighbour) for m in lab.machines)

    with echo(home, "web"):
        assert lab.in_outside(lambda: [source(tcp(m.addr, 8080)) for m in lab.machines]) == [OUTSIDE] * 2
        replies = [lab.in_outside(lambda: tcp(HERE6, 8080)), other.inside(lambda: tcp(other.addr, 8080))]
        lab.in_outside(move_into_the_subnet)
        replies += lab.in_outside(lambda: [tcp(m.addr, 8080) for m in lab.machines])
    assert [ip_address(source(reply)).is_link_local for reply in replies] == [True] * 4
