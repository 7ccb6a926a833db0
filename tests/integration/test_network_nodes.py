"""Networks across machines: isolation, outbound access, agent restarts, drift repair and cleanup."""

import asyncio
import contextlib
import errno
import select
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.network import link_messages, namespaces, netlink, nft, route_messages
from node_agent.network.fabric import Fabric
from node_agent.network.host_side import HostSide
from node_agent.network.plan.published_ports import PortPlan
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
    udp,
)
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


def _host_tables() -> str:
    with contextlib.closing(nft.Nft()) as rules:
        return rules.run("list tables")


async def test_two_machines_share_a_network(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    vip = net.service("web", 2)
    client = net.member("client", "other", one, 10)
    net.member("web1", "web", one, 11)
    net.member("web2", "web", two, 12)
    tasks = {name: task(name, net) for name in ("client", "web1", "web2")}
    await one.call("apply", tables(net), (), by_id(tasks["client"], tasks["web1"]))
    await two.call("apply", tables(net), (), by_id(tasks["web2"]))
    await one.call("attach_many", [tasks["client"], tasks["web1"]])
    await two.call("attach", tasks["web2"])
    with echo(one, "web1"), echo(two, "web2"):
        assert one.in_task("client", lambda: tcp("10.0.1.12")) == f"web2 {client}"
        assert two.in_task("web2", lambda: tcp("10.0.1.11")) == "web1 10.0.1.12"
        answers = one.in_task("client", lambda: {tcp(vip) for _ in range(40)})
        assert answers == {f"web1 {client}", f"web2 {client}"}
        answers = two.in_task("web2", lambda: {tcp(vip).split()[0] for _ in range(40)})
        assert answers == {"web1", "web2"}
        assert one.in_task("client", lambda: udp("10.0.1.12")) == f"web2 {client}"
        assert one.in_task("client", lambda: _bulk(vip)) == 2_000_000
        assert one.in_task("client", _mtu) == 1450
        net.remove("web1")
        await one.call("apply", tables(net), (), by_id(tasks["client"], tasks["web1"]))
        assert one.in_task("client", lambda: {tcp(vip) for _ in range(10)}) == {f"web2 {client}"}


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
async def test_a_single_replica_connects_from_its_vip_through_an_update(lab: Lab, family) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    net.service("front", 2)
    net.service("server", 3)
    net.services = [
        replace(s, resolves_to_self=True, replica_addresses=(s.vip, s.vip6)) for s in net.services
    ]
    front, server = (s.vip if family == socket.AF_INET else s.vip6 for s in net.services)
    places = {"server": one, "old": one, "new": two}
    for number, (name, machine) in enumerate(places.items(), 10):
        net.member(name, "server" if name == "server" else "front", machine, number, healthy=name != "new")
        net.member6(name, number)
    tasks = {name: task(name, net) for name in places}

    async def apply() -> None:
        for machine in (one, two):
            await machine.call(
                "apply", tables(net), (), {n: t for n, t in tasks.items() if places[n] is machine}
            )

    def bound(name: str, kind: socket.SocketKind) -> socket.socket:
        item = stack.enter_context(places[name].in_task(name, lambda: socket.socket(family, kind)))
        item.settimeout(DEADLINE)
        item.bind((own[name], 7000))
        return item

    await apply()
    own = {}
    for name, machine in places.items():
        await machine.call("attach", tasks[name])
        member = next(m for m in net.members if m.task_id == name)
        own[name] = member.address if family == socket.AF_INET else member.address6
    with contextlib.ExitStack() as stack:
        listener = bound("server", socket.SOCK_STREAM)
        listener.listen()
        for name in ("old", "new"):  # at the same time, and from the same port
            client = bound(name, socket.SOCK_STREAM)
            client.connect((server, 7000))
            accepted, caller = listener.accept()
            stack.enter_context(accepted).sendall(name.encode())
            assert (caller[0], client.recv(10)) == (front, name.encode())

        gossip = {name: bound(name, socket.SOCK_DGRAM) for name in places}
        gossip["old"].sendto(b"hello", (server, 7000))
        assert gossip["server"].recvfrom(10)[1][:2] == (front, 7000)
        net.remove("old")
        net.set_health("new", True)
        await apply()

        def reaches_new_task() -> bool:
            gossip["server"].sendto(b"hello", (front, 7000))
            return bool(select.select([gossip["new"]], [], [], 0.1)[0])

        eventually(reaches_new_task)
        assert gossip["new"].recvfrom(10)[1][0] == server
    assert await one.call("repair") == []


async def test_connections_between_machines_do_not_fill_their_conntrack_tables(lab: Lab) -> None:
    """Each machine tracks the flows of the outer VXLAN packets. These stay few, however many connections they carry."""
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("client", "other", one, 10)
    net.member("web", "web", two, 11)
    for machine, name in ((one, "client"), (two, "web")):
        await machine.call("apply", tables(net), (), by_id(task(name, net)))
        await machine.call("attach", task(name, net))
    with echo(two, "web"):
        assert (
            one.in_task("client", lambda: [tcp("10.0.1.11") for _ in range(800)]) == ["web 10.0.1.10"] * 800
        )
    for machine in (one, two):
        tracked = machine.inside(lambda: int(Path("/proc/sys/net/netfilter/nf_conntrack_count").read_text()))
        assert 0 < tracked <= 2 * 256 + 20


def _bulk(address: str) -> int:
    """Send two million bytes to an Echo and count what comes back: full-sized packets both ways."""
    with socket.create_connection((address, 80), timeout=DEADLINE) as connection:
        connection.recv(1000)
        received = 0
        for sent in range(100_000, 2_000_001, 100_000):
            connection.sendall(bytes(100_000))
            while received < sent:
                received += len(connection.recv(65536))
        return received


def _mtu() -> int:
    with contextlib.closing(netlink.Socket()) as route:
        return next(link.mtu for link in route.links() if link.name == "eth0")


async def test_isolation_and_egress(lab: Lab) -> None:
    machine = lab.machines[0]
    a, b = Net("a", 4097, "10.0.1.0/24"), Net("b", 4098, "10.0.2.0/24")
    hidden = Net("hidden", 4099, "10.0.3.0/24", internal=True)
    for net in (a, b, hidden):
        net.member(f"in-{net.id}", net.id, machine, 10)
        net.member(f"peer-{net.id}", net.id, machine, 11)
    vip_b = b.service("b", 2)
    vip_hidden = hidden.service("hidden", 2)
    tasks = [task(f"{role}-{net.id}", net) for net in (a, b, hidden) for role in ("in", "peer")]
    tasks.append(task("bare"))
    await machine.call("apply", tables(a, b, hidden), (), by_id(*tasks))
    await machine.call("attach_many", tasks)
    server = lab.in_outside(lambda: Echo("outside"))
    lab.on_close(server.close)
    with (
        echo(machine, "in-b"),
        echo(machine, "peer-b"),
        echo(machine, "peer-hidden"),
        echo(machine, "in-hidden"),
    ):
        assert machine.in_task("in-b", lambda: tcp("10.0.2.11")).split()[0] == "peer-b"
        # a container with CAP_NET_ADMIN can do this
        machine.in_task("in-hidden", lambda: _default_route(vip_hidden))
        for address in ("10.0.2.10", vip_b, "10.0.2.1", "10.0.3.10", vip_hidden, OUTSIDE):
            for source in ("in-a", "in-hidden", "bare"):
                own = source == "in-hidden" and address.startswith("10.0.3.")
                if own or (address == OUTSIDE and source != "in-hidden"):
                    continue
                with pytest.raises(OSError) as caught:
                    machine.in_task(source, lambda address=address: tcp(address, timeout=2))
                assert caught.value.errno == errno.EHOSTUNREACH, (source, address)
        for source in ("in-a", "in-b", "bare"):
            assert machine.in_task(source, lambda: tcp(OUTSIDE)) == f"outside {machine.addr}"
            assert machine.in_task(source, lambda: udp(OUTSIDE)) == f"outside {machine.addr}"
        assert machine.in_task("in-hidden", lambda: {tcp(vip_hidden).split()[0] for _ in range(20)}) == {
            "in-hidden",
            "peer-hidden",
        }
        assert machine.in_task("peer-hidden", lambda: tcp("10.0.3.10")).split()[1] == "10.0.3.11"


def _default_route(gateway: str) -> None:
    with contextlib.closing(netlink.Socket()) as route:
        route.run([route_messages.route("default", gateway=gateway, index=2)])


async def test_the_default_route_follows_priority_and_never_ingress(lab: Lab) -> None:
    machine = lab.machines[0]
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True)
    hidden = Net("hidden", 4099, "10.0.3.0/24", internal=True)
    app = Net("app", 4097, "10.0.1.0/24")
    for net in (ingress, hidden, app):
        net.member("web", "web", machine, 10)
    web = task("web", ingress, hidden, app)
    await machine.call("apply", tables(ingress, hidden, app), (), by_id(web))
    await machine.call("attach", web)
    text = machine.in_task("web", lambda: Path("/proc/thread-self/net/route").read_text())
    defaults = [line.split()[:3] for line in text.splitlines() if line.split()[1] == "00000000"]
    assert defaults == [["eth2", "00000000", "0101000A"]]


