"""What can go wrong around the network: firewalls, broken networks, cancelled attachments, changed addresses."""

import asyncio
import contextlib
import os
import random
from dataclasses import replace
from pathlib import Path

import dnslib
import pytest

from node_agent.network import link_messages, namespaces, netlink, nft, route_messages
from node_agent.network.plan.overlay import MTU_OPTION
from pyswarm.errors import Invalid, Unavailable
from pyswarm.objects import NetworkTable, Task, TunnelEnd
from pyswarm.specs import Driver
from tests.integration.network_lab import (
    OUTSIDE,
    Echo,
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    ingress_port,
    lab_fixture,
    link_names,
    tables,
    task,
    tcp,
)
from tests.integration.upstream_dns import Upstream
from tests.suites import parameters
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


def _nft(text: str) -> str:
    with contextlib.closing(nft.Nft()) as rules:
        return rules.run(text)


_DROPPING = """
table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }
table inet firewalld { chain filter_FORWARD { type filter hook forward priority 10; reject; }; }
"""


async def test_a_firewall_that_drops_forwarded_packets_is_opened_and_later_restored(lab: Lab) -> None:
    machine = lab.machines[0]
    machine.inside(lambda: _nft(_DROPPING))
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("web", "web", machine, 10)
    web = task("web", net)
    await machine.call("apply", tables(net), [ingress_port(net, 8080, ["web"])], by_id(web))
    await machine.call("attach", web)
    await machine.call("repair")
    server = lab.in_outside(lambda: Echo("outside"))
    lab.on_close(server.close)
    with echo(machine, "web"):
        assert machine.in_task("web", lambda: tcp(OUTSIDE)) == f"outside {machine.addr}"
        assert lab.in_outside(lambda: tcp(machine.addr, 8080)) == f"web {OUTSIDE}"
    await machine.call("stop", remove=True)
    left = machine.inside(lambda: _nft("list ruleset"))
    assert "pst-up" not in left and "policy drop" in left and "reject" in left


_OWNED = """
table inet firewalld {
  flags owner;
  chain zones {
  }
  chain filter_FORWARD { type filter hook forward priority 10; jump zones; reject; }
}
"""


async def test_a_firewall_that_owns_its_table_is_configured_through_its_command(
    lab: Lab, tmp_path: Path
) -> None:
    """Since firewalld 2.2, the kernel refuses changes to its table by other processes. The test simulates
    `firewall-cmd` by applying its effect on the rules."""
    machine = lab.machines[0]
    firewalld = machine.inside(nft.Nft)
    lab.on_close(firewalld.close)
    firewalld.run(_OWNED)
    asked = tmp_path / "asked"
    command = tmp_path / "firewall-cmd"
    command.write_text(f'#!/bin/sh\necho "$@" >> {asked}\n')
    command.chmod(0o755)
    machine.kill()
    machine.programs = f"{tmp_path}:{machine.programs}"
    await machine.start()
    assert asked.read_text() == "--zone=trusted --add-interface=pst-up\n"
    firewalld.run('add rule inet firewalld zones iifname "pst-up" accept')
    await machine.call("apply", {}, (), {})
    assert await machine.call("repair") == []
    await machine.call("stop", remove=True)
    assert asked.read_text().splitlines()[1:] == ["--zone=trusted --remove-interface=pst-up"]


@pytest.mark.parametrize("before", ["0", "1"])
async def test_the_machine_does_not_become_a_router(lab: Lab, before: str) -> None:
    machine = lab.machines[0]
    await machine.call("stop", remove=True)
    distant = lab.directory / "far.net"
    lab.on_close(lambda: namespaces.drop(distant))
    namespaces.create(distant, lambda: _second_lan(machine))
    machine.inside(lambda: namespaces.write_sysctls({"net/ipv4/ip_forward": before}))
    lab.in_outside(lambda: _route("10.78.0.0/24", machine.addr))
    server = namespaces.run_in(distant, lambda: Echo("far"))
    lab.on_close(server.close)
    await machine.call("start")
    await machine.call("apply", {}, (), {})
    if before == "1":
        assert lab.in_outside(lambda: tcp("10.78.0.2")) == f"far {OUTSIDE}"
    else:
        with pytest.raises(OSError):
            lab.in_outside(lambda: tcp("10.78.0.2", timeout=0.5))


