"""`pyswarm migrate` between a real Docker Swarm of three nodes and pyswarm: `make test-migrate`.

Swarm's virtual IPs need IPVS, which not every kernel has. So Docker is reached only through host ports and `dnsrr`; the
ingress ports that it holds are checked once pyswarm serves them. `PYSWARM_RECORD=1` rewrites `FIXTURE`."""

import asyncio
import hashlib
import itertools
import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict
from http.client import HTTPException
from pathlib import Path

import pytest

from deployer.migration import inventory
from pyswarm.client import Client
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import fetch
from tests.e2e.postgres import PORT, Clients
from tests.migrate.site import Site, running_site

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.timeout(900)]

FIXTURE = Path(__file__).parents[1] / "fixtures/docker_inventory.json"
SECRET = b"s3cret-\x00\xff-value\r\n\n"
CONFIG = b"greeting = $HOME\n"
SHOP = f"""
services:
  db:
    image: postgres
    volumes: [data:/data]
    ports: [{{target: 5432, published: {PORT}, mode: host}}]
    stop_signal: SIGINT
    healthcheck: {{test: nc -w 2 127.0.0.1 5432 < /dev/null, interval: 1s, start_period: 60s, start_interval: 200ms}}
    deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.labels.disk==ssd]}}}}
  web:
    image: app
    environment: {{PRICE: "$$5 or 1e3"}}
    volumes: [files:/data]
    ports: [{{target: 80, published: 8080, mode: host}}]
    secrets: [{{source: password, target: db/password, mode: 0400}}]
    configs: [{{source: site, target: /etc/site.conf}}]
    deploy:
      endpoint_mode: dnsrr
      placement: {{constraints: [node.hostname==w2]}}
      resources: {{limits: {{memory: 64M}}}}
  api:
    image: app
    environment: {{NAME: api}}
    ports: ["8081:80", "80"]
    deploy: {{replicas: 2, update_config: {{order: start-first}}}}
  agent:
    image: app
    networks: [host]
    command: [sh, -c, "trap 'exit 0' TERM; sleep 9999 & wait"]
    deploy: {{mode: global}}
networks: {{host: {{external: true}}}}
volumes: {{data: {{}}, files: {{}}}}
secrets: {{password: {{external: true}}}}
configs: {{site: {{external: true}}}}
"""
BLOG = """
services:
  setup:
    image: app
    command: [sh, -c, "echo setup >> /data/setups"]
    volumes: [data:/data]
  web:
    image: app
    restart: always
    depends_on: {setup: {condition: service_completed_successfully}, api: {condition: service_healthy}}
    volumes: [data:/data, ./site.conf:/etc/site.conf:ro]
    ports: ["8090:80"]
    secrets: [password]
  api:
    image: app
    environment: {NAME: "${NAME}"}
    ports: ["80"]
    healthcheck: {test: "true", interval: 500ms}
volumes: {data: {}}
secrets: {password: {file: ./password}}
"""


def simple(port: int, more: str = "") -> str:
    """Return a file with one service that has a named and an anonymous volume, for Swarm or for Compose."""
    return f"""
services:
  web:
    image: app
    volumes: [data:/data]
    ports: [{{target: 80, published: {port}, mode: host}}]
    deploy: {{endpoint_mode: dnsrr}}
{more}
volumes: {{data: {{}}}}
"""


class Database(Clients):
    def write(self) -> None:
        self._last = time.monotonic()
        super().write()

    def ask(self, query: str) -> str | None:
        time.sleep(0.2)  # paces the writer
        return super().ask(query)


