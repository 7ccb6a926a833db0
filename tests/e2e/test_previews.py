"""Previews of a followed repository's branches, in a lab with no route out. pebble is the CA and name server.

The repository, the clients and the CA all run inside the first machine's network namespace."""

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.client import HTTPException, HTTPResponse
from pathlib import Path

import pytest

from cli.machine.lab import Machine, isolation_flags
from pyswarm.errors import Conflict
from pyswarm.host import supervisor
from pyswarm.objects import NodeState
from tests import git_server, gitea
from tests.e2e import lost_cluster, postgres
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import SERVE, LabCluster, inside, steady_requests
from tests.e2e.manager_roles import leader
from tests.pebble import Pebble, pebble

pytestmark = [pytest.mark.e2e, pytest.mark.root]

PRODUCTION, DOMAIN = "shop.example.com", "try.example.com"
RANDOM_BYTES = 8_000_000
RANDOM_STEP = f"RUN head -c {RANDOM_BYTES} /dev/urandom > /random && md5sum /random > /www/random\n"
"""A step whose result differs each time that it runs."""
OWN_STEP = "COPY version /www/version\n"
DNS_COMMAND = f"""#!/usr/bin/env -S '{sys.executable}' -I
import json, sys, urllib.request
if sys.argv[1] == "present":
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
    opener.open("API/set-txt", json.dumps({{"host": sys.argv[2], "value": sys.argv[3]}}).encode())
"""
WEB = {
    "build": ".",
    "command": SERVE,
    "init": True,
    "deploy": {"update_config": {"monitor": "1ms"}},
    "x-pyswarm": {"domains": [{"host": PRODUCTION, "port": 80}]},
}


@dataclass(frozen=True)
class Page:
    text: str
    robots: str = ""
    serial: str = ""


@dataclass(frozen=True)
class Site:
    swarm: LabCluster
    ca: Pebble
    trust: ssl.SSLContext
    repository: git_server.Repository
    remote: str
    """Where to push to, unless the work tree itself is served."""

    def get(self, host: str, path: str = "/version") -> Page:
        """Fetch a page with a verified certificate. The text of a failure names the error."""
        try:
            with (
                inside(self.swarm.first),
                socket.create_connection((self.swarm.first.address, 443), timeout=60) as plain,
                self.trust.wrap_socket(plain, server_hostname=host) as secure,
                HTTPResponse(secure) as response,
            ):
                serial = secure.getpeercert()["serialNumber"]
                secure.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
                response.begin()
                text = response.read().decode() if response.status == 200 else f"status {response.status}"
                return Page(text, response.getheader("X-Robots-Tag", ""), serial)
        except (OSError, HTTPException) as error:
            return Page(repr(error))

    def wait_for(self, host: str, version: str) -> None:
        until(lambda: self.get(host).text == version, f"{host} serves {version}", 240)

    def publish(self) -> None:
        if self.remote:
            with inside(self.swarm.first):
                self.repository.git("push", "-q", "--mirror", self.remote)

    def push_branch(self, name: str) -> None:
        """Push `feature/NAME`, whose page has that name. HEAD must not move, because production follows it."""
        git = self.repository.git
        (self.repository.directory / "version").write_text(name)
        git("add", "version")
        git("branch", f"feature/{name}", git("commit-tree", "-p", "main", "-m", name, git("write-tree")))
        git("restore", "--staged", "--worktree", "version")
        self.publish()

    def delete_branches(self, *names: str) -> None:
        self.repository.git("branch", "-q", "-D", *(f"feature/{name}" for name in names))
        self.publish()

    def follow(self, project: dict, steps: str) -> None:
        """Deploy the project as `shop`, with a preview of each `feature/*` branch."""
        image = busybox_context(self.swarm.directory)
        shutil.copy(image / "busybox", self.repository.directory)
        compose = json.dumps({**project, "x-pyswarm": {"previews": {"domain": DOMAIN}}}, indent=1)
        dockerfile = (image / "Dockerfile").read_text() + steps
        self.repository.push("Start", {"compose.yml": compose, "Dockerfile": dockerfile, "version": "main"})
        self.publish()
        source = ("--git", self.repository.url, "--follow", "--poll", "1s", "--previews", "feature/*")
        self.swarm.cli("stack", "deploy", *source, "shop")
        self.wait_for(PRODUCTION, "main")


def host_of(name: str) -> str:
    return f"feature-{name}-shop.{DOMAIN}"


