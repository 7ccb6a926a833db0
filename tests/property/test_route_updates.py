"""While an update or its rollback changes a service's routes, no visitor gets 503 or reaches a private port.

A task listens on exactly the ports of the routes that it was started with."""

import random
from dataclasses import replace
from itertools import product

import pytest

from manager.domains.routing.targets import proxy_service
from manager.networks.members import ingress_network
from pyswarm.objects import TaskState
from pyswarm.rules.domains.exposure import match_routes
from pyswarm.specs import Route
from tests.unit import rounds
from tests.unit.manager.dispatcher.tracked_cluster import TrackedCluster

ADDRESSES = list(product(("a.test", "x.b.test", "*.b.test"), ("/", "/api", "/api/v2")))
GUARDS = ({}, {}, {}, {"allow": ("10.0.0.0/8",)}, {"allow": ("192.0.2.0/24",)}, {"basic_auth": "users"})


def random_routes(rng):
    protocols = {port: rng.choice(("http", "http", "http", "h2c")) for port in (80, 81, 82)}
    routes = []
    for host, path in rng.sample(ADDRESSES, rng.randint(1, 4)):
        port = rng.choice(list(protocols))
        options = {"protocol": protocols[port], "strip_prefix": rng.random() < 0.3, **rng.choice(GUARDS)}
        routes.append(Route(host=host, path=path, port=port, **options))
    return tuple(routes)


def build_table(wanted, running):
    """Return the proxies' entry for a service with the `wanted` routes and a task for each of `running`, and the
    routes of these tasks by id."""
    cluster, owner = TrackedCluster(nodes="a").rounds, rounds.service("web")
    owner = replace(owner, spec=replace(owner.spec, domains=wanted), spec_version=2)
    tasks = []
    for task, routes in zip(
        rounds.tasks_of(owner, len(running), state=TaskState.NEW, node_id="a"), running, strict=True
    ):
        if routes != wanted:
            task = replace(task, spec_version=1, spec=replace(task.spec, force_update=1))
        tasks.append(replace(task, proxied=True, routes=routes))
    cluster.put(owner, *tasks)
    cluster.set_state(*cluster.tasks(owner), state=TaskState.RUNNING)
    table = proxy_service(cluster.view, cluster.get(owner), ingress_network(cluster.view).id)
    return table, {task.id: task.routes for task in tasks}


def is_public(route):
    return not (route.limits_addresses or route.basic_auth)


def was_public(route, old_routes):
    """Return whether the old routes served all requests of `route`, and to everybody."""
    wider = match_routes(old_routes, route.host, f"{route.path}/")
    hosts = {route.host, *(old.host for old in wider)}
    below = [old for old in old_routes if old.host in hosts and old.path.startswith(route.path)]
    return bool(wider) and all(map(is_public, (*wider, *below)))


def check(wanted, running):
    table, started_with = build_table(wanted, running)
    if wanted in running:
        assert table.routes == wanted
    for position, (route, served) in enumerate(zip(wanted, table.routes, strict=True)):
        assert is_public(route) or not is_public(served), f"{route.address} lacks its guard"
        if is_public(route) and all(was_public(route, routes) for routes in running):
            assert is_public(served), f"{route.address} refuses its visitors"
        targets = [target for target in table.targets if target.serves(position)]
        assert targets or served.allows_nobody, f"{route.address} answers 503: no task"
        for target in targets:
            port = target.port_for(position, served)
            servers = [old for old in started_with[target.task_id] if old.port == port]
            assert servers, f"{route.address} answers 503: nothing listens on {port}"
            assert served.protocol == servers[0].protocol
            # Only removing a route's guard, at the same address and port, asks to open the old task's server.
            is_opened = any((old.address, old.port) == (route.address, route.port) for old in servers)
            if is_public(served) and not is_opened:
                assert any(map(is_public, servers)), f"{route.address} reaches the private port {port}"


@pytest.mark.parametrize("seed", range(5))
def test_changing_routes_causes_no_503_and_opens_no_private_port(seed):
    rng = random.Random(seed)
    for _ in range(12):
        old, new, next_release = (random_routes(rng) for _ in range(3))
        check(new, [old, old])  # the update starts
        check(new, [old, new])
        check(old, [new, new])  # its rollback starts
        check(old, [new, old])
        check(next_release, [old, new])  # another deploy interrupts it