async def test_agent_killed_and_restarted_disturbs_nothing(lab: Lab) -> None:
    machine = lab.machines[0]
    net = Net("n1", 4097, "10.0.1.0/24")
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True)
    vip = net.service("web", 2)
    net.member("client", "other", machine, 10)
    net.member("web1", "web", machine, 11)
    ingress.member("web1", "web", machine, 11)
    tasks = [task("client", net), task("web1", net, ingress)]
    everything = (tables(net, ingress), [ingress_port(ingress, 8080, ["web1"])], by_id(*tasks))
    await machine.call("apply", *everything)
    await machine.call("attach_many", tasks)
    with echo(machine, "web1"):
        connection = machine.in_task("client", lambda: socket.create_connection((vip, 80), timeout=DEADLINE))
        outside = lab.in_outside(lambda: socket.create_connection((machine.addr, 8080), timeout=DEADLINE))
        with connection, outside:
            assert connection.recv(100) and outside.recv(100)
            machine.kill()
            for item in (connection, outside):
                item.sendall(b"while away")
                assert item.recv(100) == b"while away"
            assert machine.in_task("client", lambda: tcp(vip)).startswith("web1")
            assert lab.in_outside(lambda: tcp(machine.addr, 8080)).startswith("web1")
            await machine.start()
            assert await machine.call("known") == ["client", "web1"]
            await machine.call("apply", *everything)
            for item in (connection, outside):
                item.sendall(b"back again")
                assert item.recv(100) == b"back again"
            assert machine.in_task("client", lambda: tcp(vip)).startswith("web1")
            assert machine.in_task("client", _resolve_web) == vip
            assert await machine.call("repair") == []
            machine.kill()
            await machine.start()
            await machine.call("apply", everything[0], [], by_id(tasks[0]))
            assert await machine.call("known") == ["client"]


