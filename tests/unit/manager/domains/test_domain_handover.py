"""A domain moves between services only when the new one is ready, and its status follows the proxies' probes."""

from dataclasses import replace

import pytest

from cli.output import domains as output
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.certificates import status
from manager.domains.handover_reconciler import HandoverReconciler
from manager.notifications import problems
from manager.tasks.slots import ServiceContext
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import (
    Cluster,
    Grant,
    ProbeResult,
    ProxyReport,
    RouteTraffic,
    Task,
    TaskState,
    TaskStatus,
)
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import UpdateConfig
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit import rounds, stack_releases
from tests.unit.manager.auth import rbac_cluster
from tests.unit.manager.dispatcher.tracked_cluster import TrackedCluster
from tests.unit.manager.domains.routed_specs import routed
from tests.unit.stack_releases import CRASH, service, specs

SITE = {"x-pyswarm": {"domains": [{"host": "a.test", "tls": "off"}]}}


@pytest.fixture
def swarm(tmp_path, project, monkeypatch):
    monkeypatch.setattr(output, "WAIT", 0.0)
    monkeypatch.setattr("manager.domains.handover_reconciler.PERIOD", 0.02)
    objects = (Cluster(id="c" * 25), *stack_releases.NODES, rounds.network("ingress", ingress=True))
    with stack_releases.running(tmp_path / "run", *objects) as manager:
        yield manager


def serving(view):
    """Return the services that the proxies send requests to."""
    return [entry.name for entry in ProxyTracker(view).value.services if entry.routes and entry.targets]


@pytest.mark.parametrize(("flags", "rest"), [(["--prune"], {}), ([], {}), ([], {"web": service()})])
def test_the_old_service_serves_until_the_new_one_is_ready_also_in_a_rollback(
    swarm, release, held, flags, rest
):
    release(web=service(**SITE))
    held.add("shop_site")
    assert "moves from shop_web to shop_site" in release("--detach", *flags, site=service(**SITE), **rest)
    assert swarm.objects(serving) == ["shop_web"]
    held.clear()
    swarm.wait_for(lambda view: serving(view) == ["shop_site"] or None)
    assert ("shop_web" in specs(swarm)) == (not flags)
    swarm("stack", "rollback", "--detach", "shop", "1")
    assert len(swarm.objects(serving)) == 1
    swarm.wait_for(lambda view: serving(view) == ["shop_web"] or None)
    assert set(specs(swarm)) == {"shop_web"}


@pytest.mark.parametrize("flags", [["--prune"], []])
@pytest.mark.parametrize("undo", ["", "stack rollback shop", "service rm shop_site"])
def test_a_failed_move_leaves_the_old_task_serving(swarm, release, flags, undo):
    release(web=service(**SITE))
    release(*flags, *([] if undo else ["--atomic"]), site=service(**SITE, **CRASH), code=1)
    assert swarm.objects(serving) == ["shop_web"]
    if undo:
        swarm(*undo.split())
    assert swarm.objects(serving) == ["shop_web"]
    assert {name: len(spec.domains) for name, spec in specs(swarm).items()} == {"shop_web": 1}
    assert [task.service_name for task in swarm.started].count("shop_web") == 1


def test_a_second_attempt_takes_over_from_the_service_that_still_serves(swarm, release):
    release(web=service(**SITE, ports=["8080:80"]))
    release("--prune", site=service(**SITE, **CRASH, ports=["8080:80"]), code=1)
    release("--prune", third=service(**SITE))
    swarm.wait_for(lambda view: serving(view) == ["shop_third"] or None)
    assert set(specs(swarm)) == {"shop_third"}


def test_an_update_of_the_old_service_does_not_interrupt_it(swarm, release):
    release(web=service(**SITE))
    release("--detach", web=service(2, **CRASH), site=service(**SITE, **CRASH))
    swarm.wait_for(lambda view: view.service_named("shop_web").update_status.state != "updating" or None)
    assert swarm.objects(serving) == ["shop_web"]


