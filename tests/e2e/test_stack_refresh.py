"""Staging, on another node and with other names and passwords, gets production's PostgreSQL and uploads."""

import time
from pathlib import Path

import pytest

from tests.databases import images
from tests.e2e.cluster import until
from tests.e2e.database_upgrades import DATA, Project
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1500)]

REFRESH = ("stack", "restore", "staging", "--from", "shop")
ACCEPT = ("--accept", "data-replaced")


class Site(Project):
    """Each order is a row and a file. The stack's name is also its database's user, name and password."""

    def __init__(self, cluster: LabCluster, directory: Path, name: str, node: str) -> None:
        placed = {
            "image": "postgres:15",
            "deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}},
        }
        db = {
            **placed,
            "environment": {"POSTGRES_USER": name, "POSTGRES_PASSWORD": name},
            "volumes": [f"data:{DATA}"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 90},
        }
        (directory / name).mkdir()
        super().__init__(cluster, directory / name, name, db)
        client = {
            **placed,
            "stop_signal": "SIGKILL",
            "environment": {"PGHOST": "db", "PGUSER": name, "PGPASSWORD": name},
            "depends_on": {"db": {"condition": "service_healthy"}},
        }
        self.app = {
            **client,
            "command": ["sh", "-c", "psql -qAt -c 'TABLE orders' > /tmp/seen; sleep infinity"],
            "volumes": ["uploads:/uploads", f"{name}-only:/{name}"],
            "x-pyswarm": {"keep_anonymous_volumes": False},
        }
        self.migrate("CREATE TABLE IF NOT EXISTS orders (name text)")
        mail = {**client, "command": ["true"], "x-pyswarm": {"schedule": "@yearly"}}
        self.file["services"] |= {"app": self.app, "mail": mail}
        self.file["volumes"] |= {"uploads": {}, f"{name}-only": {}}

    def migrate(self, statement: str) -> None:
        self.app["x-pyswarm"]["pre_deploy"] = ["psql", "-c", statement]

    def sql(self, statement: str) -> str:
        """Run a statement as the app does."""
        return self.shell('psql -qAt -c "$1"', statement, service="app")

    def order(self, name: str) -> None:
        script = 'touch "/uploads/$1" && psql -c "INSERT INTO orders VALUES (\'$1\')"'
        self.shell(script, name, service="app")

    def state(self) -> tuple[str, str]:
        """Return the rows and the files."""
        script = "psql -qAt -c \"SELECT string_agg(name, '' ORDER BY name) FROM orders\" && ls /uploads"
        rows, *files = self.shell(script, service="app").split()
        return rows, "".join(files)

    def admits(self, user: str, password: str) -> bool:
        script = 'PGUSER=$1 PGPASSWORD=$2 psql postgres -qAt -c "SELECT 1" || true'
        return self.shell(script, user, password, service="app") == "1"


def refresh_from_now(shop: Site, staging: Site) -> None:
    swarm = shop.cluster
    tasks = {task.id for name in ("shop_db", "shop_app") for task in swarm.running(name)}

    swapped = shop.succeed("stack", "restore", "shop", "--from", "staging", "--dry-run")
    assert "in place of its own in shop_data, shop_uploads" in " ".join(swapped.split())

    output = staging.succeed(*REFRESH, *ACCEPT)
    assert "staging_staging-only  stays as it is" in output and "is not copied" in output
    assert "`pyswarm stack open staging`" in " ".join(output.split())
    assert staging.state() == shop.state() == ("a", "a")
    assert staging.shell("cat /tmp/seen", service="app") == "a|migrated"
    assert staging.admits("worker", "own")
    for user, password in (("shop", "shop"), ("staging", "shop"), ("worker", "real"), ("reader", "real")):
        assert not staging.admits(user, password)
    assert tasks == {task.id for name in ("shop_db", "shop_app") for task in swarm.running(name)}
    assert not swarm.service("shop_mail").schedule_paused

    assert "job staging_mail stays paused" in staging.succeed("deploy")
    assert "paused" in staging.succeed("status", "staging").lower()
    staging.succeed("stack", "restore", "staging", "--undo", "--accept", "writes-lost")
    assert staging.state() == ("x", "x")


def refresh_with_a_scrub(staging: Site) -> None:
    """The scrub needs the migration's column, and runs beside the server of its own service."""
    db = staging.file["services"]["db"]

    def deploy_scrub(statement: str) -> None:
        db["x-pyswarm"] = {"scrub": ["psql", "postgres://staging:staging@db/staging", "-c", statement]}
        staging.succeed("deploy")

    deploy_scrub("UPDATE oders SET note = 'scrubbed'")
    for _ in range(2):
        assert 'relation "oders" does not exist' in staging.fail(*REFRESH, *ACCEPT)
        assert not staging.cluster.running("staging_app")
    staging.succeed("stack", "restore", "staging", "--undo", "--accept", "writes-lost")
    assert staging.state() == ("x", "x")

    staging.fail(*REFRESH, *ACCEPT)
    deploy_scrub("UPDATE orders SET note = 'scrubbed'")
    assert staging.shell("cat /tmp/seen", service="app") == "a|scrubbed"


def refresh_from_the_log(shop: Site, staging: Site) -> None:
    secret = shop.directory / "restic.env"
    secret.write_text("RESTIC_PASSWORD=12345\n")
    shop.succeed(
        "backup", "--to", str(shop.directory / "share"), "--secret-file", str(secret), "--point-in-time"
    )
    until(
        lambda: "any second" in shop.cluster.cli("stack", "backups", "shop"), "the log has a base copy", 300
    )
    shop.order("b")
    at = str(time.time())
    shop.sql("DELETE FROM orders WHERE name = 'a'")
    volumes = set(shop.volumes())

    staging.succeed(*REFRESH, "--at", at, *ACCEPT)

    assert (staging.state(), shop.state()) == (("ab", "ab"), ("b", "ab"))
    assert not staging.admits("reader", "real")
    until(lambda: set(shop.volumes()) == volumes, "the temporary volume is gone")
    shop.wait_until_tidy()


def test_staging_gets_productions_data_and_keeps_its_own_passwords(tmp_path: Path) -> None:
    with LabCluster("q", 1, 1) as swarm:
        swarm.init()
        swarm.lab.join_all()
        images.load(swarm, "postgres:15")
        shop, staging = Site(swarm, tmp_path, "shop", "m1"), Site(swarm, tmp_path, "staging", "w1")
        staging.migrate(
            "CREATE TABLE IF NOT EXISTS orders (name text); SELECT pg_sleep(3); "
            "ALTER TABLE orders ADD IF NOT EXISTS note text DEFAULT 'migrated'"
        )
        for site, order in ((shop, "a"), (staging, "x")):
            site.succeed("deploy")
            site.order(order)
        shop.sql("CREATE USER reader PASSWORD 'real'; CREATE USER worker PASSWORD 'real'")
        staging.sql("CREATE USER worker PASSWORD 'own'")

        refresh_from_now(shop, staging)
        refresh_with_a_scrub(staging)
        refresh_from_the_log(shop, staging)
