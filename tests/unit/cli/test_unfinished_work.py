"""Commands tell the truth about work that was cut off, stopped, or left running."""

import asyncio
import signal
from dataclasses import replace

import pytest

from cli.compose import run
from pyswarm.api import methods
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.objects import NodeState, NodeStatus, Task, TaskState, TaskStatus, Volume
from pyswarm.specs import STACK_LABEL, BackupSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_node_reason
from pyswarm.transport.rpc import Stub
from tests.unit import stack_releases
from tests.unit.stack_releases import NODES, running, service, write

RUNNING = TaskStatus(state=TaskState.RUNNING, started_at=1.0)


@pytest.fixture
def swarm(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with running(tmp_path / "run") as manager:
        write(tmp_path, {"web": service(**{"x-pyswarm": {"pre_deploy": "migrate"}})})
        manager("stack", "deploy", "shop")
        yield manager


@pytest.mark.parametrize("why", [None, reason(Code.SHUT_DOWN)], ids=["cut off", "shut down"])
def test_commands_that_start_a_successor_warn_of_a_cut_off_node(swarm, monkeypatch, why):
    play = stack_releases._next_status
    monkeypatch.setattr(stack_releases, "_next_status", lambda t, now: None if t.id == "t" else play(t, now))
    down = replace(NODES[1], id="down", status=with_node_reason(NodeStatus(state=NodeState.DOWN), why))
    labels = {STACK_LABEL: "shop", ONE_OFF_LABEL: "shop_web"}
    task = Task(
        id="t", service_id="gone", node_id="down", service_labels=labels, job_iteration=0, status=RUNNING
    )
    volume = Volume(
        id="v", node_id="down", spec=VolumeSpec(name="rows", backup=BackupSpec(to="/b", secret="key"))
    )
    swarm._call(lambda tx: [tx.put(obj) for obj in (down, task, volume)])
    restore = f"volume restore -d --node {NODES[0].id} rows"
    if why is None:
        assert "home-may-still-write: " in swarm(*restore.split(), code=4).stderr
        restore += " --accept home-may-still-write"
    for command in ("stack deploy shop", "stack run shop web", restore, "node rm -f down"):
        assert ("may still be" in swarm(*command.split()).stderr) == (why is None), command


@pytest.mark.parametrize(
    ("end", "code"),
    [
        (lambda tx, task: tx.put(replace(task, desired_state=TaskState.SHUTDOWN)), 1),
        (lambda tx, task: tx.delete(task), 1),
        (lambda tx, task: tx.put(replace(task, status=TaskStatus(state=TaskState.COMPLETE))), 0),
        (lambda tx, task: None, 0),
    ],
    ids=["stopped", "removed", "completed", "not reported yet"],
)
def test_exit_code_0_counts_only_if_the_command_ended_by_itself(swarm, monkeypatch, end, code):
    async def attach(client, start, keys):
        swarm._call(lambda tx: end(tx, tx.view.get(Task, start.task)))
        return 0

    monkeypatch.setattr(run, "attach", attach)
    monkeypatch.setattr(
        stack_releases,
        "_next_status",
        lambda task, now: RUNNING if task.status.state == TaskState.ASSIGNED else None,
    )
    assert ("was stopped" in swarm("stack", "run", "shop", "web", code=code).stderr) == bool(code)


@pytest.mark.parametrize(
    ("command", "after", "note"),
    [
        ("volume restore rows", methods.UPDATE, "The restore of rows continues"),
        ("volume restore rows", methods.GET, None),
        ("volume backup rows", methods.UPDATE, "The backup continues"),
        ("service scale shop_web=2", methods.UPDATE, "The update of shop_web continues"),
        ("service update --env-add A=1 shop_web", methods.UPDATE, "service rollback shop_web"),
        (f"node update --availability drain {NODES[0].id}", methods.UPDATE, "--availability active"),
        ("stack rm shop", methods.REMOVE_STACK, "The removal continues"),
        ("stack deploy shop", methods.DEPLOY, "deploy"),
    ],
)
def test_ctrl_c_says_once_which_work_continues(swarm, monkeypatch, command, after, note):
    spec = VolumeSpec(name="rows", backup=BackupSpec(to="/b", secret="key"))
    swarm._call(lambda tx: tx.put(Volume(id="v", node_id=NODES[0].id, spec=spec)))
    unary = Stub.unary

    async def interrupt(self, method, request, **options):
        response = await unary(self, method, request, **options)
        if method is after and not getattr(request, "dry_run", False):
            signal.raise_signal(signal.SIGINT)
            await asyncio.Future()
        return response

    monkeypatch.setattr(Stub, "unary", interrupt)
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore the signal
    try:
        said = swarm(*command.split(), code=130).stderr
    finally:
        signal.signal(signal.SIGINT, handler)
    assert said.count("Interrupted.") == bool(note) and (note or "") in said


def test_a_migration_waits_until_the_cancelled_one_has_stopped(swarm, monkeypatch, tmp_path):
    def never_stop(task, now):
        due = task.status.state == TaskState.ASSIGNED and task.desired_state == TaskState.COMPLETE
        return RUNNING if due else None

    def command_of(revision):
        name = f"shop_web-pre-deploy-{revision}-1"
        tasks = swarm.wait_for(
            lambda view: [t for t in view.tasks() if t.service_name == name and t.node_id] or None
        )
        return tasks[0]

    monkeypatch.setattr(stack_releases, "_next_status", never_stop)
    write(tmp_path, {"web": service(2, **{"x-pyswarm": {"pre_deploy": "migrate"}})})
    swarm("stack", "deploy", "-d", "shop")
    assert not command_of(2).waiting_for
    swarm("stack", "cancel", "shop")
    swarm("stack", "deploy", "-d", "shop")
    assert command_of(3).waiting_for == "waiting for the previous task to stop"
