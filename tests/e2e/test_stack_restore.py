"""A stack with PostgreSQL on one node and uploads on another returns to earlier times, code and data together."""

import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from pyswarm.objects import NodeState
from tests.databases import images
from tests.e2e.backup_lab import FIXTURES, PASSWORD, destroy_and_restore, lab
from tests.e2e.cluster import busybox_context, until
from tests.e2e.database_upgrades import DATA, Project
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1500)]

ACCEPT = ("--accept", "writes-lost")


class Site(Project):
    """Each order is a row and a file. The app's image, variable and secret all name its release."""

    def __init__(self, cluster: LabCluster, directory: Path) -> None:
        db = {
            "image": "postgres:15",
            "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "secret"},
            "volumes": [f"data:{DATA}"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 90},
            "deploy": {"placement": {"constraints": ["node.labels.db == yes"]}},
        }
        super().__init__(cluster, directory, "shop", db)
        self.app = {
            "build": "busybox-image",
            "stop_signal": "SIGKILL",
            "environment": {"RELEASE": "${RELEASE}"},
            "secrets": ["key"],
            "volumes": ["uploads:/uploads"],
            "depends_on": {"db": {"condition": "service_healthy"}},
            "deploy": {"placement": {"constraints": ["node.role == manager"]}},
        }
        self.file["services"]["app"] = self.app
        self.file["volumes"]["uploads"] = {}
        self.file["secrets"] = {"key": {"file": "key.txt"}}

    def release(self, name: str) -> None:
        (self.directory / "busybox-image/release").write_text(f"{name}\n")
        (self.directory / "key.txt").write_text(f"{name}\n")
        self.succeed("stack", "env", "set", "shop", f"RELEASE={name}")
        self.succeed("deploy")

    def sql(self, statement: str) -> str:
        return self.shell('psql -qAt -U shop -c "$1"', statement)

    def order(self, name: str) -> None:
        self.shell('touch "/uploads/$1"', name, service="app")
        self.sql(f"CREATE TABLE IF NOT EXISTS orders (name text); INSERT INTO orders VALUES ('{name}')")

    def state(self) -> tuple[str, str, str]:
        """Return the release, the rows and the files."""
        seen = self.shell("cat /release /run/secrets/key; echo $RELEASE; ls /uploads", service="app").split()
        (release,) = set(seen[:3])
        return release, self.sql("SELECT string_agg(name, '' ORDER BY name) FROM orders"), "".join(seen[3:])

    def run_as_operator(self, *arguments: str) -> None:
        """Run a command as a user who has only the operator role, for this stack."""
        machine, file = self.cluster.first, str(self.directory / "ann.context")
        user = ("user", "create", "ann", "--role", "operator=shop", "--password-stdin")
        self.cluster.cli(*user, input="a long enough password\n")
        self.cluster.cli("context", "export", "ann", file, "--user", "ann")
        environment = {**machine.environment, "PYSWARM_CONFIG": str(self.directory / "ann")}
        for command in (("context", "import", "ann", file), ("--context", "ann", *arguments)):
            subprocess.run(machine.argv(["pyswarm", *command]), env=environment, check=True)

    def interrupt_restore(self, step: str, *arguments: str) -> str:
        """Press Ctrl-C once a restore has announced the step, and return the rest of its output."""
        machine = self.cluster.first
        command = machine.argv(["pyswarm", "stack", "restore", "shop", *ACCEPT, *arguments])
        with subprocess.Popen(
            # A shell starts its background jobs with SIGINT ignored.
            ["env", "--default-signal=INT", *command],
            env=machine.environment,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            assert any(step in line for line in process.stderr)
            process.send_signal(signal.SIGINT)
            return process.stderr.read()


def set_up(swarm: LabCluster, directory: Path) -> Site:
    site, secret = Site(swarm, directory), directory / "restic.env"
    secret.write_text(PASSWORD)
    busybox_context(directory, "COPY release /release\n")
    images.load(swarm, "postgres:15")
    swarm.cli("node", "update", "--label-add", "db=yes", "w1")
    site.release("one")
    site.order("a")
    site.succeed("backup", "--to", str(directory / "share"), "--secret-file", str(secret))
    site.succeed("backup", "--now")
    return site


def restore_and_undo(site: Site) -> None:
    site.order("b")
    time.sleep(1)  # the backup's own second would name it
    at = str(time.time())
    site.release("two")
    site.order("c")

    refusal = site.fail("stack", "restore", "shop", "--at", at)
    at = re.search("--at '(.*?)'", refusal)[1]
    assert "loses the writes after" in site.succeed("stack", "restore", "shop", "--at", at, "--dry-run")
    assert "the data of shop is unchanged" in site.interrupt_restore("preparing", "--at", at)
    assert site.state() == ("two", "abc", "abc")

    assert "`pyswarm stack restore shop --undo`" in site.succeed(
        "stack", "restore", "shop", "--at", at, *ACCEPT
    )
    assert site.state() == ("one", "a", "a")
    site.succeed("stack", "restore", "shop", "--undo", *ACCEPT)
    assert site.state() == ("two", "abc", "abc")


def roll_back_a_failed_migration(site: Site) -> None:
    site.app["x-pyswarm"] = {"pre_deploy": ["sh", "-c", "rm /uploads/*; exit 3"]}
    for _ in range(2):
        site.fail("deploy")
        site.sql("DELETE FROM orders")
    site.succeed("stack", "rollback", "--with-data", "shop", *ACCEPT)
    assert site.state() == ("two", "abc", "abc")


def undo_a_delete(site: Site) -> None:
    share, secret = str(site.directory / "share"), str(site.directory / "restic.env")
    site.succeed("backup", "--to", share, "--secret-file", secret, "--point-in-time")
    status = ("backup", "--status", "--format", "{{.Kind}} {{.Status}}")
    until(lambda: "log protected" in site.cluster.run_cli(*status).stdout, "the log has a base copy", 300)
    site.order("d")
    at = str(time.time())
    site.sql("DELETE FROM orders")
    site.shell("rm /uploads/a", service="app")
    site.order("e")
    site.succeed("stack", "restore", "shop", "--at", at, *ACCEPT)
    assert site.state() == ("two", "abcd", "abcde")
    site.succeed("stack", "restore", "shop", "--undo")
    assert site.state() == ("two", "e", "bcde")
    site.succeed("stack", "restore", "shop", "--undo")
    assert site.state() == ("two", "abcd", "abcde")


def lose_the_server(site: Site) -> None:
    swarm = site.cluster
    site.succeed("backup", "--now")
    swarm.lab.machine("w1").kill()
    swarm.cli("node", "update", "--label-add", "db=yes", "m1")
    swarm.wait_node("w1", NodeState.DOWN)
    output = site.succeed("stack", "restore", "shop", *ACCEPT)
    assert "goes to node m1" in output and "warning: service" not in output
    assert site.state() == ("two", "abcd", "abcde")


def remove_the_stack(site: Site) -> None:
    site.succeed("stack", "rm", "--volumes", "shop")
    site.succeed("stack", "restore", "shop")
    assert site.state() == ("two", "abcd", "abcde")
    site.succeed("backup", "--now")
    site.succeed("stack", "rm", "--volumes", "shop")
    site.succeed("volume", "purge", "--force", "--stack", "shop")
    until(lambda: not site.volumes(), "the volumes are gone")
    site.succeed("image", "rm", "--force", *set(site.cluster.cli("image", "ls", "-q").split()))
    assert "comes back from the backup destination" in site.succeed("stack", "restore", "shop", "--dry-run")
    # The log may have been saved once more after the backup of the files.
    site.run_as_operator("stack", "restore", "shop", "--accept", "files-older-than-database")
    assert site.state() == ("two", "abcd", "abcde")


def test_a_stack_returns_with_its_code_and_data(tmp_path: Path) -> None:
    with LabCluster("k", 1, 1) as swarm:
        swarm.init()
        swarm.lab.join_all()
        site = set_up(swarm, tmp_path)
        restore_and_undo(site)
        roll_back_a_failed_migration(site)
        undo_a_delete(site)
        lose_the_server(site)
        remove_the_stack(site)


def test_a_backup_that_0_5_0_made_is_a_moment(tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", FIXTURES / "destination-0.5.0.tar.xz", "-C", tmp_path], check=True)
    secret, files = tmp_path / "restic.env", ("/rows/kind", "/log/kind")
    secret.write_text(PASSWORD)
    with lab(0) as swarm:
        destroy_and_restore(swarm, str(tmp_path / "backups"), secret)
        swarm.cli("exec", "shop_db.1", "rm", *files)
        listing = swarm.cli("stack", "backups", "shop")
        oldest = " ".join(listing.splitlines()[-1].split()[:3])
        print(listing, swarm.cli("stack", "restore", "shop", "--at", oldest, *ACCEPT))
        assert swarm.cli("exec", "shop_db.1", "cat", *files).split() == ["named", "anonymous"]
