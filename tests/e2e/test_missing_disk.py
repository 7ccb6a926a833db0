"""Services on a real node wait for a loop disk that is missing."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from node_agent.storage import mounts
from pyswarm.rules.tasks.states import awaited_disk
from tests.e2e.cluster import Cluster, busybox_context, until

pytestmark = [pytest.mark.root, pytest.mark.e2e]

STACK = """
x-db: &db
  image: db
  init: true
  restart: always
  command: sh -c 'test -e /data/rows || echo empty > /data/rows; exec sleep 1000'
services:
  bind: {{<<: *db, volumes: ["{disk}/bind:/data"]}}
  bound: {{<<: *db, volumes: ["bound:/data"]}}
  named: {{<<: *db, volumes: ["named:/data"]}}
volumes:
  bound: {{driver_opts: {{type: none, o: bind, device: "{disk}"}}}}
  named:
"""
SERVICES = ("shop_bind", "shop_bound", "shop_named")


@pytest.fixture
def swarm(tmp_path):
    cluster = Cluster(tmp_path)
    try:
        cluster.init()
        cluster.build("db", busybox_context(tmp_path))
        yield cluster
    finally:
        cluster.leave()


@pytest.fixture
def directory():
    directory = Path(tempfile.mkdtemp(dir="/var/tmp"))  # a bind below /tmp is not data
    yield directory
    mounts.unmount_below(directory)
    shutil.rmtree(directory)


def test_services_wait_for_their_disk_until_it_is_back_or_given_up(directory, swarm):
    image, disk, volumes = directory / "disk.img", directory / "disk", swarm.state / "agent/volumes"

    def attach():
        subprocess.run(["mount", "-o", "loop", image, disk], check=True)
        (disk / "volumes").mkdir(exist_ok=True)
        subprocess.run(["mount", "--bind", disk / "volumes", volumes], check=True)

    def lose_disk():
        for service in SERVICES:
            swarm.cli("service", "scale", f"{service}=0")
        until(lambda: mounts.mounts_below(volumes) == [str(volumes)], "the volumes are released")
        mounts.unmount(volumes)
        mounts.unmount(disk)
        swarm.cli("service", "scale", "-d", *(f"{service}=1" for service in SERVICES))
        return [until(lambda s=s: [*filter(awaited_disk, swarm.tasks(s))], f"{s} waits")[0] for s in SERVICES]

    def rows(service):
        swarm.wait_running(service, 1)
        return until(lambda: swarm.cli("exec", service, "sh", "-c", "cat /data/rows || true"), "rows").strip()

    subprocess.run(["mkfs.ext4", "-q", image, "32M"], check=True, capture_output=True)
    disk.mkdir()
    volumes.mkdir(exist_ok=True)
    attach()
    (directory / "compose.yml").write_text(STACK.format(disk=disk))
    swarm.cli("stack", "deploy", "-d", "-p", "shop", str(directory / "compose.yml"))
    for service in SERVICES:
        assert rows(service) == "empty"
        swarm.cli("exec", service, "sh", "-c", "echo orders > /data/rows")
    assert "does not wait for a disk" in swarm.run_cli("service", "start-empty", "shop_bind").stderr

    waiting = lose_disk()
    assert not [*disk.iterdir(), *volumes.glob("shop_*")]
    for command in (("status", "shop"), ("why", "shop_bind"), ("service", "ps", "--no-trunc", "shop_bind")):
        result = swarm.run_cli(*command)
        print(result.stdout, result.stderr)
        assert "waiting for a disk" in result.stdout
        assert "pyswarm service start-empty shop_bind" in " ".join((result.stdout + result.stderr).split())
    attach()
    assert [rows(service) for service in SERVICES] == ["orders"] * 3
    assert [swarm.running(service)[0].id for service in SERVICES] == [task.id for task in waiting]

    lose_disk()
    for service in ("shop_bound", "shop_named"):
        assert "no longer waits" in swarm.cli("service", "start-empty", service)
        assert rows(service) == "empty"
    assert any(map(awaited_disk, swarm.tasks("shop_bind")))
