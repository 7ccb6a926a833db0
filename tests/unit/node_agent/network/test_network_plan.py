"""The plan of a node's networks, as a function of the managers' tables."""

from dataclasses import replace

import pytest

from node_agent.network.plan import (
    addresses,
    etc_hosts,
    interfaces,
    overlay,
    published_ports,
    resolv_conf,
    service_names,
)
from pyswarm.errors import Invalid, Unavailable
from pyswarm.objects import (
    AllocatedPool,
    IngressPort,
    IngressTarget,
    NetworkAttachment,
    NetworkTable,
    ServiceEntry,
    Task,
    TunnelEnd,
)
from pyswarm.specs import ContainerSpec, Driver, NetworkAttachmentSpec, PortConfig, TaskSpec
from tests.unit.node_agent.network.sample_tables import HERE, LOCAL, NODE, REMOTE, THERE, WEB, member, table


def test_macs_follow_dockers_scheme_and_differ_between_nodes() -> None:
    assert addresses.task_mac("10.0.1.10/24") == "02:42:0a:00:01:0a"
    assert addresses.node_mac(HERE) == "02:43:c0:00:02:01"
    assert addresses.node_mac("2001:db8::1") != addresses.node_mac("2001:db8::2")
    assert addresses.node_mac("2001:db8::1").startswith("02:43:0a:")
    assert addresses.task_mac("2001:db8::1").startswith("02:42:")


def test_network_with_a_local_and_a_remote_member() -> None:
    found = overlay.plan_network(table(LOCAL, REMOTE, services=(WEB,)), NODE)
    assert (found.bridge, found.vni, found.mtu) == ("br4097", 4097, 1450)
    assert found.addresses == {"10.0.1.1/24", "10.0.1.2/32"}
    assert found.forwards == {("02:42:0a:00:01:0b", THERE)}
    assert found.neighbours == {("10.0.1.10", "02:42:0a:00:01:0a"), ("10.0.1.11", "02:42:0a:00:01:0b")}
    assert found.rules.chains == {
        "v_br4097_10.0.1.2": ("dnat to numgen random mod 2 map { 0 : 10.0.1.10, 1 : 10.0.1.11 }",)
    }
    assert found.rules.elements["vips"] == {
        '"br4097" . 10.0.1.1': "goto to_host",
        '"br4097" . 10.0.1.2': "goto v_br4097_10.0.1.2",
    }
    assert found.rules.elements["own"] == {'"br4097" . 10.0.1.10 . 10.0.1.10': ""}
    assert found.rules.elements["egress"] == {'"br4097"': ""}
    assert found.targets == {"10.0.1.2": ("10.0.1.10", "10.0.1.11")}
    assert not found.peers


def test_only_healthy_members_get_connections_and_without_one_there_is_no_rule() -> None:
    sick = replace(LOCAL, healthy=False)
    found = overlay.plan_network(table(sick, REMOTE, services=(WEB,)), NODE)
    assert found.rules.chains == {"v_br4097_10.0.1.2": ("dnat to 10.0.1.11",)}
    found = overlay.plan_network(table(sick, services=(WEB,)), NODE)
    assert not found.rules.chains
    assert list(found.rules.elements["vips"]) == ['"br4097" . 10.0.1.1'], "only the gateway's address is left"
    assert "10.0.1.2/32" in found.addresses, "the fabric still owns the VIP and refuses connections"


def test_an_encrypted_network_uses_the_tunnel_and_a_smaller_mtu() -> None:
    plain = table(LOCAL, REMOTE, member("t3", "10.0.1.12", addr="192.0.2.3"))
    secret = table(*plain.members, driver=Driver(name="overlay", options={"encrypted": "true"}))
    secret = replace(
        secret, tunnel_ends=(TunnelEnd(node_addr=HERE, key="h"), TunnelEnd(node_addr=THERE, key="t"))
    )
    found = overlay.plan_network(secret, NODE)
    assert (found.mtu, found.encrypted) == (1370, True)
    assert found.tunnel_ends == {HERE: "h", THERE: "t"}
    assert overlay.overlay_mtu(secret.network, replace(NODE, local_addr="2001:db8::1")) == 1500 - 96 - 70
    assert (overlay.unreachable_peers(secret, NODE), overlay.unreachable_peers(plain, NODE)) == (
        ["192.0.2.3"],
        (),
    )