def _second_lan(machine: Machine) -> None:
    """Add a host on a second LAN to which only this machine is connected."""
    descriptor = _own_namespace()

    def plug() -> None:
        with contextlib.closing(netlink.Socket()) as route:
            route.run([link_messages.veth("eth1", "eth0", peer_netns=descriptor, mtu=1500)])
            index = next(link.index for link in route.links() if link.name == "eth1")
            route.run([route_messages.address(index, "10.78.0.1/24")])

    machine.inside(plug)
    os.close(descriptor)
    with contextlib.closing(netlink.Socket()) as route:
        up = [link_messages.link_up(1), link_messages.link_up(2), route_messages.address(2, "10.78.0.2/24")]
        route.run([*up, route_messages.route("default", gateway="10.78.0.1", index=2)])


def _route(subnet: str, gateway: str) -> None:
    with contextlib.closing(netlink.Socket()) as route:
        route.run([route_messages.route(subnet, gateway=gateway, index=2)])


async def test_one_broken_network_leaves_the_others_alone(lab: Lab) -> None:
    machine = lab.machines[0]
    taken, wrong, good = (Net(f"n{n}", 4096 + n, f"10.0.{n}.0/24") for n in (1, 2, 3))
    for net in (taken, wrong, good):
        net.member(f"t{net.vni}", "web", machine, 10)
    tasks = [task(f"t{net.vni}", net) for net in (taken, wrong, good)]
    wrong_table = wrong.table
    options = Driver(name="overlay", options={MTU_OPTION: "many"})
    everything = tables(taken, good)
    everything[wrong.id] = _with_driver(wrong, options)

    def occupy() -> None:
        descriptor = _own_namespace()
        with contextlib.closing(netlink.Socket()) as route:
            vx = link_messages.vxlan(
                "other",
                index=77,
                vni=4097,
                port=4789,
                local="",
                mtu=1450,
                netns=descriptor,
                mac="02:00:00:00:00:01",
            )
            route.run([vx])

    machine.inside(occupy)
    await machine.call("apply", everything, (), by_id(*tasks))
    with pytest.raises(Unavailable, match=r"vxlan vx4097 .* a different data path port"):
        await machine.call("attach", tasks[0])
    with pytest.raises((Invalid, Unavailable), match="68 to 65535"):
        await machine.call("attach", tasks[1])
    await machine.call("attach", tasks[2])
    assert machine.in_task("t4099", lambda: _refused("10.0.3.1"))
    machine.inside(lambda: _delete_link("other"))
    everything[wrong.id] = wrong_table
    await machine.call("apply", everything, (), by_id(*tasks))
    await machine.call("attach_many", tasks[:2])
    assert await machine.call("repair") == []


def _with_driver(net: Net, driver: Driver) -> NetworkTable:
    return replace(net.table, network=replace(net.network, spec=replace(net.network.spec, driver=driver)))


def _own_namespace() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def _delete_link(name: str) -> None:
    with contextlib.closing(netlink.Socket()) as route:
        route.run([link_messages.link_delete(name=name)])


def _refused(address: str) -> bool:
    try:
        tcp(address)
    except ConnectionRefusedError:
        return True
    return False


async def test_tasks_on_the_ingress_network_do_not_reach_each_other(lab: Lab) -> None:
    one, two = lab.machines
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True, node_addrs=(one.addr, two.addr))
    for name, machine, number in (("a", one, 10), ("b", one, 11), ("c", two, 12)):
        ingress.member(name, name, machine, number)
    tasks = {name: task(name, ingress) for name in "abc"}
    ports = [ingress_port(ingress, 8000, ["b"]), ingress_port(ingress, 8001, ["c"])]
    await one.call("apply", tables(ingress), ports, by_id(tasks["a"], tasks["b"]))
    await two.call("apply", tables(ingress), ports, by_id(tasks["c"]))
    await one.call("attach_many", [tasks["a"], tasks["b"]])
    await two.call("attach", tasks["c"])
    with echo(one, "b"), echo(two, "c"):
        for address in ("10.0.0.11", "10.0.0.12"):
            with pytest.raises(OSError):
                one.in_task("a", lambda address=address: tcp(address, timeout=0.5))
        assert one.in_task("a", lambda: tcp(one.addr, 8000)).split()[0] == "b"
        assert one.in_task("a", lambda: tcp(one.addr, 8001)).split()[0] == "c"
        assert lab.in_outside(lambda: tcp(one.addr, 8001)) == f"c {OUTSIDE}"