class App:
    """A client of the image `app`, which remembers the lines that were acknowledged."""

    def __init__(self, site: Site, port: int) -> None:
        self._addresses = [f"{each.address}:{port}" for each in site.machines.values()]
        self._numbers = itertools.count()
        self.acknowledged: list[str] = []
        self.longest = 0.0

    def ask(self, query: str) -> str:
        for address in self._addresses:
            with suppress(HTTPException):
                if answer := fetch(address, 3.0, f"/cgi-bin/app?{query}"):
                    self._addresses.sort(key=lambda each: each != address)
                    return answer
        return ""

    def get(self, query: str) -> str:
        return until(lambda: self.ask(query), f"an answer to {query}")

    def add(self) -> bool:
        line = str(next(self._numbers))
        if done := self.ask(f"add={line}") == line:
            self.acknowledged.append(line)
        return done

    def check(self) -> None:
        """Both volumes have every acknowledged line."""
        until(self.add, "the application accepts a line")
        wanted = set(self.acknowledged)
        for path in ("/data/lines", "/cache/lines"):
            assert wanted - set(self.get(f"cat={path}").split()) == set(), path

    @contextmanager
    def writing(self) -> Iterator[None]:
        over = threading.Event()

        def write() -> None:
            last = time.monotonic()
            while not over.wait(0.2):
                if self.add():
                    self.longest, last = max(self.longest, time.monotonic() - last), time.monotonic()

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with running_site() as made:
        made.compose("early", simple(8070))
        plan = made.migrate()
        assert "Compose project early" in plan
        assert "Run `pyswarm init --listen-addr" in plan
        made.docker("rm", "-f", "early-web-1")
        made.start_pyswarm()
        yield made


def docker_volumes(site: Site) -> set[str]:
    return {
        f"{on}:{name}" for on in site.machines for name in site.docker("volume", "ls", "-q", on=on).split()
    }


def in_docker(site: Site, name: str) -> list[str]:
    return [
        each
        for on in site.machines
        for each in site.docker("ps", "-q", f"--filter=name={name}", on=on).split()
    ]


def in_pyswarm(site: Site, name: str) -> bool:
    return name in site.cluster.cli("stack", "ls", "-q").split()


def record(site: Site) -> None:
    async def read() -> inventory.Inventory:
        async with Client.local(site.cluster.run / "pyswarm.sock") as client:
            return await inventory.read(client, {"": site.sockets["m1"], **site.sockets})

    found = asdict(asyncio.run(read()))
    for machine in found["machines"]:  # the rest describes the host
        machine["info"] = {key: machine["info"][key] for key in ("ID", "Name", "SecurityOptions", "Swarm")}
    files = {each.name: each.read_text("latin-1") for each in (site.directory / "blog").iterdir()}
    text = json.dumps({"inventory": found, "blog": files}, indent=0, sort_keys=True)
    FIXTURE.write_text(text.replace(str(site.directory), "/srv") + "\n")


