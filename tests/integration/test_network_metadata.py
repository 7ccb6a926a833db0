"""Who reaches a cloud's metadata service. A stand-in has its addresses, in a lab that has no link to anything else."""

import socket
import ssl
from collections.abc import AsyncGenerator
from contextlib import closing
from functools import partial

import pytest

from node_agent.logs import sinks
from node_agent.network import namespaces, netlink, nft, route_messages
from node_agent.network.plan.cloud_metadata import LAN_TABLE
from node_agent.network.plan.rules import METADATA_MARK
from pyswarm.host.cloud_metadata import SUBNETS
from pyswarm.host.http_client import HttpClient, RequestFailed
from pyswarm.objects import Task
from pyswarm.specs import Driver, PortConfig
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
    open_lab,
    tables,
    task,
    tcp,
    udp,
)
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root
USUAL, USUAL6, AZURE = "169.254.169.254", "fd00:ec2::254", "168.63.129.16"
V4 = (USUAL, AZURE, "169.254.170.2", "169.254.0.23", "169.254.10.10", "169.254.42.42", "100.100.100.200")
V6 = (USUAL6, "fd20:ce::254", "fd00:c1::a9fe:a9fe", "fd00:42::42", "fd00:a9fe:a9fe::1")
LINK_LOCAL6 = "fe80::a9fe:a9fe"
_IP_TRANSPARENT = 19


def run(*messages: netlink.Message) -> None:
    with closing(netlink.Socket()) as route:
        route.run(messages)


def links_up() -> set[str]:
    with closing(netlink.Socket()) as route:
        return {link.name for link in route.links() if link.up} - {"lo"}


@pytest.fixture
async def lab() -> AsyncGenerator[Lab]:
    """Yield a lab whose machine has the stand-in as its router."""
    async with open_lab(1) as lab:
        (machine,) = lab.machines
        links = [namespaces.run_in(path, links_up) for path in (machine.net, lab.switch, lab.outside)]
        assert links == [{"eth0", "pst-up"}, {"sw", "m1", "outside"}, {"eth0"}], "no packet can leave the lab"
        lab.in_outside(lambda: have_address6(OUTSIDE6))
        machine.inside(lambda: have_address6(HERE6))
        machine.inside(lambda: run(route_messages.route("default", gateway=OUTSIDE6, index=2)))
        for address in (*V4, *V6, LINK_LOCAL6):
            lab.in_outside(partial(run, route_messages.address(2, address)))
        for host, port in (("0.0.0.0", 80), ("::", 80), (USUAL, 53), (USUAL6, 53), (USUAL, 123)):
            lab.on_close(lab.in_outside(partial(Echo, "cloud", port, host)).close)
        yield lab


async def start(machine: Machine, nets: list[Net], *tasks: Task) -> None:
    await machine.call("apply", tables(*nets), (), by_id(*tasks))
    await machine.call("attach_many", tasks)


def reached(machine: Machine, task_id: str, *addresses: str) -> tuple[str, ...]:
    """Return the addresses that answer the task. The others must refuse it, instead of letting it wait."""

    def answers(address: str) -> bool:
        try:
            return tcp(address).startswith("cloud")
        except ConnectionRefusedError:
            return False

    return machine.in_task(task_id, lambda: tuple(filter(answers, addresses)))


def app_network(machine: Machine, *names: str) -> Net:
    net = Net("app", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    for number, name in enumerate(names, 10):
        net.member(name, "web", machine, number)
        net.member6(name, number)
    return net


async def test_only_opted_in_tasks_reach_it_and_all_get_dns_and_time(lab: Lab) -> None:
    (machine,) = lab.machines
    assert len({*V4, *V6, LINK_LOCAL6}) == len(SUBNETS)
    net, mesh = app_network(machine, "web", "role"), Net("mesh", 4096, "10.0.0.0/24", ingress=True)
    mesh.member("meshed", "web", machine, 10)
    tasks = task("web", net), task("role", net, cloud_metadata=True), task("meshed", mesh)
    await start(machine, [net, mesh], *tasks)
    # Builds attach in this way, without an assignment.
    await machine.call("attach_many", [task("build"), task("bare", cloud_metadata=True)])
    assert reached(machine, "role", *V4, *V6) == (*V4, *V6)
    assert reached(machine, "bare", *V4) == V4
    assert reached(machine, "web", OUTSIDE, OUTSIDE6, *V4, *V6) == (OUTSIDE, OUTSIDE6)
    for name in ("build", "meshed"):
        assert reached(machine, name, OUTSIDE, *V4) == (OUTSIDE,)
    with pytest.raises(ConnectionRefusedError):
        machine.in_task("web", lambda: udp(USUAL))
    for ask, address, port in (tcp, USUAL, 53), (udp, USUAL, 53), (udp, USUAL6, 53), (udp, USUAL, 123):
        assert machine.in_task("web", partial(ask, address, port)).startswith("cloud")
    assert machine.inside(lambda: tcp(USUAL)).startswith("cloud"), "the node keeps its instance role"
    assert await machine.call("repair") == []
    await machine.call("apply", tables(net), (), by_id(tasks[0]))
    assert reached(machine, "role", USUAL) == ()


async def test_a_task_cannot_borrow_its_neighbours_exception(lab: Lab) -> None:
    (machine,) = lab.machines
    net = app_network(machine, "web", "role")
    await start(machine, [net], task("web", net), task("role", net, cloud_metadata=True))
    own, neighbour = (member.address for member in net.members)
    machine.in_task("role", lambda: namespaces.write_sysctls({"net/ipv4/ip_forward": "1"}))
    assert [reached(machine, name, USUAL) for name in ("web", "role")] == [(), (USUAL,)]

    def send(source: str, text: bytes) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_IP, _IP_TRANSPARENT, 1)
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, METADATA_MARK)
            sender.bind((source, 0))
            sender.sendto(text, (USUAL, 81))

    with lab.in_outside(lambda: socket.socket(type=socket.SOCK_DGRAM)) as server:
        server.bind((USUAL, 81))
        server.settimeout(DEADLINE)
        machine.in_task("web", lambda: send(neighbour, b"forged"))
        machine.in_task("web", lambda: run(route_messages.route(USUAL, gateway=neighbour)))
        assert reached(machine, "web", USUAL) == (), "through the neighbour as a router"
        machine.in_task("web", lambda: (send(own, b"routed"), send(neighbour, b"forged and routed")))
        machine.in_task("role", lambda: send(neighbour, b"genuine"))
        assert server.recv(100) == b"genuine"


