"""Where `stack run` runs its command, what it mounts, and what it says while it waits."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from cli.releases import run
from manager.dispatcher.records import report
from pyswarm.objects import Cluster, NodeState, TaskState, TaskStatus, TaskStatusUpdate
from pyswarm.objects.anonymous_volumes import generated_name, mounts_of
from tests.unit import stack_releases
from tests.unit.stack_releases import service, write


@pytest.fixture
def swarm(tmp_path):
    """A manager with two ready nodes."""
    nodes = [
        replace(node, status=replace(node.status, state=NodeState.READY)) for node in stack_releases.NODES
    ]
    with stack_releases.running(tmp_path / "run", Cluster(id="c" * 25), *nodes) as manager:
        yield manager


def deploy(swarm, project, **settings):
    """Deploy the service `web` in a Compose-style stack, and return its task."""
    write(project, {"web": service(**settings)})
    swarm("deploy", "-p", "shop", "compose.yml")
    return swarm.objects(lambda view: next(iter(view.tasks())))


def run_command(swarm):
    swarm("stack", "run", "shop", "web", "--", "ls")
    return swarm.started[-1]


def test_it_prefers_a_node_that_has_the_image_to_an_idle_one(swarm, project):
    web = deploy(swarm, project)
    assert run_command(swarm).node_id == web.node_id


def test_it_runs_elsewhere_if_that_node_is_full(swarm, project):
    memory = min(node.description.resources.memory for node in stack_releases.NODES)
    resources = {"reservations": {"memory": str(memory)}}
    web = deploy(swarm, project, deploy={**stack_releases.QUICK, "resources": resources})
    assert run_command(swarm).node_id != web.node_id


@pytest.mark.parametrize("replicas", [1, 0])
def test_it_mounts_the_anonymous_volumes_that_the_service_has_written(swarm, project, replicas):
    web = deploy(swarm, project, volumes=["/uploads", "/unwritten"])
    status = replace(web.status, image_volumes=("/html",), written_volumes=("/html", "/uploads"))
    update = TaskStatusUpdate(task_id=web.id, status=status)
    swarm._call(lambda tx: report(tx, [update], SimpleNamespace(node_id=web.node_id)))
    swarm("service", "scale", f"shop_web={replicas}")
    command = run_command(swarm)
    assert command.node_id == web.node_id
    assert {mount.target: mount.source for mount in mounts_of(command)} == {
        "/html": generated_name(web.id, "/html"),
        "/uploads": generated_name(web.id, "/uploads"),
        "/unwritten": "",
    }


def test_it_says_that_the_image_is_being_pulled(swarm, project, monkeypatch):
    deploy(swarm, project)
    printed, next_status = [], stack_releases._next_status

    def pull_until_reported(task, now):
        if printed or task.status.state not in (TaskState.ASSIGNED, TaskState.PREPARING):
            return next_status(task, now)
        return TaskStatus(state=TaskState.PREPARING, message="pulling image app")

    monkeypatch.setattr(stack_releases, "_next_status", pull_until_reported)
    monkeypatch.setattr(run, "warn", printed.append)
    command = run_command(swarm)
    hostname = swarm.objects(lambda view: view.node(command.node_id).description.hostname)
    assert printed == [f"Waiting for node {hostname}: pulling image app"]


@pytest.mark.parametrize(
    ("words", "command"),
    [
        ("wiki -- wiki -flush", ("wiki", "-flush")),
        ("-u root wiki -- --verify", ("--verify",)),
        ("wiki wiki -- ls", ("ls",)),
        ("-p wiki wiki -- ls", ("ls",)),
        ("wiki", None),
    ],
)
def test_a_service_may_have_the_name_of_its_stack(swarm, project, monkeypatch, words, command):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "wiki")
    write(project, {"wiki": service()})
    swarm("deploy")
    swarm("stack", "run", *words.split())
    assert swarm.started[-1].spec.container.args == command


def test_a_command_does_not_run_without_an_option_that_follows_it(swarm, project):
    deploy(swarm, project)
    started = len(swarm.started)
    assert "put -- before" in swarm("stack", "run", "shop", "web", "pg_dump", "-T", "logs", code=2).stderr
    assert len(swarm.started) == started
