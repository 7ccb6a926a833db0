"""Containers on the LAN (macvlan), combined with an overlay network and published ports."""

import pytest

from pyswarm.errors import Unavailable
from pyswarm.specs import Driver, PortConfig
from tests.integration.network_lab import (
    OUTSIDE,
    Echo,
    Lab,
    Net,
    by_id,
    echo,
    lab_fixture,
    resolve,
    tables,
    task,
    tcp,
)

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


def _lan(parent: str = "eth0") -> Net:
    driver = Driver(name="macvlan", options={"parent": parent})
    return Net("lan", 4097, "10.77.0.0/24", driver=driver)


async def test_containers_are_hosts_on_the_lan(lab: Lab) -> None:
    one, two = lab.machines
    lan, app = _lan(), Net("app", 4098, "10.0.1.0/24")
    for name, machine, number in (("a", one, 50), ("b", two, 51)):
        lan.member(name, "web", machine, number)
        app.member(name, "web", machine, number)
    own = PortConfig(target_port=80, published_port=8080, publish_mode="host")
    a, b = task("a", lan, app, ports=[own]), task("b", lan)
    await one.call("apply", tables(lan, app), (), by_id(a))
    await two.call("apply", tables(lan), (), by_id(b))
    await one.call("attach", a)
    await one.call("publish", a)
    await two.call("attach", b)
    server = lab.in_outside(lambda: Echo("outside"))
    lab.on_close(server.close)
    with echo(one, "a"), echo(two, "b"):
        assert one.in_task("a", lambda: tcp("10.77.0.51")) == "b 10.77.0.50"
        assert one.in_task("a", lambda: tcp(OUTSIDE)) == "outside 10.77.0.50", (
            "the source address is not translated"
        )
        assert lab.in_outside(lambda: tcp("10.77.0.51")) == f"b {OUTSIDE}"
        assert lab.in_outside(lambda: tcp(one.addr, 8080)) == f"a {OUTSIDE}", (
            "published ports use the overlay"
        )
        assert one.in_task("a", lambda: resolve("web.b")) == ["10.77.0.51"]
        assert await one.call("repair") == []
        one.kill()
        await one.start()
        await one.call("apply", tables(lan, app), (), by_id(a))
        assert one.in_task("a", lambda: tcp("10.77.0.51")) == "b 10.77.0.50"
        without = task("a", app, ports=[own])
        await one.call("reconnect", without)
        with pytest.raises(OSError):
            lab.in_outside(lambda: tcp("10.77.0.50", timeout=1))
        await one.call("reconnect", a)
        assert lab.in_outside(lambda: tcp("10.77.0.50")) == f"a {OUTSIDE}"


async def test_a_published_port_answers_a_client_on_the_tasks_lan(lab: Lab) -> None:
    one, lan, app = lab.machines[0], _lan(), Net("app", 4098, "10.0.1.0/24")
    for net in (lan, app):
        net.member("a", "web", one, 50)
    a = task("a", app, lan, ports=[PortConfig(target_port=80, published_port=8080, publish_mode="host")])
    await one.call("apply", tables(lan, app), (), by_id(a))
    await one.call("attach", a)
    await one.call("publish", a)
    with echo(one, "a"):
        assert lab.in_outside(lambda: tcp(one.addr, 8080, timeout=3)) == "a 10.0.1.1"


async def test_a_missing_parent_interface_is_reported(lab: Lab) -> None:
    (one, _), lan = lab.machines, _lan("lan7")
    lan.member("a", "web", one, 50)
    await one.call("apply", tables(lan), (), by_id(task("a", lan)))
    with pytest.raises(Unavailable, match="no interface lan7"):
        await one.call("attach", task("a", lan))
    assert await one.call("known") == []
