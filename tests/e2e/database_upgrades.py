"""A project with a real database and an app that writes to it, for the tests of `pyswarm database upgrade`."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.e2e.cluster import Cluster, until

DATA = "/var/lib/postgresql/data"
WRITER = """
trap exit TERM
while :; do
    id=$$(psql -qAt "$$DATABASE_URL" -c 'INSERT INTO orders DEFAULT VALUES RETURNING id') && echo "$$id" >> /acks/ids
    sleep 0.3
done
"""


def cut_power(cluster: Cluster, client: subprocess.Popen[str]) -> None:
    """Kill the client, the daemons and every container at once. The supervisor stands in for the boot."""
    daemons = [cluster.pid(name) for name in ("manager", "etcd", "agent")]
    for pid in filter(None, (client.pid, *daemons, *cluster.containers().values())):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    client.communicate()
    until(lambda: cluster.run_cli("node", "ls").returncode == 0, "the manager answers", 120)


class Project:
    """The stack `name`, whose Compose file is `self.file` as it stands at each command."""

    def __init__(self, cluster: Cluster, directory: Path, name: str, db: dict) -> None:
        self.cluster, self.directory, self.name, self.db = cluster, directory, name, db
        self.file = {"name": name, "services": {"db": db}, "volumes": {"data": {}}}

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        self._write()
        result = self.cluster.run_cli(*arguments, cwd=self.directory, seconds=600)
        print(f"$ pyswarm {' '.join(arguments)}\n{result.stdout}{result.stderr}")
        return result

    def succeed(self, *arguments: str) -> str:
        result = self.run(*arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    def fail(self, *arguments: str, code: int = 1) -> str:
        result = self.run(*arguments)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stderr

    def upgrade_until(self, step: str) -> subprocess.Popen[str]:
        """Start an upgrade, and return its process once it has announced the step."""
        self._write()
        process = subprocess.Popen(
            [sys.executable, "-m", "cli.main", "database", "upgrade", "db"],
            cwd=self.directory,
            env=self.cluster.environment,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        seen = []
        for line in process.stderr:
            if step in line:
                return process
            seen.append(line)
        raise AssertionError(f"the upgrade ended before {step!r}:\n{''.join(seen)}")

    def _write(self) -> None:
        (self.directory / "compose.yml").write_text(json.dumps(self.file))

    def shell(self, script: str, *arguments: str, service: str = "db") -> str:
        """Return the output of a script in a service's container, once it succeeds."""

        def attempt() -> list[str]:
            return [self.cluster.cli("exec", f"{self.name}_{service}", "sh", "-c", script, "sh", *arguments)]

        def attempt_or_wait():
            try:
                return attempt()
            except AssertionError as error:
                print(error)
                return None

        return until(attempt_or_wait, script, 120)[0].strip()

    def volumes(self) -> list[str]:
        return [name for name in self.cluster.cli("volume", "ls", "-q").split() if name.startswith(self.name)]

    def count_restore_points(self) -> int:
        volumes = self.cluster.cli("volume", "backups", "--format", "{{.Volume}}").split()
        return sum(name.startswith(self.name) for name in volumes)

    def wait_until_tidy(self) -> None:
        def is_tidy() -> bool:
            services = self.cluster.cli("service", "ls", "--format", "{{.Name}}").split()
            jobs = [name for name in services if name.startswith(f"{self.name}_db-")]
            return not jobs and not list((self.cluster.state / "agent/volumes").glob(f"{self.name}*.new-*"))

        until(is_tidy, "the upgrade's containers and scratch volumes are gone", 90)

    def assert_deploy_changes_nothing(self) -> None:
        tasks = {task.id for task in self.cluster.running(f"{self.name}_db")}
        output = self.succeed("deploy")
        assert "is up to date" in output
        assert f"warning: service {self.name}_db" not in output
        assert {task.id for task in self.cluster.running(f"{self.name}_db")} == tasks

    def remove(self) -> None:
        self.cluster.cli("stack", "rm", self.name, ok=False)
        self.cluster.cli("volume", "rm", "--force", *self.volumes(), ok=False)
        self.cluster.cli("volume", "purge", "--force", "--stack", self.name, ok=False)


class Shop(Project):
    """PostgreSQL with the table `orders`, and an app that records each id that the database has acknowledged."""

    def __init__(
        self, cluster: Cluster, directory: Path, name: str, major: int = 16, script: str = ""
    ) -> None:
        db = {
            "image": f"postgres:{major}",
            "restart": "always",
            "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "secret"},
            "volumes": [f"data:{DATA}", "./init:/docker-entrypoint-initdb.d:ro"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 60},
        }
        super().__init__(cluster, directory, name, db)
        self.file["volumes"]["acks"] = {}
        self.file["services"]["app"] = {
            "image": f"postgres:{major}",
            "entrypoint": ["sh", "-c", WRITER],
            "stop_signal": "SIGTERM",
            "environment": {"DATABASE_URL": "postgres://shop:secret@db/shop"},
            "volumes": ["acks:/acks"],
            "x-pyswarm": {"keep_anonymous_volumes": False},
            "depends_on": {"db": {"condition": "service_healthy"}},
        }
        (directory / "init").mkdir()
        (directory / "init/1.sql").write_text(f"CREATE TABLE orders (id serial PRIMARY KEY);\n{script}")

    def sql(self, statement: str, database: str = "shop") -> str:
        return self.shell('PGDATABASE="$2" psql -qAt -U shop -c "$1"', statement, database)

    def assert_serves(self, major: int) -> None:
        """Check that the app writes to this version, and that no acknowledged write is missing."""
        earlier = self.acknowledged()
        until(lambda: len(self.acknowledged()) > len(earlier), "the app writes", 120)
        assert self.sql("SHOW server_version").startswith(f"{major}.")
        acknowledged = self.acknowledged()
        assert len(acknowledged) == len(set(acknowledged))
        assert set(acknowledged) <= set(self.sql("SELECT id FROM orders").split())

    def acknowledged(self) -> list[str]:
        ids = self.cluster.state / f"agent/volumes/{self.name}_acks/_data/ids"
        return ids.read_text().split() if ids.exists() else []
