"""Deploys a Compose project with Postgres, RabbitMQ, PHP-FPM and nginx over SSH to three servers, and checks that its
data survives crashes, a power cut, an update and drains."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.ssh_cluster import cluster_for, drain_node_of, nodes_of
from tests.e2e.ssh_site import Site, address_of
from tests.e2e.systemd_machine import SystemdMachine

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(1500)]

PROJECT = Path(__file__).with_name("orders")
URL = f"http://{address_of(1)}:8080"
SERVICES = ("orders_db", "orders_queue", "orders_php", "orders_web")
_PREPARE = """
mkdir -m 777 uploads
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout db.key -out db.crt
chmod 600 db.key
"""
_MIGRATION = """
INSERT INTO steps (name) VALUES ('migration started');
SELECT pg_sleep(20);
INSERT INTO steps (name) VALUES ('migration finished');
"""


class Orders:
    """The project on the laptop, and the data that its stack must have."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.directory = site.copy_to_laptop(PROJECT, "orders")
        self.names: list[str] = []
        self.steps = ["import started", "import finished"]
        site.run("sh", "-ec", _PREPARE, cwd=self.directory)
        site.run("sudo", "chown", "70:70", self.directory / "db.key")

    def deploy(self) -> None:
        """Deploy as root, because only Postgres's user may read the key."""
        print(self.site.run("sudo", "pyswarm", "stack", "deploy", "compose.yml", cwd=self.directory))

    def add(self, name: str) -> None:
        upload = f"order=Order {name};filename={name}"
        self.site.run("curl", "-sS", "--fail-with-body", "--max-time", "60", "--form", upload, URL)
        self.names.append(name)

    def check(self) -> None:
        """Wait until the site answers. Its first answer must have all the data."""
        stored = json.loads(self._get("/"))
        assert stored == {"steps": self.steps, "rows": self.names, "messages": self.names}
        for name in self.names:
            assert self._get(f"/uploads/{name}") == f"Order {name}"

    def _get(self, path: str) -> str:
        answers: list[str] = []

        def answered() -> bool:
            answers.append(
                self.site.run("curl", "-sS", "-m", "20", "-w", "%{http_code}", URL + path, code=None)
            )
            return answers[-1].endswith("200")

        try:
            until(answered, f"{path} is served", 300)
        except AssertionError as error:
            error.add_note(f"The last answer: {answers[-1]}")
            raise
        return answers[-1].removesuffix("200")


def container_of(site: Site, service: str) -> tuple[SystemdMachine, str]:
    """Return the server and the id of the service's only running container."""
    (node,) = until(lambda: nodes_of(site, service), f"{service} runs", 300)
    server = site.servers[int(node.removeprefix("server")) - 1]
    label = f"label=com.docker.swarm.service.name={service}"
    (container,) = server.pyswarm("ps", "--quiet", "--filter", label).split()
    return server, container


def run_in(site: Site, service: str, script: str) -> str:
    server, container = container_of(site, service)
    return server.pyswarm("exec", container, "sh", "-ec", script).strip()


def kill(site: Site, service: str) -> None:
    """Send SIGKILL to the container's first process, and wait for the next container."""
    server, container = container_of(site, service)
    pid = int(server.pyswarm("inspect", "--format", "{{.State.Pid}}", container))
    assert pid > 1
    server.run("kill", "-9", str(pid))
    running = f"service ps --quiet --filter desired-state=running {service}"
    until(lambda: container not in site.pyswarm(running), f"{service} is replaced", 120)


def update(orders: Orders) -> None:
    """Deploy new images of all services except nginx, with a slow migration."""
    site = orders.site
    web = container_of(site, "orders_web")
    site.run("tee", orders.directory / "image/release", input="2\n")
    site.run("tee", orders.directory / "initdb/2-migration.sql", input=_MIGRATION)
    orders.deploy()
    orders.steps += ["migration started", "migration finished"]
    for service in ("orders_db", "orders_queue", "orders_php"):
        assert run_in(site, service, "cat /etc/release") == "2"
    assert container_of(site, "orders_web") == web


@contextmanager
def survives(orders: Orders, event: str) -> Iterator[None]:
    """Add an order just before the event, and check all orders after it."""
    start = time.monotonic()
    orders.add(f"before-{event}")
    yield
    orders.check()
    print(f"{event}: {len(orders.names)} orders kept, {time.monotonic() - start:.0f} s")


@pytest.fixture
def site() -> Iterator[Site]:
    with cluster_for(PROJECT) as site:
        yield site


def test_rows_queues_and_uploads_survive_kills_a_power_cut_an_update_and_drains(site: Site) -> None:
    orders = Orders(site)
    orders.deploy()
    orders.add("first")
    orders.check()
    assert run_in(site, "orders_db", "stat -c '%U %a' /etc/db.key") == "postgres 600"
    assert run_in(site, "orders_php", "stat -c %U /srv/uploads/first") == "www-data"

    for service in SERVICES:
        with survives(orders, f"kill-{service}"):
            kill(site, service)
    with survives(orders, "power-cut"):
        site.power_cycle()
    with survives(orders, "update"):
        update(orders)
    # nginx moves with PHP, because they share the uploads.
    for service in ("orders_db", "orders_queue", "orders_php"):
        with survives(orders, f"drain-{service}"):
            drain_node_of(site, service)
    orders.add("last")
    orders.check()
