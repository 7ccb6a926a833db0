"""Domains in a lab of three nodes: each proxy reaches each task, and no request is lost while services and nodes
change.

Each change is made once. `make test-ingress` repeats them for ten minutes."""

import http.client
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm.api import Domain
from pyswarm.docker.time_parsing import duration
from pyswarm.host import supervisor
from pyswarm.objects import NodeState
from pyswarm.rules.networks.address_pools import PROXY_SUBNET
from tests.e2e import ingress_app
from tests.e2e.cluster import busybox_context, containers_of, until
from tests.e2e.ingress_traffic import Traffic
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root]

SECONDS = duration(os.environ.get("PYSWARM_TRAFFIC_FOR", "0s"))
SHOP, STEADY = "shop.internal", "steady.internal"
HOST_FILES = [path for path in ("/usr", "/lib", "/lib64") if Path(path).exists()]
APP = {
    "image": "app",
    "command": ["/usr/bin/python3", "-IS", "/app.py"],
    "volumes": [f"{path}:{path}:ro" for path in HOST_FILES] + [f"{ingress_app.__file__}:/app.py:ro"],
    "environment": {"NODE": "{{.Node.Hostname}}", "VERSION": "0"},
    "healthcheck": {
        "test": ["CMD", "/bin/wget", "-qO/dev/null", "http://127.0.0.1:8000/"],
        "interval": "1m",
        "start_period": "2m",
        "start_interval": "200ms",
    },
}
QUICK = {"monitor": "1ms", "parallelism": 2}
STACK = {
    "web": {
        **APP,
        "deploy": {
            "replicas": 3,
            "update_config": QUICK,
            "rollback_config": QUICK,
            "restart_policy": {"delay": "0s"},
        },
        "x-pyswarm": {"domains": [{"host": SHOP, "https_redirect": False}]},
    },
    "steady": {
        **APP,
        "deploy": {"update_config": QUICK, "placement": {"constraints": ["node.hostname==m1"]}},
    },
}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    with LabCluster("f", 1, 2) as cluster:
        cluster.init()
        cluster.lab.join_all()
        context = busybox_context(tmp_path_factory.mktemp("app"), "EXPOSE 8000\n")
        cluster.build("app", context)
        yield cluster
    assert cluster.traces() == []


@pytest.fixture
def swarm(lab: LabCluster) -> LabCluster:
    """The lab with the stack deployed, and its domain served by every node."""
    lab.cli("stack", "deploy", "-c", "-", "shop", input=json.dumps({"services": STACK}))
    lab.wait_running("shop_web", 3)
    for machine in lab.lab.machines:
        until(lambda machine=machine: get(machine) and serves_https(machine), f"{machine.name} serves {SHOP}")
    return lab


def get(machine: Machine, host: str = SHOP) -> dict[str, str]:
    """Return the task's description of a request through this node; empty if there was no good response."""
    connection = http.client.HTTPConnection(machine.address, timeout=30)
    try:
        connection.request("GET", "/", headers={"Host": host})
        response = connection.getresponse()
        return json.loads(response.read()) if response.status == 200 else {}
    except OSError:
        return {}
    finally:
        connection.close()


def serves_https(machine: Machine) -> bool:
    command = [
        "curl",
        "-sfk",
        "--noproxy",
        "*",
        "--resolve",
        f"{SHOP}:443:{machine.address}",
        f"https://{SHOP}/",
    ]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def proxies(machine: Machine) -> list[int]:
    found = []
    for pid in machine.processes():
        with suppress(OSError):
            found += [pid] if Path(f"/proc/{pid}/comm").read_text() == "haproxy\n" else []
    return found


def restart_agents(swarm: LabCluster) -> None:
    """Stop or kill every agent, and wait until each new one has taken its proxy over."""
    before = {machine.name: set(proxies(machine)) for machine in swarm.lab.machines}
    for machine, how in zip(
        swarm.lab.machines, (signal.SIGTERM, signal.SIGKILL, signal.SIGTERM), strict=True
    ):
        agent = supervisor.holder(machine.run / "agent.lock")
        assert agent
        (machine.run / "session").unlink()
        os.kill(agent, how)
        until(lambda m=machine: set(proxies(m)) - before[m.name], f"{machine.name} reloads its proxy")
        until((machine.run / "session").exists, f"{machine.name} has a session")


