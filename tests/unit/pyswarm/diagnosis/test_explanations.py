"""The output of `pyswarm why`: the problem, its start time, the attempts so far, and the fix."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.diagnosis.stacks import summarize_service
from pyswarm.objects import (
    Finding,
    LogState,
    NodeState,
    NodeStatus,
    PathReport,
    PeerPath,
    Reason,
    Service,
    Task,
    TaskState,
    UpdateStatus,
    Volume,
    VolumeBackups,
    VolumeCopy,
)
from pyswarm.remote.failures import by_cause, describe_group
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import (
    STACK_LABEL,
    BackupSpec,
    ContainerSpec,
    Dependency,
    Mount,
    RestartPolicy,
    ServiceMode,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status import external
from pyswarm.status.codes import Code
from pyswarm.status.reasons import no_suitable_node, reason, with_waiting
from pyswarm.status.wording import advice
from tests.unit.pyswarm.diagnosis.sample_services import COMPLETE, FAILED, NODES, RUNNING, service, task

ONE = service(ServiceMode(replicas=1))


def cluster(tasks: Sequence[Task] = (), of: Service = ONE, **nodes: object) -> Snapshot:
    return Snapshot(known=Known({**NODES, **nodes}, {of.id: of}), tasks=tasks, now=160.0)  # type: ignore[dict-item]


def explained(*tasks: Task, of: Service = ONE) -> Answer:
    return explanations.service(of, cluster(tasks, of))


def test_a_running_service_is_healthy_and_lists_earlier_failures() -> None:
    failed = task(1, FAILED, TaskState.SHUTDOWN, age=50, node="n2", timestamp=95.0, err="boom")
    found = explained(task(1, RUNNING, node="n1", running_since=100.0), failed)
    assert found.well
    assert found.said == (
        "Healthy: 1 of 1 running, the newest for about a minute.",
        "1 task failed in the last hour, most recently about a minute ago on n2: boom.",
    )


def test_a_crash_loop_shows_the_log_command_and_the_next_attempt() -> None:
    failed = [
        task(
            1,
            FAILED,
            TaskState.SHUTDOWN,
            age=age,
            node="n1",
            timestamp=150.0 - age,
            err="task: non-zero exit (3)",
            reason=reason(Code.EXITED, exit_code=3),
        )
        for age in (10, 20)
    ]
    failed = [replace(each, status=replace(each.status, container_id="c")) for each in failed]
    found = explained(task(1, TaskState.READY, not_before=170.0), *failed)
    assert not found.well
    assert found.said[0] == "0 of 1 running, for about a minute."
    assert "It failed 2 times, most recently 20 seconds ago on n1." in found.said
    assert " ".join(found.said).count("exited with code 3") == 1
    assert found.log_of == failed[0].id
    assert found.todo == ("Check its logs with `pyswarm logs web`.",)


def test_a_waiting_task_names_its_dependency() -> None:
    unmet = reason(Code.DEPENDENCY_UNMET, service="db", condition="healthy")
    found = explained(with_waiting(task(1, TaskState.READY), reason(Code.WAITING_FOR_DEPENDENCIES, unmet)))
    assert found.said[1] == "web.1: waiting for db (healthy)."
    assert found.todo == ("Check db first: `pyswarm why db`.",)


def test_a_pending_task_does_not_suggest_checking_another_service() -> None:
    cause = reason(Code.UPDATING, reason(Code.NO_CAPACITY, no_suitable_node({reason(Code.NODE_DRAINED): 1})))
    container = TaskSpec(container=ContainerSpec(image="b"))
    updated = replace(
        ONE,
        spec=replace(ONE.spec, task=container),
        spec_version=2,
        update_status=UpdateStatus(state="updating", message=cause.text, reason=cause),
    )
    found = explained(task(1, RUNNING), of=updated)
    assert found.said[1] == "web.1: waiting for a place: no suitable node (1 node: 1 drained)."
    assert not any("pyswarm why" in each for each in found.todo)


UNMATCHED = reason(Code.CONSTRAINT_UNMET, constraint="node.hostname==n1")


@pytest.mark.parametrize(
    ("problem", "way"),
    [
        (no_suitable_node({reason(Code.INSUFFICIENT_MEMORY): 2}), "reservations"),
        (no_suitable_node({UNMATCHED: 1}), "placement constraint"),
        (no_suitable_node({reason(Code.NODE_DRAINED): 1}), "--availability active"),
        (no_suitable_node({reason(Code.NODE_UNHEALTHY, check="disk"): 1}), "pyswarm doctor --all"),
        (reason(external.pull_error("manifest unknown"), detail="cannot pull image x"), "image name and tag"),
        (reason(Code.OOM_KILLED, exit_code=137), "limits.memory"),
        (reason(Code.UNHEALTHY, exit_code=127, output="x"), "not in the image"),
        (no_suitable_node({UNMATCHED: 1, reason(Code.NODE_DOWN): 1}), "is down, start it"),
        (no_suitable_node({UNMATCHED: 1, reason(Code.NODE_DRAINED): 1}), "activate it"),
        (reason(Code.ERROR, detail="nobody knows"), ""),
    ],
)
def test_each_problem_has_its_advice(problem: Reason, way: str) -> None:
    found = advice(problem, name="web")
    assert way in found
    assert bool(found) == bool(way)


def test_nodes() -> None:
    healthy = explanations.node(NODES["n1"], cluster([task(1, RUNNING, node="n1")]))
    assert (healthy.well, healthy.said) == (True, ("Healthy: it has 1 task.",))
    down = replace(NODES["n1"], status=NodeStatus(state=NodeState.DOWN, since=100.0, message="no heartbeat"))
    found = explanations.node(down, cluster())
    assert found.said[0] == "Down for about a minute: no heartbeat."
    finding = Finding(check="disk", text="the disk is full", remedy="pyswarm system prune", severe=True)
    full = replace(NODES["n1"], description=replace(NODES["n1"].description, findings=(finding,)))
    found = explanations.node(full, cluster())
    assert (found.well, found.said[0], found.todo) == (False, "The disk is full.", ("pyswarm system prune",))


def test_tasks() -> None:
    found = explanations.task(task(1, COMPLETE, node="n1", timestamp=100.0), cluster())
    assert (found.well, found.said) == (True, ("Complete on n1, for about a minute.",))
    lost = replace(NODES["n1"], status=NodeStatus(state=NodeState.DOWN, since=100.0))
    found = explanations.task(task(1, RUNNING, node="n1"), cluster(n1=lost))
    assert (found.well, found.todo) == (False, ("Run `pyswarm why n1`.",))


def test_a_stack_lists_only_its_unhealthy_services() -> None:
    one = replace(ONE, spec=replace(ONE.spec, labels={STACK_LABEL: "shop"}))
    (found,) = explanations.stack("shop", cluster([task(1, RUNNING, running_since=1.0)], one))
    assert (found.about, found.well) == ("shop", True)
    (found,) = explanations.stack("shop", cluster([], one))
    assert (found.about, found.well) == ("web", False)
    assert [each.about for each in explanations.everything(cluster([], one))] == ["web"]


def test_a_volume_on_a_down_node_suggests_failover_instead_of_a_move() -> None:
    cause = reason(Code.WAITING_FOR_VOLUME_NODE, reason(Code.NODE_DOWN), node="w1", volume="data", copy="w2")
    held = task(1, TaskState.PENDING, err=cause.text, reason=cause)
    assert "volume update --node w2 --accept home-may-still-write data" in explained(held).todo[0]


def test_a_failed_backup_is_unhealthy() -> None:
    good = Volume(id="v", spec=VolumeSpec(name="data", backup=BackupSpec(to="/b", secret="s")))
    volumes = [good, replace(good, backups=VolumeBackups(trouble="full"))]
    (found,) = explanations.everything(replace(cluster([task(1, RUNNING)]), volumes=volumes))
    assert not found.well and "failed: full" in found.said[0]


def test_a_volume_is_told_apart_from_a_service_of_the_same_name() -> None:
    spec = VolumeSpec(name="web", backup=BackupSpec(to="/b", secret="s"))
    volume = Volume(id="v", spec=spec, backups=VolumeBackups(trouble="full"))
    answers = explanations.everything(replace(cluster(), volumes=[volume]))
    assert [answer.about for answer in answers] == ["web", "volume web"]


def test_past_failures_with_one_cause_are_counted() -> None:
    causes = ("port in use", "boom", "port in use", "port in use")
    tasks = [task(1, FAILED, node="n1", timestamp=109.0 - age, err=err) for age, err in enumerate(causes)]
    assert [describe_group(group, str) for group in by_cause(tasks)] == [
        "3 times from 1970-01-01T00:01:46Z to 1970-01-01T00:01:49Z on n1: port in use",
        "1970-01-01T00:01:48Z on n1: boom",
    ]


def test_a_service_shows_when_its_home_node_was_lost_and_the_age_of_the_replica() -> None:
    container = ContainerSpec(mounts=(Mount(source="data", target="/data"),))
    db = replace(ONE, spec=replace(ONE.spec, task=TaskSpec(container=container)))
    spec = VolumeSpec(name="data", copies=2, failover=50.0)
    data = Volume(id="v", spec=spec, node_id="n1", copies=(VolumeCopy(node_id="n2", at=115.0),))
    down = replace(NODES["n1"], status=NodeStatus(state=NodeState.DOWN, since=130.0))
    tasks = [task(1, RUNNING, TaskState.SHUTDOWN, age=50, node="n1"), task(1, TaskState.PENDING)]
    assert explanations.service(db, replace(cluster(tasks, db, n1=down), volumes=[data])).said == (
        "0 of 1 running, for 30 seconds.",
        "The volume data has a copy from 45 seconds ago. Failover starts in 20 seconds.",
    )
    for failover, is_awaited in ((50.0, True), (10.0, False), (None, False)):
        volumes = [replace(data, spec=replace(spec, failover=failover))]
        first = explanations.service(db, replace(cluster(tasks, db, n1=down), volumes=volumes)).todo[0]
        assert first.startswith("Wait for the automatic failover") == is_awaited
    held = [tasks[0], task(1, TaskState.PENDING, err="no suitable node"), task(1, FAILED, age=90, err="boom")]
    found = explanations.service(db, replace(cluster(held, db, n1=down), volumes=[data]))
    assert (found.summary, len(found.said)) == (" ".join(found.said[:3]), 4) and "The volume" in found.said[2]
    saved = replace(cluster(tasks, db, n1=down), volumes=[replace(data, backups=VolumeBackups(at=110.0))])
    assert "volume restore --node NODE data" in explanations.service(db, saved).todo[-1]
    in_stack = replace(spec, labels={"com.docker.stack.namespace": "shop"})
    logged = replace(saved.volumes[0], spec=in_stack, copies=(), log=LogState(history="h"))
    advice = " ".join(explanations.service(db, replace(saved, volumes=[logged])).todo)
    assert "`pyswarm stack restore shop`" in advice and "volume restore" not in advice
    after = replace(cluster([task(1, RUNNING)], db), volumes=[replace(data, copies=(), started_from=115.0)])
    assert "failed over to a copy from 1970-01-01 00:01:55" in explanations.service(db, after).said[-1]


def test_failures_are_counted_beyond_the_task_history() -> None:
    found = explained(
        replace(task(1, TaskState.READY), backoff=5), task(1, FAILED, TaskState.SHUTDOWN, age=9)
    )
    assert "failed 5 times" in " ".join(found.said)


def test_a_one_shot_service_is_reported_as_completed() -> None:
    once = replace(ONE, spec=replace(ONE.spec, task=TaskSpec(restart=RestartPolicy(condition="none"))))
    assert explained(task(1, COMPLETE), of=once).said == ("Healthy: 1 of 1 completed.",)


def test_a_node_with_a_duplicate_name_is_referred_to_by_id() -> None:
    previous = replace(NODES["n1"], id="former", status=NodeStatus(state=NodeState.DOWN))
    assert "node rm --force former" in explanations.node(previous, cluster(former=previous)).todo[0]


def test_a_stuck_update_counts_the_old_task() -> None:
    old = replace(
        task(1, RUNNING, node="n1", age=50, version=0), spec=TaskSpec(container=ContainerSpec(image="old"))
    )
    answer = explained(old, task(1, TaskState.STARTING, node="n1"))
    assert answer.said[0].endswith("1 still running an earlier version.")


def test_a_volume_on_an_unhealthy_node_suggests_repairing_the_node() -> None:
    cause = reason(
        Code.WAITING_FOR_VOLUME_NODE, reason(Code.NODE_UNHEALTHY, check="disk"), node="w1", volume="data"
    )
    held = task(1, TaskState.PENDING, err=cause.text, reason=cause)
    assert "`pyswarm why w1`" in explained(held).todo[0]


def test_old_findings_are_not_given_as_the_cause_of_a_lost_node() -> None:
    description = replace(NODES["n1"].description, findings=(Finding(check="dns", text="no DNS"),))
    down = replace(NODES["n1"], description=description, status=NodeStatus(state=NodeState.DOWN))
    assert explanations.node(down, cluster()).said[1] == "Earlier, it reported: no DNS."


@pytest.mark.parametrize(
    ("host", "encrypted", "well"), [("n1", True, False), ("n2", True, True), ("n1", False, True)]
)
def test_a_service_on_a_node_that_is_cut_off_is_not_healthy(host: str, encrypted: bool, well: bool) -> None:
    down = tuple(PeerPath(peer_id=peer, state="down", encrypted=encrypted) for peer in ("n2", "n3"))
    paths = PathMap.of_names(
        {name: name for name in ("n1", "n2", "n3")}, [PathReport(node_id="n1", paths=down)]
    )
    running = task(1, RUNNING, node=host, running_since=100.0)
    answer = explanations.service(ONE, replace(cluster([running]), paths=paths))
    assert (answer.well, answer.todo) == (well, () if well else ("Run `pyswarm why n1`.",))


def test_a_service_that_runs_between_crashes_is_listed_as_restarting() -> None:
    failed = task(1, FAILED, TaskState.SHUTDOWN, age=50, node="n1", timestamp=150.0, err="boom")
    crashing = cluster([replace(task(1, RUNNING, node="n1", running_since=155.0), backoff=3), failed])
    (found,) = explanations.everything(crashing)
    assert found.said[0] == "Restarting: it runs now, after 3 failures in a row." and "boom" in found.said[1]
    assert explanations.everything(replace(crashing, now=300.0))[0].about == "cluster"


DEAD = replace(NODES["n1"], status=NodeStatus(state=NodeState.DOWN, since=130.0))


@pytest.mark.parametrize("is_down", [True, False])
@pytest.mark.parametrize(
    "successor",
    [task(1, TaskState.READY, not_before=170.0), task(1, TaskState.STARTING, node="n2", backoff=3)],
)
def test_a_health_check_is_not_blamed_while_a_dependency_is_down(successor: Task, is_down: bool) -> None:
    web = replace(ONE, spec=replace(ONE.spec, depends_on=(Dependency(service="db"),)))
    db = replace(ONE, id="d", spec=replace(ONE.spec, name="db"))
    check = reason(Code.UNHEALTHY, exit_code=1, output="HTTP 500")
    failed = task(1, FAILED, TaskState.SHUTDOWN, age=10, node="n2", timestamp=150.0, err="x", reason=check)
    tasks = [failed, successor, replace(task(1, RUNNING, node="n1"), service_id="d")]
    nodes = {**NODES, "n1": DEAD} if is_down else NODES
    snapshot = Snapshot(known=Known(nodes, {"s": web, "d": db}), tasks=tasks, now=160.0)
    status = summarize_service(web, snapshot).problem.remedy
    why = " ".join(explanations.service(web, snapshot).todo)
    assert status.startswith("Check db first" if is_down else "Correct the health check")
    assert not (is_down and "health check" in why)


@pytest.mark.parametrize(
    ("log", "restore"),
    [
        (LogState(history="h"), "stack restore shop`"),
        (LogState(), "data` restores its backup from 50 seconds"),
    ],
)
def test_a_restore_is_advised_once(log: LogState, restore: str) -> None:
    container = ContainerSpec(mounts=(Mount(source="data", target="/data"),))
    db = replace(ONE, spec=replace(ONE.spec, task=TaskSpec(container=container)))
    spec = VolumeSpec(name="data", labels={STACK_LABEL: "shop"})
    data = Volume(id="v", spec=spec, node_id="n1", backups=VolumeBackups(at=110.0), log=log)
    wait = reason(Code.WAITING_FOR_VOLUME_NODE, reason(Code.NODE_DOWN), volume="data", node="n1")
    pending = task(1, TaskState.PENDING, of=db, err=wait.text, reason=wait)
    todo = " ".join(explanations.service(db, replace(cluster([pending], db, n1=DEAD), volumes=[data])).todo)
    assert todo.startswith("Bring n1 back") and restore in todo
    assert todo.count("restores its backup") == 1