def test_a_dual_stack_network_has_ipv4_and_ipv6_rules() -> None:
    both = table(
        replace(LOCAL, address6="fd00:1::a"), services=(replace(WEB, vip6="fd00:1::2"),), enable_ipv6=True
    )
    found = overlay.plan_network(both, NODE)
    assert {"10.0.1.2/32", "fd00:1::2/128"} < found.addresses
    mac = "02:42:0a:00:01:0a"
    assert found.neighbours == {("10.0.1.10", mac), ("fd00:1::a", mac)}
    assert found.rules.chains == {"v_br4097_10.0.1.2": ("dnat to 10.0.1.10",)}
    assert found.rules6.chains == {"v_br4097_fd00_1__2": ("dnat to fd00:1::a",)}
    assert found.rules6.elements["vips"] == {'"br4097" . fd00:1::2': "goto v_br4097_fd00_1__2"}
    names = service_names.zone(both)
    assert names.names["www"] == ("10.0.1.2", "fd00:1::2") and names.reverse["fd00:1::2"] == "web"
    assert names.names["tasks.web"] == ("10.0.1.10", "fd00:1::a")


def test_an_internal_network_has_no_gateway_and_no_egress() -> None:
    found = overlay.plan_network(table(LOCAL, internal=True), NODE)
    assert found.addresses == frozenset() and found.routes == {"10.0.1.0/24"}
    assert found.rules.elements["egress"] == {} and found.rules.elements["subnets"] == {}


def test_ingress_goes_through_the_other_nodes_bridge() -> None:
    ports = [
        IngressPort(
            service_id="web",
            port=PortConfig(target_port=80, published_port=8080),
            targets=(IngressTarget(address="10.0.1.12", node_addr="192.0.2.3"),),
        )
    ]
    wide = replace(table(LOCAL, REMOTE, ingress=True), node_addrs=(HERE, THERE, "192.0.2.3", "192.0.2.4"))
    found = overlay.plan_network(wide, NODE, ports)
    macs = {addr: addresses.node_mac(addr) for addr in (THERE, "192.0.2.3", "192.0.2.4")}
    assert found.forwards == {(mac, addr) for addr, mac in macs.items()}
    assert dict(found.neighbours) == {
        "10.0.1.10": "02:42:0a:00:01:0a",
        "10.0.1.11": macs[THERE],
        "10.0.1.12": macs["192.0.2.3"],
    }
    assert {peer.gateway for peer in found.peers} == set(macs)
    assert found.rules.elements["peers"][f'"br4097" . {macs[THERE]}'] == "0xc0000202"
    assert found.rules.elements["ingress"] == {'"br4097"': ""} and found.rules.elements["subnets"] == {}


def test_mtu_option_and_underlay() -> None:
    def mtu(value: str, node: addresses.Node = NODE) -> int:
        options = {overlay.MTU_OPTION: value} if value else {}
        return overlay.overlay_mtu(table(driver=Driver(name="overlay", options=options)).network, node)

    assert mtu("") == 1450 and mtu("9000") == 9000
    assert mtu("", replace(NODE, underlay_mtu=9001)) == 8951
    assert mtu("", replace(NODE, local_addr="2001:db8::1")) == 1430
    for wrong in ("big", "-5", "10", "70000"):
        with pytest.raises(Invalid, match="68 to 65535"):
            mtu(wrong)


def test_network_without_a_vni_stays_on_the_node() -> None:
    bare = table(LOCAL, REMOTE)
    found = overlay.plan_network(replace(bare, network=replace(bare.network, vni=0)), NODE)
    assert not found.vni and not found.forwards and found.bridge.startswith("br-")
    assert len(found.bridge) <= 15


def ports(**targets: object) -> published_ports.PortPlan:
    entries = [
        IngressPort(
            service_id=f"s{number}",
            port=port,  # type: ignore[arg-type]
            targets=tuple(IngressTarget(address=a, node_addr=HERE) for a in ("10.0.0.5", "10.0.0.6")),
        )
        for number, port in enumerate(targets.values())
    ]
    return published_ports.plan_ports(entries, (), NODE)


