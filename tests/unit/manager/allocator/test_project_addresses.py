"""A project's names stand for its containers, which keep their addresses when they start again or are recreated."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from compose.convert import convert_stack
from compose.deployment import request_of
from compose.load import load_project
from deployer.projects.specs import localized
from manager.routing.members import service_entries
from pyswarm.client import Client
from pyswarm.objects import Cluster, Network, alive
from pyswarm.rules.tasks import running as is_running
from tests.unit.docker_engine import NODE1
from tests.unit.stack_releases import NODES, pinned, running, write


@pytest.fixture
def swarm(tmp_path):
    with running(tmp_path / "run", Cluster(id="c" * 25), *NODES) as manager:
        yield manager


def up(swarm, directory, version=1, *, stopped=False, **more):
    """Deploy two replicas, wait for them, and return their addresses by slot."""
    write(directory, {"web": {"image": pinned(version), "scale": 2, **more}})
    loaded = load_project([directory / "compose.yml"], project_name="shop", environ={})
    specs = localized(convert_stack(loaded, "shop", one_machine=True), loaded, NODE1)
    specs = replace(specs, services=(replace(specs.services[0], stopped=stopped),))

    async def deploy():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            await client.deploy(request_of(specs, resolve_image="never"))

    def settled(view):
        tasks = [
            task for task in view.tasks() if task.service_name == "shop_web" and alive(task.status.state)
        ]
        current = [t for t in tasks if is_running(t) and t.spec.container.image == pinned(version)]
        if len(tasks) == len(current) == (0 if stopped else 2):
            return [{task.slot: task.networks[0].addresses for task in tasks}]
        return None

    asyncio.run(deploy())
    return swarm.wait_for(settled)[0]


def test_containers_keep_their_addresses(swarm, tmp_path):
    first = up(swarm, tmp_path)
    assert first[1] != first[2]
    up(swarm, tmp_path, stopped=True)
    assert up(swarm, tmp_path) == first
    assert up(swarm, tmp_path, 2) == first
    up(swarm, tmp_path, 3, stopped=True)
    assert up(swarm, tmp_path, 3) == first


def test_a_container_that_starts_first_gets_another_address(swarm, tmp_path):
    deploy = {"update_config": {"order": "start-first"}}
    first, second = (up(swarm, tmp_path, version, deploy=deploy) for version in (1, 2))
    assert not {*first.values()} & {*second.values()}


def test_the_name_resolves_to_tasks_and_the_vip_stays(swarm, tmp_path):
    up(swarm, tmp_path)
    (entry,) = swarm.objects(lambda view: service_entries(view, view.by_name(Network, "shop_default")))
    assert entry.resolves_to_tasks
    assert entry.vip
