"""What updates, releases and routing do while a task of a Compose-style stack is not healthy yet."""

from dataclasses import replace

import pytest

from manager.networks.members import member_of
from manager.releases import steps
from manager.releases.outcome import Outcome, decide, rollback_blocker
from node_agent.network.plan.service_names import lookup, zone
from pyswarm.objects import NetworkTable, ServiceEntry, StackRevision, TaskState
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.tasks.startup import Mistake
from pyswarm.rules.tasks.states import live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.golden.stage import START, Stage

MIGRATING = "create db image=a volume=data defaults=compose update.failure_action={}; update db image=hang"


def staged(commands):
    stage = Stage()
    for command in ("node n1", *commands.split("; ")):
        stage.do(command)
        stage.tick(10)
    return stage


def migrating(stage):
    return [task for task in stage.view.tasks() if live(task) and task.spec.container.image == "hang"]


def atomic(*names, **fields):
    return StackRevision(
        id="r",
        stack="s",
        number=2,
        atomic=True,
        changed=names,
        services=names,
        started_at=START,
        applied_at=START,
        **fields,
    )


@pytest.mark.parametrize("action", ["rollback", "pause", "continue"])
@pytest.mark.parametrize("command", ["rollback db", "update db image=b", "scale db 0"])
def test_a_user_stops_a_start_with_data_but_the_deadline_does_not(action, command):
    stage = staged(MIGRATING.format(action))
    (task,) = migrating(stage)
    stage.tick(3600)
    assert [each.id for each in migrating(stage)] == [task.id]
    stage.do(command)
    stage.tick(10)
    assert not migrating(stage)


@pytest.mark.parametrize(
    "commands",
    [
        MIGRATING.format("rollback") + "; tick 1h; fail db.1",
        MIGRATING.format("rollback").replace(" volume=data", "") + "; tick 1h",
        MIGRATING.format("rollback").replace(" defaults=compose", "") + "; tick 1h",
    ],
)
def test_other_failed_updates_are_rolled_back(commands):
    assert staged(commands).view.service_named("db").spec.task.container.image == "a"


def test_an_atomic_rollback_waits_for_a_start_with_data_until_the_time_is_up():
    stage = staged(MIGRATING.format("pause") + "; create web image=a; update web image=crash")
    revision = atomic("db", "web", timeout=300)
    assert decide(stage.view, revision, stage.now, ProgressDeadline(stage.now)) is None
    outcome = decide(stage.view, revision, START + 300, ProgressDeadline(stage.now))
    assert outcome.failure.argument("service") == "web"


@pytest.mark.parametrize("phase", ["rollout", "pre_deploy"])
def test_a_failed_release_leaves_a_start_with_data_in_place(phase):
    stage = staged(MIGRATING.format("pause"))
    revision = atomic("db")
    if phase == "pre_deploy":
        early = (stage.view.service_named("db").id,)
        revision = replace(
            revision, state="pre_deploy", applied_at=0, pre_deploy=("web",), started_early=early
        )
    stage._change(lambda tx: steps.conclude(tx, None, revision, Outcome(reason(Code.NOT_CONVERGED)), None))
    assert stage.view.get(StackRevision, "r").rollback_refusal.code == Code.STARTING_WITH_DATA
    assert migrating(stage)


def test_a_missing_check_program_fails_the_release():
    stage = staged(MIGRATING.format("pause"))
    (task,) = migrating(stage)
    stage._put(replace(task, status=with_error(task.status, reason(Code.HEALTH_CHECK_NOT_FOUND), stage.now)))
    outcome = decide(stage.view, atomic("db"), stage.now, ProgressDeadline(stage.now))
    assert outcome.failure.find(Code.HEALTH_CHECK_NOT_FOUND)


@pytest.mark.parametrize(
    ("options", "healthy", "reached"), [("defaults=compose", 0, 2), ("defaults=compose", 1, 1), ("", 0, 0)]
)
def test_a_name_leads_to_starting_tasks_while_none_is_healthy(options, healthy, reached):
    stage = staged(f"network subnet=10.0.0.0/24; create db image=hang replicas=2 mac= {options}")
    tasks = migrating(stage)
    tasks[:healthy] = [replace(t, status=replace(t.status, state=TaskState.RUNNING)) for t in tasks[:healthy]]
    members = tuple(member_of(stage.view, task, "net") for task in tasks)
    entry = ServiceEntry(service_id=tasks[0].service_id, name="db", mode="dnsrr", names=("db",))
    table = NetworkTable(network=next(iter(stage.view.networks())), members=members, services=(entry,))
    assert set(lookup([zone(table)], "db")) == {member.address for member in members[:reached]}


def on_wrong_port(action, mistake):
    stage = staged(MIGRATING.format(action))
    (task,) = migrating(stage)
    error = reason(Code.LISTENS_ON_OTHER_PORT, ports=8000, port=80, mistake=mistake)
    stage._put(replace(task, status=with_error(task.status, error, stage.now)))
    stage.tick(10)
    return stage


@pytest.mark.parametrize("action", ["rollback", "pause", "continue"])
@pytest.mark.parametrize("mistake", list(Mistake))
def test_a_diagnosed_mistake_fails_the_release_at_once(action, mistake):
    stage = on_wrong_port(action, mistake)
    outcome = decide(stage.view, atomic("db"), stage.now, ProgressDeadline(stage.now))
    assert outcome.failure.find(Code.LISTENS_ON_OTHER_PORT)


@pytest.mark.parametrize(("mistake", "is_stopped"), [(Mistake.CERTAIN, True), (Mistake.LIKELY, False)])
def test_only_a_certain_mistake_interrupts_a_start_with_data(mistake, is_stopped):
    assert (not migrating(on_wrong_port("rollback", mistake))) == is_stopped
    assert (rollback_blocker(on_wrong_port("pause", mistake).view, ["db"]) is None) == is_stopped
