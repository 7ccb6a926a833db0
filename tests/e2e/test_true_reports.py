"""Takes a stack with Postgres, an autoscaled web service and a nightly job through a deploy under overload, a rollback
and a power cut. After each, all reports must match what the stack's clients observe."""

import json
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from pyswarm.objects import NodeState
from tests import inbox
from tests.e2e import postgres
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, fetch, web_context

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(900)]

PORT = 8080
VISITORS = 18
STACK = """
services:
  db:
    image: postgres
    volumes: [data:/data]
    ports: ["DB_PORT:5432"]
    healthcheck: {test: psql -h /tmp -c '', interval: 5s, start_interval: 1s, start_period: 120s}
    deploy: {placement: {constraints: [node.hostname==w1]}}
  web:
    image: web
    init: true
    command: httpd -f -p 80 -h /www
    environment: {NODE: "VERSION@{{.Node.Hostname}}"}
    ports: ["WEB_PORT:80"]
    stop_grace_period: 2s
    deploy: {placement: {max_replicas_per_node: 1}}
    x-pyswarm: {autoscale: {min: 1, max: 4, metric: pids, target: 3, cooldown: 1h}}
  nightly:
    image: postgres
    command: >-
      psql -h db -v ON_ERROR_STOP=1 -c "INSERT INTO runs VALUES ('started')"
      -c "SELECT pg_sleep(seconds) FROM backlog" -c "INSERT INTO runs VALUES ('finished')"
    restart: "no"
    deploy: {placement: {constraints: [node.hostname==w1]}}
    x-pyswarm: {schedule: "0 HOUR * * *"}
volumes:
  data:
"""


class Shop:
    """The stack, as its clients and its operator see it."""

    def __init__(self, swarm: LabCluster, directory: Path, notifications: inbox.Inbox) -> None:
        self.swarm = swarm
        self.notifications = notifications
        self.database = postgres.Clients(swarm.first.address)
        self._file = directory / "compose.yml"
        self._distant_hour = (time.gmtime().tm_hour + 12) % 24

    def deploy(self, version: str) -> str:
        values = {"VERSION": version, "HOUR": self._distant_hour, "DB_PORT": postgres.PORT, "WEB_PORT": PORT}
        text = STACK
        for name, value in values.items():
            text = text.replace(name, str(value))
        self._file.write_text(text)
        result = self.swarm.run_cli("stack", "deploy", "--atomic", "-c", str(self._file), "shop")
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    def answers(self) -> set[str]:
        """Return `VERSION@NODE` for each web replica that answers, and "" if a request fails."""
        return {fetch(f"{self.swarm.first.address}:{PORT}", 60).partition(" ")[0] for _ in range(40)}

    def runs(self) -> list[str]:
        return (self.database.ask("TABLE runs") or "").split()

    def engine(self, path: str) -> str:
        machine = self.swarm.first
        return machine.exec(
            "curl", "-sf", "--unix-socket", f"{machine.run}/docker.sock", f"http://localhost{path}"
        ).stdout

    def metric(self, name: str) -> dict[str, float]:
        families = text_string_to_metric_families(self.engine("/metrics"))
        samples = (sample for family in families if family.name == name for sample in family.samples)
        return {sample.labels["service_name"].removeprefix("shop_"): sample.value for sample in samples}

    def check(self, web: set[str], desired: int, unhealthy: set[str]) -> None:
        """Wait until clients get these `answers` from the web service, and compare every report with that."""
        until(lambda: self.answers() == web, f"the replicas {web} answer", 90)
        running = {"web": len(web), "db": int(self.database.ask("SELECT 1") == "1"), "nightly": 0}
        assert ("db" in unhealthy) == (not running["db"])

        (stack,) = json.loads(self.swarm.cli("status", "--format", "json", ok=False))["stacks"]
        services = {service["short_name"]: service for service in stack["services"]}
        assert {name: service["running"] for name, service in services.items()} == running
        assert {name for name, service in services.items() if service["level"] != "healthy"} == unhealthy
        assert {name for name in running if self.swarm.run_cli("why", f"shop_{name}").returncode} == unhealthy

        assert self.metric("swarm_service_replicas_running") == running
        assert {
            name for name, value in self.metric("pyswarm_service_unhealthy").items() if value
        } == unhealthy

        names = [container["Names"][0] for container in json.loads(self.engine("/containers/json"))]
        assert {name: sum(f"shop_{name}." in listed for listed in names) for name in running} == running
        assert json.loads(self.engine("/info"))["ContainersRunning"] == len(names)
        assert len(self.swarm.cli("ps", "-q").split()) == len(names)

        mode = json.loads(self.engine("/services/shop_web"))["Spec"]["Mode"]["Replicated"]
        assert (
            mode["Replicas"]
            == services["web"]["desired"]
            == self.metric("swarm_service_replicas")["web"]
            == desired
        )

    def notified(self, subject: str) -> list[str]:
        """Return the types of the notifications whose title has the subject."""
        return [message["type"] for message in self.notifications.messages if subject in message["title"]]


