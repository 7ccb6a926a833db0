"""A failover weighs what it gives up, and leaves the user a choice."""

from dataclasses import replace

import pytest

from manager.data.requests.changes import with_new_spec
from manager.data.requests.copy_requests import copy_volume
from manager.data.transfers.work import record_kept
from manager.notifications import problems
from manager.stacks.removal import remove
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.stacks import State, judge_service
from pyswarm.objects import VolumeBackups, VolumeOwner
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_copy_failure
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import home, record
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot


def replicated(*lines, options=""):
    """Return a stage with a fresh replica on n2, which is overdue at the age of 80 seconds."""
    create = f"create db image=a:1 volume=data {options}"
    stage = Stage("volume data copies=2 failover=1m", "node n1", create, "node n2", "tick 5m")
    change_spec(stage, every=10.0)
    return run(stage, "copied data n2", *lines)


def run(stage, *lines):
    stage.do(*lines)
    return stage


def change_spec(stage, **settings):
    stage._put(with_new_spec(record(stage), replace(record(stage).spec, **settings)))


def verdict(stage):
    cluster = problems._take_snapshot(stage.view, {}, stage.now, ())
    return judge_service(stage.view.service_named("db"), list(stage.view.tasks()), cluster)


def service_notices(stage):
    alarms = problems.find(stage.view, {}, stage.now).values()
    return [alarm.notice for alarm in alarms if alarm.notice and alarm.notice.topic == "service"]


@pytest.mark.parametrize(
    "outage",
    [
        pytest.param(("down n1", "down n2", "tick 60m", "up n2"), id="the leader was cut off"),
        pytest.param(("down n1", "nobody-leads", "tick 60m", "new-leader"), id="the only manager was off"),
        pytest.param(("down n1", "tick 50s", "new-leader"), id="the leader changed"),
        pytest.param(("nobody-leads", "tick 60m", "new-leader", "tick 30s", "down n1"), id="both were off"),
    ],
)
def test_the_wait_counts_only_while_the_leader_reaches_the_target(outage):
    stage = replicated(*outage, "tick 59s")
    assert home(stage) == "n1"
    assert home(run(stage, "tick 32s")) == "n2"


@pytest.mark.parametrize(
    ("is_failing", "age", "expected_home"),
    [(True, 79, "n2"), (True, 81, "n1"), (False, 379, "n2"), (False, 381, "n1")],
)
def test_a_replica_that_was_far_overdue_does_not_take_over(is_failing, age, expected_home):
    stage = replicated()
    if is_failing:
        stage._put(with_copy_failure(record(stage), reason(Code.COPY_FAILED, detail="full"), stage.now))
    assert home(run(stage, f"tick {age}s", "new-leader", "down n1", "tick 20m")) == expected_home


def test_a_replica_that_has_caught_up_takes_over():
    assert home(replicated("tick 10m", "copied data n2", "down n1", "tick 61s")) == "n2"


def test_a_held_back_failover_names_the_command_that_decides_it():
    stage = replicated("tick 10m", "down n1", "tick 2m")
    remedy = verdict(stage).problem.remedy
    assert (
        "held back" in remedy
        and "`pyswarm volume update --node n2 --accept home-may-still-write data`" in remedy
    )
    assert remedy in [notice.body for notice in service_notices(stage)]
    assert verdict(run(stage, "bind data n2", "tick 10s")).state == State.CHECK_DATA


def copy_back(stage):
    stage._change(lambda tx: copy_volume(tx, record(stage, "data.kept-1"), "data", lambda obj: True))


@pytest.mark.parametrize(
    ("is_kept", "command", "choose"),
    [
        (False, "update --node n1 data", lambda stage: stage.do("bind data n1")),
        (False, "update --node n2 data", lambda stage: stage.do("bind data n2")),
        (True, "update --node n2 data", lambda stage: stage.do("bind data n2")),
        (True, "restore --snapshot", copy_back),
    ],
)
def test_newer_data_shows_until_the_user_has_chosen(is_kept, command, choose):
    stage = replicated("down n1", "tick 2m", "up n1", "tick 60m")
    if is_kept:
        stage._change(lambda tx: record_kept(tx, record(stage), "data.kept-1", "n1"))
    assert verdict(stage).state == State.CHECK_DATA
    assert verdict(stage).problem.cause.startswith("volume data failed over and went back to ")
    assert f"`pyswarm volume {command}" in verdict(stage).problem.cause
    assert [notice.final for notice in service_notices(stage)] == [True]
    assert f"service/{verdict(stage).service.id}" not in problems.find(stage.view, {}, stage.now)
    choose(stage)
    assert verdict(run(stage, "tick 1m")).state == State.HEALTHY


