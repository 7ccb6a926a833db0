"""The data in an image's VOLUME, in a Compose-style stack, through an upgrade and a disaster."""

import os
import signal

import pytest

from tests.e2e import versions
from tests.e2e.cluster import busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.rolling_upgrade import current_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

PROJECT = """
x-service: &service
  image: store
  stop_grace_period: 1s
  restart: always
  environment: {{VERSION: "{version}"}}
services:
  db: *service
  idle: *service
  each: {{<<: *service, deploy: {{mode: global}}}}
"""
SERVICES = {"shop_db": 1, "shop_idle": 1, "shop_each": 2}


@pytest.fixture
def swarm():
    with LabCluster("l", 1, 1) as cluster:
        versions.install(cluster.lab.machines, versions.previous_wheel(cluster.directory / "wheels"))
        cluster.init()
        cluster.lab.join_all()
        context = busybox_context(cluster.directory, "VOLUME /data /wal\n")
        cluster.build("store", context)
        yield cluster


def test_an_images_volume_survives_an_upgrade_and_a_restore(swarm, tmp_path):
    file, wheel = tmp_path / "compose.yml", versions.current_wheel(tmp_path)

    def deploy(version):
        file.write_text(PROJECT.format(version=version))
        done = swarm.run_cli("stack", "deploy", "-p", "shop", str(file))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def tasks():
        return [task for name, count in SERVICES.items() for task in swarm.wait_running(name, count)]

    def writers():
        return [task for task in tasks() if task.service_name != "shop_idle"]

    def containers():
        return [containers_of(machine) for machine in swarm.lab.machines]

    def check(task):
        expected = f"{task.service_name}.{task.slot or task.node_id}"
        assert swarm.cli("exec", task.id, "cat", "/data/f", "/wal/f").split() == [expected] * 2

    def crash(task):
        os.kill(task.status.pid, signal.SIGKILL)
        until(lambda: task.id not in {t.id for t in swarm.running(task.service_name)}, "the task has failed")

    deploy(1)
    for task in writers():
        text = f"{task.service_name}.{task.slot or task.node_id}"
        swarm.cli("exec", task.id, "sh", "-c", f"echo {text} | tee /data/f /wal/f")
    ids, processes = {task.id for task in tasks()}, containers()

    done = current_cli(swarm, "upgrade", str(wheel))
    assert done.returncode == 0, done.stdout + done.stderr
    deploy(1)
    assert ({task.id for task in tasks()}, containers()) == (ids, processes)

    crash(swarm.running("shop_db")[0])
    check(swarm.wait_running("shop_db", 1)[0])
    assert "keep_anonymous_volumes: false" not in deploy(2), "its cause is not new"
    assert "keep_anonymous_volumes" in swarm.run_cli("why", "shop").stdout
    assert ids.isdisjoint(task.id for task in tasks())
    crash(swarm.running("shop_each")[0])
    for task in writers():
        check(task)
    volumes = swarm.ask(lambda client: client.volumes())
    assert len(volumes) == 6, "the volumes of shop_idle were never written"

    for command in (
        ("service", "create", "--name", "plain", "store"),
        ("stack", "deploy", "-c", str(file), "swarm"),
    ):
        assert "empty anonymous volume at /data, /wal" in swarm.run_cli(*command).stderr
    assert "keep_anonymous_volumes: false" in swarm.run_cli("stack", "deploy", "-p", "new", str(file)).stderr

    (db,) = swarm.running("shop_db")
    (elsewhere,) = {"m1", "w1"} - set(swarm.where([db]))
    swarm.cli("volume", "move", db.inherited_volumes["/data"], elsewhere)
    check(until(lambda: swarm.on("shop_db", elsewhere), "the replica has moved with both volumes")[0])

    backup = tmp_path / "cluster.backup"
    assert "6 volumes" in swarm.cli("backup", str(backup), "--images", "--volumes")
    other = swarm.lab.machine("w1")
    other.pyswarm("leave", "--force", "--purge")
    swarm.first.kill()
    place = ("--cgroup-parent", other.cgroup, "--link-prefix", other.link.replace("-", ""))
    other.pyswarm("restore", str(backup), "--advertise-addr", other.address, *place)
    swarm.first, swarm.state, swarm.run = other, other.state, other.run
    check(until(lambda: swarm.on("shop_db", "w1"), "the replica runs in the restored cluster")[0])