async def test_name_server_in_the_tasks_own_network(lab: Lab) -> None:
    machine = lab.machines[0]
    net = Net("n1", 4097, "10.0.1.0/24", internal=True)
    other = Net("n2", 4098, "10.0.2.0/24")
    for item in (net, other):
        item.member("client", "client", machine, 10)
    net.member("dns", "dns", machine, 53)
    client, server = task("client", net, other, dns_nameservers=("10.0.1.53",)), task("dns", net)
    await machine.call("apply", tables(net, other), (), by_id(client, server))
    await machine.call("attach_many", [client, server])
    upstream = machine.in_task("dns", Upstream)  # listens on all addresses: the task can use port 53 itself
    lab.on_close(upstream.close)

    def ask(tcp_too: bool) -> list[str]:
        query = dnslib.DNSRecord.question("example.com")
        answer = query.send("127.0.0.11", 53, tcp=tcp_too, timeout=DEADLINE)
        return [str(rr.rdata) for rr in dnslib.DNSRecord.parse(answer).rr]

    assert machine.in_task("client", lambda: ask(False)) == ["198.51.100.7"]
    assert machine.in_task("client", lambda: ask(True)) == ["198.51.100.7"]
    assert machine.in_task("dns", lambda: _addresses("dns.dns")) == ["10.0.1.53"]
    machine.kill()
    await machine.start()
    await machine.call("apply", tables(net, other), (), by_id(client, server))
    assert machine.in_task("dns", lambda: _addresses("dns.dns")) == ["10.0.1.53"]


def _addresses(name: str) -> list[str]:
    answer = dnslib.DNSRecord.question(name).send("127.0.0.11", 53, timeout=DEADLINE)
    return [str(rr.rdata) for rr in dnslib.DNSRecord.parse(answer).rr]