@contextmanager
def running_site(managers: int, workers: int, forge: str = "plain") -> Iterator[Site]:
    with LabCluster("a", managers, workers) as swarm, ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("no_proxy", "*")  # the managers inherit it, and must reach pebble directly
            swarm.init()
            swarm.lab.join_all()
        first, remote = swarm.first, ""
        ca = stack.enter_context(
            pebble(swarm.directory / "pebble", address=first.address, enter=first.argv(["env"]))
        )
        swarm.cli("domain", "acme", "--directory", ca.directory, "--cacert", str(ca.cacert))
        with inside(first):
            if forge == "gitea":
                repository = git_server.Repository(swarm.directory / "shop")
                repository.url, remote = stack.enter_context(gitea.serving("shop", first.address))
            else:
                repository = stack.enter_context(git_server.serving(swarm.directory / "shop", first.address))
        yield Site(swarm, ca, ssl.create_default_context(cadata=ca.root()), repository, remote)


def stored_objects(swarm: LabCluster) -> set[str]:
    """Return the kind and id of each object in etcd."""
    result = swarm.first.exec(sys.executable, "-m", "tests.e2e.stored_objects", str(swarm.state))
    assert result.returncode == 0, result.stderr
    return set(result.stdout.splitlines())


def stored_files(swarm: LabCluster) -> set[str]:
    """Return each machine's volumes, images, layers, sandboxes and bundles."""
    patterns = (
        "volumes/[!.]*",
        "volumes/.*/*",
        "sandboxes/*",
        "bundles/*/*",
        "tasks/*",
        "images/overlay-images/*/manifest",
        "images/overlay/*/diff",
    )
    return {
        f"{machine.name} {path.relative_to(machine.state)}"
        for machine in swarm.lab.machines
        for pattern in patterns
        for path in (machine.state / "agent").glob(pattern)
    }


def disk_use(machine: Machine) -> int:
    """Return the KiB of the agent's state."""
    command = ["du", "-skx", str(machine.state / "agent")]
    return int(subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()[0])


def wait_until_only(swarm: LabCluster, before: set[str]) -> None:
    """Wait until the store and the disks have nothing beyond `before`, except the previews' ACME certificates."""

    def is_clean() -> bool:
        added = (stored_objects(swarm) | stored_files(swarm)) - before
        if left := {entry for entry in added if not entry.startswith("certificate ")}:
            raise Conflict(f"left: {sorted(left)}")
        return True

    until(is_clean, "the previews leave nothing", 180)  # the leader deletes unused bundles once a minute


def transferred(machine: Machine) -> int:
    statistics = Path("/sys/class/net", machine.link, "statistics")
    return sum(int((statistics / name).read_text()) for name in ("rx_bytes", "tx_bytes"))


def reachable(swarm: LabCluster, service: str, targets: list[str], seconds: int = 60) -> set[str]:
    """Return the targets, each `HOST PORT`, that accept a connection from the service's container."""
    probes = "".join(
        f"(timeout {seconds} nc {target} -e true && echo {target}) 2> /dev/null & " for target in targets
    )
    return set(swarm.cli("exec", service, "sh", "-c", f"{probes}wait").splitlines())


