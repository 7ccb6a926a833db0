"""Domains from the file or the flag to the nodes' tables: conversion, validation, ownership and deltas."""

import json
from dataclasses import replace

import pytest

from cli.parsing import service_flags
from cli.releases.generated import sources_of
from compose.convert import convert_stack
from compose.errors import ComposeErrors
from compose.load import load_project
from compose.plan import StackState, plan_stack, render_text
from engine_api.metrics import Scrape, exposition
from manager.secrets.collector import in_use
from node_agent.network.plan.proxy_ports import assign, with_proxy_ports
from node_agent.network.plan.published_ports import PortPlan
from pyswarm.api import Empty, InfoResponse, NodeCommand, RemoveRequest, RevisionContent
from pyswarm.errors import Conflict, InUse, Invalid, NotFound, PermissionDenied
from pyswarm.objects import (
    Grant,
    NodeState,
    ProxyReport,
    RouteTraffic,
    Secret,
    Service,
    Task,
    TaskState,
    TaskStatus,
)
from pyswarm.rules.tasks import route_ports
from pyswarm.rules.tasks.up_to_date import same_work
from pyswarm.specs import ClusterSpec, EndpointSpec, PortConfig, ProxySettings, Route, SecretSpec, ServiceSpec
from tests.unit import rounds
from tests.unit.engine_api.metric_samples import samples, value
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, of, service
from tests.unit.manager.dispatcher.tracked_cluster import TrackedCluster
from tests.unit.manager.domains.routed_specs import routed
from tests.unit.node_agent.network.sample_tables import NODE

USERS = "secrets: {users: {content: 'ann:$$6$$salt$$hash'}, md5: {content: 'ann:$$apr1$$salt$$hash'}}\n"


@pytest.fixture
def stack(tmp_path):
    def convert(domains, more=""):
        file = tmp_path / "compose.yml"
        file.write_text(
            f"{USERS}services:\n  web:\n    image: web\n    x-pyswarm:\n      domains: {domains}\n{more}"
        )
        return convert_stack(load_project([file], environ={}, project_name="p"), "shop")

    return convert


# ------------------------------------------------------------------------------------------ what users write


@pytest.mark.parametrize(
    ("entry", "flag", "expected"),
    [
        ("Shop.Example.com.", "Shop.Example.com.", Route(host="shop.example.com")),
        ("bücher.example/api/", "bücher.example/api/", Route(host="xn--bcher-kva.example", path="/api")),
        (
            "{host: '*.a.test', path: v1, tls: off}",
            "host=*.a.test,path=v1,tls=off",
            Route(host="*.a.test", path="/v1", tls="off"),
        ),
        (
            "{host: www.a.test, redirect: a.test}",
            "www.a.test,redirect=a.test",
            Route(host="www.a.test", redirect="https://a.test"),
        ),
        (
            "{host: a.test, protocol: https, compress: true, rate_limit: 100/5m}",
            "a.test,protocol=https,compress,rate-limit=100/5m",
            Route(host="a.test", protocol="https", compress=True, rate_limit="100/5m"),
        ),
        (
            "{host: a.test, reuse_connections: true}",
            "a.test,reuse-connections",
            Route(host="a.test", reuse_connections=True),
        ),
        (
            "{host: a.test, certificate: users}",
            "a.test,certificate=shop_users",
            Route(host="a.test", tls="secret", certificate="shop_users"),
        ),
        (
            "{host: a.test, port: 81, sticky: true, max_body_size: 1m, timeout: 2m, allow: 10.0.0.0/8, "
            "basic_auth: users, https_redirect: false, response_headers: {Vary: 'a, b'}}",
            "a.test,port=81,sticky,max-body-size=1m,timeout=2m,allow=10.0.0.0/8,basic-auth=shop_users,"
            'https-redirect=false,"response-header=Vary: a, b"',
            Route(
                host="a.test",
                port=81,
                sticky=True,
                max_body_size=1 << 20,
                timeout=120,
                allow=("10.0.0.0/8",),
                basic_auth="shop_users",
                https_redirect=False,
                response_headers={"Vary": "a, b"},
            ),
        ),
    ],
)
def test_the_file_the_flag_and_an_export_give_the_same_route(stack, tmp_path, entry, flag, expected):
    assert stack(f"[{entry}]").services[0].domains == (expected,)
    assert service_flags.apply(ServiceSpec(), {"domain_add": (flag,)}, {}).domains == (expected,)
    sources, _ = sources_of("shop", RevisionContent(services=tuple(stack(f"[{entry}]").services)))
    (tmp_path / "export.yml").write_bytes(sources.files[0].data)
    exported = load_project([tmp_path / "export.yml"], environ={}, project_name="p")
    assert convert_stack(exported, "shop").services[0].domains == (expected,)