def test_published_ports_lead_through_the_transit() -> None:
    found = ports(a=PortConfig(target_port=80, published_port=8080, protocol="udp"))
    assert found.host.elements["ports"] == {"udp . 8080": "169.254.9.2 . 8080"}
    assert found.fabric.elements["frontends"] == {"169.254.9.2 . udp . 8080": "goto p_169.254.9.2_udp_8080"}
    assert found.fabric.chains["p_169.254.9.2_udp_8080"] == (
        "meta l4proto udp dnat to numgen random mod 2 map { 0 : 10.0.0.5, 1 : 10.0.0.6 }:80",
    )
    assert found.targets["169.254.9.2", "udp", 8080] == ("10.0.0.5", "10.0.0.6")
    assert not found.aliases


def test_ports_of_one_address_of_the_host_get_a_transit_address_of_their_own() -> None:
    found = ports(
        a=PortConfig(target_port=80, published_port=80, host_ip="127.0.0.1"),
        b=PortConfig(target_port=80, published_port=80, host_ip="192.0.2.1"),
        c=PortConfig(target_port=80, published_port=80, host_ip="0.0.0.0"),
        d=PortConfig(target_port=80, published_port=81, host_ip="2001:db8::1"),
    )
    assert found.aliases == {"169.254.9.3/32", "169.254.9.4/32", "169.254.9.5/32"}
    assert found.relayed == {
        ("::", "tcp", 80): ("169.254.9.2", 80),
        ("2001:db8::1", "tcp", 81): ("169.254.9.5", 81),
    }
    assert found.host.elements["bound"] == {
        "127.0.0.1 . tcp . 80": "169.254.9.3 . 80",
        "192.0.2.1 . tcp . 80": "169.254.9.4 . 80",
    }
    assert found.host.elements["ports"] == {"tcp . 80": "169.254.9.2 . 80"}


def test_precedence_of_host_mode_ports_over_ingress_ports() -> None:
    port = PortConfig(target_port=80, published_port=8080, publish_mode="host")
    own = published_ports.Published(task_id="t1", port=port, address="10.0.1.10")
    ingress = IngressPort(service_id="s", port=replace(port, publish_mode="ingress"))
    assert published_ports.plan_ports((), (own,), NODE).targets["169.254.9.2", "tcp", 8080] == ("10.0.1.10",)
    assert published_ports.plan_ports((ingress,), (own,), NODE).targets["169.254.9.2", "tcp", 8080] == ()
    assert not published_ports.plan_ports((ingress,), (), NODE).fabric.elements["frontends"], (
        "no target: refused"
    )


def test_ipv6_clients_are_forwarded_if_every_task_listens_on_ipv6() -> None:
    def served(*addresses: str, port: int = 80) -> published_ports.PortPlan:
        entry = IngressPort(
            service_id="s",
            port=PortConfig(target_port=80, published_port=8080),
            targets=tuple(IngressTarget(address=a, node_addr=HERE) for a in ("10.0.0.5", "10.0.0.6")),
        )
        servers = [
            published_ports.Server("t", "tcp", port, address, f"fd00::{address[-1]}") for address in addresses
        ]
        return published_ports.plan_ports((entry,), (), NODE, open6=servers)

    frontend = NODE.fabric_address6
    found = served("10.0.0.5", "10.0.0.6")
    assert found.host6.elements["ports"] == {"tcp . 8080": f"{frontend} . 8080"}
    assert found.targets[frontend, "tcp", 8080] == ("fd00::5", "fd00::6")
    for other in (served("10.0.0.5"), served("10.0.0.5", "10.0.0.6", port=81)):
        assert not other.host6.elements["ports"] and not other.fabric6.chains, "carried"


def task(
    *attachments: NetworkAttachment, specs: tuple[NetworkAttachmentSpec, ...] = (), **container: object
) -> Task:
    return Task(
        id="abcdefghijklmnopqrstuvwxy",
        networks=attachments,
        spec=TaskSpec(container=ContainerSpec(**container), networks=specs),  # type: ignore[arg-type]
    )


def attachment(network_id: str, address: str) -> NetworkAttachment:
    return NetworkAttachment(network_id=network_id, addresses=(address,))


def named(network_id: str, number: int, **spec: object) -> NetworkTable:
    made = table(**spec)  # type: ignore[arg-type]
    gateway = "" if spec.get("internal") else f"10.0.{number}.1"
    pools = (AllocatedPool(subnet=f"10.0.{number}.0/24", gateway=gateway),)
    return replace(made, network=replace(made.network, id=network_id, vni=4096 + number, pools=pools))