async def test_the_nodes_address_may_change(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    secret = Net("n2", 4098, "10.0.2.0/24", driver=Driver(name="overlay", options={"encrypted": ""}))

    async def place() -> None:
        """Place the tasks on both networks, using the machines' current addresses."""
        ends = [TunnelEnd(node_addr=m.addr, key=await m.call("wireguard_key")) for m in (one, two)]
        secret.tunnel_ends = tuple(ends)
        for each in (net, secret):
            each.members.clear()
            each.member("a", "a", one, 10)
            each.member("b", "b", two, 11)

    await place()
    a, b = task("a", net, secret), task("b", net, secret)
    for machine, item in ((one, a), (two, b)):
        await machine.call("apply", tables(net, secret), (), by_id(item))
        await machine.call("attach", item)
    one.kill()

    def move() -> None:
        with contextlib.closing(netlink.Socket()) as route:
            route.run(
                [
                    route_messages.address(2, f"{old}/24", delete=True),
                    route_messages.address(2, "10.77.0.111/24"),
                ]
            )
            route.run([route_messages.route("default", gateway=OUTSIDE, index=2)])

    old = one.addr
    one.inside(move)
    one.addr = "10.77.0.111"
    await one.start()
    await place()
    await one.call("apply", tables(net, secret), (), by_id(a))
    await two.call("apply", tables(net, secret), (), by_id(b))
    with echo(two, "b"):
        assert one.in_task("a", lambda: tcp("10.0.1.11")) == "b 10.0.1.10"
        assert one.in_task("a", lambda: tcp("10.0.2.11")) == "b 10.0.2.10"
    server = lab.in_outside(lambda: Echo("outside"))
    lab.on_close(server.close)
    assert one.in_task("a", lambda: tcp(OUTSIDE)) == "outside 10.77.0.111"


async def test_a_network_is_removed_with_its_last_task(lab: Lab) -> None:
    """Its table may be gone before the task has stopped."""
    machine = lab.machines[0]
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("a", "a", machine, 10)
    net.member("b", "b", machine, 11)
    tasks = [task("a", net), task("b", net)]
    await machine.call("apply", tables(net), (), by_id(*tasks))
    await machine.call("attach_many", tasks)
    await machine.call("apply", {}, (), {})
    with echo(machine, "b"):
        assert machine.in_task("a", lambda: tcp("10.0.1.11")) == "b 10.0.1.10"
    fabric = machine.paths.run / "network" / "fabric"
    await machine.call("detach", "a")
    assert "br4097" in namespaces.run_in(fabric, link_names)
    await machine.call("detach", "b")
    eventually(lambda: namespaces.run_in(fabric, link_names) == {"lo", "up", "local"})


async def test_two_agents_of_one_machine(lab: Lab) -> None:
    """They share a namespace, with different prefixes and ports. Neither sees or disturbs the other."""
    first = lab.machines[0]
    second = Machine(lab, 1)
    second.paths = replace(first.paths, state=lab.directory / "s2", run=lab.directory / "r2")
    second.prefix, second.port = "psu", 4790
    lab.machines.append(second)
    await second.start()
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("a", "a", first, 10)
    item = task("a", net)
    for machine, port in ((first, 8001), (second, 8002)):
        await machine.call("apply", tables(net), [ingress_port(net, port, ["a"])], by_id(item))
        await machine.call("attach", item)
    with echo(first, "a"), second.in_task("a", lambda: Echo("other")) as other:
        assert lab.in_outside(lambda: tcp(first.addr, 8001)).split()[0] == "a"
        assert lab.in_outside(lambda: tcp(first.addr, 8002)).split()[0] == "other"
        await first.call("stop", remove=True)
        assert lab.in_outside(lambda: tcp(first.addr, 8002)).split()[0] == "other"
        assert other.name == "other"
    assert first.inside(link_names) == {"lo", "eth0", "psu-up"}
    forwarding = Path("/proc/thread-self/root/proc/sys/net/ipv4/ip_forward")
    assert first.inside(forwarding.read_text) == "1\n"
    await _leave(second)


@pytest.mark.parametrize("seed", parameters(range(3), extended=[1, 2]))
async def test_any_order_of_calls_converges_to_the_desired_state(lab: Lab, seed: int) -> None:
    """Attach, detach, apply, cancelled attachments and kills of the agent in random order."""
    print(f"seed {seed}")
    chance = random.Random(seed)
    machine = lab.machines[0]
    nets = [Net(f"n{n}", 4096 + n, f"10.0.{n}.0/24") for n in (1, 2)]
    for number in range(8):
        for net in nets:
            net.member(f"t{number}", "web", machine, 10 + number)
    tasks = [task(f"t{number}", *chance.sample(nets, chance.randint(0, 2))) for number in range(8)]
    wanted: dict[str, Task] = {}
    await machine.call("apply", tables(*nets), (), wanted)
    for _ in range(40):
        item = chance.choice(tasks)
        match chance.choice(["attach", "attach", "attach", "detach", "apply", "cancel", "kill"]):
            case "attach":
                wanted[item.id] = item
                await machine.call("attach", item)
            case "detach":
                wanted.pop(item.id, None)
                await machine.call("detach", item.id)
            case "cancel":
                wanted.pop(item.id, None)
                await machine.call("attach_cancelled", item)
                await machine.call("detach", item.id)
            case "kill":
                machine.kill()
                await machine.start()
                await machine.call("apply", tables(*nets), (), dict(wanted))
            case _:
                await machine.call("apply", tables(*nets), (), dict(wanted))
    assert await machine.call("known") == sorted(wanted)
    assert await machine.call("repair") == []
    fabric = machine.paths.run / "network" / "fabric"
    expected = sum(max(len(item.networks), 1) for item in wanted.values())
    eventually(lambda: namespaces.run_in(fabric, _veths) == expected + 1)
    for item in wanted.values():
        assert machine.in_task(item.id, _has_resolver), item.id
    await _leave(machine)


def _veths() -> int:
    with contextlib.closing(netlink.Socket()) as route:
        return sum(link.kind == "veth" for link in route.links())


def _has_resolver() -> bool:
    query = dnslib.DNSRecord.question("nothing.at.all")
    with contextlib.suppress(TimeoutError):
        return bool(query.send("127.0.0.11", 53, timeout=DEADLINE))
    return False


async def _leave(machine: Machine) -> None:
    await machine.call("stop", remove=True)
    await asyncio.to_thread(eventually, lambda: machine.inside(link_names) == {"lo", "eth0"})
    assert not [
        line
        for line in Path("/proc/self/mountinfo").read_text().splitlines()
        if str(machine.paths.run) in line
    ]


def test_the_first_of_several_netlink_errors_is_reported(tmp_path: Path) -> None:
    """The later errors are its consequences."""

    def refused() -> None:
        with contextlib.closing(netlink.Socket()) as route:
            route.run(link_messages.link_up(index) for index in range(1000, 1200))

    try:
        with pytest.raises(netlink.NetlinkError, match="set link 1000 up"):
            namespaces.create(tmp_path / "empty", refused)
    finally:
        namespaces.drop(tmp_path / "empty")