@pytest.mark.parametrize(
    ("entry", "field", "words"),
    [
        ("https://a.test", "host", "without a scheme"),
        ("a.test:8080", "host", "or port"),
        ("a.*.test", "host", "not a host name"),
        ("straße.example", "host", "not a host name"),
        ("192.0.2.1", "host", "an IP address"),
        ('"a.test\\nlisten x"', "host", "not a host name"),
        ("{host: a.test, path: '/a b'}", "path", "not a path"),
        ("{host: a.test, path: /a/../b}", "path", "not a path"),
        ("{host: a.test, port: 70000}", "port", "not a port"),
        ("{host: a.test, redirect: a.test}", "redirect", "to itself"),
        ("{host: a.test/x*, strip_prefix: true}", "strip_prefix", "ends in"),
        ("{host: a.test, path: /x*/y}", "path", "not a path"),
        ("{host: a.test/x, strip_prefix: true, redirect: a.test/x}", "redirect", "to itself"),
        ("{host: a.test, redirect: 'b.test/?a=b'}", "redirect", "without a query"),
        ('{host: a.test, request_headers: {A: "b\\r\\nC: d"}}', "request_headers.A", "one line"),
        ("{host: a.test, response_headers: {Content-Length: 1}}", "response_headers.Content-Length", "proxy"),
        ("{host: a.test, protocol: h2c, reuse_connections: true}", "reuse_connections", "h2c"),
        ("{host: a.test, allow: [office]}", "allow[0]", "not an IP address"),
        ("{host: a.test, tls: secret}", "tls", "needs `certificate`"),
        ("{host: a.test, basic_auth: nobody}", "basic_auth", "not defined"),
        ("{host: a.test, basic_auth: md5}", "basic_auth", "htpasswd -nB"),
        *(
            (f"{{host: a.test, rate_limit: {rate}}}", "rate_limit", "10/s")
            for rate in ("often", "0/s", "1/0s", "1/25h", "1/2d", "1/1.5s")
        ),
        ("OK.test/", "", "listed twice"),
    ],
)
def test_a_bad_entry_is_refused_at_its_line(stack, entry, field, words):
    with pytest.raises(ComposeErrors) as caught:
        stack(f"\n        - ok.test\n        - {entry}")
    [problem] = caught.value.problems
    assert problem.path == f"services.web.x-pyswarm.domains[1].{field}".rstrip(".")
    assert ":8:" in str(problem) and words in str(problem)


@pytest.mark.parametrize("more", ["network_mode: host", "deploy: {mode: replicated-job}"])
def test_services_that_the_proxy_cannot_serve_are_refused(stack, more):
    with pytest.raises(ComposeErrors, match=r"x-pyswarm\.domains"):
        stack("a.test", f"    {more}\n")


@pytest.mark.parametrize(
    ("more", "order"),
    [
        ("expose: [3000]", "start-first"),
        ("deploy: {update_config: {delay: 1s}}", "start-first"),
        ("deploy: {update_config: {order: stop-first}}", "stop-first"),
        ("volumes: [./site:/site:ro]", "start-first"),
        ("volumes: [./data:/data]", None),
    ],
)
def test_new_tasks_start_first_unless_the_file_says_otherwise_or_they_share_data(stack, more, order):
    update = stack("a.test", f"    {more}\n").services[0].update
    assert (update and update.order) == order


