"""A cluster has a forgotten worker, whose release is two behind this one."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm import __version__
from pyswarm.objects import NodeState
from pyswarm.protocol import PROTOCOL, release_of
from tests.e2e import versions
from tests.e2e.cluster import SLEEPER, busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

TOO_OLD = release_of(PROTOCOL - 2)
ADVICE = f"go through {versions.PREVIOUS_RELEASE}"


@pytest.fixture
def swarm(tmp_path: Path) -> Iterator[LabCluster]:
    with LabCluster("s", 1, 1) as cluster:
        versions.install([cluster.first], versions.previous_wheel(tmp_path))
        versions.install([cluster.lab.machine("w1")], versions.previous_wheel(tmp_path, TOO_OLD))
        cluster.init()
        cluster.lab.join_all()
        cluster.build("busybox", busybox_context(cluster.directory))
        cluster.cli("service", "create", "--name", "app", "--mode", "global", "busybox", *SLEEPER)
        yield cluster


def install_by_hand(machine: Machine, wheel: Path) -> None:
    shutil.rmtree(machine.directory / "env")
    versions.install([machine], wheel)
    machine.pyswarm("start", "--restart")


def test_the_node_is_refused_and_keeps_its_containers_until_it_is_upgraded(
    swarm: LabCluster, tmp_path: Path
) -> None:
    worker, wheel = swarm.lab.machine("w1"), versions.current_wheel(tmp_path, __version__)
    containers = containers_of(worker)
    assert containers

    # The previous release's command does not know the rule, so the new version stops it on each kind of node.
    for name in ("w1", "m1"):
        refused = swarm.run_cli("upgrade", str(wheel), "--node", name)
        assert refused.returncode == 1 and ADVICE in refused.stderr, refused.stderr
    found = {name: node.description.engine_version for name, node in swarm.nodes().items()}
    assert found == {"m1": versions.PREVIOUS_RELEASE, "w1": TOO_OLD}

    install_by_hand(swarm.first, wheel)
    until(lambda: swarm.nodes()["w1"].leader_findings, "the worker is refused")
    swarm.wait_node("w1", NodeState.DOWN)
    for command in (("node", "ls"), ("status",), ("upgrade", str(wheel))):
        done = swarm.run_cli(*command)
        print(done.stdout, done.stderr)
        assert ADVICE in " ".join((done.stdout + done.stderr).split()), command
    assert ADVICE in (worker.state / "log/agent.log").read_text()
    assert containers_of(worker) == containers

    install_by_hand(worker, wheel)
    swarm.wait_node("w1", NodeState.READY)
    swarm.wait_running("app", 2)
    assert not swarm.nodes()["w1"].leader_findings