def test_every_node_reaches_every_task_and_names_the_client(swarm: LabCluster) -> None:
    swarm.cli("service", "update", "--force", "--update-parallelism", "0", "shop_web")
    hosts = set(swarm.where(swarm.wait_running("shop_web", 3)))
    assert len(hosts) > 1
    for machine in swarm.lab.machines:
        seen: dict[str, dict[str, str]] = {}

        def reached_all(machine: Machine = machine, seen: dict[str, dict[str, str]] = seen) -> bool:
            answer = get(machine)
            seen[answer["node"]] = answer
            return seen.keys() >= hosts

        until(reached_all, f"{machine.name} reaches all tasks")
        assert {each["client"] for each in seen.values()} == {swarm.lab.gateway}
        assert all(ip_address(each["peer"]) in PROXY_SUBNET for each in seen.values())
    names = {machine.name for machine in swarm.lab.machines}

    def logged() -> list[dict[str, object]]:
        return [
            json.loads(line) for line in swarm.cli("domain", "logs", "--format", "json", SHOP).splitlines()
        ]

    until(
        lambda: {each["node"] for each in logged() if each["status"] == 200} == names, "each node has a log"
    )
    assert swarm.cli("domain", "logs", "-n", "1").endswith(f" GET {SHOP}/ HTTP/1.1\n")
    until(
        lambda: swarm.ask(lambda client: client.domains())[0].requests >= len(hosts) * len(names), "counters"
    )


@pytest.mark.extended
@pytest.mark.timeout(SECONDS + 600)
def test_no_request_fails_while_services_and_nodes_change(swarm: LabCluster) -> None:
    machines = swarm.lab.machines
    swarm.cli("service", "update", "--domain", f"{STEADY},tls=off", "shop_steady")
    for machine in machines:
        until(lambda machine=machine: get(machine, STEADY), f"{machine.name} serves the added domain")
    start, rounds = time.monotonic(), 0
    with Traffic([machine.address for machine in machines], SHOP, steady_host=STEADY) as traffic:
        traffic.check("the start")
        while not rounds or time.monotonic() < start + SECONDS:
            rounds += 1
            for step in changes(swarm, str(rounds)):
                traffic.check(step)
    assert not traffic.failures
    seconds = time.monotonic() - start
    print(f"{rounds} rounds in {seconds:.0f} s, {traffic.done.total()} requests and messages, none failed")


def changes(swarm: LabCluster, version: str) -> Iterator[str]:
    """Make one change after another, and yield the name of each."""
    swarm.cli("service", "scale", "shop_web=1")
    yield "scaling down"
    reloading = f"{SHOP},https-redirect=false,response-header=X-Version:{version}"
    swarm.cli("service", "update", "--env-add", f"VERSION={version}", "--domain", reloading, "shop_web")
    yield "an update of the only task and of the route"
    until(lambda: get(swarm.first)["version"] == version, "the new version answers")
    swarm.cli("service", "scale", "shop_web=3")
    yield "scaling up"
    swarm.cli("service", "update", "--env-add", "VERSION=bad", "shop_web")
    yield "an update"
    swarm.cli("service", "rollback", "shop_web")
    yield "a rollback"
    restart_agents(swarm)
    yield "restarts of the agents"
    drained = next(name for name in swarm.where(swarm.running("shop_web")) if name != swarm.first.name)
    swarm.cli("node", "update", "--availability", "drain", drained)
    until(lambda: not containers_of(swarm.lab.machine(drained)), f"{drained} is empty")
    swarm.wait_running("shop_web", 3)
    yield "a drain"
    swarm.cli("node", "update", "--availability", "active", drained)