def _resolve_web() -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as item:
        item.settimeout(DEADLINE)
        item.sendto(bytes.fromhex("123401000001000000000000") + b"\x03web\0\0\1\0\1", ("127.0.0.11", 53))
        return socket.inet_ntoa(item.recv(512)[-4:])


async def test_drift_is_repaired(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True, node_addrs=(one.addr, two.addr))
    vip = net.service("web", 2)
    net.member("client", "other", one, 10)
    net.member("web1", "web", two, 11)
    ingress.member("client", "web", one, 10)
    client, web = task("client", net, ingress), task("web1", net)
    for machine, item in ((one, client), (two, web)):
        await machine.call(
            "apply", tables(net, ingress), [ingress_port(ingress, 80, ["client"])], by_id(item)
        )
        await machine.call("attach", item)
    assert await one.call("repair") == []

    def damage() -> None:
        rules = nft.Nft()
        rules.run("flush ruleset")
        rules.close()
        index = (1 << 26) + 4097
        with contextlib.closing(netlink.Socket()) as route:
            route.run(
                [
                    route_messages.address(index, f"{vip}/32", delete=True),
                    route_messages.neighbour(index, "10.0.1.11", "02:42:0a:00:01:0b", delete=True),
                    route_messages.forward((1 << 27) + 4097, "02:42:0a:00:01:0b", two.addr, delete=True),
                    route_messages.neighbour(index, "10.0.1.77", "02:42:0a:00:01:4d"),
                    link_messages.link_delete(index=(1 << 27) + 4096),
                    route_messages.rule(mark=1, table=1, priority=100, delete=True),
                ]
            )

    namespaces.run_in(one.paths.run / "network" / "fabric", damage)
    fixed = await one.call("repair")
    assert "nftables rules of the fabric" in fixed and f"add address {vip}/32" in fixed
    assert "link vx4096" in fixed and "delete neighbour 10.0.1.77" in fixed
    assert await one.call("repair") == []
    namespaces.run_in(one.paths.run / "network" / "fabric", lambda: _delete((1 << 26) + 4097))
    assert "network br4097" in await one.call("repair")
    assert await one.call("repair") == []
    with echo(two, "web1"), echo(one, "client"):
        assert one.in_task("client", lambda: tcp(vip)) == "web1 10.0.1.10"
        assert lab.in_outside(lambda: tcp(two.addr)) == f"client {OUTSIDE}"


