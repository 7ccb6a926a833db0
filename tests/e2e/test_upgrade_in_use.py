"""A cluster of the previous release upgrades itself while visitors use a stack, a Compose project and a database.

Nothing that worked may fail, or be stopped, refused or reported."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm import __version__
from tests import inbox
from tests.databases import images
from tests.e2e import ingress_app, postgres, versions
from tests.e2e.cluster import SLEEPER, busybox_context, containers_of, until
from tests.e2e.ingress_traffic import Traffic
from tests.e2e.lab_cluster import LabCluster, fetch
from tests.e2e.rolling_upgrade import Visitors
from tests.failures import status

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1500)]

DOMAIN = "shop.internal"
WIKI_PORT = 8080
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
        "worker": {
            **versioned,
            "image": "busybox",
            "init": True,
            "command": list(SLEEPER),
            "volumes": ["files:/files"],
        },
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
    with LabCluster("s", 2, 1) as cluster:
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels"))
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        images.load(cluster, "postgres:15")
        (cluster.directory / "pgdata").mkdir()
        yield cluster


def run_with(swarm: LabCluster, name: str, document: dict, *arguments: str) -> str:
    """Run a command in the directory `name`, which gets this Compose file, and return all that it printed."""
    directory = swarm.directory / name
    directory.mkdir(exist_ok=True)
    (directory / "compose.yml").write_text(json.dumps(document))
    done = swarm.run_cli(*arguments, cwd=directory)
    print(f"$ pyswarm {' '.join(arguments)}\n{done.stdout}{done.stderr}")
    assert done.returncode == 0
    return done.stdout + done.stderr


def deploy(swarm: LabCluster, version: int) -> str:
    document = {"services": stack(version, swarm.directory / "pgdata"), "volumes": {"files": {}}}
    return run_with(swarm, "shop", document, "stack", "deploy", "compose.yml")


def compose_up(swarm: LabCluster) -> str:
    return run_with(swarm, "wiki", {"services": PROJECT}, "compose", "up", "-d")


def containers(swarm: LabCluster) -> list[dict[str, int]]:
    return [containers_of(machine) for machine in swarm.lab.machines]


def warnings(output: str) -> set[str]:
    return {line for line in output.splitlines() if line.startswith("warning:")}


def test_no_request_fails_and_nothing_is_stopped_or_reported(swarm: LabCluster, tmp_path: Path) -> None:
    assert versions.PREVIOUS_RELEASE in swarm.cli("--version")
    earlier_warnings = warnings(deploy(swarm, 1) + compose_up(swarm))
    addresses = [machine.address for machine in swarm.lab.machines]
    wiki, writer = f"{swarm.first.address}:{WIKI_PORT}", postgres.Clients(swarm.first.address, 30)
    until(lambda: writer.ask("CREATE TABLE t (n int, padding text)") is not None, "the database answers")
    until(lambda: "404" in fetch(wiki), "the project answers")
    assert (swarm.directory / "pgdata/PG_VERSION").exists()
    swarm.cli("exec", "shop_worker.1", "sh", "-c", "echo kept > /files/note")
    before = containers(swarm)

    with (
        inbox.webhook(swarm.lab.gateway) as channel,
        Traffic(addresses, DOMAIN) as traffic,
        Visitors([wiki]) as visitors,
        writer.writing(),
    ):
        swarm.cli("notification", "add", "ops", channel.url)
        traffic.check("the deploy")
        # The follower is upgraded first, so this command goes on after its own files have been replaced.
        wheel = versions.current_wheel(tmp_path, __version__)
        done = swarm.lab.machine("m2").exec("pyswarm", "upgrade", str(wheel), timeout=500)
        assert done.returncode == 0, done.stdout + done.stderr
        assert {node.description.engine_version for node in swarm.nodes().values()} == {__version__}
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
    assert swarm.cli("exec", "shop_worker.1", "cat", "/files/note") == "kept\n"
