"""The resolver in real namespaces: names of the task's networks, and forwarding to servers outside."""

import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import dnslib
import pytest

from node_agent.network import netlink, route_messages
from tests.integration.network_lab import (
    OUTSIDE,
    Lab,
    Machine,
    Net,
    by_id,
    lab_fixture,
    tables,
    task,
)
from tests.integration.upstream_dns import Upstream
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root
lab = lab_fixture(machines=1)


def ask(machine: Machine, task_id: str, name: str, kind: str = "A", *, tcp: bool = False) -> dnslib.DNSRecord:
    query = dnslib.DNSRecord.question(name, kind)

    def over_udp() -> bytes:
        """Query over a connected socket, as libc's resolver does, so that only replies from the queried address
        arrive."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as item:
            item.settimeout(DEADLINE)
            item.connect(("127.0.0.11", 53))
            item.send(query.pack())
            return item.recv(4096)

    def over_tcp() -> bytes:
        return query.send("127.0.0.11", 53, tcp=True, timeout=DEADLINE)

    return dnslib.DNSRecord.parse(machine.in_task(task_id, over_tcp if tcp else over_udp))


def found(record: dnslib.DNSRecord) -> list[str]:
    return [str(answer.rdata) for answer in record.rr]


async def test_names_of_the_tasks_networks(lab: Lab) -> None:
    machine = lab.machines[0]
    one, two = Net("one", 4097, "10.0.1.0/24"), Net("two", 4098, "10.0.2.0/24")
    vip = one.service("web", 2, names=("web", "www"))
    one.service("store", 0, mode="dnsrr")
    vip_two = two.service("api", 2)
    one.member("client", "client", machine, 10)
    for number in (11, 12, 13):
        one.member(f"web{number}", "web", machine, number, healthy=number != 13)
        one.member(f"store{number}", "store", machine, number + 10, healthy=number != 13)
    two.member("api1", "api", machine, 11)
    client = task("client", one)
    await machine.call("apply", tables(one, two), (), by_id(client))
    await machine.call("attach", client)

    def names(name: str, kind: str = "A", *, tcp: bool = False) -> list[str]:
        return found(ask(machine, "client", name, kind, tcp=tcp))

    assert names("web") == names("WeB") == names("www") == names("web.one") == [vip]
    assert names("web", tcp=True) == [vip]
    assert sorted(names("tasks.web")) == ["10.0.1.11", "10.0.1.12"]
    assert sorted(names("store")) == sorted(names("tasks.store")) == ["10.0.1.21", "10.0.1.22"]
    assert {names("store")[0] for _ in range(10)} == {"10.0.1.21", "10.0.1.22"}
    assert names("web.web11") == ["10.0.1.11"]
    quiet = ask(machine, "client", "web", "AAAA")
    assert quiet.header.rcode == 0 and not quiet.rr
    assert names("2.1.0.10.in-addr.arpa", "PTR") == ["web.one."]
    assert names("11.1.0.10.in-addr.arpa", "PTR") == ["web.web11.one."]
    assert ask(machine, "client", "99.1.0.10.in-addr.arpa", "PTR").header.rcode == 3
    assert all(answer.ttl <= 5 for answer in ask(machine, "client", "web").rr)
    upstream = lab.in_outside(Upstream)
    lab.on_close(upstream.close)
    assert names("api") == ["198.51.100.7"] != [vip_two], "names on other networks do not resolve locally"
    one.set_health("store11", False)
    await machine.call("apply", tables(one, two), (), by_id(client))
    assert names("store") == ["10.0.1.22"], "an unhealthy task is dropped from later responses"
    assert names("store", tcp=True) == ["10.0.1.22"]


async def test_forwarding(lab: Lab) -> None:
    machine = lab.machines[0]
    net, hidden = Net("one", 4097, "10.0.1.0/24"), Net("hidden", 4098, "10.0.2.0/24", internal=True)
    for name in ("client", "own", "dead"):
        net.member(name, name, machine, 10 + len(name))
    hidden.member("inner", "inner", machine, 10)
    tasks = [
        task("client", net),
        task("own", net, dns_nameservers=("10.77.0.200", OUTSIDE)),
        task("dead", net, dns_nameservers=("10.77.0.200",)),
        task("inner", hidden),
        task("bare"),
    ]
    await machine.call("apply", tables(net, hidden), (), by_id(*tasks))
    await machine.call("attach_many", tasks)
    upstream = lab.in_outside(Upstream)
    lab.on_close(upstream.close)
    for task_id in ("client", "bare"):
        assert found(ask(machine, task_id, "example.com")) == ["198.51.100.7"]
    cut = ask(machine, "client", "big.example.com")
    assert cut.header.tc and not cut.rr
    assert len(found(ask(machine, "client", "big.example.com", tcp=True))) == 100
    assert found(ask(machine, "own", "example.com")) == ["198.51.100.7"], "the second server is asked"
    assert ask(machine, "dead", "example.com").header.rcode == 2
    with ThreadPoolExecutor() as pool:
        silent = pool.submit(ask, machine, "client", "silent.example.com")
        assert found(ask(machine, "client", "slow.example.com")) == ["198.51.100.7"]
        assert silent.result().header.rcode == 2
    before = len(upstream.asked)
    assert ask(machine, "inner", "example.com").header.rcode == 2
    assert len(upstream.asked) == before, "nothing leaves an internal network"
    machine.resolv.write_text("nameserver 10.77.0.200\n")
    assert ask(machine, "client", "example.com").header.rcode == 2, "the host's resolv.conf is read again"


@pytest.mark.parametrize("code", [2, 5])
async def test_the_next_server_is_tried_when_one_fails(lab: Lab, code: int) -> None:
    machine = lab.machines[0]
    net = Net("one", 4097, "10.0.1.0/24")
    net.member("client", "client", machine, 10)
    net.member("alone", "alone", machine, 11)
    first, second = "10.77.0.8", OUTSIDE
    client = task("client", net, dns_nameservers=(first, second))
    alone = task("alone", net, dns_nameservers=(first,))
    await machine.call("apply", tables(net), (), by_id(client, alone))
    await machine.call("attach_many", [client, alone])
    lab.in_outside(lambda: _add_address(f"{first}/24"))
    for address, response_code in ((first, code), (second, 0)):
        server = lab.in_outside(
            lambda address=address, response_code=response_code: Upstream(address, response_code)
        )
        lab.on_close(server.close)
    for tcp in (False, True):
        assert found(ask(machine, "client", "example.com", tcp=tcp)) == ["198.51.100.7"]
        assert ask(machine, "alone", "example.com", tcp=tcp).header.rcode == code


def _add_address(cidr: str) -> None:
    with contextlib.closing(netlink.Socket()) as route:
        route.run([route_messages.address(2, cidr)])


async def test_a_name_server_on_an_internal_network(lab: Lab) -> None:
    """The DNS servers that the service specifies are queried, but no server outside its networks is."""
    machine = lab.machines[0]
    hidden = Net("hidden", 4098, "10.0.2.0/24", internal=True)
    hidden.member("client", "client", machine, 10)
    hidden.member("dns", "dns", machine, 53)
    hidden.member("leak", "leak", machine, 11)
    client = task("client", hidden, dns_nameservers=("10.0.2.53",))
    server = task("dns", hidden)
    leak = task("leak", hidden, dns_nameservers=("127.0.0.1", OUTSIDE))
    await machine.call("apply", tables(hidden), (), by_id(client, server, leak))
    await machine.call("attach_many", [client, server, leak])
    for place in (lambda: machine.in_task("dns", Upstream), lambda: lab.in_outside(Upstream)):
        upstream = place()
        lab.on_close(upstream.close)
    own = machine.inside(lambda: Upstream("127.0.0.1"))
    lab.on_close(own.close)
    assert found(ask(machine, "client", "example.com")) == ["198.51.100.7"]
    assert ask(machine, "leak", "example.com").header.rcode == 2
    assert own.asked == upstream.asked == []
