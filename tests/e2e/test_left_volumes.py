"""Replicas get the data in their image's VOLUME back after a power cut."""

import pytest

from pyswarm.objects import NodeState
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(600)]

PROJECT = """
services:
  many: {image: store, stop_grace_period: 1s, deploy: {replicas: 2}}
  db: {image: store, stop_grace_period: 1s, volumes: ["conf:/conf"]}
volumes:
  conf:
"""


@pytest.fixture
def swarm():
    with LabCluster("l", 1, 1) as cluster:
        cluster.init()
        cluster.lab.join_all()
        context = busybox_context(cluster.directory, "VOLUME /data\n")
        cluster.build("store", context)
        yield cluster


def test_replicas_return_to_their_data(swarm, tmp_path):
    def write(task, text):
        swarm.cli("exec", task.id, "sh", "-c", f"echo {text} >/data/f; sync")

    def read(service, count, machine):
        until(lambda: len(swarm.on(service, machine)) == count, f"{service} runs on {machine}")
        return [swarm.cli("exec", task.id, "cat", "/data/f").strip() for task in swarm.on(service, machine)]

    (file := tmp_path / "compose.yml").write_text(PROJECT)
    swarm.cli("node", "update", "--availability", "pause", "m1")
    swarm.cli("stack", "deploy", "-p", "shop", str(file))
    swarm.cli("node", "update", "--availability", "active", "m1")
    for task in (*swarm.wait_running("shop_many", 2), *swarm.wait_running("shop_db", 1)):
        write(task, "earlier")
    until(lambda: len(swarm.ask(lambda client: client.volumes())) == 4, "the writes are reported")

    swarm.lab.machine("w1").kill()
    swarm.wait_node("w1", NodeState.DOWN)
    swarm.cli(
        "volume",
        "update",
        "--node",
        "m1",
        "--accept",
        "volume-starts-empty,home-may-still-write",
        "shop_conf",
    )
    until(lambda: len(swarm.on("shop_many", "m1")) == 2, "the replicas are replaced")
    returning, staying = replicas = swarm.on("shop_many", "m1")
    for task in replicas:
        write(task, "new")
    swarm.lab.machine("w1").start()
    swarm.wait_node("w1", NodeState.READY)
    assert read("shop_db", 1, "m1") == ["earlier"]

    for task, machine in ((returning, "w1"), (staying, "m1")):
        command = ("volume", "update", "--node", machine, task.inherited_volumes["/data"])
        assert " ".join(command) in " ".join(swarm.run_cli("why", "shop").stdout.split())
        swarm.cli(*command)
    assert (read("shop_many", 1, "w1"), read("shop_many", 1, "m1")) == (["earlier"], ["new"])
    assert "empty volume" not in swarm.run_cli("why", "shop").stdout
