"""A task finds itself under its service's names, and a single replica connects from their address."""

from dataclasses import replace

import dnslib
import pytest

from node_agent.network.dns import answer, parse
from node_agent.network.plan.addresses import Node
from node_agent.network.plan.overlay import plan_network
from node_agent.network.plan.service_names import lookup, seen_by, zone
from pyswarm.objects import Member, Network, NetworkTable, ServiceEntry
from pyswarm.specs import NetworkSpec

VIP, OLD, NEW = "10.0.0.2", "10.0.0.3", "10.0.0.4"


@pytest.mark.parametrize(
    ("mode", "tasks", "client", "name", "address"),
    [
        ("vip", [NEW], NEW, "api", NEW),
        ("vip", [OLD, NEW], NEW, "shop_api.net", NEW),
        ("vip", [OLD, NEW], NEW, "tasks.api", OLD),
        ("vip", [OLD, NEW], OLD, "api", VIP),
        ("dnsrr", [NEW], NEW, "api", NEW),
        ("dnsrr", [OLD, NEW], NEW, "api", OLD),
    ],
)
@pytest.mark.parametrize("stack", ["", "shop"])
def test_service_names(stack, mode, tasks, client, name, address):
    common = {"service_id": "s", "node_id": "n", "node_addr": "", "mac_address": ""}
    table = NetworkTable(
        network=Network(id="n", spec=NetworkSpec(name="net")),
        members=tuple(
            Member(task_id=ip, address=ip, healthy=ip == OLD, starting=ip == NEW, **common) for ip in tasks
        ),
        services=(
            ServiceEntry(
                service_id="s", name="shop_api", mode=mode, vip=VIP, names=("shop_api", "api"), stack=stack
            ),
        ),
    )
    assert lookup([seen_by(zone(table), client, stack)], name, stack) == (address,)


OTHER, OTHER_VIP = "10.0.0.5", "10.0.0.6"
SCALED = ServiceEntry(service_id="s", name="shop_api", vip=VIP, names=("api", "shared"), stack="shop")
SINGLE = replace(SCALED, resolves_to_self=True, replica_addresses=(VIP,), replica_hostname="Box")
STATIC = replace(SCALED, resolves_to_self=True, replica_addresses=(OLD,))


def stack_table(entry, **new):
    """Return a table with the healthy task OLD and the task NEW of `entry`, and the task OTHER of another service."""
    old = Member(
        task_id=OLD, service_id="s", node_id="n", node_addr="", address=OLD, mac_address="", healthy=True
    )
    return NetworkTable(
        network=Network(id="n", spec=NetworkSpec(name="net")),
        members=(
            replace(old, names=("shop_api.1.x", "box")),
            replace(old, task_id=NEW, address=NEW, **new),
            replace(old, task_id=OTHER, address=OTHER, service_id="o"),
        ),
        services=(
            entry,
            ServiceEntry(service_id="o", name="o", vip=OTHER_VIP, names=("shared",), stack="shop"),
        ),
    )


@pytest.mark.parametrize(
    ("entry", "new", "client", "name", "addresses"),
    [
        (SINGLE, {}, NEW, "api", [NEW]),
        (SINGLE, {"healthy": False}, NEW, "api", [NEW]),
        (SINGLE, {}, NEW, "shared", [NEW, OTHER_VIP]),
        (SINGLE, {}, OTHER, "api", [VIP]),
        (SINGLE, {}, OTHER, "box", [VIP]),
        (SINGLE, {}, OTHER, "shop_api.1.x", [OLD]),
        (STATIC, {}, OTHER, "api", [OLD]),
        (SCALED, {}, NEW, "api", [VIP]),
        (SCALED, {"healthy": False, "starting": True}, NEW, "api", [NEW]),
        (SCALED, {}, OTHER, "api", [VIP]),
        (
            replace(SCALED, mode="dnsrr", vip="", resolves_to_self=True),
            {"healthy": False, "starting": True},
            NEW,
            "api",
            [NEW, OLD],
        ),
    ],
)
def test_answers_in_a_compose_style_stack(entry, new, client, name, addresses):
    zones = [seen_by(zone(stack_table(entry, **new)), client, "shop")]
    query = parse(bytes(dnslib.DNSRecord.question(name).pack()))
    for rotation in (0, 1):
        reply = dnslib.DNSRecord.parse(answer(query, zones, rotation, 512, "shop"))
        assert [str(record.rdata) for record in reply.rr] == addresses


@pytest.mark.parametrize(
    ("entry", "new", "sources"),
    [
        (SINGLE, {"healthy": False, "starting": True}, {OLD: VIP, NEW: VIP}),
        (SINGLE, {"healthy": False, "lost": True}, {OLD: VIP}),
        (
            replace(SINGLE, replica_addresses=(VIP, "fd00::2")),
            {"address6": "fd00::4"},
            {OLD: VIP, NEW: VIP, "fd00::4": "fd00::2"},
        ),
        (STATIC, {"lost": True}, {}),
        (SCALED, {}, {}),
    ],
)
def test_only_a_single_replica_connects_from_the_vip(entry, new, sources):
    node = Node(
        id="n",
        addr="192.0.2.1",
        local_addr="192.0.2.1",
        underlay_mtu=1500,
        host_address="",
        fabric_address="",
    )
    assert plan_network(stack_table(entry, **new), node).sources == sources


@pytest.mark.parametrize(
    ("mode", "client", "name", "addresses"),
    [
        ("vip", NEW, "tasks.api", (OLD, NEW)),
        ("vip", OLD, "tasks.api", (OLD, NEW)),
        ("vip", NEW, "api", (VIP,)),
        ("vip", OTHER, "tasks.api", (OLD,)),
        ("dnsrr", NEW, "api", (OLD, NEW)),
        ("dnsrr", OTHER, "api", (OLD,)),
    ],
)
def test_only_its_peers_find_a_task_that_does_not_listen_yet(mode, client, name, addresses):
    entry = replace(SCALED, mode=mode, vip=VIP if mode == "vip" else "")
    table = stack_table(entry, healthy=False, starting=True, awaits_ports=True)
    assert lookup([seen_by(zone(table), client, "shop")], name, "shop") == addresses


IN_PROJECT = replace(SCALED, resolves_to_tasks=True)
STARTING = {"healthy": False, "starting": True}


@pytest.mark.parametrize(
    ("new", "client", "name", "addresses"),
    [
        ({}, OTHER, "api", {OLD, NEW}),
        ({}, NEW, "api", {OLD, NEW}),
        ({}, OTHER, "shared", {OLD, NEW, OTHER_VIP}),
        ({"healthy": False}, OTHER, "api", {OLD}),
        (STARTING, OTHER, "api", {OLD}),
        (STARTING, NEW, "api", {OLD, NEW}),
    ],
)
def test_names_in_a_project_resolve_to_containers(new, client, name, addresses):
    zones = [seen_by(zone(stack_table(IN_PROJECT, **new)), client, "shop")]
    assert set(lookup(zones, name, "shop")) == addresses


def test_a_projects_only_container_resolves_while_it_starts():
    table = stack_table(IN_PROJECT, **STARTING)
    table = replace(table, members=table.members[1:])
    assert lookup([seen_by(zone(table), OTHER, "shop")], "api", "shop") == (NEW,)
