"""Name lookups while a node has no agent."""

import socket

import dnslib
import pytest

from node_agent.network import dns
from node_agent.task.records import Records
from pyswarm.objects import Assignments
from tests.integration.network_lab import Lab, Machine, Net, by_id, lab_fixture, tables, task
from tests.integration.upstream_dns import Upstream
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root
lab = lab_fixture(machines=1)
WEB, OUTSIDE_ADDRESS = "10.0.1.2", "198.51.100.7"


async def _attach_client(lab: Lab) -> tuple[Machine, Net]:
    lab.on_close(lab.in_outside(Upstream).close)
    machine, net = lab.machines[0], Net("n1", 4097, "10.0.1.0/24")
    net.service("web", 2)
    net.member("client", "client", machine, 10)
    await _apply(machine, net)
    await machine.call("attach", task("client", net))
    await machine.call("persist_resolvers")
    return machine, net


async def _apply(machine: Machine, net: Net) -> None:
    Records(machine.paths).save_assignment(Assignments(networks=tuple(tables(net).values())))
    await machine.call("apply", tables(net), (), by_id(task("client", net)))


def _ask(machine: Machine, name: str, *, tcp: bool = False) -> dnslib.DNSRecord:
    """Send a single query, so that a lost one fails the test."""
    query = dnslib.DNSRecord.question(name)
    reply = machine.in_task("client", lambda: query.send("127.0.0.11", 53, tcp=tcp, timeout=DEADLINE))
    return dnslib.DNSRecord.parse(reply)


def _assert_resolves(machine: Machine, name: str, address: str) -> None:
    for tcp in (False, True):
        assert str(_ask(machine, name, tcp=tcp).a.rdata) == address


async def test_names_resolve_after_a_crash_a_restart_and_a_stop(lab: Lab) -> None:
    machine, net = await _attach_client(lab)
    machine.kill()
    _assert_resolves(machine, "web", WEB)
    _assert_resolves(machine, "example.com", OUTSIDE_ADDRESS)
    await machine.start()
    _assert_resolves(machine, "web", WEB)
    db = net.service("db", 3)
    await _apply(machine, net)
    _assert_resolves(machine, "db", db)
    await machine.call("stop", remove=False)
    _assert_resolves(machine, "db", db)


async def test_no_name_is_forwarded_while_a_table_is_missing(lab: Lab) -> None:
    machine, _ = await _attach_client(lab)
    Records(machine.paths).save_assignment(Assignments())
    machine.kill()
    assert _ask(machine, "web").header.rcode == dns.SERVFAIL


@pytest.mark.parametrize("has_crashed", [False, True])
async def test_leaving_closes_the_resolver(lab: Lab, has_crashed: bool) -> None:
    machine, _ = await _attach_client(lab)
    if has_crashed:
        machine.kill()
        await machine.start()
    with machine.in_task("client", lambda: socket.socket(type=socket.SOCK_DGRAM)) as probe:

        def can_bind() -> bool:
            try:
                probe.bind(("127.0.0.11", dns.RESOLVER_PORT))
            except OSError:
                return False
            return True

        assert not can_bind()
        await machine.call("stop", remove=True)
        eventually(can_bind)