TABLES = {
    "ingress": named("ingress", 0, ingress=True),
    "a": named("a", 1),
    "b": named("b", 2),
    "hidden": named("hidden", 3, internal=True),
}
PLANS = {key: overlay.plan_network(value, NODE) for key, value in TABLES.items()} | {
    "": overlay.local_plan(NODE)
}


def gateways_of(made: Task) -> list[tuple[str, tuple[str, ...]]]:
    return [(i.name, i.gateways) for i in interfaces.plan_task(made, TABLES, PLANS).interfaces]


@pytest.mark.parametrize(
    ("specs", "expected"),
    [
        ((), "a"),
        ((NetworkAttachmentSpec(target="b", priority=5),), "b"),
        (
            (NetworkAttachmentSpec(target="b", priority=5), NetworkAttachmentSpec(target="a", gw_priority=1)),
            "a",
        ),
        ((NetworkAttachmentSpec(target="hidden", gw_priority=9),), "a"),
        ((NetworkAttachmentSpec(target="ingress", gw_priority=9),), "a"),
    ],
)
def test_default_route(specs: tuple[NetworkAttachmentSpec, ...], expected: str) -> None:
    made = task(
        attachment("ingress", "10.0.0.9/24"),
        attachment("hidden", "10.0.3.9/24"),
        attachment("a", "10.0.1.9/24"),
        attachment("b", "10.0.2.9/24"),
        specs=specs,
    )
    routes = dict(gateways_of(made))
    position = {"a": "eth2", "b": "eth3"}[expected]
    assert {name for name, gateways in routes.items() if gateways} == {position}


def test_link_local_addresses_are_added_to_the_tasks_address() -> None:
    requested = NetworkAttachmentSpec(target="a", link_local=("169.254.7.7", "fe80::7"))
    made = interfaces.plan_task(task(attachment("a", "10.0.1.9/24"), specs=(requested,)), TABLES, PLANS)
    assert made.interfaces[0].addresses == ("10.0.1.9/24", "169.254.7.7/16"), "the network has no IPv6"


def test_the_ingress_network_is_the_default_route_if_no_other_network_is() -> None:
    made = task(attachment("hidden", "10.0.3.9/24"), attachment("ingress", "10.0.0.9/24"))
    assert gateways_of(made) == [("eth0", ()), ("eth1", ("10.0.0.1",))]
    assert interfaces.plan_task(made, TABLES, PLANS).interfaces[1].source_gateways == (
        ("10.0.0.9", "10.0.0.1"),
    )
    assert published_ports.answer_addresses([made], TABLES) == {}


def test_published_ports_lead_to_the_address_that_the_task_replies_from() -> None:
    made = task(attachment("ingress", "10.0.0.9/24"), attachment("a", "10.0.1.9/24"))
    assert published_ports.answer_addresses([made], TABLES) == {"10.0.0.9": "10.0.1.9"}
    assert published_ports.published_address(made, TABLES, "") == "10.0.1.9"


def test_names_are_resolved_in_order_of_network_priority() -> None:
    attachments = [attachment(name, f"10.0.{number}.9/24") for number, name in enumerate("abc", 1)]
    specs = (NetworkAttachmentSpec(target="a"), NetworkAttachmentSpec(target="c", priority=5))
    assert service_names.by_priority(task(*attachments, specs=specs)) == ("c", "a", "b")


def test_interface_names() -> None:
    made = task(
        attachment("a", "10.0.1.9/24"),
        attachment("b", "10.0.2.9/24"),
        specs=(NetworkAttachmentSpec(target="a", interface_name="eth1"),),
    )
    assert [i.name for i in interfaces.plan_task(made, TABLES, PLANS).interfaces] == ["eth1", "eth0"]


def test_a_missing_network_table_is_reported() -> None:
    with pytest.raises(Unavailable, match="network missing"):
        interfaces.plan_task(task(attachment("missing", "10.9.0.9/24")), TABLES, PLANS)


def test_tasks_without_networks_get_the_local_bridge() -> None:
    (interface,) = interfaces.plan_task(task(), TABLES, PLANS, "172.31.240.2").interfaces
    assert interface.addresses == ("172.31.240.2/20",) and interface.gateways == ("172.31.240.1",)
    assert addresses.local_address(["172.31.240.2", "172.31.240.4"]) == "172.31.240.3"
    assert not interfaces.plan_task(task(network_mode="none"), TABLES, PLANS).interfaces


