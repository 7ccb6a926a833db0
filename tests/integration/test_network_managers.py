"""Containers that call a node: only the managers' own ports are closed, and proxies see a node's address."""

import contextlib

import pytest

from node_agent.network.plan.managers import manager_ports
from tests.integration.network_lab import (
    HERE6,
    OUTSIDE,
    OUTSIDE6,
    Echo,
    Lab,
    Net,
    by_id,
    have_address6,
    lab_fixture,
    tables,
    task,
    tcp,
)

pytestmark = pytest.mark.root
lab = lab_fixture(machines=1)


async def test_containers_do_not_reach_the_managers_ports(lab: Lab) -> None:
    (machine,) = lab.machines
    machine.inside(lambda: have_address6(HERE6))
    lab.in_outside(lambda: have_address6(OUTSIDE6))
    net = Net("app", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    net.member("web", "web", machine, 10)
    net.member6("web", 10)
    web, bare = task("web", net), task("bare")
    for port in (2377, 2400):
        for host in ("0.0.0.0", "::"):
            for enter in (machine.inside, lab.in_outside):
                lab.on_close(enter(lambda port=port, host=host: Echo("open", port, host)).close)
    places = [f"{OUTSIDE}:2378", f"[{OUTSIDE6}]:2378", "manager.example:2378"]
    await machine.call("guard", manager_ports(places, (2377, 2378), is_manager=False))
    await machine.call("apply", tables(net), (), by_id(web, bare))
    await machine.call("attach_many", [web, bare])

    def answers(name: str, address: str, port: int) -> bool:
        with contextlib.suppress(ConnectionRefusedError):
            return machine.in_task(name, lambda: tcp(address, port)).startswith("open")
        return False

    def reached(port: int) -> list[str]:
        found = [a for a in (OUTSIDE, machine.addr, OUTSIDE6, HERE6) if answers("web", a, port)]
        return found + [f"bare {a}" for a in (OUTSIDE, machine.addr) if answers("bare", a, port)]

    everywhere = [OUTSIDE, machine.addr, OUTSIDE6, HERE6, f"bare {OUTSIDE}", f"bare {machine.addr}"]
    assert reached(2400) == everywhere
    assert reached(2377) == [machine.addr, HERE6, f"bare {machine.addr}"], "this machine is no manager yet"
    await machine.call("guard", manager_ports(places, (2377, 2378), is_manager=True))
    assert (reached(2377), reached(2400)) == ([], everywhere)
    await machine.call("guard", manager_ports([], (2377, 2378), is_manager=False))
    assert reached(2377) == everywhere


async def test_a_container_calls_the_proxy_of_any_node_from_its_own_nodes_address(lab: Lab) -> None:
    (machine,) = lab.machines
    machine.inside(lambda: have_address6(HERE6))
    lab.in_outside(lambda: have_address6(OUTSIDE6))
    net = Net("app", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    net.member("web", "web", machine, 10)
    net.member6("web", 10)
    web = task("web", net)
    for host in ("0.0.0.0", "::"):
        for enter in (machine.inside, lab.in_outside):
            lab.on_close(enter(lambda host=host: Echo("proxy", 443, host)).close)
    await machine.call("apply", tables(net), (), by_id(web))
    await machine.call("attach_many", [web])
    nodes = (machine.addr, OUTSIDE, HERE6, OUTSIDE6)
    sources = machine.in_task("web", lambda: [tcp(address, 443).split()[1] for address in nodes])
    assert sources == [machine.addr, machine.addr, HERE6, HERE6]
