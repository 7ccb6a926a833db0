"""When a node dies, clients of its tasks are notified, and new connections go to the remaining tasks."""

import asyncio
import contextlib
import socket
from collections.abc import Callable

import pytest

from node_agent.network import link_messages, netlink
from tests.integration.network_lab import (
    Echo,
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    ingress_port,
    lab_fixture,
    tables,
    task,
)
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


def _cut(machine: Machine) -> None:
    """Disconnect the machine, so that it appears to be powered off."""

    def down() -> None:
        with contextlib.closing(netlink.Socket()) as route:
            route.run([link_messages.link_delete(name="eth0")])

    machine.inside(down)


def _open(address: str, port: int = 80) -> socket.socket:
    item = socket.create_connection((address, port), timeout=DEADLINE)
    assert item.recv(100)
    return item


def _opening(address: str, port: int = 80) -> socket.socket:
    """Start a connection whose first packet is lost, so that it stays in the SYN_SENT state."""
    item = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM)
    item.setblocking(False)
    item.connect_ex((address, port))
    item.settimeout(DEADLINE)
    return item


def _reply_or_error(item: socket.socket) -> str:
    """Return the name of the server that replied, or the name of the error."""
    try:
        return item.recv(100).decode().split()[0]
    except OSError as exc:
        return type(exc).__name__


async def test_connections_to_a_dead_node_are_reset_and_new_ones_go_elsewhere(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True, node_addrs=(one.addr, two.addr))
    vip = net.service("web", 2)
    net.member("client", "other", one, 10)
    for number, machine in ((11, one), (12, two)):
        net.member(f"web{number}", "web", machine, number)
        net.member6(f"web{number}", number)
        ingress.member(f"web{number}", "web", machine, number)
    net.member6("client", 10)
    client, live, dying = task("client", net), task("web11", net, ingress), task("web12", net, ingress)

    async def tell(machine: Machine, targets: list[str], *tasks: object) -> None:
        everything = tables(net, ingress), [ingress_port(ingress, 8080, targets)], by_id(*tasks)
        await machine.call("apply", *everything)

    net.set_health("web11", False)
    await tell(one, ["web12"], client, live)
    await tell(two, ["web12"], dying)
    await one.call("attach_many", [client, live])
    await two.call("attach", dying)
    places: dict[str, tuple[Callable[[Callable[[], socket.socket]], socket.socket], str, int]] = {
        "vip": (lambda work: one.in_task("client", work), vip, 80),
        "vip6": (lambda work: one.in_task("client", work), "fd00:1::2", 80),
        "address": (lambda work: one.in_task("client", work), "10.0.1.12", 80),
        "address6": (lambda work: one.in_task("client", work), "fd00:1::c", 80),
        "published": (lab.in_outside, one.addr, 8080),
        "published, here": (one.inside, "127.0.0.1", 8080),
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(echo(one, "web11"))
        stack.enter_context(echo(two, "web12"))
        for machine, name in ((one, "web11"), (two, "web12")):
            stack.callback(machine.in_task(name, lambda name=name: Echo(name, host="::")).close)
        kept = {
            name: stack.enter_context(within(lambda address=address, port=port: _open(address, port)))
            for name, (within, address, port) in places.items()
        }
        _cut(two)
        waiting = {
            name: stack.enter_context(within(lambda address=address, port=port: _opening(address, port)))
            for name, (within, address, port) in places.items()
            if "address" not in name
        }
        net.set_health("web11", True)
        net.lose("web12")
        ingress.lose("web12")
        await tell(one, ["web11"], client, live)
        # These connections are idle, so nothing but the agent's reset would ever end them.
        ends = await asyncio.gather(*(asyncio.to_thread(_reply_or_error, item) for item in kept.values()))
        assert dict(zip(kept, ends, strict=True)) == dict.fromkeys(kept, "ConnectionResetError")
        ends = await asyncio.gather(*(asyncio.to_thread(_reply_or_error, item) for item in waiting.values()))
        assert dict(zip(waiting, ends, strict=True)) == dict.fromkeys(waiting, "web11")
        with pytest.raises(ConnectionRefusedError):
            one.in_task("client", lambda: _open("10.0.1.12"))


async def test_connections_to_a_former_task_address_are_refused_until_it_is_reused(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24")
    net.member("client", "other", one, 10)
    net.member("old", "web", two, 11)
    client, old = task("client", net), task("old", net)
    await one.call("apply", tables(net), (), by_id(client))
    await two.call("apply", tables(net), (), by_id(old))
    await one.call("attach", client)
    await two.call("attach", old)
    with echo(two, "old"), one.in_task("client", lambda: _open("10.0.1.11")) as kept:
        net.remove("old")
        await one.call("apply", tables(net), (), by_id(client))
        assert await asyncio.to_thread(_reply_or_error, kept) == "ConnectionResetError"
        with pytest.raises(ConnectionRefusedError):
            one.in_task("client", lambda: _open("10.0.1.11"))
    net.member("new", "web", one, 11)
    new = task("new", net)
    await one.call("apply", tables(net), (), by_id(client, new))
    await one.call("attach", new)
    with echo(one, "new"):
        one.in_task("client", lambda: _open("10.0.1.11")).close()
