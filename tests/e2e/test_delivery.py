"""Counts how often gunicorn and Node execute the requests of real clients during crashes, deploys and drains.

Clients connect to m1, and the tasks start on w1. They have no health check."""

import json
import os
import shutil
import signal
import sysconfig
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from pyswarm.errors import NotFound
from pyswarm.objects import TaskState
from tests.e2e.cluster import DEADLINE, busybox_context, containers_of, until
from tests.e2e.delivery.clients import SERVERS, Clients, Request, Response, Responses, new_batch, open_clients
from tests.e2e.delivery.ledger import Ledger
from tests.e2e.lab_cluster import LabCluster
from tests.threaded_server import in_thread

pytestmark = [
    pytest.mark.extended,
    pytest.mark.e2e,
    pytest.mark.root,
    pytest.mark.needs("node", "curl"),
    pytest.mark.timeout(600),
]

SERVICES = [f"shop_{server}" for server in SERVERS]
COMMANDS = {
    "gunicorn": "/usr/bin/python3 -m gunicorn --preload --threads 64 --timeout 0 --bind :8000 wsgi_app",
    "node": "/node /app/node_app.mjs",
}
SLOW_START, SLOW_REQUEST = 3, 7
"""The minimum seconds that a new task takes to listen, and that a request stays open after its task is told to stop."""


@dataclass
class Site:
    swarm: LabCluster
    ledger: Ledger
    clients: Clients

    def deploy(self, version: str, *options: str) -> None:
        services = {server: self._service(server, version) for server in SERVERS}
        self.swarm.cli(
            "stack", "deploy", *options, "-c", "-", "shop", input=json.dumps({"services": services})
        )

    def _service(self, server: str, version: str) -> dict[str, object]:
        binds = {path: path for path in ("/usr", "/lib", "/lib64") if Path(path).exists()} | {
            "/app": Path(__file__).with_name("delivery"),
            "/ledger": Path(self.ledger.server_address).parent,
            "/node": Path(shutil.which("node")).resolve(),
            "/packages": sysconfig.get_path("purelib"),
        }
        hosts = sorted({request.host for request in new_batch() if request.server == server})
        route = {"port": 8000, "https_redirect": False, "timeout": "10m"}
        return {
            "image": "busybox",
            "command": COMMANDS[server],
            "volumes": [f"{source}:{target}:ro" for target, source in binds.items()],
            "environment": {"PYTHONPATH": "/app:/packages", "TASK": "{{.Task.ID}}", "VERSION": version},
            "stop_grace_period": "10m",
            "deploy": {"update_config": {"monitor": "1ms"}, "restart_policy": {"delay": "0s"}},
            "x-pyswarm": {"domains": [{"host": host, **route} for host in hosts]},
        }

    def set_availability(self, node: str, availability: str) -> None:
        self.swarm.cli("node", "update", "--availability", availability, node)

    def containers(self) -> dict[str, int]:
        return containers_of(self.swarm.lab.machine("w1"))

    def send_batch(self) -> Responses:
        return self.clients.send(new_batch()).result(DEADLINE)

    @contextmanager
    def slow_requests(self) -> Iterator[Future[Responses]]:
        """Keep one request of every kind executing until the block ends."""
        requests = new_batch()
        paths = [request.path for request in requests]
        with self.ledger.hold(paths):
            responses = self.clients.send(requests)
            until(lambda: self.ledger.has_seen(paths), "all requests are executing")
            yield responses

    def send_until(self, condition: Callable[[], object], what: str, then_seconds: float = 0) -> None:
        """Send batches, which must all succeed, until the condition is true and for some seconds more."""
        until(lambda: self.check_served(self.send_batch()) and condition(), what)
        end = time.monotonic() + then_seconds
        while time.monotonic() < end:
            self.check_served(self.send_batch())

    def check(self, responses: Responses, rule: str, holds: Callable[[Request, Response, int], bool]) -> None:
        """Assert a rule about each request, its response and the number of its executions."""
        broken = [
            f"{request.path} ran {self.ledger.executions[request.path]} times: {response}"
            for request, response in responses.items()
            if not holds(request, response, self.ledger.executions[request.path])
        ]
        assert not broken, "\n".join([f"{len(broken)} of {len(responses)} requests: not {rule}", *broken])

    def check_served(self, responses: Responses) -> set[str]:
        """Assert that each request ran once, with its whole body. Returns the ids of the tasks that answered."""

        def served(request: Request, response: Response, executions: int) -> bool:
            return (response.status, executions) == (200, 1) and response.text.endswith(
                f" {len(request.body)}"
            )

        self.check(responses, "served once", served)
        return {response.text.split()[0] for response in responses.values()}

    def check_dropped(self, responses: Responses, get_statuses: set[int]) -> None:
        def limited(request: Request, response: Response, executions: int) -> bool:
            if request.method == "POST":
                return response.status == 502 and executions == 1
            return response.status in get_statuses and executions in (1, 2)

        self.check(responses, "answered within the limit of executions", limited)

    def check_connections(self, responses: Responses) -> None:
        def intended(request: Request, response: Response, _executions: int) -> bool:
            return (response.protocol, response.reused) == (request.protocol, request.connection == "reused")

        self.check(responses, "sent over the intended connection", intended)

    def check_log(self, responses: Responses) -> None:
        """Assert that each request has one line in the access log, with the client's protocol and status."""
        paths = {request.path for request in responses}

        def logged() -> list[tuple[str, str, int]]:
            lines = self.swarm.cli("domain", "logs", "-n", "1000", "--format", "json").splitlines()
            entries = [entry for entry in map(json.loads, lines) if entry["path"] in paths]
            if missing := paths - {entry["path"] for entry in entries}:
                raise NotFound(f"{len(missing)} of {len(paths)} are missing: {sorted(missing)}")
            return sorted((entry["path"], entry["protocol"], entry["status"]) for entry in entries)

        assert until(logged, "all requests are logged") == sorted(
            (request.path, f"HTTP/{float(request.protocol)}", response.status)
            for request, response in responses.items()
        )


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    directory = tmp_path_factory.mktemp("site")
    with LabCluster("f", 1, 2) as swarm:
        swarm.init()
        swarm.build("busybox", busybox_context(directory))
        swarm.lab.join(swarm.lab.machine("w1"))
        with (
            in_thread(Ledger(directory / "socket")) as ledger,
            open_clients(swarm.first.address, swarm.lab.machine("w2"), directory) as clients,
        ):
            yield Site(swarm, ledger, clients)
    assert swarm.traces() == []


