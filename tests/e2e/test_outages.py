"""Healthy containers are left alone, and crashed ones come back, while a node cannot reach its manager."""

import os
import signal

import pytest

from pyswarm.objects import NodeState
from tests.e2e.cluster import SLEEPER, busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture(scope="module")
def swarm():
    with LabCluster("o", 1, 1) as cluster:
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster


def test_a_partition_restarts_only_the_container_that_crashed(swarm):
    for name in ("db", "web"):
        swarm.cli(
            "service",
            "create",
            "-d",
            "--name",
            name,
            "--constraint",
            "node.hostname==w1",
            "busybox",
            *SLEEPER,
        )
    (db,), (web,) = swarm.wait_running("db", 1), swarm.wait_running("web", 1)
    worker = swarm.lab.machine("w1")
    before = containers_of(worker)

    swarm.lab.partition(swarm.first, worker)
    os.kill(before[web.id], signal.SIGKILL)
    swarm.wait_node("w1", NodeState.DOWN)
    until(lambda: containers_of(worker).get(web.id) not in (None, before[web.id]), "the node restarts web")
    swarm.lab.heal()
    swarm.wait_node("w1", NodeState.READY)

    until(
        lambda: [t.status.offline_restarts for t in swarm.running("web")] == [1],
        "the manager records the offline restart",
    )
    assert [task.id for task in swarm.tasks("db")] == [db.id]
    assert [task.id for task in swarm.running("web")] == [web.id]
    assert containers_of(worker)[db.id] == before[db.id]
