"""A container that is pinned to a node that cannot run it fails with the cause, and is removed."""

from dataclasses import replace

import pytest

from pyswarm.objects import Cluster, Node, NodeState, Service, Volume
from pyswarm.specs import STACK_LABEL, ContainerSpec, ServiceMode, ServiceSpec, TaskSpec, VolumeSpec
from tests.unit import docker_engine
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE, NEVER

pytestmark = pytest.mark.timeout(DEADLINE)

COMPOSE = """
name: shop
services:
  files: {image: busybox, volumes: ["odd:/odd"]}
  after: {image: busybox, depends_on: [files]}
  big: {image: busybox, profiles: [big], deploy: {resources: {reservations: {memory: 900G}}}}
volumes: {odd: {name: shop_odd, external: true}}
"""
STACK = Service(
    id="s" * 25,
    spec=ServiceSpec(
        name="shop_files",
        labels={STACK_LABEL: "shop"},
        mode=ServiceMode(replicas=0),
        task=TaskSpec(container=ContainerSpec(image="busybox")),
    ),
)


@pytest.fixture
def manager(request, tmp_path, monkeypatch):
    (tmp_path / "compose.yml").write_text(COMPOSE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("deployer.projects.placement.BLOCKED_TIMEOUT", NEVER)
    nodes = [
        replace(node, status=replace(node.status, state=NodeState.READY))
        for node in docker_engine.world(0.0)
        if isinstance(node, Node)
    ]
    volume = Volume(id="v" * 25, spec=VolumeSpec(name="shop_odd"), node_id=docker_engine.NODE2)
    objects = [Cluster(id="c" * 25), *nodes, volume, *getattr(request, "param", ())]
    with CliManager(tmp_path, live=True, node_id=docker_engine.NODE1, objects=objects) as manager:
        manager.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}, "Os": "linux"}
        yield manager


def services(manager):
    """Return the names of the services. A removed service stays on record until an agent confirms its end."""
    return manager.objects(lambda view: [s.spec.name for s in view.services() if not s.pending_delete])


@pytest.mark.parametrize(
    "command",
    [
        "compose run --rm files id",
        "compose run -d files id",
        "compose up",
        "compose up -d",
        "run -v shop_odd:/odd busybox id",
        "run -d -v shop_odd:/odd busybox id",
        "run --rm -v shop_odd:/odd busybox id",
    ],
)
def test_a_volume_on_another_node(manager, command):
    error = manager(*command.split(), code=1 if command.startswith("compose") else 125).stderr
    assert "cannot run on this node" in error and "holds the volume shop_odd" in error
    assert "stack run" not in error
    assert services(manager) == []


@pytest.mark.parametrize("manager", [[STACK]], indirect=True)
def test_the_error_suggests_stack_run_for_a_stack(manager):
    assert "pyswarm stack run" in manager("compose", "run", "--rm", "files", "id", code=1).stderr
    assert services(manager) == ["shop_files"]


def test_an_obstacle_that_may_pass_is_reported_and_waited_for(manager, monkeypatch):
    monkeypatch.setattr("deployer.projects.placement.BLOCKED_TIMEOUT", 0.01)
    error = manager("compose", "--profile", "big", "run", "big", code=1).stderr
    assert "is pending" in error and "insufficient memory" in error
    assert services(manager) == []
