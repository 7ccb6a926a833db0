"""A Compose project that the previous release created keeps running through the upgrade, with its data."""

import pytest

from tests.e2e import versions
from tests.e2e.cluster import busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster, fetch
from tests.e2e.rolling_upgrade import current_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

PROJECT = """
name: shop
x-service: &service
  image: busybox
  stop_grace_period: 0s
  environment: {VERSION: "1"}
services:
  db:
    <<: *service
    command: [httpd, -f, -p, "80", -h, /named]
    restart: always
    volumes: ["data:/named", /anonymous, "./shared:/bound"]
    secrets: [password]
    configs: [settings]
    healthcheck: {test: [CMD, test, -s, /run/secrets/password], interval: 1s}
  web:
    <<: *service
    command: [httpd, -f, -p, "80", -h, /www]
    depends_on: {db: {condition: service_healthy}}
    volumes: ["./shared:/www:ro"]
    ports: ["8080:80"]
  idle:
    <<: *service
    volumes: [/anonymous]
volumes:
  data:
secrets:
  password: {file: password}
configs:
  settings: {file: settings}
"""
DATA = {
    "db": ["/named/file", "/anonymous/file", "/bound/file"],
    "idle": ["/anonymous/file"],
}


@pytest.fixture
def swarm():
    with LabCluster("l", 1, 0) as cluster:
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels"))
        cluster.init()
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster


class Shop:
    """The project, and what its user can observe."""

    def __init__(self, swarm):
        self.swarm, self.directory = swarm, swarm.directory / "shop"
        (self.directory / "shared").mkdir(parents=True)
        for name, text in {"compose.yml": PROJECT, "password": "secret\n", "settings": "config\n"}.items():
            (self.directory / name).write_text(text)

    def compose(self, *arguments):
        return self.swarm.cli("compose", *arguments, cwd=self.directory)

    def run(self, service, *command):
        return self.compose("exec", "-T", service, *command)

    def ps(self, column):
        rows = self.compose("ps", "-a", "--format", "{{.Service}} {{." + column + "}}").splitlines()
        return dict(row.split() for row in rows)

    def check_serving(self):
        """Check the published port, the database's name, and its secret and config."""
        until(lambda: fetch(f"{self.swarm.first.address}:8080", path="/file") == "kept", "web is published")
        assert self.run("web", "wget", "-qO-", "http://db/file") == "kept\n"
        assert self.run("db", "cat", "/run/secrets/password", "/settings") == "secret\nconfig\n"

    def check_data(self, service, *more):
        paths = [*DATA[service], *more]
        assert self.run(service, "cat", *paths) == "kept\n" * len(paths)


def test_a_project_keeps_its_containers_and_data(swarm, tmp_path):
    shop = Shop(swarm)
    assert versions.PREVIOUS_RELEASE in swarm.cli("--version")
    shop.compose("up", "-d")
    for service, paths in DATA.items():
        shop.run(service, "sh", "-c", f"echo kept | tee /layer {' '.join(paths)}")
    shop.compose("stop", "idle")
    shop.check_serving()
    ids, processes = shop.ps("ID"), containers_of(swarm.first)
    assert len(processes) == 2

    done = current_cli(swarm, "upgrade", str(versions.current_wheel(tmp_path)))
    assert done.returncode == 0, done.stdout + done.stderr
    assert versions.PREVIOUS_RELEASE not in swarm.cli("--version")
    assert shop.ps("State") == {"db": "running", "web": "running", "idle": "exited"}
    shop.check_serving()
    assert containers_of(swarm.first) == processes

    shop.compose("up", "-d")
    assert processes.items() < containers_of(swarm.first).items(), "only idle has started"
    for commands in ([], ["restart"], ["stop", "start"]):
        for command in commands:
            shop.compose(command)
        assert shop.ps("ID") == ids, commands
        shop.check_serving()
        for service in DATA:
            shop.check_data(service, "/layer")
    assert processes.keys().isdisjoint(containers_of(swarm.first))

    (shop.directory / "compose.yml").write_text(PROJECT.replace('VERSION: "1"', 'VERSION: "2"'))
    shop.compose("up", "-d")
    assert set(shop.ps("ID").values()).isdisjoint(ids.values())
    shop.check_serving()
    for service in DATA:
        shop.check_data(service)

    shop.compose("down")
    assert (shop.ps("ID"), containers_of(swarm.first)) == ({}, {})
    assert swarm.cli("secret", "ls", "-q") + swarm.cli("config", "ls", "-q") == ""
    shop.compose("up", "-d")
    shop.check_serving()