@pytest.mark.parametrize("agent", ["running", "stopped"])
async def test_a_deleted_link_to_the_host_is_recreated(lab: Lab, agent: str) -> None:
    """The new link has another interface index than the deleted one."""
    machine = lab.machines[0]
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True, node_addrs=(machine.addr,))
    net = Net("n1", 4097, "10.0.1.0/24")
    for network in (net, ingress):
        network.member("web", "web", machine, 10)
    web = task("web", net, ingress)
    everything = (tables(net, ingress), [ingress_port(ingress, 8080, ["web"])], by_id(web))
    await machine.call("apply", *everything)
    await machine.call("attach", web)
    server = lab.in_outside(lambda: Echo("outside"))
    lab.on_close(server.close)

    def delete_link() -> None:
        _delete(socket.if_nametoindex("pst-up"))

    if agent == "running":
        machine.inside(delete_link)
        assert "link to the host" in await machine.call("repair")
    else:
        machine.kill()
        machine.inside(delete_link)
        await machine.start()
        await machine.call("apply", *everything)
    assert await machine.call("repair") == []
    with echo(machine, "web"):
        assert machine.in_task("web", lambda: tcp(OUTSIDE)) == f"outside {machine.addr}"
        assert lab.in_outside(lambda: tcp(machine.addr, 8080)) == f"web {OUTSIDE}"
        assert machine.inside(lambda: tcp("127.0.0.1", 8080)).startswith("web ")
    machine.inside(delete_link)
    await machine.call("stop", remove=True)
    assert machine.inside(_host_tables) == ""