def test_flags_add_replace_and_remove_domains():
    spec = routed(ServiceSpec(), "a.test", "a.test/api", "b.test")
    changed = service_flags.apply(
        spec, {"domain_add": ("b.test,port=81",), "domain_rm": ("A.test/api/",)}, {}
    )
    assert changed.domains == (Route(host="a.test"), Route(host="b.test", port=81))
    for flags in (
        {"domain_rm": ("c.test",)},
        *({"domain_add": (f"a.test,{o}",)} for o in ("x=1", "port=x", "tls")),
    ):
        with pytest.raises(Invalid):
            service_flags.apply(spec, flags, {})


def test_the_plan_shows_each_changed_route(stack):
    state = StackState(services=(Service(id="s", spec=stack("[a.test, b.test]").services[0]),))
    text = render_text(plan_stack(stack("[c.test/api, {host: a.test, port: 81}]"), state, prune=False))
    changes = [line.strip() for line in text.splitlines() if ".test" in line]
    assert changes == [
        "change port of domain a.test from 0 to 81",
        "remove https://b.test",
        "add https://c.test/api",
    ]


# ------------------------------------------------------------------------------------------ the managers


async def test_an_address_belongs_to_one_service_and_can_move_in_one_deploy():
    async with cluster() as c:
        web, api = service(name="web"), service(name="api")
        await c.deploy(ROOT, "shop", routed(web, "a.test"), routed(api, "a.test/api"))
        with pytest.raises(Conflict, match=r"service blog_web: domain a\.test/api .* by service shop_api"):
            await c.create(ROOT, service=routed(service("blog"), "a.test/api"))
        with pytest.raises(Invalid, match="already used by service shop_web"):
            await c.deploy(ROOT, "shop", routed(api, "a.test"), routed(web, "a.test"))
        await c.deploy(ROOT, "shop", routed(api, "a.test"), routed(web, "a.test/api"))


@pytest.mark.parametrize("order", [1, -1])
async def test_the_proxys_ports_cannot_also_be_published(order):
    published = EndpointSpec(ports=(PortConfig(target_port=80, published_port=443),))
    first, second = [routed(service(), "a.test"), replace(service("edge"), endpoint=published)][::order]
    async with cluster() as c:
        await c.create(ROOT, service=first)
        with pytest.raises(Conflict, match=r"edge_web publishes port 443.* a\.test of service shop_web"):
            await c.create(ROOT, service=second)


async def test_a_service_with_a_domain_is_told_to_give_up_the_proxys_port():
    published = EndpointSpec(ports=(PortConfig(target_port=8080, published_port=80),))
    async with cluster() as c:
        with pytest.raises(Conflict, match="remove that entry from its `ports`"):
            await c.create(ROOT, service=replace(routed(service(), "a.test"), endpoint=published))


@pytest.mark.parametrize("address", ["blog.a.test/admin", "*.a.test", "eu.wild.test"])
async def test_an_operator_cannot_take_part_of_another_stacks_domain(address):
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        await c.create(ROOT, service=routed(service("blog"), "blog.a.test", "*.wild.test"))
        web = await c.create(ann, service=routed(service(), "shop.a.test"))
        with pytest.raises(PermissionDenied, match="outside stack shop"):
            await c.update(ann, web, routed(web.spec, address))
        web = await c.update(ROOT, web, routed(web.spec, address))
        await c.update(ann, web, routed(web.spec, address, sticky=True))