def test_removing_the_kept_volume_is_a_choice_too():
    stage = replicated("down n1", "tick 2m", "up n1")
    stage._change(lambda tx: record_kept(tx, record(stage), "data.kept-1", "n1"))
    stage._change(lambda tx: remove(tx, "volume", "data.kept-1", force=False, for_good=True))
    assert verdict(stage).state == State.HEALTHY


def test_a_service_that_is_never_restarted_follows_its_volume():
    stage = replicated("down n1", "tick 2m", options="restart.condition=none defaults=compose")
    assert verdict(stage).running == 1


def test_a_former_replica_is_not_advised():
    stage = replicated()
    change_spec(stage, copies=1, failover=None)
    answer = verdict(run(stage, "down n1", "tick 2m")).answer
    assert "no longer replicated" in answer.summary and "--node n2" not in " ".join(answer.todo)


COPIED = ("copied data n2", "copied wal n2")
LOST = ("down n1", "tick 2m")


def database(*lines, settings="copies=2 failover=1m"):
    create = "create db image=a:1 volume=data+wal"
    return Stage(f"volume data wal {settings}", "node n1", create, "node n2", "tick 5m", *lines)


def keep_data(stage, *names):
    stage._change(lambda tx: [record_kept(tx, record(stage, n), f"{n}.kept-1", "n1") for n in names])


def failover_sentences(answer):
    return [text for text in answer.said if "failed over" in text]


@pytest.mark.parametrize(
    ("kept", "command", "choose"),
    [
        ((), "update --node n1 data", lambda stage: stage.do("bind data n1")),
        ((), "update --node n2 data", lambda stage: stage.do("bind data n2")),
        (("data", "wal"), "update --node n2 data", lambda stage: stage.do("bind data n2")),
        (("data", "wal"), "restore --snapshot", copy_back),
    ],
)
def test_a_failover_has_one_notice_whose_commands_settle_the_group(kept, command, choose):
    stage = database(*COPIED, *LOST, "up n1", "tick 1m")
    keep_data(stage, *kept)
    (text,) = failover_sentences(verdict(stage).answer)
    assert f"`pyswarm volume {command}" in text and "also applies to wal" in text
    assert failover_sentences(explanations.volume(record(stage, "wal"), snapshot(stage))) == [text]
    (notification,) = service_notices(stage)
    assert "wal failed over with it" in notification.body
    choose(stage)
    assert verdict(run(stage, "tick 1m")).state == State.HEALTHY
    assert len(failover_sentences(verdict(stage).answer)) <= 1


def test_a_member_that_needs_another_command_has_its_own_notice():
    stage = database(*COPIED, *LOST, "up n1")
    keep_data(stage, "data")
    texts = failover_sentences(verdict(stage).answer)
    assert len(texts) == 2 and "also applies" not in " ".join(texts)


def test_a_named_volume_stands_for_the_group():
    stage = database(*COPIED, *LOST)
    anonymous = replace(record(stage), owner=VolumeOwner(service="db", replica="1", path="/data"))
    cluster = replace(snapshot(stage), volumes=[anonymous, record(stage, "wal")])
    (text,) = failover_sentences(explanations.volume(anonymous, cluster))
    assert "--node n2 wal`" in text and "also applies to db:/data" in text


def test_a_held_back_group_asks_for_one_decision():
    stage = database(*COPIED, "tick 60m", *LOST)
    assert sum("held back" in text for text in verdict(stage).answer.todo) == 1
    assert sum("needs a decision" in notice.title for notice in service_notices(stage)) == 1


@pytest.mark.parametrize("copied", [(), COPIED[:1], COPIED[1:], COPIED])
def test_a_start_is_promised_only_if_every_member_has_a_copy(copied):
    remedy = verdict(database(*copied, *LOST, settings="copies=2")).problem.remedy
    assert ("starts the service" in remedy) == (copied == COPIED)
    assert ("for each of data, wal" in remedy) == (copied != COPIED)


@pytest.mark.parametrize("name", ["data", "wal"])
def test_a_backup_is_advised_before_an_empty_start(name):
    stage = database(*LOST, settings="copies=1")
    stage._put(replace(record(stage, name), backups=VolumeBackups(at=stage.now)))
    remedy = verdict(stage).problem.remedy
    assert remedy.index(f"`pyswarm volume restore --node NODE {name}`") < remedy.index("starts empty")