def test_a_swarm_stack_and_a_compose_project_move_under_writes_and_come_back(site: Site) -> None:
    site.add_postgres("w1")
    site.docker("node", "update", "--label-add=disk=ssd", "w1")
    site.docker("secret", "create", "password", "-", input=SECRET)
    site.docker("secret", "create", "unused", "-", input=b"x")
    site.docker("config", "create", "site", "-", input=CONFIG)
    site.docker("volume", "create", "shop_data", on="w2")
    site.deploy("shop", SHOP)
    (site.directory / "blog").mkdir()
    for name, data in {".env": b"NAME=blog-api\n", "password": b"blog's", "site.conf": CONFIG}.items():
        (site.directory / "blog" / name).write_bytes(data)
    file = site.compose("blog", BLOG)
    database, shop, blog = Database(site.machines["w1"].address), App(site, 8080), App(site, 8090)
    until(lambda: database.ask("CREATE TABLE t (n int, filler text)") is not None, "PostgreSQL answers")
    chosen = {each["PublishedPort"] for each in site.inspect("service", "shop_api")["Endpoint"]["Ports"]}
    blog_api = App(site, int(site.docker("port", "blog-api-1", "80").splitlines()[0].rpartition(":")[2]))
    if os.environ.get("PYSWARM_RECORD"):
        record(site)

    def check() -> None:
        until(lambda: database.ask("SELECT 1"), "PostgreSQL answers")
        assert database.acknowledged and database.lost() == {}
        shop.check()
        blog.check()
        assert shop.get("sum=/run/secrets/db/password").split()[0] == hashlib.sha256(SECRET).hexdigest()
        assert shop.get("cat=/etc/site.conf") == blog.get("cat=/etc/site.conf") == CONFIG.decode().strip()
        assert shop.get("env=PRICE") == "$5 or 1e3"
        assert blog.get("cat=/run/secrets/password") == "blog's"
        assert blog.get("get=api") == "blog-api"
        assert blog.get("cat=/data/setups") == "setup"

    volumes, running = docker_volumes(site), in_docker(site, "")
    plan = site.migrate("shop", "blog")
    assert "shop_data on w1" in plan and str(file) in plan and "unused secrets: unused" in plan
    print((site.directory / "stacks/shop/compose.yml").read_text())
    assert "add --yes" in site.migrate("--apply", "shop", code=4)
    assert (in_docker(site, ""), site.cluster.cli("secret", "ls", "-q")) == (running, "")

    with database.writing(), shop.writing(), blog.writing():
        output = site.migrate("--apply", "--yes", "shop", "blog")
        check()
        print(
            f"Longest gaps: PostgreSQL {database.longest:.1f} s, shop {shop.longest:.1f} s, blog {blog.longest:.1f} s"
        )
        assert in_docker(site, "shop") == in_docker(site, "blog") == []
        assert volumes <= docker_volumes(site)
        assert site.inspect("container", "blog-web-1")["HostConfig"]["RestartPolicy"]["Name"] == "no"
        assert shop.get("get=api") == "api"
        assert blog_api.get("env=NAME") == "blog-api"
        for port, machine in itertools.product(chosen, site.machines.values()):
            address = f"{machine.address}:{port}"
            until(lambda at=address: fetch(at, path="/cgi-bin/app?env=NAME") == "api", f"{address} answers")
        places = [str(site.directory / "stacks"), *(str(each.state) for each in site.machines.values())]
        found = subprocess.run(
            ["grep", "-rlF", "s3cret-", *places], capture_output=True, text=True, check=False
        )
        assert found.stdout == "" and "s3cret" not in output

        # The files keep working: the next deploys keep all data.
        generated = str(site.directory / "stacks/shop/compose.yml")
        assert "up to date" in site.cluster.cli("stack", "deploy", "-c", generated, "shop")
        site.cluster.cli("compose", "-f", str(file), "up", "-d", "--no-deps", "--wait", "web")
        blog.check()

        database.longest = shop.longest = blog.longest = 0.0
        site.migrate("--back", "--yes", "shop", "blog")
        check()
        print(
            f"Longest gaps: PostgreSQL {database.longest:.1f} s, shop {shop.longest:.1f} s, blog {blog.longest:.1f} s"
        )
    assert not in_pyswarm(site, "shop") and not in_pyswarm(site, "blog")
    assert volumes <= docker_volumes(site)
    assert site.inspect("container", "blog-web-1")["HostConfig"]["RestartPolicy"]["Name"] == "always"
    assert {
        each["PublishedPort"] for each in site.inspect("service", "shop_api")["Endpoint"]["Ports"]
    } == chosen
    site.docker("stack", "rm", "shop")
    site.docker("stop", "blog-web-1", "blog-api-1")


def test_a_stack_that_fails_in_pyswarm_returns_to_docker_with_its_writes(site: Site) -> None:
    only_in_docker = """
  picky:
    image: app
    command: [sh, -c, "[ -e /.dockerenv ] && grep -q docker /proc/1/mountinfo || exit 7; exec serve"]
    deploy: {endpoint_mode: dnsrr}"""
    site.deploy("fails", simple(8100, only_in_docker))
    app = App(site, 8100)
    app.check()
    with app.writing():
        output = site.migrate("--apply", "--yes", "--timeout=10s", "fails", code=1)
    assert "fails was not migrated, and Docker runs it again" in output and "fails_picky" in output
    assert "now has the data from pyswarm" in output
    app.check()
    assert len(in_docker(site, "fails")) == 2 and not in_pyswarm(site, "fails")
    site.docker("stack", "rm", "fails")