def test_services_that_write_to_one_volume_do_not_overlap(swarm, release, held):
    stateful = service(**SITE, volumes=["data:/data"])
    release(web=stateful)
    held.add("shop_site")
    release("--detach", "--prune", site=stateful)
    assert set(specs(swarm)) == {"shop_site"}


async def test_another_stacks_domain_moves_only_by_name_and_with_rights_on_both():
    async with rbac_cluster.cluster() as c:
        await c.deploy(rbac_cluster.ROOT, "blog", routed(rbac_cluster.service("blog"), "a.test"))
        with pytest.raises(Invalid, match="take_from: blog_web"):
            await c.deploy(
                rbac_cluster.ROOT, "shop", routed(rbac_cluster.service(), "a.test", take_from="blog_api")
            )
        taking = routed(rbac_cluster.service(), "a.test", take_from="blog_web")
        ann = await c.user("ann", rbac_cluster.SHOP)
        with pytest.raises(PermissionDenied):
            await c.deploy(ann, "shop", taking)
        with pytest.raises(PermissionDenied):
            await c.create(ann, service=taking)
        await c.deploy(
            await c.user("bob", rbac_cluster.SHOP, Grant(role="operator", stack="blog")), "shop", taking
        )
        old = c.leader.controller.state.view.service_named("blog_web")
        assert old.outgoing_routes and not old.spec.domains


def running_site(cell, name):
    """Start a service with one task on node a, and return it."""
    owner = rounds.service(name)
    owner = replace(owner, spec=routed(owner.spec, "a.test", tls="off", port=3000))
    [task] = rounds.tasks_of(owner, 1, state=TaskState.NEW, node_id="a")
    cell.rounds.put(owner, replace(task, proxied=True))
    cell.rounds.set_state(*cell.rounds.tasks(owner), state=TaskState.RUNNING)
    return cell.rounds.get(owner)


def probe(cell, owner, outcome):
    return ProbeResult(
        service_id=owner.id, task_id=cell.rounds.tasks(owner)[0].id, port=3000, outcome=outcome
    )


@pytest.mark.parametrize(
    ("outcomes", "state", "text"),
    [
        ("reached reached idle", "ready", ""),
        ("reached reached none", "pending", "waiting for the nodes' proxies"),
        ("reached timeout reached", "warning", "host-b cannot reach its tasks on host-a over UDP port 4789"),
        (
            "refused refused refused",
            "failed",
            "on host-a refuses connections to port 3000 from host-a, host-b",
        ),
        ("timeout timeout idle", "warning", "on host-a does not answer connections to port 3000"),
    ],
)
def test_the_state_and_the_notification_follow_the_probes(outcomes, state, text):
    cell = TrackedCluster()
    web, view = running_site(cell, "web"), cell.rounds.view
    reports = {
        node_id: ProxyReport(
            routes=(RouteTraffic(service_id=web.id, host="a.test"),),
            probing=outcome != "idle",
            probes=() if outcome in ("none", "idle") else (probe(cell, web, outcome),),
        )
        for node_id, outcome in zip("abc", outcomes.split(), strict=True)
    }
    [domain] = status.domains(view, reports, rounds.NOW, lambda service: True)
    assert domain.state == state
    assert {text in why.text for why in domain.reasons} == (set() if state == "ready" else {True})
    notices = [
        problem.notice for problem in problems.find(view, reports, rounds.NOW).values() if problem.notice
    ]
    assert [text in notice.body for notice in notices] == [True] * (state in ("warning", "failed"))


@pytest.mark.parametrize("outcome", ["reached", "refused"])
def test_a_domain_does_not_move_to_tasks_that_a_proxy_cannot_reach(outcome):
    cell = TrackedCluster()
    old, new = running_site(cell, "old"), running_site(cell, "new")
    cell.rounds.put(replace(old, spec=routed(old.spec), outgoing_routes=old.spec.domains))
    report = ProxyReport(probing=True, probes=(probe(cell, old, "reached"), probe(cell, new, outcome)))
    plan = HandoverReconciler({"b": report}).plan(cell.rounds.view, (), rounds.NOW + 3600)
    assert bool(plan.puts) == (outcome == "reached")