def addresses(swarm: LabCluster, service: str) -> list[str]:
    """Return the addresses of the service's container: on its overlay network, and on the node's bridge, through which
    published ports and domains reach it."""
    lines = swarm.cli("exec", service, "ip", "-o", "-4", "address", "show", "scope", "global").splitlines()
    return [line.split()[3].partition("/")[0] for line in lines]


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "forge", ["plain", pytest.param("gitea", marks=[pytest.mark.extended, pytest.mark.needs("gitea")])]
)
def test_a_branch_is_served_apart_from_production_until_it_is_deleted(forge: str, tmp_path: Path) -> None:
    manager, worker = (
        {"placement": {"constraints": [f"node.role=={role}"]}} for role in ("manager", "worker")
    )
    services = {
        "web": {**WEB, "deploy": {**WEB["deploy"], **worker}},
        # Whichever node builds the image, the other needs it too.
        "queue": {"image": "shop-web", "init": True, "deploy": manager},
        "db": {
            "image": "postgres",
            "volumes": ["data:/data"],
            "ports": [f"{postgres.PORT}:5432"],
            "stop_signal": "SIGINT",
            "deploy": manager,
        },
    }
    services["web"]["image"] = "shop-web"
    with running_site(1, 1, forge) as site:
        swarm, host, preview = site.swarm, host_of("login"), "shop--feature-login"
        context = postgres.postgres_context(tmp_path)
        postgres.add_libraries(context / "root", context / "root/usr/lib/postgresql/bin/psql")
        swarm.build("postgres", context)
        site.follow({"services": services, "volumes": {"data": {"name": "orders"}}}, RANDOM_STEP + OWN_STEP)
        clients = postgres.Clients(swarm.first.address, connect_timeout=60)
        with inside(swarm.first):
            until(
                lambda: clients.ask("CREATE TABLE t (n int, filler text)") is not None, "the database is up"
            )
        tasks = {task.id for name in services for task in swarm.wait_running(f"shop_{name}", 1)}
        before, sent = stored_objects(swarm) | stored_files(swarm), transferred(swarm.lab.machines[1])

        with ExitStack() as load:
            pages = load.enter_context(steady_requests(lambda: site.get(PRODUCTION).text))
            with inside(swarm.first):
                load.enter_context(clients.writing())
            pushed = time.monotonic()
            site.push_branch("login")
            site.wait_for(host, "login")
            print(f"from the push to the preview's first answer: {time.monotonic() - pushed:.1f} s")
            assert (site.get(host).robots, site.get(PRODUCTION).robots) == ("noindex, nofollow", "")

            swarm.wait_running(f"{preview}_queue", 1)
            assert site.get(host, "/random").text not in (site.get(PRODUCTION, "/random").text, "status 404")
            sent = transferred(swarm.lab.machines[1]) - sent
            print(f"bytes between the nodes: {sent}")

            query = ("psql", "-qAtX", "-h", "db", "-U", "postgres", "-c", "SELECT to_regclass('t') IS NULL")
            answer = until(lambda: swarm.cli("exec", f"{preview}_db", *query, ok=False), "its database is up")
            assert answer == "t\n"
            for name in ("shop_db", "tasks.shop_db"):  # production's names mean the preview's own services
                assert swarm.cli("exec", f"{preview}_db", *query, "-h", name) == "t\n"

            targets = [
                f"{address} {port}"
                for service, port in (("shop_web", 80), ("shop_db", 5432))
                for address in addresses(swarm, service)
            ]
            names = ["shop_web 80", "shop_db 5432"]
            assert reachable(swarm, "shop_queue", names) == set(names)
            for service in ("web", "queue"):  # one on each node
                assert reachable(swarm, f"{preview}_{service}", ["db 5432"]) == {"db 5432"}
                assert reachable(swarm, f"{preview}_{service}", targets, seconds=3) == set()

            site.delete_branches("login")
            wait_until_only(swarm, before)
            assert site.get(host).text != "login"

        print(f"{pages['main']} requests and {len(clients.acknowledged)} writes")
        assert set(pages) == {"main"}
        assert sorted(clients.acknowledged) == list(range(1, max(clients.acknowledged) + 1))
        with inside(swarm.first):
            assert clients.lost() == {}
        assert {task.id for name in services for task in swarm.running(f"shop_{name}")} == tasks
        if forge == "gitea":
            compare_with_production(site)


def compare_with_production(site: Site) -> None:
    """With DNS-01, two previews share a certificate. Prints how long a commit takes as a preview and in production."""
    command, orders = site.swarm.directory / "dns", site.ca.orders()
    command.write_text(DNS_COMMAND.replace("API", site.ca.dns_api))
    command.chmod(0o755)
    site.swarm.cli("domain", "acme", "--dns-command", str(command))
    for name in ("cart", "search"):
        pushed = time.monotonic()
        site.push_branch(name)
        site.wait_for(host_of(name), name)
        print(f"from the push to the first answer of preview {name}: {time.monotonic() - pushed:.1f} s")
        site.swarm.wait_running(f"shop--feature-{name}_db", 1)
    assert site.get(host_of("cart")).serial == site.get(host_of("search")).serial
    assert site.ca.orders() == orders + 1

    pushed = time.monotonic()
    site.repository.git("merge", "-q", "--ff-only", "feature/search")
    site.publish()
    site.wait_for(PRODUCTION, "search")
    print(f"from the push of the same commit to production's answer: {time.monotonic() - pushed:.1f} s")


