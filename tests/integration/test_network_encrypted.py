"""Encrypted networks between machines: the packets on the wire, and changes of nodes, keys and processes."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import AsyncIterator, Sequence

import pytest

from node_agent.network import link_messages, namespaces, netlink
from pyswarm.errors import Unavailable
from pyswarm.objects import Task, TunnelEnd
from tests.integration.network_lab import Lab, Machine, Net, by_id, echo, open_lab, resolve, tables, task, tcp
from tests.integration.wire_capture import ENCRYPTED, Wire, send_text, tapped
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root


@pytest.fixture
async def lab(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Lab]:
    monkeypatch.setenv("REPAIR_INTERVAL", "3600")
    async with open_lab(machines=3) as lab:
        yield lab


async def _tunnel_ends(machines: Sequence[Machine]) -> tuple[TunnelEnd, ...]:
    """Return the tunnel endpoints, as the managers derive them from the nodes' descriptions."""
    return tuple([TunnelEnd(node_addr=m.addr, key=await m.call("wireguard_key")) for m in machines])


async def _deploy(machines: Sequence[Machine], nets: Sequence[Net], tasks: dict[str, Task]) -> None:
    """Send the tables and tasks to each machine. Each task is named after its machine."""
    for machine in machines:
        await machine.call("apply", tables(*nets), (), by_id(tasks[machine.name]))
        await machine.call("attach", tasks[machine.name])


async def test_an_encrypted_network_sends_nothing_in_plain_text(lab: Lab) -> None:
    one, two, _ = lab.machines
    plain = Net("plain", 4097, "10.0.1.0/24")
    secret = Net("secret", 4098, "10.0.2.0/24", driver=ENCRYPTED, tunnel_ends=await _tunnel_ends((one, two)))
    for net in (plain, secret):
        net.service("web", 2)
        for number, machine in enumerate((one, two)):
            net.member(machine.name, "web" if machine is two else "client", machine, 10 + number)
    await _deploy((one, two), (plain, secret), {m.name: task(m.name, plain, secret) for m in (one, two)})
    text = b"the cake is in the cellar, behind the apples"
    long = text * 20_000
    with tapped(lab, two) as wire, echo(one, "m1"), echo(two, "m2"):
        assert one.in_task("m1", lambda: resolve("web.secret")) == ["10.0.2.2"]
        assert one.in_task("m1", lambda: send_text("10.0.2.2", long)) == b"m2 " + long
        assert two.in_task("m2", lambda: send_text("10.0.2.10", long)) == b"m1 " + long
        assert not wire.carries(text)
        sizes = {len(frame) for frame in wire.frames}
        assert 1450 <= max(sizes) <= 1514, "packets fill the link's MTU and are not fragmented"
        assert not any(frame[12:14] == b"\x08\x00" and frame[20] & 0x3F for frame in wire.frames)
        assert one.in_task("m1", lambda: send_text("10.0.1.2", text)) == b"m2 " + text
        eventually(lambda: wire.carries(text))
        with contextlib.closing(two.in_task("m2", lambda: Wire("eth1"))) as link:
            one.in_task("m1", lambda: send_text("10.0.2.2", long))
        received = [frame for frame in link.frames if frame[26:30] == socket.inet_aton("10.0.2.10")]
        assert max(map(len, received)) > 1514, "segments from the tunnel are merged before they reach a task"


