"""IPv6 to and from the outside: outbound access, published ports, and host settings that survive forwarding."""

import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from node_agent.network import namespaces
from pyswarm.specs import PortConfig
from tests.integration.network_lab import (
    HERE6,
    OUTSIDE6,
    Echo,
    Lab,
    Machine,
    Net,
    by_id,
    have_address6,
    ingress_port,
    open_lab,
    tables,
    task,
    tcp,
)
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root


@pytest.fixture
async def lab() -> AsyncIterator[Lab]:
    """One machine with an IPv6 address, and a client outside."""
    async with open_lab(machines=1) as lab:
        lab.machines[0].inside(lambda: have_address6(HERE6))
        lab.in_outside(lambda: have_address6(OUTSIDE6))
        yield lab


def _setting(machine: Machine, name: str) -> str:
    path = Path("/proc/thread-self/root/proc/sys/net/ipv6/conf") / name
    return machine.inside(path.read_text).strip()


def _net(name: str, number: int, **options: bool) -> Net:
    subnet6 = f"fd00:{number}::/64"
    return Net(name, 4096 + number, f"10.0.{number}.0/24", ipv6=True, subnet6=subnet6, **options)


def _join(net: Net, machine: Machine, name: str, number: int) -> None:
    net.member(name, name, machine, number)
    net.member6(name, number)


async def test_outbound_ipv6(lab: Lab) -> None:
    (machine,) = lab.machines
    machine.inside(lambda: namespaces.write_sysctls({"net/ipv6/conf/eth0/accept_ra": "1"}))
    open_, other, hidden = _net("open", 1), _net("other", 2), _net("hidden", 3, internal=True)
    for net in (open_, other, hidden):
        _join(net, machine, net.id, 10)
    tasks = {net.id: task(net.id, net) for net in (open_, other, hidden)}
    await machine.call("apply", tables(hidden), (), by_id(tasks["hidden"]))
    assert _setting(machine, "all/forwarding") == "0", "no network needs forwarding yet"
    await machine.call("apply", tables(open_, other, hidden), (), tasks)
    await machine.call("attach_many", list(tasks.values()))
    server = lab.in_outside(lambda: Echo("outside", host="::"))
    lab.on_close(server.close)
    with machine.in_task("other", lambda: Echo("other", host="::")):
        assert machine.in_task("open", lambda: tcp(OUTSIDE6)) == f"outside {HERE6}"
        with pytest.raises(OSError):
            machine.in_task("hidden", lambda: tcp(OUTSIDE6, timeout=1))
        for address in ("fd00:2::a", "fd00:2::1"):
            with pytest.raises(OSError):
                machine.in_task("open", lambda address=address: tcp(address, timeout=1))
    with pytest.raises(OSError, match="unreachable"):
        machine.in_task("open", lambda: tcp("2001:db8:78::1"))
    assert _setting(machine, "eth0/accept_ra") == "2", "the host still accepts router advertisements"
    assert await machine.call("repair") == []
    machine.kill()
    await machine.start()
    await machine.call("apply", tables(open_, other, hidden), (), tasks)
    assert machine.in_task("open", lambda: tcp(OUTSIDE6)) == f"outside {HERE6}"
    await machine.call("stop", remove=True)
    assert (_setting(machine, "all/forwarding"), _setting(machine, "eth0/accept_ra")) == ("0", "1")


@pytest.mark.parametrize("others", [0, 20], ids=["one port", "a range"])
async def test_published_ports_keep_the_clients_address(lab: Lab, others: int) -> None:
    """The kernel forwards the connection if the server listens on IPv6. Otherwise the agent proxies it."""
    (machine,) = lab.machines
    app, ingress = _net("app", 1), Net("ingress", 4096, "10.0.0.0/24", ingress=True)
    own = PortConfig(target_port=80, published_port=8081, publish_mode="host")
    for number, name in ((10, "web1"), (11, "web2"), (12, "old")):
        _join(app, machine, name, number)
        ingress.member(name, name, machine, number)
    published = PortConfig(target_port=80, published_port=8080)
    webs = [task(name, app, ingress, ports=[published]) for name in ("web1", "web2")]
    old = task("old", app, ports=[own])
    everything = (
        tables(app, ingress),
        [ingress_port(ingress, port, ["web1", "web2"]) for port in (8080, *range(9000, 9000 + others))],
        by_id(*webs, old),
    )
    await machine.call("apply", *everything)
    await machine.call("attach_many", [*webs, old])
    await machine.call("publish", old)
    places = [("old", "0.0.0.0"), *((name, host) for name in ("web1", "web2") for host in ("0.0.0.0", "::"))]
    servers = [
        machine.in_task(name, lambda name=name, host=host: Echo(name, host=host)) for name, host in places
    ]
    for server in servers:
        lab.on_close(server.close)
    await machine.call("apply", *everything)

    def ask(port: int) -> set[str]:
        return {tcp(HERE6, port) for _ in range(20)}

    assert lab.in_outside(lambda: ask(8080)) == {f"web1 {OUTSIDE6}", f"web2 {OUTSIDE6}"}
    assert {answer.split()[0] for answer in lab.in_outside(lambda: ask(8081))} == {"old"}
    assert {answer.split()[0] for answer in machine.inside(lambda: ask(8080))} == {"web1", "web2"}
    assert {answer.split()[0] for answer in machine.in_task("old", lambda: ask(8080))} == {"web1", "web2"}
    with pytest.raises(ConnectionRefusedError):
        lab.in_outside(lambda: tcp(HERE6, 80))
    await machine.call("apply", everything[0], [], everything[2])
    eventually(lambda: lab.in_outside(_refused))


def _refused() -> bool:
    try:
        socket.create_connection((HERE6, 8080), timeout=DEADLINE).close()
    except ConnectionRefusedError:
        return True
    return False