def test_the_proxies_learn_which_tasks_are_outdated(swarm, release):
    def list_outdated(view):
        return sorted(target.outdated for target in ProxyTracker(view).value.services[0].targets)

    site = {"x-pyswarm": {**SITE["x-pyswarm"], "canary": {"weight": "10%"}}}
    release("--detach", web=service(**site))
    swarm.wait_for(lambda view: list_outdated(view) == [False] or None)
    release("--detach", web=service(**site, environment={"VERSION": "2"}))
    swarm.wait_for(lambda view: list_outdated(view) == [False, True] or None)


def test_a_move_says_that_it_has_no_canary(swarm, release):
    site = service(**{"x-pyswarm": {**SITE["x-pyswarm"], "canary": {"weight": "10%"}}})
    release(web=site)
    assert "without a canary" in release("--detach", site=site)


@pytest.mark.parametrize(
    ("old", "new", "port"), [("http", "https", 80), ("http", "https", 443), ("https", "http", 80)]
)
def test_old_tasks_keep_their_protocol_until_a_new_task_is_ready(swarm, release, held, old, new, port):
    def site(**route):
        return service(**{"x-pyswarm": {"domains": [{"host": "a.test", "tls": "off", **route}]}})

    def served(view):
        [entry] = ProxyTracker(view).value.services
        [route] = entry.routes
        return [(route.protocol, target.port_for(0, route)) for target in entry.targets]

    release(web=site(protocol=old, port=80))
    held.add("shop_web")
    release("--detach", web=site(protocol=new, port=port))
    assert swarm.objects(served) == [(old, 80)]
    held.clear()
    swarm.wait_for(lambda view: served(view) == [(new, port)] or None)


@pytest.mark.parametrize("names", ["ab", "ba"])
def test_a_service_that_rolled_back_keeps_the_route_from_an_unready_one(names):
    cell = TrackedCluster()
    sites = {name: running_site(cell, name) for name in "ab"}
    old, new = (sites[name] for name in names)
    cell.rounds.put(replace(old, outgoing_routes=old.spec.domains))
    cell.rounds.set_state(*cell.rounds.tasks(new), state=TaskState.FAILED)
    assert not HandoverReconciler({}).plan(cell.rounds.view, (), rounds.NOW).puts


def test_a_task_from_before_the_first_domain_is_addressed_without_tls():
    cell = TrackedCluster()
    web = running_site(cell, "web")
    task = replace(cell.rounds.tasks(web)[0], route_ports=(), routes=())
    web = replace(
        web, spec=routed(web.spec, "a.test", port=3000, protocol="https"), spec_version=web.spec_version + 1
    )
    cell.rounds.put(web, task)
    [entry] = ProxyTracker(cell.rounds.view).value.services
    assert (entry.routes[0].protocol, entry.targets[0].port_for(0, entry.routes[0])) == ("http", 3000)
    assert not up_to_date(web, task)


def test_no_task_waits_for_the_port_of_a_route_that_has_moved(swarm, release, held):
    def site(*ports):
        return {
            "x-pyswarm": {
                "domains": [{"host": f"p{port}.test", "tls": "off", "port": port} for port in ports]
            }
        }

    def replaced(view):
        tasks = view.tasks_of_service(view.service_named("shop_web").id)
        return any(task.route_ports == (80,) for task in tasks) or None

    release(web=service(**site(80, 9000)))
    held.add("shop_web")
    release("--detach", web=service(2, **site(80)), admin=service(**site(9000)))
    swarm.wait_for(replaced)
    held.clear()
    swarm.wait_for(lambda view: view.service_named("shop_web").update_status.state == "completed" or None)