@contextmanager
def overload(address: str) -> Iterator[None]:
    """Keep slow visitors connected. The web server needs a process for each."""
    stop = threading.Event()

    def visit() -> None:
        while not stop.wait(0.1):
            with suppress(OSError), socket.create_connection((address, PORT), timeout=2):
                stop.wait(3)

    with ThreadPoolExecutor(VISITORS) as pool:
        for _ in range(VISITORS):
            pool.submit(visit)
        try:
            yield
        finally:
            stop.set()


@pytest.fixture
def shop(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with LabCluster("i", 1, 2) as swarm:
        swarm.init()
        swarm.lab.join_all()
        context = postgres.postgres_context(tmp_path_factory.mktemp("db"))
        postgres.add_libraries(context / "root", context / "root/usr/lib/postgresql/bin/psql")
        swarm.build("postgres", context)
        swarm.build("web", web_context(tmp_path))
        with inbox.webhook(swarm.lab.gateway) as notifications:
            swarm.cli("notification", "add", "ops", notifications.url)
            yield Shop(swarm, tmp_path, notifications)
            print(*notifications.messages, swarm.cli("status", "shop", ok=False), sep="\n")


def test_reports_match_what_clients_observe(shop: Shop) -> None:
    swarm, worker = shop.swarm, shop.swarm.lab.machine("w1")
    first, second = ({f"{version}@{node}" for node in ("m1", "w1", "w2")} for version in "12")
    shop.deploy("1")
    assert (
        shop.database.ask("CREATE TABLE runs (step text); CREATE TABLE backlog AS SELECT 600 AS seconds")
        == ""
    )

    with overload(swarm.first.address):
        until(lambda: swarm.service("shop_web").replicas == 4, "the web service is scaled up", 150)
        shop.check(first, 4, {"web"})
        assert "no node has room for 1 of the 4 replicas" in shop.deploy("2")
        assert shop.answers() == second
        shop.check(second, 4, {"web"})
        swarm.cli("stack", "rollback", "shop")
        assert shop.answers() == first
        shop.check(first, 4, {"web"})

    swarm.cli("service", "update", "-d", "--force", "shop_nightly")
    until(lambda: shop.runs() == ["started"], "the job is working")
    worker.kill()
    swarm.wait_node("w1", NodeState.DOWN)
    subjects = ("Node w1 is down", "shop_db", "shop_nightly")
    until(lambda: all(map(shop.notified, subjects)), "the power cut is notified", 90)
    shop.check(first - {"1@w1"}, 4, {"web", "db", "nightly"})

    worker.start()
    assert until(shop.runs, "the database is back", 120) == ["started"]
    shop.check(first, 4, {"web", "nightly"})

    shop.database.ask("DELETE FROM backlog")
    swarm.cli("service", "update", "-d", "--force", "shop_nightly")
    until(lambda: shop.runs() == ["started", "started", "finished"], "the job has finished")
    swarm.cli("service", "scale", "shop_web=3")
    until(
        lambda: all("success" in shop.notified(subject) for subject in subjects),
        "the recovery is notified",
        120,
    )
    shop.check(first, 3, set())
    for subject in subjects:
        assert shop.notified(subject) == ["failure", "success"], subject
    assert shop.notified("shop: revision") == ["success"] * 3
