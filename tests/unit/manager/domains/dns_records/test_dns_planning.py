"""Which addresses the leader plans for each name, and when."""

import asyncio
import sys
from dataclasses import replace

import pytest

from manager.core.controller import Controller
from manager.core.state import State
from manager.domains.dns_records.probes import AddressProber
from manager.domains.dns_records.reconciler import DnsReconciler, chosen
from manager.domains.dns_records.worker import DnsWorker
from manager.domains.routing.dns_names import addresses_of
from pyswarm.objects import (
    Cluster,
    DnsAddress,
    DnsName,
    NodeAddresses,
    NodeState,
    ProxyReport,
    RouteTraffic,
    Service,
)
from pyswarm.plumbing.clock import SeededIds
from pyswarm.rules.domains.dns_settings import zone_of
from pyswarm.specs import ClusterSpec, DnsSettings, Route, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.memory_store import MemoryStore
from tests.sim import clock
from tests.unit.rounds import Rounds, node

A, B, C, V6, PRIVATE = "203.0.113.1", "203.0.113.2", "203.0.113.3", "2001:db8::1", "192.168.1.5"
HOST = "shop.example.com"
SETTINGS = DnsSettings(provider="ddns", secret="dns", zones=("example.com",))
DOWN, DRAINED, PENDING, SILENT = (
    Code.DNS_NODE_DOWN,
    Code.DNS_NODE_DRAINED,
    Code.PROXY_PENDING,
    Code.DNS_NO_ANSWER,
)


def web(*hosts):
    return Service(id="web", spec=ServiceSpec(name="web", domains=tuple(Route(host=host) for host in hosts)))


def report(*hosts):
    return ProxyReport(routes=tuple(RouteTraffic(service_id="web", host=host) for host in hosts))


class Site(Rounds):
    """A cluster whose nodes n0, n1, ... have these addresses, and serve the hosts."""

    def __init__(self, *addresses, hosts=(HOST,), settings=SETTINGS):
        self.nodes = [node(f"n{number}", addr=ip) for number, ip in enumerate(addresses)]
        self.reports = dict.fromkeys((each.id for each in self.nodes), report(*hosts))
        self.answers = dict.fromkeys(addresses, True)
        super().__init__(DnsReconciler(self.reports, self.answers))
        self.put(Cluster(id="c", spec=ClusterSpec(dns=settings)), web(*hosts), *self.nodes)

    def wanted(self, after=1.0):
        self.advance(after)
        return self.view.get(DnsName, HOST).wanted


@pytest.mark.parametrize(
    ("addr", "local", "label", "private", "expected"),
    [
        (A, (A, B, "fe80::1", "fd00::1", V6), "", False, {A: True, V6: True}),
        (PRIVATE, (PRIVATE, A), "", False, {A: True}),
        (V6, (V6,), "", False, {V6: True}),
        (PRIVATE, (PRIVATE,), "", False, {}),
        (PRIVATE, (PRIVATE, V6), "", False, {}),
        ("100.64.0.1", ("100.64.0.1", "240.0.0.1"), "", False, {}),
        (A, (PRIVATE,), "", False, {A: False}),
        (A, (A, "127.0.0.1", PRIVATE), "", True, {PRIVATE: True}),
        (A, (A,), "", True, {}),
        (A, (A,), "off", False, {}),
        (PRIVATE, (PRIVATE,), "nat", False, {C: False}),
        (A, (A,), f"{PRIVATE}, 2001:DB8:0::1", False, {PRIVATE: False, V6: False}),
        (A, (A,), "nonsense", False, {}),
    ],
)
def test_a_nodes_addresses_and_whether_they_are_probed(addr, local, label, private, expected):
    machine = node("n", addr=addr, labels={"pyswarm.dns": label} if label else {})
    machine = replace(machine, addresses=NodeAddresses(local=local, observed=C))
    assert addresses_of(Site().view, machine, replace(SETTINGS, private_addresses=private)) == expected