def test_a_rollback_leaves_a_taken_domain_with_its_owner(swarm, release):
    release(web=service(**SITE))
    swarm(
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--name",
        "next",
        "--domain",
        "a.test,tls=off,take-from=shop_web",
        "web",
    )
    release("--detach", web=service(2))
    swarm("stack", "rollback", "--detach", "shop", "1")
    assert not specs(swarm)["shop_web"].domains


def test_a_drain_during_a_move_keeps_the_serving_task():
    cell = TrackedCluster()
    web = running_site(cell, "web")
    previous = replace(web.spec, update=UpdateConfig(order="start-first"))
    cell.rounds.put(
        replace(web, spec=routed(web.spec), previous_spec=previous, outgoing_routes=web.spec.domains)
    )
    view = cell.rounds.view
    assert ServiceContext(view, view.service_named("web"), rounds.NOW).moves_start_first


def test_why_and_logs_know_the_web_uis_domain(swarm):
    swarm("swarm", "update", "--ui-domain", "ui.test")
    swarm("domain", "logs", "ui.test")
    assert "ui.test: Pending" in swarm("why", "ui.test").stdout


def test_a_task_from_before_the_first_domain_does_not_make_it_ready(swarm, release, held):
    release(web=service())
    held.add("shop_web")
    release("--detach", web=service(**SITE))
    new = swarm.wait_for(
        lambda view: next((task for task in view.all(Task) if task.route_ports and task.node_id), None)
    )
    error = reason(Code.LISTENS_ON_OTHER_PORT, ports=8080, port=80)
    waiting = with_error(TaskStatus(state=TaskState.STARTING, started_at=1.0), error, 1.0)
    swarm._call(
        lambda tx: tx.put(replace(tx.view.get(Task, new.id), status=waiting, desired_state=TaskState.RUNNING))
    )
    [domain] = swarm.objects(lambda view: status.domains(view, {}, 60.0, lambda _: True))
    assert domain.state not in ("ready", "warning", "failed")
    [domain] = swarm.objects(lambda view: status.domains(view, {}, 100.0, lambda _: True))
    assert (domain.state, domain.tasks, domain.reasons[0].text) == ("failed", 0, "listens on 8080, not 80")


def at(port, host="a.test", **options):
    return {"host": host, "port": port, "tls": "off", **options}


def site_version(number, *routes):
    return service(environment={"VERSION": str(number)}, **{"x-pyswarm": {"domains": list(routes)}})


def backends(view):
    [entry] = ProxyTracker(view).value.services
    return " ".join(
        f"{route.protocol}:{target.port_for(position, route)}" if target.serves(position) else "closed"
        for position, route in enumerate(entry.routes)
        for target in entry.targets
        if not route.redirect
    )


GUARD = {"allow": ["10.0.0.0/8"]}
TO_A, TO_B = ({"host": f"{a}.test", "tls": "off", "redirect": f"{b}.test"} for a, b in ("ba", "ab"))


@pytest.mark.parametrize(
    ("history", "new", "expected"),
    [
        ([[at(81)]], [at(82), at(82, path="/api"), at(82, "b.test")], "http:81 http:81 http:81"),
        ([[at(81)]], [at(81), at(82, path="/api")], "http:81 http:81"),
        ([[at(81)]], [at(81), at(82, path="/api", protocol="h2c")], "http:81 http:81"),
        ([[at(81)]], [at(82, "b.test")], "http:81"),
        (
            [[at(80), at(81, "b.test", **GUARD)]],
            [at(81), at(81, "c.test"), at(82, "b.test", **GUARD)],
            "http:80 http:80 http:81",
        ),
        ([[at(80), at(81, "b.test")]], [at(81, "c.test"), at(82, "d.test")], "closed closed"),
        ([[at(80), at(81, "b.test")]], [at(80, "c.test"), at(81, "d.test")], "http:80 http:81"),
        ([[at(81)]], [at(81), at(82, "b.test")], "http:81 closed"),
        ([[at(81), TO_A]], [at(81, "b.test"), TO_B], "http:81"),
        ([[at(81)]], [at(82, "b.test"), TO_B], "http:81"),
        ([[at(81)]], [at(81, protocol="h2c")], "http:81"),
        ([[at(81, **GUARD)]], [at(82, "b.test")], "closed"),
        ([[at(81, **GUARD)]], [at(82, allow=["10.0.0.0/9"])], "http:81"),
        ([[at(81)], [at(81, **GUARD)]], [at(82), at(81, "b.test", **GUARD)], "http:81 http:81"),
        ([[at(81)], [at(81, protocol="h2c")]], [at(81, protocol="h2c")], "h2c:81"),
    ],
)
def test_an_old_task_serves_as_it_last_did(swarm, release, held, history, new, expected):
    for routes in history:
        release(web=site_version(1, *routes))
    held.add("shop_web")
    release("--detach", "--accept", "domain-opened", web=site_version(2, *new))
    assert swarm.objects(backends) == expected