async def test_traffic_continues_while_keys_programs_and_agents_are_replaced(lab: Lab) -> None:
    one, two, three = lab.machines
    net = Net("secret", 4098, "10.0.2.0/24", driver=ENCRYPTED, tunnel_ends=await _tunnel_ends((one, two)))
    for number, machine in enumerate((one, two)):
        net.member(machine.name, "web", machine, 10 + number)
    tasks = {m.name: task(m.name, net) for m in (one, two)}
    await _deploy((one, two), (net,), tasks)
    with echo(one, "m1"), echo(two, "m2"), two.in_task("m2", lambda: _OpenConnection("10.0.2.10")) as talk:
        talk.send_text()
        # a third node joins
        net.member("m3", "web", three, 12)
        net.tunnel_ends = await _tunnel_ends(lab.machines)
        tasks["m3"] = task("m3", net)
        await _deploy((three,), (net,), tasks)
        for machine in (one, two):
            await machine.call("apply", tables(net), (), by_id(tasks[machine.name]))
        assert three.in_task("m3", lambda: tcp("10.0.2.10")) == "m1 10.0.2.12"
        # a new key is reported first, and used once it is in the tables
        previous = await one.call("wireguard_key")
        assert await one.call("renew_wireguard_key", 4e9, 1.0)
        assert await one.call("wireguard_key") != previous
        talk.send_text()
        net.tunnel_ends = await _tunnel_ends(lab.machines)
        for machine in (two, one, three):
            await machine.call("apply", tables(net), (), by_id(tasks[machine.name]))
        talk.send_text()
        assert three.in_task("m3", lambda: tcp("10.0.2.10")) == "m1 10.0.2.12"
        # the agent dies: the network keeps working, and the next agent takes it over
        one.kill()
        talk.send_text()
        await one.start()
        await one.call("apply", tables(net), (), by_id(tasks["m1"]))
        assert await one.call("repair") == []
        talk.send_text()
        # wireguard-go dies and is restarted immediately. The kernel's WireGuard cannot die.
        in_kernel = _remove_device(two) == ["wireguard"]
        if in_kernel:
            await two.call("repair")
        await asyncio.to_thread(talk.send_text)
        buffers = two.inside(_wireguard_buffers)
        assert len(buffers) == (0 if in_kernel else 2) and all("rb16777216" in line for line in buffers)


def _wireguard_buffers() -> list[str]:
    """Return the socket buffer sizes of wireguard-go, from ss(8). The kernel's WireGuard has none."""
    shown = subprocess.run(["ss", "-uanpmO"], capture_output=True, text=True, check=True).stdout
    return [line for line in shown.splitlines() if "wireguard-go" in line]


def _remove_device(machine: Machine) -> list[str]:
    """Remove the device, as if its process had been killed, and return the kind of the device."""

    def delete() -> list[str]:
        with contextlib.closing(netlink.Socket()) as route:
            found = [link for link in route.links() if link.name.startswith("wg-")]
            route.run([link_messages.link_delete(index=link.index) for link in found])
        return [link.kind for link in found]

    return namespaces.run_in(machine.paths.run / "network" / "tunnel", delete)


class _OpenConnection:
    """A connection to an Echo that must stay open throughout the test."""

    def __init__(self, address: str) -> None:
        self._connection = socket.create_connection((address, 80), timeout=DEADLINE)
        self._connection.recv(1000)

    def send_text(self) -> None:
        self._connection.sendall(b"still there?")
        assert self._connection.recv(1000) == b"still there?"

    def __enter__(self) -> _OpenConnection:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()


async def test_a_node_without_wireguard_says_what_to_install(lab: Lab) -> None:
    one, two, _ = lab.machines
    await two.call("stop", remove=False)
    two.kill()
    two.programs = str(lab.directory)
    await two.start()
    assert await two.call("wireguard_key") == ""
    net = Net("secret", 4098, "10.0.2.0/24", driver=ENCRYPTED, tunnel_ends=await _tunnel_ends((one,)))
    for number, machine in enumerate((one, two)):
        net.member(machine.name, "web", machine, 10 + number)
    tasks = {m.name: task(m.name, net) for m in (one, two)}
    await _deploy((one,), (net,), tasks)
    with pytest.raises(Unavailable, match="apt-get install wireguard-tools"):
        await _deploy((two,), (net,), tasks)
    two.kill()
    two.programs = one.programs
    await two.start()
    net.tunnel_ends = await _tunnel_ends((one, two))
    await one.call("apply", tables(net), (), by_id(tasks["m1"]))
    await _deploy((two,), (net,), tasks)
    with echo(one, "m1"):
        assert await asyncio.to_thread(two.in_task, "m2", lambda: tcp("10.0.2.10")) == "m1 10.0.2.11"