def test_internal_task_has_no_address_for_host_ports() -> None:
    with pytest.raises(Invalid, match="not internal"):
        published_ports.published_address(task(attachment("hidden", "10.0.3.9/24")), TABLES, "")


def test_hosts_file() -> None:
    made = task(
        attachment("a", "10.0.1.9/24"),
        hostname="box",
        domainname="example.org",
        hosts=("192.0.2.7 db  db.example", "host-gateway outer"),
    )
    lines = etc_hosts.hosts_file(made, interfaces.plan_task(made, TABLES, PLANS), "169.254.7.1").splitlines()
    assert "192.0.2.7\tdb db.example" in lines and "169.254.7.1\touter" in lines
    assert lines[-1] == "10.0.1.9\tbox.example.org box"
    assert etc_hosts.hostname(task()) == "abcdefghijkl"


@pytest.mark.parametrize(
    ("container", "expected"),
    [
        ({}, "nameserver 127.0.0.11\nsearch lan\noptions timeout:1 ndots:0\n"),
        ({"dns_search": (".",)}, "nameserver 127.0.0.11\noptions timeout:1 ndots:0\n"),
        (
            {"dns_search": ("a", "b"), "dns_options": ("ndots:2",)},
            "nameserver 127.0.0.11\nsearch a b\noptions ndots:2\n",
        ),
    ],
)
def test_resolv_conf(container: dict[str, tuple[str, ...]], expected: str) -> None:
    host = resolv_conf.parse_resolv(
        "# c\ndomain x\nsearch lan\nnameserver 10.0.0.53 # y\noptions timeout:1\nnameserver\n"
    )
    assert host.nameservers == ("10.0.0.53",)
    assert resolv_conf.resolv_file(ContainerSpec(**container), host) == expected  # type: ignore[arg-type]


def test_resolv_conf_in_the_hosts_namespace() -> None:
    host = resolv_conf.ResolvConf(nameservers=("10.0.0.53",), search=("lan",))
    assert resolv_conf.host_resolv_file(ContainerSpec(), host) == "nameserver 10.0.0.53\nsearch lan\n"
    spec = ContainerSpec(dns_nameservers=("1.1.1.1",), dns_options=("rotate",), dns_search=(".",))
    assert resolv_conf.host_resolv_file(spec, host) == "nameserver 1.1.1.1\noptions rotate\n"


def test_a_starting_task_has_its_own_names_but_gets_no_balanced_traffic() -> None:
    old = replace(LOCAL, names=("web.1.t1", "web.1"))
    successor = replace(REMOTE, healthy=False, starting=True, names=("web.1.t2", "web.1"))
    second = replace(member("t3", "10.0.1.12"), healthy=False, starting=True, names=("web.2",))
    stopping = member("t4", "10.0.1.13", healthy=False)
    names = service_names.zone(table(old, successor, second, stopping, services=(WEB,))).names
    assert names["web.2"] == ("10.0.1.12",)
    assert names["web.1.t2"] == ("10.0.1.11",)
    assert names["web.1"] == names["tasks.web"] == ("10.0.1.10",)
    assert "web.t4" not in names


def test_zone() -> None:
    shared = ServiceEntry(service_id="db", name="db", mode="dnsrr", names=("db", "WWW"))
    gone = ServiceEntry(service_id="gone", name="gone", mode="dnsrr", names=("gone",))
    zones = [
        service_names.zone(
            table(
                LOCAL,
                REMOTE,
                member("t3", "10.0.1.12", service="db"),
                member("t4", "10.0.1.13", service="db", healthy=False),
                services=(WEB, shared, gone),
            )
        )
    ]
    assert service_names.lookup(zones, "web") == service_names.lookup(zones, "web.front") == ("10.0.1.2",)
    assert service_names.lookup(zones, "www") == ("10.0.1.12", "10.0.1.2"), (
        "an alias of two services resolves to both"
    )
    assert service_names.lookup(zones, "tasks.web") == ("10.0.1.10", "10.0.1.11")
    assert service_names.lookup(zones, "db.t3") == ("10.0.1.12",)
    assert service_names.lookup(zones, "db.t4") is None, "not healthy: not in DNS"
    assert service_names.lookup(zones, "gone") == () and service_names.lookup(zones, "example.com") is None
    assert service_names.reverse_lookup(zones, "10.0.1.2") == "web.front"
    assert (
        service_names.reverse_lookup(zones, "10.0.1.99") == ""
        and service_names.reverse_lookup(zones, "10.9.9.9") is None
    )


