"""An unchanged project restarts nothing, whichever manager takes the deploy."""

import hashlib
from dataclasses import replace

import pytest

from pyswarm.client import Client
from pyswarm.objects import Cluster, NodeState, NodeStatus
from tests.unit.cli_manager import ScriptedStreams
from tests.unit.stack_releases import NODES, QUICK, history, running, write

M1, M2 = (
    replace(
        NODES[0],
        id=name * 12,
        role="manager",
        spec=replace(NODES[0].spec, role="manager"),
        description=replace(NODES[0].description, hostname=name),
    )
    for name in ("m1", "m2")
)


@pytest.fixture
def swarm(tmp_path, project, monkeypatch):
    """Two managers whose builds of the same sources differ. `swarm.on(node, ...)` runs a command through one."""
    info, command = Client.info, ScriptedStreams.command

    async def own_info(client):
        return replace(await info(client), node_id=manager.connected)

    async def build(streams, messages, peer):
        first = await anext(messages)
        if first.verb == "image.build":
            manager.builder = first.node or manager.connected
            digest = hashlib.sha256(f"{manager.builder} {manager.sources}".encode()).hexdigest()
            streams.played.answers[first.verb] = {"id": digest, "digests": {"app:latest": f"sha256:{digest}"}}

        async def again():
            yield first
            async for message in messages:
                yield message

        async for reply in command(streams, again(), peer):
            yield reply

    def on(node, *arguments):
        manager.connected = node.id
        return manager("stack", *arguments, "shop").output

    monkeypatch.setattr(Client, "info", own_info)
    monkeypatch.setattr(ScriptedStreams, "command", build)
    (project / "Dockerfile").write_text("FROM scratch\n")
    write(project, {"web": {"image": "app", "build": ".", "deploy": QUICK}})
    with running(tmp_path / "run", Cluster(id="c" * 25), M1, M2) as manager:
        manager.on, manager.sources = on, "first"
        on(M1, "deploy")
        yield manager


def test_another_manager_changes_nothing(swarm):
    swarm.on(M2, "plan", "--build", "--detailed-exitcode")
    output = swarm.on(M2, "deploy")
    assert "is up to date" in output and "building on m1" in output
    assert len(swarm.started) == 1
    swarm.sources = "second"
    assert "1 to update" in swarm.on(M2, "deploy")
    assert "is up to date" in swarm.on(M1, "deploy")


@pytest.mark.parametrize(
    "change",
    [
        {"status": NodeStatus(state=NodeState.DOWN)},
        {"role": "worker", "manager_status": None, "spec": replace(M1.spec, role="worker")},
    ],
    ids=["down", "demoted"],
)
def test_builds_move_once_when_their_node_is_gone_and_back_with_a_rollback(swarm, change):
    swarm.note(M1, **change)
    assert "can restart unchanged services" in swarm.on(M2, "deploy")
    assert swarm.builder == M2.id
    swarm.note(M1, **{name: getattr(M1, name) for name in change})
    assert "is up to date" in swarm.on(M1, "deploy")
    swarm.on(M2, "rollback")
    swarm.on(M2, "deploy")
    assert swarm.builder == M1.id and history(swarm)[-1].images == history(swarm)[0].images


def test_a_node_that_is_reconnecting_keeps_the_builds(swarm):
    swarm.note(M1, status=NodeStatus(state=NodeState.UNKNOWN))
    swarm.on(M2, "plan", "--build", "--detailed-exitcode")


def test_the_node_outlasts_the_revision_that_built(swarm):
    swarm("swarm", "update", "--stack-history-limit", "2")
    for number in range(4):
        swarm("service", "update", "--env-add", f"N={number}", "shop_web")
    swarm.note(history(swarm)[0], build_node="")  # it is kept only for its files
    assert history(swarm)[1].number > 2
    swarm.on(M2, "deploy")
    assert swarm.builder == M1.id


def test_an_unchanged_deploy_records_the_node_for_a_revision_without_one(swarm):
    swarm.note(history(swarm)[0], build_node="")
    assert "is up to date" in swarm.on(M1, "deploy")
    assert "is up to date" in swarm.on(M2, "deploy")


def test_a_build_with_an_ssh_key_stays_on_the_connected_manager(swarm, project):
    (project / "key").touch()
    write(project, {"web": {"image": "app", "build": {"context": ".", "ssh": ["id=key"]}, "deploy": QUICK}})
    assert "SSH keys" in swarm.on(M2, "deploy")
    assert swarm.builder == M2.id