async def test_networks_move_to_another_port(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    for name, machine, number in (("a", one, 10), ("b", two, 11)):
        net.member(name, name, machine, number)
    for name, machine in (("a", one), ("b", two)):
        await machine.call("apply", tables(net), [], by_id(task(name, net)))
        await machine.call("attach", task(name, net))
    with echo(two, "b"):
        assert one.in_task("a", lambda: tcp("10.0.1.11")) == "b 10.0.1.10"
        for machine in (one, two):
            await machine.call("use_port", 4790)
            assert "link vx4097" in await machine.call("repair")
            assert await machine.call("repair") == []
        assert one.in_task("a", lambda: tcp("10.0.1.11")) == "b 10.0.1.10"


async def test_drift_is_repaired_automatically(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = lab.machines[0]
    monkeypatch.setenv("REPAIR_INTERVAL", "0.05")
    machine.kill()
    await machine.start()
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("a", "a", machine, 10)
    await machine.call("apply", tables(net), [], by_id(task("a", net)))
    await machine.call("attach", task("a", net))
    machine.inside(_flush_rules)
    fabric = machine.paths.run / "network" / "fabric"
    namespaces.run_in(fabric, lambda: _delete((1 << 26) + 4097))
    await asyncio.to_thread(eventually, lambda: machine.inside(_host_tables) == "table ip pyswarm_pst\n")
    await asyncio.to_thread(eventually, lambda: namespaces.run_in(fabric, _plugged))


@pytest.mark.parametrize("earlier_repairs", [0, 1, 2])
async def test_rules_that_are_flushed_during_a_repair_are_restored_by_the_next(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, earlier_repairs: int
) -> None:
    """A firewall reload can come between writing the rules and reading them back."""
    machine = lab.machines[0]
    machine.kill()
    write = HostSide.write

    def write_then_flush(host: HostSide, ports: PortPlan) -> None:
        write(host, ports)
        _flush_rules()

    def check() -> None:
        directory = machine.paths.run / "network"
        fabric = Fabric(directory, node_id="m1", addr=machine.addr, port=machine.port, prefix=machine.prefix)
        with contextlib.closing(fabric):
            fabric.open()
            fabric.change({}, PortPlan(), {})
            for _ in range(earlier_repairs):
                assert fabric.repair({}) == []
            _flush_rules()
            with monkeypatch.context() as patch:
                patch.setattr(HostSide, "write", write_then_flush)
                fabric.repair({})
            assert _host_tables() == ""
            assert fabric.repair({}) == ["nftables rules of the host"]
            assert _host_tables() == "table ip pyswarm_pst\n"
            assert fabric.repair({}) == []
            with monkeypatch.context() as patch:
                patch.setattr(HostSide, "write", lambda *_: pytest.fail("correct rules were rewritten"))
                assert fabric.repair({}) == []

    machine.inside(check)


def _plugged() -> bool:
    """Return whether every veth except the transit link is attached to a bridge."""
    with contextlib.closing(netlink.Socket()) as route:
        return all(link.master for link in route.links() if link.kind == "veth" and link.name != "up")


def _flush_rules() -> None:
    rules = nft.Nft()
    rules.run("flush ruleset")
    rules.close()


def _delete(index: int) -> None:
    with contextlib.closing(netlink.Socket()) as route:
        route.run([link_messages.link_delete(index=index)])


async def test_network_modes_host_and_none(lab: Lab) -> None:
    machine = lab.machines[0]
    host, none = task("host1", network_mode="host"), task("none1", network_mode="none")
    await machine.call("apply", {}, [], by_id(host, none))
    mounts = await machine.call("attach", host)
    assert [mount.target for mount in mounts] == ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"]
    assert f"nameserver {OUTSIDE}" in Path(mounts[2].source).read_text()
    await machine.call("attach", none)
    assert await machine.call("known") == ["none1"]
    assert machine.in_task("none1", link_names) == {"lo"}
    await machine.call("detach", "host1")
    await machine.call("detach", "none1")
    assert await machine.call("known") == []


async def test_files_sysctls_and_repeated_attach(lab: Lab) -> None:
    machine = lab.machines[0]
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("web1", "web", machine, 11)
    web = task("web1", net, hostname="webby", hosts=("192.0.2.7 db.example db", "host-gateway hostbox"))
    await machine.call("apply", tables(net), [], by_id(web))
    mounts = await machine.call("attach", web)
    inode = machine.paths.netns("web1").stat().st_ino
    assert await machine.call("attach", web) == mounts
    assert machine.paths.netns("web1").stat().st_ino == inode
    machine.kill()
    await machine.start()
    await machine.call("apply", tables(net), [], by_id(web))
    assert await machine.call("attach", web) == mounts
    assert machine.paths.netns("web1").stat().st_ino == inode
    hosts, name, resolv = (Path(mount.source).read_text() for mount in mounts)
    assert "10.0.1.11\twebby\n" in hosts and "192.0.2.7\tdb.example db\n" in hosts
    assert name == "webby\n"
    (host,) = (line.split()[0] for line in hosts.splitlines() if line.endswith("\thostbox"))
    with machine.inside(lambda: Echo("the host's own")):
        assert machine.in_task("web1", lambda: tcp(host)).startswith("the host's own")
    assert resolv == "nameserver 127.0.0.11\noptions ndots:0\n"

    def sysctl(key: str) -> str:
        return machine.in_task(
            "web1", lambda: Path(f"/proc/thread-self/root/proc/sys/net/{key}").read_text().strip()
        )

    assert sysctl("ipv4/ip_unprivileged_port_start") == "0"
    assert sysctl("ipv6/conf/eth0/disable_ipv6") == "1" and sysctl("ipv6/conf/lo/disable_ipv6") == "0"
    machine.in_task("web1", lambda: socket.create_server(("::1", 80), family=socket.AF_INET6).close())


async def test_removal_leaves_nothing(lab: Lab) -> None:
    machine = lab.machines[0]
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("web1", "web", machine, 11)
    web = task("web1", net)
    before = machine.inside(link_names)
    assert "pst-up" in before
    await machine.call("apply", tables(net), [ingress_port(net, 80, ["web1"])], by_id(web))
    await machine.call("attach", web)
    assert machine.inside(_host_tables) == "table ip pyswarm_pst\n"
    mounts = [
        line for line in Path("/proc/self/mountinfo").read_text().splitlines() if str(lab.directory) in line
    ]
    await machine.call("stop", remove=True)
    eventually(lambda: machine.inside(link_names) == {"lo", "eth0"})
    assert machine.inside(_host_tables) == ""
    left = [
        line
        for line in Path("/proc/self/mountinfo").read_text().splitlines()
        if str(machine.paths.run) in line
    ]
    assert mounts and not left
    assert [path.name for path in machine.paths.run.iterdir()] == ["tasks"]
    forwarding = machine.inside(
        lambda: Path("/proc/thread-self/root/proc/sys/net/ipv4/ip_forward").read_text()
    )
    assert forwarding == "0\n"
    await _again(machine, net)


async def test_removal_without_a_start(lab: Lab) -> None:
    """`leave` after the agent died."""
    machine = lab.machines[0]
    await machine.call("apply", {}, [], {})
    await machine.call("attach", task("bare"))
    machine.kill()
    await machine.start(ready=False)
    await machine.call("stop", remove=True)
    eventually(lambda: machine.inside(link_names) == {"lo", "eth0"})
    left = [
        line
        for line in Path("/proc/self/mountinfo").read_text().splitlines()
        if str(machine.paths.run) in line
    ]
    assert not left


async def _again(machine: Machine, net: Net) -> None:
    """A removed network can be started again."""
    await machine.call("start")
    await machine.call("apply", tables(net), [], {})
    assert "pst-up" in machine.inside(link_names)