def test_a_space_in_a_networks_name_is_a_hyphen_in_dns() -> None:
    front = table(services=(WEB,))
    network = replace(front.network, spec=replace(front.network.spec, name="My net"))
    zones = [service_names.zone(replace(front, network=network))]
    assert service_names.reverse_lookup(zones, WEB.vip) == "web.my-net"
    assert service_names.lookup(zones, "web.my-net") == (WEB.vip,)


def test_a_service_without_dns_names_does_not_resolve() -> None:
    """On the ingress network services have a VIP and no name."""
    zones = [service_names.zone(table(services=(replace(WEB, names=()),)))]
    assert service_names.lookup(zones, "web") is None and service_names.reverse_lookup(zones, WEB.vip) == ""


def test_the_first_network_that_knows_a_name_answers() -> None:
    first, second = (
        service_names.zone(table(services=(WEB,))),
        service_names.zone(table(LOCAL, services=(replace(WEB, vip="10.0.1.3"),))),
    )
    assert service_names.lookup([first, second], "web") == ("10.0.1.2",)
    assert service_names.lookup([second, first], "web") == ("10.0.1.3",)


def test_names_of_the_containers_own_stack_take_precedence() -> None:
    """Two stacks from the same file share a proxy's network. Containers of Compose projects can do the same."""
    zoo = ServiceEntry(service_id="z", name="zoo_app", vip="10.0.1.3", names=("zoo_app", "app"), stack="zoo")
    abc = ServiceEntry(service_id="a", name="abc_app", vip="10.0.1.4", names=("abc_app", "app"), stack="abc")
    own = replace(abc, vip="10.0.2.4")
    bare = replace(member("t3", "10.0.1.30", service=""), names=("app",), stack="pet")
    proxy, default = (
        service_names.zone(table(bare, services=(zoo, abc))),
        service_names.zone(table(services=(own,))),
    )
    for stack, address in (("zoo", "10.0.1.3"), ("abc", "10.0.1.4"), ("pet", "10.0.1.30")):
        assert (
            service_names.lookup([proxy], "app", stack)
            == service_names.lookup([proxy], "app.front", stack)
            == (address,)
        )
    assert service_names.lookup([default, proxy], "app", "zoo") == ("10.0.1.3",), (
        "the own stack wins on any network"
    )
    assert service_names.lookup([proxy, default], "abc_app", "zoo") == ("10.0.1.4",)
    assert set(service_names.lookup([proxy], "app", "other") or ()) == {"10.0.1.3", "10.0.1.4", "10.0.1.30"}


def test_transit_addresses_differ_by_prefix_and_avoid_metadata() -> None:
    pairs = {addresses.transit_addresses(prefix) for prefix in ("ps", "psa", "psb", "pst")}
    assert len(pairs) == 4
    for number in range(500):
        host, fabric = addresses.transit_addresses(f"p{number}")
        assert not host.startswith("169.254.169.") and fabric.endswith(".2")


def test_interfaces_keep_their_position_when_networks_are_added_or_removed() -> None:
    assert interfaces.interface_order(("a", "b"), ["b", "c"]) == ("c", "b"), (
        "a new network takes the free position"
    )
    assert interfaces.interface_order(("a", "b"), ["b"]) == (interfaces.NOWHERE, "b")
    assert interfaces.interface_order((interfaces.NOWHERE, "b"), ["b", "c", "d"]) == ("c", "b", "d")


def test_a_link_alias_resolves_only_for_its_own_task() -> None:
    zone = service_names.Zone(network="net", names={"db": ("10.0.0.2",)}, reverse={})
    own = service_names.linked([zone], {"database": "db", "cache": "redis"})
    assert service_names.lookup([own, zone], "database") == ("10.0.0.2",)
    assert service_names.lookup([own, zone], "cache") is None, (
        "an alias resolves only once its container exists"
    )
    assert service_names.lookup([zone], "database") is None


def test_transit_addresses_avoid_the_subnets_of_cloud_services() -> None:
    chosen = {int(addresses.transit_addresses(f"p{number}")[0].split(".")[2]) for number in range(3000)}
    assert set(range(256)) - chosen == {0, 2, 4, 5, 10, 42, *range(161, 256)}