@pytest.fixture
def site(lab: Site) -> Site:
    """The lab with one task of each server on w1, which all clients reach."""
    if not lab.swarm.tasks():
        lab.set_availability("m1", "pause")
        lab.set_availability("w1", "active")
        lab.deploy("old")
    for service in SERVICES:
        lab.swarm.wait_running(service, 1)
    until(lambda: {response.status for response in lab.send_batch().values()} == {200}, "the site answers")
    return lab


def test_a_page_that_drops_connections_runs_a_post_once_and_a_get_at_most_twice(site: Site) -> None:
    requests = new_batch()
    site.ledger.dropped.update(request.path for request in requests)
    responses = site.clients.send(requests).result(DEADLINE)
    site.check_dropped(responses, get_statuses={502})
    site.check_connections(responses)
    site.check_log(responses)


def test_a_crash_runs_a_post_once_and_a_get_at_most_twice(site: Site) -> None:
    crashed = site.containers()
    with site.slow_requests() as slow:
        for pid in crashed.values():
            os.kill(pid, signal.SIGKILL)
        until(lambda: len(site.containers().keys() - crashed) == len(SERVERS), "the tasks are replaced")
    responses = slow.result(DEADLINE)
    # A GET waits only a limited time for the replacement.
    site.check_dropped(responses, get_statuses={200, 502, 503})
    site.check_connections(responses)
    site.check_log(responses)


def test_a_deploy_loses_and_repeats_nothing(site: Site) -> None:
    check_replacement(site, lambda: site.deploy("new", "--detach"))


def test_a_drain_loses_and_repeats_nothing(site: Site) -> None:
    site.set_availability("m1", "active")
    check_replacement(site, lambda: site.set_availability("w1", "drain"))
    site.swarm.cli("stack", "rm", "shop")
    until(lambda: not site.swarm.tasks(), "all tasks are gone")


def check_replacement(site: Site, replace_tasks: Callable[[], None]) -> None:
    """Assert that every request is served once while tasks with slow requests give way to tasks that start slowly."""
    old = set(site.containers())
    starts = [f"start {server}" for server in SERVERS]

    def stopping() -> bool:
        return all(task.desired_state > TaskState.RUNNING for task in site.swarm.tasks() if task.id in old)

    with site.slow_requests() as slow:
        with site.ledger.hold(starts):
            replace_tasks()
            site.send_until(lambda: site.ledger.has_seen(starts), "new tasks start", then_seconds=SLOW_START)
        site.send_until(stopping, "the old tasks are told to stop", then_seconds=SLOW_REQUEST)
    responses = slow.result(DEADLINE)
    assert site.check_served(responses) == old
    site.check_connections(responses)
    site.send_until(lambda: old.isdisjoint(site.containers()), "the old tasks have stopped")
    site.check_served(site.send_batch())