@pytest.mark.parametrize(
    ("host", "zone"),
    [("example.com", "example.com"), ("*.eu.example.com", "eu.example.com"), ("badexample.com", "")],
)
def test_a_host_belongs_to_the_most_specific_zone(host, zone):
    assert zone_of(replace(SETTINGS, zones=("example.com", "eu.example.com")), host) == zone


@pytest.mark.parametrize(
    ("previous", "states", "serving", "expected"),
    [
        pytest.param((), {A: None, B: None}, (A,), (A,), id="only a proxy that has the host"),
        pytest.param((A, B), {A: None, B: None}, (), (A, B), id="a new leader has no reports"),
        pytest.param((A, B), {A: None, B: DOWN}, (A,), (A,), id="a dead node"),
        pytest.param((A, B), {A: DOWN, B: DOWN}, (), (A, B), id="all dead"),
        pytest.param((A,), {A: DOWN, B: DRAINED, C: SILENT}, (B, C), (B,), id="drained is better than dead"),
        pytest.param((A,), {A: DOWN, B: SILENT}, (B,), (B,), id="silent is better than dead"),
        pytest.param((), {A: PENDING, B: DRAINED}, (A, B), (), id="a new name waits for a probe"),
        pytest.param((A, V6), {A: DOWN, V6: None}, (V6,), (V6, A), id="the last A record stays"),
        pytest.param((A, V6), {B: PENDING, V6: None}, (V6,), (V6, A), id="until a new address serves"),
        pytest.param((A, V6), {V6: None}, (V6,), (V6,), id="no IPv4 node is left"),
        pytest.param((A, V6), {A: None, V6: DOWN}, (A,), (A,), id="the last AAAA record goes"),
        pytest.param((A,), {}, (), (A,), id="no node is left"),
    ],
)
def test_chosen_addresses(previous, states, serving, expected):
    addresses = [DnsAddress(id=ip, node_id=ip, reason=code and reason(code)) for ip, code in states.items()]
    assert chosen(previous, addresses, serving.__contains__) == expected


def test_a_name_has_eight_addresses_and_keeps_those_it_had():
    addresses = [DnsAddress(id=f"203.0.113.{number}") for number in range(10, 30)]
    wanted = chosen(("203.0.113.29",), addresses, lambda _: True)
    assert len(wanted) == 8 and "203.0.113.29" in wanted


def test_the_time_that_an_address_must_be_stable_doubles_and_is_forgotten():
    site = Site(A, B)
    for pause, delay in [*((1, delay) for delay in (30, 60, 120, 240, 480, 960, 1800, 1800)), (7200, 30)]:
        site.answers[B] = False
        assert site.wanted(pause) == (A,)
        site.answers[B] = True
        assert (site.wanted(), site.wanted(delay - 1), site.wanted()) == ((A,), (A,), (A, B))


def test_a_failure_during_the_recovery_restarts_it():
    site = Site(A, B)
    for answers in (False, True, False, True):
        site.answers[B] = answers
        assert site.wanted(20) == (A,)
    assert (site.wanted(29), site.wanted()) == ((A,), (A, B))


def test_a_drained_node_leaves_and_returns_at_once():
    site = Site(A, B)
    site.put(node("n1", addr=B, availability="drain"))
    assert site.wanted(0) == (A,)
    site.put(site.nodes[1])
    assert site.wanted(0) == (A, B)


def test_a_shared_address_stays_while_one_of_its_nodes_is_up():
    site = Site(A, A, B)
    site.put(node("n0", addr=A, state=NodeState.DOWN))
    assert site.wanted() == (A, B)
    site.put(node("n1", addr=A, state=NodeState.DOWN))
    assert site.wanted() == (B,)


def test_a_changed_address_is_followed():
    site = Site(A, B)
    site.put(node("n1", addr=C))
    assert site.wanted() == (A,)
    site.answers[C] = True
    assert site.wanted() == (A, C)
    assert B in site.view.get(DnsName, HOST).ours, "so that its record may be removed"