async def test_no_task_reaches_the_nodes_disks_on_oracle_cloud(lab: Lab) -> None:
    (machine,) = lab.machines
    disk, iscsi = "169.254.0.2", 3260
    lab.in_outside(partial(run, route_messages.address(2, disk)))
    lab.on_close(lab.in_outside(partial(Echo, "cloud", iscsi)).close)
    await start(machine, [], task("web"))
    with pytest.raises(ConnectionRefusedError):
        machine.in_task("web", lambda: tcp(disk, iscsi))
    assert reached(machine, "web", disk) == (disk,), "other clouds serve other things at that address"
    assert machine.in_task("web", lambda: tcp(OUTSIDE, iscsi)).startswith("cloud")
    assert machine.inside(lambda: tcp(disk, iscsi)).startswith("cloud")


async def test_a_published_port_answers_azures_probes(lab: Lab) -> None:
    (machine,) = lab.machines
    web = task("web", ports=[PortConfig(target_port=80, published_port=8080, publish_mode="host")])
    await start(machine, [], web)
    await machine.call("publish", web)
    lab.in_outside(lambda: run(route_messages.route(machine.addr, index=2, source=AZURE)))
    with echo(machine, "web"):
        assert lab.in_outside(lambda: tcp(machine.addr, 8080)) == f"web {AZURE}"


async def test_lan_tasks_are_refused_when_they_start_join_or_are_adopted(lab: Lab) -> None:
    (machine,) = lab.machines
    driver = Driver(name="macvlan", options={"parent": "eth0"})
    lan = Net("lan", 4098, "10.77.0.0/24", driver=driver, ipv6=True, subnet6="2001:db8:77::/64")
    app = app_network(machine, "late")
    for number, name in enumerate(("web", "role", "late"), 50):
        lan.member(name, "web", machine, number)
        lan.member6(name, number)
    web, role, late = task("web", lan), task("role", lan, cloud_metadata=True), task("late", lan)
    await start(machine, [lan, app], web, role, task("late", app))
    await machine.call("reconnect", late)

    def link_of_lan() -> int:
        with closing(netlink.Socket()) as route:
            return next(link.index for link in route.links() if link.kind == "macvlan")

    def ask(name: str) -> tuple[str, ...]:
        index = machine.in_task(name, link_of_lan)
        machine.in_task(name, lambda: run(route_messages.route("default", gateway=OUTSIDE, index=index)))
        return tuple(
            a.partition("%")[0] for a in reached(machine, name, OUTSIDE, USUAL, f"{LINK_LOCAL6}%{index}")
        )

    everything = (OUTSIDE, USUAL, LINK_LOCAL6)
    assert [ask("web"), ask("late"), ask("role")] == [(OUTSIDE,), (OUTSIDE,), everything]
    machine.kill()
    with closing(machine.in_task("web", nft.Nft)) as rules:
        rules.delete([LAN_TABLE])
    assert ask("web") == everything
    await machine.start()
    await machine.call("apply", tables(lan), (), by_id(web, role, late))
    assert [ask("web"), ask("role")] == [(OUTSIDE,), everything]


async def test_a_new_agent_closes_open_connections_and_keeps_exceptions(lab: Lab) -> None:
    (machine,) = lab.machines
    tasks = task("web"), task("role", cloud_metadata=True)
    await start(machine, [], *tasks)
    machine.kill()
    with closing(namespaces.run_in(machine.paths.run / "network" / "fabric", nft.Nft)) as rules:
        rules.run("flush chain ip pyswarm metadata\ndelete table bridge pyswarm")
    with machine.in_task("web", lambda: socket.create_connection((USUAL, 80), DEADLINE)) as connection:
        assert connection.recv(100).startswith(b"cloud")
        await machine.start()
        await machine.call("apply", {}, (), by_id(*tasks))
        connection.sendall(b"more")
        with pytest.raises(ConnectionResetError):
            connection.recv(100)
    assert [reached(machine, name, USUAL) for name in ("web", "role")] == [(), (USUAL,)]


async def test_the_nodes_downloads_and_log_drivers_refuse_it(lab: Lab) -> None:
    (machine,) = lab.machines
    client = HttpClient(tls=ssl.create_default_context(), proxies=None, timeout=DEADLINE)
    for host in (USUAL, f"[{USUAL6}]", f"[::ffff:{USUAL}]", "0xa9fea9fe"):
        with pytest.raises(RequestFailed, match="metadata service"):
            machine.inside(partial(client.fetch, "GET", f"http://{host}/", limit=1))
    origin = sinks.Origin(container_id="c", name="n", host="h", image="i", tag="t", extra={})
    for scheme in ("tcp", "udp"):
        options = {"syslog-address": f"{scheme}://{USUAL}:80"}
        with pytest.raises(PermissionError, match="metadata service"):
            machine.inside(partial(sinks.open_sink, "syslog", options, origin))
