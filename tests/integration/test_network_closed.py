"""What a closed stack's tasks reach, and who reaches them. All servers are in the lab's own namespaces."""

import socket
from dataclasses import replace
from functools import partial

import dnslib
import pytest

from pyswarm.objects import Closure, Task
from pyswarm.rules.tasks.closure import closed_group
from pyswarm.specs import STACK_LABEL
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
    tables,
    task,
    tcp,
    udp,
)
from tests.integration.upstream_dns import Upstream
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)
CLOSED, RESTORED = Closure(original="shop"), Closure(original="staging", is_restored=True)
WEB, DB, OTHER, WEB_VIP, DB_VIP, GATEWAY = (f"10.0.1.{n}" for n in (10, 11, 12, 2, 3, 1))


class Staging:
    """`web` and `db` are on two machines, and share their network with `other`, of another stack."""

    def __init__(self, lab: Lab) -> None:
        self.home, self.far = lab.machines
        self.net = Net("app", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
        self.mesh = Net("mesh", 4096, "10.0.0.0/24", ingress=True, node_addrs=(self.home.addr, self.far.addr))
        self.homes = {"web": self.home, "db": self.far, "other": self.home}
        for number, (name, machine) in enumerate(self.homes.items(), 10):
            self.net.service(name, number - 8)
            self.net.member(name, name, machine, number)
            self.net.member6(name, number)
        self.mesh.member("web", "web", self.home, 10)

    async def apply(self, closure: Closure | None) -> None:
        def own(name: str, *nets: Net) -> Task:
            return replace(task(name, *nets), closure=closure, service_labels={STACK_LABEL: "staging"})

        tasks = by_id(own("web", self.mesh, self.net), own("db", self.net), task("other", self.net))
        self.net.members[:] = [
            replace(m, closed_group=closed_group(tasks[m.task_id])) for m in self.net.members
        ]
        ports = (ingress_port(self.mesh, 8080, ["web"]),)
        for machine in (self.home, self.far):
            local = [each for each in tasks.values() if self.homes[each.id] is machine]
            await machine.call("apply", tables(self.mesh, self.net), ports, by_id(*local))
            await machine.call("attach_many", local)


def answers(address: str, port: int = 80) -> bool:
    """A timeout fails the test, because a closed connection must be refused at once."""
    try:
        return bool(tcp(address, port))
    except ConnectionRefusedError:
        return False


def reached(machine: Machine, name: str, *addresses: str) -> list[str]:
    return machine.in_task(name, lambda: list(filter(answers, addresses)))


def resolves(machine: Machine, name: str) -> bool:
    query = dnslib.DNSRecord.question(name)
    reply = machine.in_task("web", lambda: query.send("127.0.0.11", 53, timeout=DEADLINE))
    return bool(dnslib.DNSRecord.parse(reply).rr)


async def test_a_running_stack_closes_stays_closed_without_its_agent_and_opens(lab: Lab) -> None:
    staging = Staging(lab)
    home, far = lab.machines
    for server in (lab.in_outside(partial(Echo, "outside")), lab.in_outside(Upstream)):
        lab.on_close(server.close)
    lab.on_close(home.inside(partial(Echo, "node")).close)
    inside, outside = [DB, DB_VIP, WEB_VIP, "fd00:1::b"], [OUTSIDE, GATEWAY, home.addr, OTHER, "fd00:1::c"]
    await staging.apply(None)
    for name, machine in staging.homes.items():
        for host in ("0.0.0.0", "::"):
            lab.on_close(machine.in_task(name, partial(Echo, name, 80, host)).close)
    assert reached(home, "web", *inside, *outside) == inside + outside
    assert resolves(home, "example.com")

    with home.in_task("web", lambda: socket.create_connection((OUTSIDE, 80), DEADLINE)) as earlier:
        assert earlier.recv(100)
        await staging.apply(CLOSED)
        with pytest.raises(ConnectionError):
            earlier.sendall(b"mail")
            earlier.recv(100)
    assert reached(home, "web", *inside, *outside) == inside
    with pytest.raises(PermissionError):
        home.in_task("web", lambda: udp(OUTSIDE))
    assert resolves(home, "db") and not resolves(home, "example.com")
    assert reached(home, "other", WEB, WEB_VIP, DB, "fd00:1::b", OUTSIDE) == [OUTSIDE]
    for machine in lab.machines:
        assert not lab.in_outside(partial(answers, machine.addr, 8080))
        (endpoint,) = (await machine.call("open_to_proxy", {("10.0.0.10", 80)})).values()
        assert machine.inside(partial(answers, *endpoint))

    home.kill()
    assert reached(home, "web", DB, OUTSIDE) == [DB] and not resolves(home, "example.com")
    await home.start()
    await staging.apply(None)
    assert reached(home, "web", *inside, *outside) == inside + outside
    assert resolves(home, "example.com") and lab.in_outside(partial(answers, far.addr, 8080))


async def test_a_restored_cluster_starts_closed_and_keeps_its_published_ports(lab: Lab) -> None:
    staging = Staging(lab)
    lab.on_close(lab.in_outside(partial(Echo, "outside")).close)
    await staging.apply(RESTORED)
    with echo(staging.home, "web"), echo(staging.far, "db"):
        assert reached(staging.home, "web", DB_VIP, OUTSIDE) == [DB_VIP]
        assert lab.in_outside(partial(answers, staging.far.addr, 8080))