async def test_an_operator_cannot_use_another_stacks_secret_or_read_its_requests():
    async with cluster() as c:
        ann = await c.user("ann", SHOP, Grant(role="viewer", stack="news"))
        await c.create(ROOT, secret=of("blog", "tls", SecretSpec, data=b"x"))
        blog, web = [await c.create(ROOT, service=service(name)) for name in ("blog", "shop")]
        with pytest.raises(PermissionDenied, match="secret blog_tls"):
            await c.update(ann, web, routed(web.spec, "a.test", tls="secret", certificate="blog_tls"))

        def read(*services):
            command = NodeCommand(
                verb="proxy.logs", args=json.dumps({"routes": [f"{s.id}@a.test" for s in services]})
            )
            return c.leader.controller.read(lambda view: c.api._authorize_first(view, command, ann))

        await read(web)
        with pytest.raises(PermissionDenied):
            await read(web, blog)


async def test_a_route_follows_the_versions_of_its_secret_and_keeps_them():
    spec = routed(service(), "a.test", basic_auth="shop_users")
    async with cluster() as c:
        with pytest.raises(NotFound, match="secret shop_users not found"):
            await c.create(ROOT, service=spec)
        for data in (b"old", b"new"):
            await c.deploy(
                ROOT, "shop", spec, secrets=(of("shop", "users", SecretSpec, data=data),), prune=True
            )
        view = c.leader.controller.state.view
        current = view.by_name(Secret, view.service_named("shop_web").spec.domains[0].basic_auth)
        assert current.spec.data == b"sealed:new"
        assert [in_use(view, each) for each in view.secrets()] == [True, True], (
            "the old version is kept for a rollback"
        )
        with pytest.raises(InUse, match="shop_web"):
            await c.api.remove(RemoveRequest(kind="secret", ref=current.id), ROOT)


def test_the_first_domain_replaces_only_tasks_that_the_proxy_cannot_reach():
    [task] = rounds.tasks_of(owner := rounds.service("web"), 1)
    spec = routed(owner.spec, "a.test")
    assert not same_work(task, spec)
    assert same_work(replace(task, proxied=True), spec) and same_work(replace(task, proxied=True), owner.spec)
    assert same_work(replace(task, endpoint=EndpointSpec(ports=(PortConfig(target_port=80),))), spec)


def test_the_first_published_port_replaces_only_tasks_that_are_not_on_the_ingress_network():
    [task] = rounds.tasks_of(owner := rounds.service("web"), 1)
    first, other = (EndpointSpec(ports=(PortConfig(target_port=port),)) for port in (80, 81))
    spec = replace(owner.spec, endpoint=first)
    assert not same_work(task, spec)
    assert same_work(replace(task, endpoint=other), spec) and same_work(replace(task, proxied=True), spec)


def test_nodes_follow_the_healthy_tasks_of_services_with_domains():
    cell = TrackedCluster(spec=ClusterSpec(ingress_node_selector=("node.labels.edge!=c",)))
    cell.open("a", "b", "c")
    owner = rounds.service("web", networks=["net"])
    owner = replace(owner, spec=routed(owner.spec, "a.test", basic_auth="sec"))

    def targets():
        """Return what node b's proxy has, after checking that each node's deltas add up to its complete set."""
        cell.deltas()
        for node_id, tables in cell.tables.items():
            assert (tables.proxy if tables.proxy.services else None) == cell.assignments_of(node_id).proxy
        assert not cell.tables["c"].proxy.services
        return [(t.task_id, t.port) for each in cell.tables["b"].proxy.services for t in each.targets]

    new = rounds.tasks_of(owner, 2, state=TaskState.NEW, node_id="a")
    cell.rounds.put(owner, *(replace(task, proxied=True) for task in new))
    assert targets() == []
    assert "ingress" in cell.tables["b"].networks
    assert [secret.id for secret in cell.tables["b"].proxy.services[0].secrets] == ["sec"]
    first, second = cell.rounds.tasks(owner)
    for task, ports in ((first, ()), (second, (22, 3000, 9000))):
        cell.rounds.put(
            replace(task, status=replace(task.status, state=TaskState.RUNNING, image_ports=ports))
        )
    assert targets() == [(first.id, 80), (second.id, 3000)]
    cell.rounds.put(replace(cell.rounds.tasks(owner)[0], desired_state=TaskState.SHUTDOWN))
    assert targets() == [(second.id, 3000)]
    host = cell.rounds.view.node("a")
    cell.rounds.put(replace(host, status=replace(host.status, state=NodeState.DOWN)))
    assert targets() == []
    cell.rounds.put(replace(cell.rounds.view.get(Service, owner.id), pending_delete=True))
    assert targets() == [] and not cell.tables["b"].proxy.services
    assert "ingress" not in cell.tables["b"].networks