@pytest.mark.parametrize("kind", ["swarm", "compose"])
def test_a_killed_run_is_continued_or_undone(site: Site, kind: str) -> None:
    port = 8110 if kind == "swarm" else 8111
    (site.deploy if kind == "swarm" else site.compose)(kind, simple(port))
    app, forward, back = App(site, port), ("--apply", "--yes", kind), ("--back", "--yes", kind)
    app.check()
    volumes = docker_volumes(site)
    steps = [
        ("Copying volume", forward, None),
        ("Stopping", forward, back),
        ("Starting", forward, back),
        ("Copying the last changes", forward, forward),
        ("to Docker", back, None),
        ("Copying the last changes", back, back),
        ("Starting", forward, forward),
        ("now has the data", back, back),
    ]
    with app.writing():
        for line, killed, second in steps:
            site.kill_at(line, *killed)
            if second is not None:
                site.migrate(*second)
            migrated = second == forward or (second is None and killed == back)
            assert (in_pyswarm(site, kind), len(in_docker(site, kind))) == (migrated, 0 if migrated else 1)
            app.check()
    assert volumes <= docker_volumes(site)
    site.docker(*(("stack", "rm", kind) if kind == "swarm" else ("stop", "compose-web-1")))


def test_going_back_without_the_changes_says_so_and_keeps_them(site: Site) -> None:
    file = site.compose("gone", simple(8120, '    environment: {NAME: "${FROM_SHELL}"}'), FROM_SHELL="shell")
    app = App(site, 8120)
    app.check()
    assert "differs from" in site.migrate("gone")
    file.unlink()
    site.kill_at(
        "Stopping", "--apply", "--yes", "gone", number=signal.SIGHUP
    )  # as from a lost SSH connection
    assert "gone: runs in pyswarm" in site.migrate("gone")
    assert app.get("env=NAME") == "shell"
    app.check()
    assert app.get("add=later") == "later"
    assert "volume gone_data on m1 has changed" in site.migrate(
        "--back", "--discard-changes", "--yes", "gone"
    )
    assert app.get("cat=/data/lines").split() == app.acknowledged[:1]
    assert "later" in (site.cluster.state / "agent/volumes/gone_data/_data/lines").read_text()
    site.docker("stop", "gone-web-1")


def test_stacks_on_one_network_move_together_and_pull_by_digest(site: Site) -> None:
    settings = site.directory / "registry.yml"
    storage = {"filesystem": {"rootdirectory": str(site.directory / "registry")}}
    settings.write_text(
        json.dumps({"version": "0.1", "storage": storage, "http": {"addr": "127.0.0.1:5000"}})
    )
    first = site.machines["m1"]
    argv = first.argv(["docker-registry", "serve", str(settings)])
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as registry:
        try:
            until(lambda: "5000" in first.exec("ss", "-ltn").stdout, "the registry listens")
            site.docker("tag", "app", "127.0.0.1:5000/app:1")
            site.docker("push", "127.0.0.1:5000/app:1")
            site.docker("network", "create", "--driver=overlay", "--attachable", "shared")
            site.docker(
                *(
                    "service",
                    "create",
                    "--detach",
                    "--name=lone",
                    "--network=shared",
                    "--endpoint-mode=dnsrr",
                ),
                *("--env=NAME=lone", "--constraint=node.role==manager", "127.0.0.1:5000/app:1"),
            )
            site.wait_for_swarm("lone")
            site.deploy("front", simple(8130, "    networks: [shared]\nnetworks: {shared: {external: true}}"))
            app = App(site, 8130)
            app.check()
            image = site.inspect("service", "lone")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
            assert "Pulling 127.0.0.1:5000/app:1" in site.migrate("--apply", "--yes", "front")
        finally:
            registry.terminate()
    assert "@sha256:" in image and site.cluster.running("lone_lone")[0].spec.container.image == image
    assert app.get("get=lone") == "lone"
    app.check()
    site.docker("service", "rm", "lone")
    assert "nothing to go back to" in site.migrate("--back", "--yes", "front", code=1)
    app.check()