def test_an_unused_name_is_removed_after_five_ttls_unless_it_returns():
    site = Site(A)
    site.put(web())
    for seconds, removing in ((299, False), (1, True)):
        assert site.wanted(seconds) == (A,)
        assert site.view.get(DnsName, HOST).removing == removing
    site.put(web(HOST))
    assert not site.view.get(DnsName, HOST).removing


@pytest.mark.parametrize("settings", [None, replace(SETTINGS, certificates_only=True)])
def test_without_the_setting_nothing_is_stored_woken_or_contacted(settings):
    site = Site(A, settings=settings)
    assert not [*site.view.all(DnsName), *site.view.all(DnsAddress), *site.wake]

    def contact(_):
        raise AssertionError("contacted")

    async def lead():
        time, store = clock.VirtualClock(), MemoryStore()
        controller = Controller(store, State(SeededIds(1)), site.reconcilers, time)
        workers = (
            DnsWorker(controller, time, bytes, contact),
            AddressProber(controller, site.reports, {}, contact),
        )
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(each.run()) for each in (controller, *workers)]
            await controller.submit(lambda tx: [tx.put(obj) for obj in site.view.objects()])
            await asyncio.sleep(3600)
            for task in tasks:
                task.cancel()
        return store.server.revision

    assert clock.run(lead()) == 1


def planning_cost(names, nodes):
    """Return the executed lines of Python, which the machine's load does not affect."""
    hosts = [f"h{number}.example.com" for number in range(names)]
    site = Site(*(f"203.0.113.{number}" for number in range(nodes)), hosts=hosts)
    site.reports["n7"] = report(*hosts[::2])
    lines = 0

    def count(frame, event, arg):
        nonlocal lines
        lines += event == "line"
        return count

    previous = sys.gettrace()
    sys.settrace(count)
    try:
        plan = site.reconcilers[0].plan(site.view, (), site.now)
    finally:
        sys.settrace(previous)
    assert not plan.puts and len(site.view.get(DnsName, hosts[1]).wanted) == 8
    return lines


def test_the_work_is_linear_in_the_names_and_nodes():
    assert planning_cost(500, 100) < 5.5 * planning_cost(100, 20)


def test_previews_share_one_wildcard_but_keep_the_records_that_they_have():
    hosts = [f"{name}-shop.try.example.com" for name in ("old", "a", "b")]
    site = Site(A, B)
    site.reports["n0"] = report(HOST, *hosts)
    preview = web(*hosts)
    preview = replace(preview, id="p", spec=replace(preview.spec, name="shop--a_web"), preview_of="shop")
    site.put(DnsName(id=hosts[0], zone="example.com"), preview)
    site.advance(1.0)
    wanted = {name.id: name.wanted for name in site.view.all(DnsName)}
    assert wanted == {HOST: (A, B), hosts[0]: (A,), "*.try.example.com": (A,)}


def test_a_name_keeps_its_records_while_a_served_alias_leads_to_it():
    www = "www.example.com"
    site = Site(A, hosts=(HOST, www))
    site.put(replace(site.view.get(DnsName, www), alias_of=HOST), web(www))
    assert site.wanted() == (A,) and not site.view.get(DnsName, HOST).unused_since
    site.put(web())
    assert site.view.get(DnsName, HOST).unused_since


def test_a_name_that_a_deeper_one_hides_from_its_wildcard_gets_records():
    site = Site(A, hosts=("*.example.com", f"api.{HOST}"))
    assert site.wanted() == (A,)
    site.put(web("*.example.com"))
    assert site.view.get(DnsName, HOST).unused_since


def test_a_name_that_the_users_records_hide_from_its_wildcard_keeps_its_addresses():
    site = Site(A, hosts=("*.example.com", HOST))
    site.put(replace(site.view.get(DnsName, HOST), owned=True, hides_wildcard=True), web("*.example.com"))
    assert not site.view.get(DnsName, HOST).unused_since
    site.put(web())
    assert site.view.get(DnsName, HOST).unused_since