def test_private_ports_are_stable_and_are_not_reused_soon():
    a, b, c = (("10.0.0.5", port) for port in (1, 2, 3))
    assert assign({}, {a, b}) == {a: 1024, b: 1025}
    assert assign({a: 1024, b: 1025}, {b, c}) == {b: 1025, c: 1026}
    assert assign({a: 1024, b: 65535}, {a, b, c}) == {a: 1024, b: 65535, c: 1025}


def test_the_private_port_of_a_lost_task_is_unmapped():
    ports = {("10.0.0.5", 80): 1024, ("10.0.0.6", 80): 1025}
    plan = with_proxy_ports(PortPlan(), ports, NODE, {"10.0.0.5": "10.0.1.5"}, reachable={"10.0.0.5"})
    assert plan.fabric.elements["proxied"] == {"169.254.9.254 . 1024": "10.0.1.5 . 80"}


async def test_each_nodes_requests_become_metrics():
    async with cluster(rounds.node("a"), rounds.node("b")) as c:
        web = await c.create(ROOT, service=routed(service(), "a.test/api"))
        for id, requests in (("a", 7), ("b", 5)):
            counted = RouteTraffic(
                service_id=web.id, host="a.test", path="/api", requests=requests, errors=2, latency=0.25
            )
            c.leader.dispatcher.proxies[id] = ProxyReport(routes=(counted,))
        domains = (await c.api.domains(Empty(), ROOT)).domains
        name = c.leader.controller.state.view.hostname("b")
    found = samples(exposition(Scrape(info=InfoResponse(), domains=domains)).decode())
    labels = {"host": "a.test", "path": "/api", "service_name": "shop_web", "node_name": name}
    assert value(found, "pyswarm_domain_requests_total", **labels) == 5
    assert value(found, "pyswarm_domain_errors_total", **labels, code="5xx") == 2
    assert value(found, "pyswarm_domain_response_seconds", **labels) == 0.25


def test_nodes_follow_the_trusted_proxies():
    cell = TrackedCluster()
    cell.open("a")
    owner = rounds.service("web")
    for number, settings in enumerate(
        (ProxySettings(trusted_proxies=("192.0.2.0/24",)), ProxySettings()) * 2
    ):
        current = cell.rounds.view.cluster
        cell.rounds.put(replace(current, spec=replace(current.spec, proxy=settings)))
        cell.deltas()
        cell.rounds.put(replace(owner, spec=routed(owner.spec, f"site{number}.test")))
        cell.deltas()
        assert cell.tables["a"].proxy.settings == settings


@pytest.mark.parametrize(
    ("ports", "state", "route", "stays"),
    [
        ((0,), TaskState.RUNNING, {"port": 3000}, True),
        ((0,), TaskState.RUNNING, {"port": 81}, False),
        ((81,), TaskState.RUNNING, {"redirect": "https://b.test"}, True),
        ((80, 81), TaskState.RUNNING, {"port": 80}, True),
        ((80, 81), TaskState.STARTING, {"port": 80}, False),
        ((), TaskState.RUNNING, {"port": 81}, True),
    ],
)
def test_a_route_to_another_port_replaces_tasks(ports, state, route, stays):
    status = TaskStatus(state=state, image_ports=(22, 3000), running_since=float(state == TaskState.RUNNING))
    spec = replace(service(), domains=(Route(host="a.test", **route),))
    assert route_ports.match(Task(id="t", route_ports=ports, status=status), spec) == stays
