"""A 0.8.0 cluster is upgraded while visitors use a stack, a Compose project and a database in a bind mount.

No service has a health check, so the newer release judges each by its ports and its requests. Nothing that worked may
be stopped, refused or reported."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import inbox
from tests.databases import images
from tests.e2e import ingress_app, postgres, versions
from tests.e2e.cluster import SLEEPER, busybox_context, until
from tests.e2e.ingress_traffic import Traffic
from tests.e2e.lab_cluster import LabCluster, containers_of, fetch
from tests.e2e.rolling_upgrade import Visitors, current_cli
from tests.failures import status

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

DOMAIN = "shop.internal"
WIKI_PORT = 8080
SLOWEST_VERDICT = 100
"""Seconds after which a replica without a health check would be reported as not listening."""
HTTPD = {"image": "busybox", "init": True, "command": ["httpd", "-f", "-p", "80"]}
PROJECT = {"pages": {**HTTPD, "ports": [f"{WIKI_PORT}:80"], "depends_on": ["search"]}, "search": HTTPD}


def stack(version: int, database_directory: Path) -> dict:
    host_files = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64") if Path(path).exists()]
    versioned = {"environment": {"NODE": "{{.Node.Hostname}}", "VERSION": str(version)}}
    return {
        "web": {
            **versioned,
            "image": "busybox",
            "command": ["/usr/bin/python3", "-IS", "/app.py"],
            "volumes": [*host_files, f"{ingress_app.__file__}:/app.py:ro"],
            "depends_on": ["db"],
            "deploy": {"replicas": 2},
            "x-pyswarm": {"domains": [{"host": DOMAIN, "port": 8000, "https_redirect": False}]},
        },
        # It has no page at its domain's root, like most APIs.
        "api": {**HTTPD, **versioned, "x-pyswarm": {"domains": [{"host": f"api.{DOMAIN}", "port": 80}]}},
        "worker": {**versioned, "image": "busybox", "init": True, "command": list(SLEEPER)},
        "db": {
            "image": "postgres:15",
            "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust"},
            "volumes": [f"{database_directory}:/var/lib/postgresql/data"],
            "deploy": {"placement": {"constraints": ["node.hostname == w1"]}},
            "ports": [f"{postgres.PORT}:5432"],
        },
    }


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    cluster = LabCluster("s", 1, 2)
    try:
        code = versions.ROOT / "tests/fixtures/code-0.8.0.tar.xz"
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels", code))
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        images.load(cluster, "postgres:15")
        (cluster.directory / "pgdata").mkdir()
        yield cluster
    finally:
        cluster.print_logs()
        cluster.leave()


def run_with(swarm: LabCluster, name: str, services: dict, *arguments: str) -> str:
    """Run a command in the directory `name`, whose Compose file has these services, and return all that it printed."""
    directory = swarm.directory / name
    directory.mkdir(exist_ok=True)
    (directory / "compose.yml").write_text(json.dumps({"services": services}))
    done = swarm.run_cli(*arguments, cwd=directory)
    print(f"$ pyswarm {' '.join(arguments)}\n{done.stdout}{done.stderr}")
    assert done.returncode == 0
    return done.stdout + done.stderr


def deploy(swarm: LabCluster, version: int) -> str:
    return run_with(
        swarm, "shop", stack(version, swarm.directory / "pgdata"), "stack", "deploy", "compose.yml"
    )


def compose_up(swarm: LabCluster) -> str:
    return run_with(swarm, "wiki", PROJECT, "compose", "up", "-d")


def containers(swarm: LabCluster) -> list[dict[str, int]]:
    return [containers_of(machine) for machine in swarm.lab.machines]


def warnings(output: str) -> set[str]:
    return {line for line in output.splitlines() if line.startswith("warning:")}


def test_no_request_fails_and_nothing_is_stopped_or_reported(swarm: LabCluster, tmp_path: Path) -> None:
    assert "0.8.0" in swarm.cli("--version")
    earlier_warnings = warnings(deploy(swarm, 1) + compose_up(swarm))
    addresses = [machine.address for machine in swarm.lab.machines]
    wiki, writer = f"{swarm.first.address}:{WIKI_PORT}", postgres.Clients(swarm.first.address, 30)
    until(lambda: writer.ask("CREATE TABLE t (n int, padding text)") is not None, "the database answers")
    until(lambda: "404" in fetch(wiki), "the project answers")
    assert (swarm.directory / "pgdata/PG_VERSION").exists()
    before = containers(swarm)

    with (
        inbox.webhook(swarm.lab.gateway) as channel,
        Traffic(addresses, DOMAIN) as traffic,
        Visitors([wiki]) as visitors,
        writer.writing(),
    ):
        swarm.cli("notification", "add", "ops", channel.url)
        traffic.check("the deploy")
        done = current_cli(swarm, "upgrade", str(versions.current_wheel(tmp_path)))
        assert done.returncode == 0, done.stdout + done.stderr
        assert "0.8.0" not in {node.description.engine_version for node in swarm.nodes().values()}

        end = time.monotonic() + SLOWEST_VERDICT
        while time.monotonic() < end:
            traffic.check("the upgrade")
            assert status.parse_findings(0, swarm.cli("status", "--format", "json")) == []

        unchanged = deploy(swarm, 1) + compose_up(swarm)
        assert "shop is up to date" in unchanged
        assert containers(swarm) == before
        assert warnings(unchanged + deploy(swarm, 2)) <= earlier_warnings
        traffic.check("a new version")
        swarm.cli("stack", "rollback", "shop")
        traffic.check("the rollback")
        until(lambda: len(channel.messages) >= 2, "the channel hears of both releases")

    assert channel.titles == ["shop: revision 2 is live", "shop: revision 3 is live"]
    assert visitors.answers and not visitors.failures
    assert list(writer.acknowledged) == list(range(1, max(writer.acknowledged) + 1)), "no write has failed"
    swarm.cli("service", "update", "--force", "shop_db")
    until(lambda: writer.ask("SELECT 1"), "the restarted database answers")
    assert writer.lost() == {}
