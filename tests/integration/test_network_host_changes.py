"""The node follows changes that other programs make to its machine, without waiting for the periodic repair."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import closing

import pytest

from node_agent.network import link_messages, namespaces, netlink
from node_agent.network.probe import Peer
from tests.integration.network_lab import (
    OUTSIDE,
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    ingress_port,
    open_lab,
    tables,
    task,
    tcp,
    until,
)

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
            until(answers, 30)
            subprocess.run(["nsenter", f"--net={machine.net}", "nft", change], check=True)  # noqa: ASYNC221
        until(answers, 30)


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
        until(lambda mtu=mtu: everything_has(mtu), 30)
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
