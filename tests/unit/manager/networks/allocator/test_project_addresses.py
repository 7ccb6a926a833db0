"""A project's names stand for its containers, which keep their addresses when they start again or are recreated."""

import asyncio
from dataclasses import replace

import pytest

from compose.convert import convert_stack
from compose.deployment import request_of
from compose.load import load_project
from deployer.projects.specs import localized
from manager.networks.members import service_entries
from pyswarm.client import Client
from pyswarm.objects import Cluster, Network, PreflightResult, Task, TaskState, alive
from pyswarm.rules.tasks.states import running as is_running
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.docker_engine import NODE1
from tests.unit.stack_releases import NODES, pinned, running, write


@pytest.fixture
def swarm(tmp_path):
    with running(tmp_path / "run", Cluster(id="c" * 25), *NODES) as manager:
        yield manager


def deploy(swarm, directory, version, *, stopped=False, **more):
    write(directory, {"web": {"image": pinned(version), "scale": 2, **more}})
    loaded = load_project([directory / "compose.yml"], project_name="shop", environ={})
    specs = localized(convert_stack(loaded, "shop", one_machine=True), loaded, NODE1)
    specs = replace(specs, services=(replace(specs.services[0], stopped=stopped),))

    async def submit():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            await client.deploy(request_of(specs, resolve_image="never"))

    asyncio.run(submit())


def up(swarm, directory, version=1, *, stopped=False, **more):
    """Deploy two replicas, wait for them, and return their addresses by slot."""

    def settled(view):
        tasks = [
            task for task in view.tasks() if task.service_name == "shop_web" and alive(task.status.state)
        ]
        current = [t for t in tasks if is_running(t) and t.spec.container.image == pinned(version)]
        if len(tasks) == len(current) == (0 if stopped else 2):
            return [{task.slot: task.networks[0].addresses for task in tasks}]
        return None

    deploy(swarm, directory, version, stopped=stopped, **more)
    return swarm.wait_for(settled)[0]


def test_containers_keep_their_addresses(swarm, tmp_path):
    first = up(swarm, tmp_path)
    assert first[1] != first[2]
    up(swarm, tmp_path, stopped=True)
    assert up(swarm, tmp_path) == first
    assert up(swarm, tmp_path, 2) == first
    up(swarm, tmp_path, 3, stopped=True)
    assert up(swarm, tmp_path, 3) == first


def answer_preflights(swarm, error):
    """Wait until the node is asked to check both successors, and report the result. Returns the successors' ids."""

    def asked(view):
        tasks = [task for task in view.tasks() if task.preflight_for and is_running(task)]
        tasks = [task for task in tasks if view.get(Task, task.preflight_for).status.state == TaskState.NEW]
        return tasks if len(tasks) == 2 else None

    def report(tx):
        for task in asked(tx.view):
            result = PreflightResult(task_id=task.preflight_for, error=error)
            tx.put(replace(task, status=replace(task.status, preflight=result)))

    successors = [task.preflight_for for task in swarm.wait_for(asked)]
    swarm._call(report)
    return successors


def test_the_old_container_stops_only_for_one_that_passed_its_check(swarm, tmp_path, monkeypatch):

    def serving(view):
        return {
            task.id for task in view.tasks() if is_running(task) and task.desired_state == TaskState.RUNNING
        }

    monkeypatch.setattr("tests.unit.stack_releases.pass_preflight", lambda task: None)
    addresses, old = up(swarm, tmp_path), swarm.objects(serving)

    deploy(swarm, tmp_path, 2)
    refused = answer_preflights(swarm, reason(Code.BIND_SOURCE_MISSING, detail="missing", source="/missing"))
    swarm.wait_for(lambda view: all(view.get(Task, id).status.state == TaskState.REJECTED for id in refused))
    assert swarm.objects(serving) == old

    deploy(swarm, tmp_path, 1)
    swarm.wait_for(lambda view: not any(view.get(Task, id) for id in refused))
    assert swarm.objects(serving) == old

    deploy(swarm, tmp_path, 3)
    answer_preflights(swarm, None)
    assert up(swarm, tmp_path, 3) == addresses


def test_a_container_that_starts_first_gets_another_address(swarm, tmp_path):
    deploy = {"update_config": {"order": "start-first"}}
    first, second = (up(swarm, tmp_path, version, deploy=deploy) for version in (1, 2))
    assert not {*first.values()} & {*second.values()}


def test_the_name_resolves_to_tasks_and_the_vip_stays(swarm, tmp_path):
    up(swarm, tmp_path)
    (entry,) = swarm.objects(lambda view: service_entries(view, view.by_name(Network, "shop_default")))
    assert entry.resolves_to_tasks
    assert entry.vip