@pytest.mark.extended
@pytest.mark.timeout(1500)
def test_thirty_previews_leave_nothing_despite_a_leader_change_and_a_dead_node() -> None:
    web = {
        **WEB,
        "volumes": ["data:/data", "./version:/bound:ro"],
        "configs": ["version"],
        "secrets": ["version"],
    }
    web["command"] = ["sh", "-c", f"head -c 1000000 /dev/urandom > /data/rows; exec {' '.join(SERVE)}"]
    files = {"version": {"file": "version"}}
    project = {"services": {"web": web}, "volumes": {"data": {}}, "configs": files, "secrets": files}
    with running_site(3, 0) as site:
        swarm, machines = site.swarm, site.swarm.lab.machines
        site.follow(project, OWN_STEP)
        (task,) = swarm.wait_running("shop_web", 1)
        (home,) = swarm.where([task])
        # A new leader may copy production's image again, if a node that has it is slow to reconnect.
        swarm.cli(
            "service", "create", "--name", "copies", "--mode", "global-job", task.spec.container.image, "true"
        )
        swarm.cli("service", "rm", "copies")
        until(lambda: sum("/tasks/" in path for path in stored_files(swarm)) == 1, "the job is gone")
        assert sum("overlay-images" in path for path in stored_files(swarm)) == 3
        before = stored_objects(swarm) | stored_files(swarm)
        sizes = [disk_use(machine) for machine in machines]

        for batch in range(3):
            names = [f"b{batch}n{number}" for number in range(10)]
            for name in names:
                site.push_branch(name)
            if batch == 0:
                site.wait_for(host_of(names[0]), names[0])
                manager = supervisor.holder(leader(swarm).run / "manager.lock")
                assert manager
                os.kill(manager, signal.SIGKILL)
            for name in names:
                site.wait_for(host_of(name), name)
            if batch == 2:
                used = swarm.where([swarm.running(f"shop--feature-{name}_web")[0] for name in names])
                dead = next(each for each in machines[1:] if each.name in used and each.name != home)
                dead.kill()
            site.delete_branches(*names)

        swarm.wait_node(dead.name, NodeState.DOWN)
        until(lambda: len(swarm.ask(lambda client: client.services())) == 1, "only production is left")
        assert any(path.startswith(dead.name) and "shop--" in path for path in stored_files(swarm))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("no_proxy", "*")
            dead.start()
        wait_until_only(swarm, before)
        after = [disk_use(machine) for machine in machines]
        print(f"KiB on each node before: {sizes}, and after: {after}")
        lost = before - stored_objects(swarm) - stored_files(swarm)
        assert not [
            path for path in lost if not path.endswith("/diff")
        ]  # the job's mounts had such layers too
        assert all(now - then < 1000 for then, now in zip(sizes, after, strict=True))
        assert site.get(PRODUCTION).text == "main"


@pytest.mark.extended
@pytest.mark.needs("restic")
@pytest.mark.timeout(600)
def test_a_restore_brings_back_production_and_removes_the_previews(tmp_path: Path) -> None:
    with LabCluster("a", 1, 1) as swarm:
        swarm.init()
        old, new = swarm.lab.machines
        busybox_context(tmp_path)
        (tmp_path / "compose.yml").write_text(
            f"{lost_cluster.COMPOSE}x-pyswarm: {{previews: {{domain: try.test}}}}"
        )
        for options in ((), ("--preview", "a")):
            swarm.cli("stack", "deploy", "-p", "shop", *options, str(tmp_path / "compose.yml"))
        swarm.cli("exec", "shop_db.1", "sh", "-c", "echo 1 > /data/rows")
        (tmp_path / "restic.env").write_text("RESTIC_PASSWORD=12345")
        destination = (str(swarm.directory / "backups"), "--secret-file", str(tmp_path / "restic.env"))
        swarm.cli("backup", "--to", *destination)
        swarm.cli("backup", "--now")
        lost_cluster.erase(old)

        own = ("--take-over", "--advertise-addr", new.address, *isolation_flags(new))
        restored = new.exec("pyswarm", "restore", "--from", *destination, *own)
        assert restored.returncode == 0, restored
        assert "1 of 1 services are running" in restored.stdout
        assert "previews have no backups" in restored.stdout + restored.stderr
        assert new.pyswarm("exec", "shop_db.1", "cat", "/data/rows") == "1\n"
        until(lambda: "shop--a" not in new.pyswarm("volume", "ls"), "the preview's volume is gone")