@pytest.mark.extended
def test_a_node_that_cannot_reach_a_task_says_so_and_uses_the_others(swarm: LabCluster) -> None:
    def domain() -> Domain:
        return swarm.ask(lambda client: client.domains())[0]

    hosts = set(swarm.where(swarm.running("shop_web")))
    blocked = swarm.lab.machine(max(hosts))
    chain = "add table inet fw; add chain inet fw in { type filter hook input priority 0; }"
    assert blocked.exec("nft", f"{chain}; add rule inet fw in udp dport 4789 drop").returncode == 0
    try:
        others = ", ".join(machine.name for machine in swarm.lab.machines if machine.name != blocked.name)
        text = f"{others} cannot reach its tasks on {blocked.name} over UDP port 4789"
        until(lambda: text in [why.text for why in domain().reasons], "the probes fail")
        for command in (["domain", "ls"], ["why", "shop_web"], ["stack", "deploy", "-c", "-", "shop"]):
            result = swarm.run_cli(*command, input=json.dumps({"services": STACK}))
            assert text in " ".join((result.stdout + result.stderr).split())
        assert {get(blocked)["node"] for _ in range(6)} == {blocked.name}
    finally:
        blocked.exec("nft", "delete table inet fw")
    until(lambda: domain().state == "ready", "the domain recovers")


@pytest.mark.extended
def test_a_domain_moves_without_a_failed_request(swarm: LabCluster) -> None:
    def site(version: str, **route: object) -> dict[str, object]:
        return {
            **APP,
            "environment": {"NODE": "", "VERSION": version},
            "deploy": {"update_config": QUICK},
            "x-pyswarm": {"domains": [{"host": SHOP, "https_redirect": False, **route}]},
        }

    def deploy(stack: str, **services: object) -> None:
        swarm.cli("stack", "deploy", "--prune", "-c", "-", stack, input=json.dumps({"services": services}))

    def check(version: str, removed: str = "") -> None:
        until(lambda: get(swarm.first).get("version") == version, f"version {version} answers")
        until(lambda: all(task.service_name != removed for task in swarm.tasks()), f"{removed} is gone")
        traffic.check(f"the move to version {version}")
        assert expiry() == first_expiry

    def expiry() -> float:
        return swarm.ask(lambda client: client.domains())[0].not_after

    first_expiry = expiry()
    with Traffic([machine.address for machine in swarm.lab.machines], SHOP) as traffic:
        deploy("shop", site=site("renamed"), steady=STACK["steady"])
        check("renamed", removed="shop_web")
        swarm.cli("stack", "rollback", "shop")
        check("0", removed="shop_site")
        deploy("next", web=site("taken", take_from="shop_web"))
        check("taken")
    swarm.cli("stack", "rm", "next")
    assert not traffic.failures


@pytest.mark.extended
def test_repeatable_requests_survive_the_death_of_a_task_and_of_a_node(swarm: LabCluster) -> None:
    tasks = swarm.wait_running("shop_web", 3)
    places = dict(zip(swarm.where(tasks), tasks, strict=True))
    doomed = swarm.lab.machine(next(name for name in places if name != swarm.first.name))
    other = next(name for name in places if name != doomed.name)
    survivors = [each.address for each in swarm.lab.machines if each.name != doomed.name]
    with Traffic(survivors, SHOP, posts=False) as traffic:
        traffic.check("the start")
        os.kill(containers_of(swarm.lab.machine(other))[places[other].id], signal.SIGKILL)
        until(
            lambda: places[other].id not in {task.id for task in swarm.running("shop_web")},
            "the task has failed",
        )
        swarm.wait_running("shop_web", 3)
        traffic.check("a task's death")
        doomed.kill()
        try:
            swarm.wait_node(doomed.name, NodeState.DOWN)
            traffic.check("a node's death")
        finally:
            doomed.start()
    assert not traffic.failures
    swarm.wait_node(doomed.name, NodeState.READY)


def test_nothing_runs_after_the_last_domain_is_gone(swarm: LabCluster) -> None:
    assert all(map(proxies, swarm.lab.machines))
    swarm.cli("stack", "rm", "shop")
    until(lambda: not any(map(proxies, swarm.lab.machines)), "all proxies have exited")
    until(lambda: not swarm.tasks(), "all tasks are gone")