def test_a_task_of_an_unfinished_update_keeps_its_port_in_the_next(swarm, release, held):
    watched = {"deploy": {"update_config": {"monitor": "1h"}}}
    release(web=site_version(1, at(81)))
    release("--detach", web=site_version(2, at(82)) | watched)
    swarm.wait_for(lambda view: backends(view) == "http:82" or None)
    held.add("shop_web")
    release("--detach", web=site_version(3, at(82)) | watched)
    assert swarm.objects(backends) == "http:82"


def list_served(view):
    """Return whether each route of the old service has a guard, by address."""
    entries = ProxyTracker(view).value.services
    return {r.address: bool(r.allow) for entry in entries if entry.name == "shop_web" for r in entry.routes}


@pytest.mark.parametrize(
    ("old", "new", "waiting"),
    [
        ([at(80)], at(81, path="/api", **GUARD), {"a.test/api": True}),
        ([at(80, **GUARD)], at(81, path="/api"), {"a.test/api": True}),
        ([at(80, path="/api", strip_prefix=True)], at(81, path="/api/v2"), {"a.test/api/v2": False}),
        ([at(80, **GUARD)], at(81, path="/api", allow=["10.0.0.0/9"]), {"a.test/api": True}),
        ([at(80, "*.a.test")], at(81, "x.a.test"), {"x.a.test": False}),
        ([at(80, "*.a.test"), at(80, "*.a.test", path="/admin", **GUARD)], at(81, "x.a.test"), {}),
    ],
)
def test_a_split_waits_for_the_new_service_and_loses_no_guard(swarm, release, held, old, new, waiting):
    release(web=site_version(1, *old))
    before = swarm.objects(list_served)
    held.add("shop_api")
    for _ in range(2):
        release("--detach", "--accept", "domain-opened", web=site_version(1, *old), api=site_version(1, new))
        assert swarm.objects(list_served) == before | waiting
    held.clear()
    swarm.wait_for(lambda view: list_served(view) == before or None)


def test_a_waiting_split_gets_a_later_guard_and_never_enters_the_spec(swarm, release, held):
    release(web=site_version(1, at(80)))
    held.add("shop_api")
    for guard in ({}, GUARD):
        release("--detach", web=site_version(1, at(80, **guard)), api=site_version(1, at(81, path="/api")))
        assert swarm.objects(list_served)["a.test/api"] == bool(guard)
    swarm("service", "rm", "shop_api")
    swarm.wait_for(lambda view: list_served(view) == {"a.test": True} or None)


def test_a_moved_redirect_waits_for_its_destination(swarm, release, held):
    release(web=site_version(1, at(80)))
    held.add("shop_api")
    release("--detach", api=site_version(1, at(81, "b.test"), TO_B))
    assert swarm.objects(list_served) == {"a.test": False}
    held.clear()
    swarm.wait_for(lambda view: not list_served(view) or None)


def test_a_route_without_a_certificate_is_not_served_unencrypted():
    cell = TrackedCluster()
    web = running_site(cell, "web")
    cell.rounds.put(replace(web, spec=routed(web.spec, "a.test", tls="acme")))
    assert ProxyTracker(cell.rounds.view).value.services[0].routes[0].https_redirect
