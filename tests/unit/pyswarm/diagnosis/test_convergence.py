"""When a service counts as converged, and the progress output until then."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from io import StringIO
from typing import Any

import pytest

from cli.output.progress import _Lines, bar, block
from pyswarm.api import EventMessage, ObjectBox
from pyswarm.errors import Unavailable
from pyswarm.objects import (
    JobStatus,
    Node,
    NodeState,
    NodeStatus,
    Service,
    Task,
    TaskState,
    UpdateStatus,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.remote.wait import NotConverged, Wait, converged
from pyswarm.rules.services.convergence.progress import Progress, monitor
from pyswarm.rules.tasks.restarts import IMPLICIT_LABEL, STEP
from pyswarm.specs import (
    ContainerSpec,
    CronSchedule,
    Driver,
    NodeSpec,
    Placement,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_waiting
from tests.unit.pyswarm.diagnosis.sample_services import (
    COMPLETE,
    FAILED,
    NODES,
    RUNNING,
    assess,
    service,
    task,
)


def moved(node: str, state: NodeState = NodeState.READY, availability: Any = "active") -> dict[str, Node]:
    """Return the nodes, with one of them changed to another state."""
    changed = replace(NODES[node], status=NodeStatus(state=state), spec=NodeSpec(availability=availability))
    return {**NODES, node: changed}


def with_new_task(old: Service, **changes: Any) -> Service:
    """Return version 2 of the service, with a changed task template."""
    return replace(old, spec=replace(old.spec, task=replace(old.spec.task, **changes)), spec_version=2)


def verdict(found: Progress) -> tuple[str, int, int]:
    return found.verdict, found.running, found.desired


def test_all_slots_run() -> None:
    found = assess(
        service(), [task(1, RUNNING, running_since=105.0), task(2, RUNNING, running_since=109.0)], 100.0
    )
    assert verdict(found) == ("stable", 2, 2)
    assert found.since == 109.0


@pytest.mark.parametrize("mode", [ServiceMode(replicas=1), ServiceMode(kind="global")])
def test_the_reason_is_kept_while_the_next_task_waits_for_its_restart_delay(mode: ServiceMode) -> None:
    """A task that was rejected during its restart delay gets no replacement until the delay is over."""
    known = service(mode)
    slot, node = (1, "") if mode.kind == "replicated" else (0, "n1")
    rejected = task(
        slot, TaskState.REJECTED, TaskState.SHUTDOWN, of=known, node=node, err="no image", not_before=105.0
    )
    found = assess(known, [rejected], 100.0, {"n1": NODES["n1"]})
    assert verdict(found) == ("going", 0, 1)
    assert [(lag.state, lag.reason) for lag in found.lagging] == [("rejected", "no image")]


def test_a_missing_slot_is_named_with_its_reason() -> None:
    tasks = [task(1, RUNNING), task(2, TaskState.PENDING, err="no suitable node")]
    found = assess(service(), tasks, 100.0)
    assert verdict(found) == ("going", 1, 2)
    assert [(lag.name, lag.state, lag.reason) for lag in found.lagging] == [
        ("web.2", "pending", "no suitable node")
    ]


def test_waiting_for_a_dependency_is_the_reason() -> None:
    found = assess(service(), [task(1, TaskState.READY, waiting_for="waiting for db (healthy)")], 100.0)
    assert found.lagging[0].reason == "waiting for db (healthy)"


@pytest.mark.parametrize(("deadline", "overdue"), [(None, True), (3600.0, False), (0.0, False)])
def test_a_first_wait_for_a_dependency_follows_the_progress_deadline(deadline, overdue) -> None:
    web = Service(id="s", spec=replace(service().spec, update=UpdateConfig(progress_deadline=deadline)))
    waiting = task(1, TaskState.READY, waiting_for="waiting for db (healthy)")
    assert assess(web, [waiting], 1000.0).lagging[0].held_down == overdue


def test_a_crash_loop_reports_the_previous_failure() -> None:
    tasks = [
        task(1, RUNNING),
        task(2, TaskState.READY),
        task(2, FAILED, TaskState.SHUTDOWN, age=5, err="exit 1"),
    ]
    found = assess(service(), tasks, 100.0)
    assert found.lagging[0].reason == "the previous task failed: exit 1"
    assert found.failing_task == "t25"


def test_a_failure_of_an_earlier_version_is_not_the_reason() -> None:
    failed = task(1, FAILED, TaskState.SHUTDOWN, age=5, err="cannot pull image")
    earlier = replace(failed, spec=replace(failed.spec, force_update=7))
    assert assess(service(), [task(1, TaskState.READY), earlier], 100.0).lagging[0].reason == ""


@pytest.mark.parametrize(
    ("ended", "crashes", "pause", "needs"),
    [
        (TaskState.REJECTED, 4, 40, "repair"),
        (TaskState.REJECTED, 3, 20, ""),
        (FAILED, 5, 80, "repair"),
        (FAILED, 4, 40, ""),
        (FAILED, 5, -1, ""),  # another attempt is in progress
    ],
)
def test_a_task_that_fails_on_every_start_needs_a_fix(
    ended: TaskState, crashes: int, pause: int, needs: str
) -> None:
    tasks = [
        task(1, RUNNING),
        task(2, TaskState.READY, not_before=100.0 + pause, backoff=crashes),
        task(2, ended, TaskState.SHUTDOWN, age=5, err="no such image"),
    ]
    assert assess(service(), tasks, 100.0).lagging[0].needs == needs


def test_without_a_terminal_only_the_outcome_is_printed() -> None:
    out = StringIO()
    view = _Lines(out)
    for state in (TaskState.PREPARING, TaskState.STARTING, RUNNING):
        view.show([assess(service(), [task(1, RUNNING), task(2, state)], 100.0)], 1.0)
    assert out.getvalue() == ""
    for _ in range(2):
        view.show([assess(service(), [task(1, RUNNING), task(2, RUNNING)], 100.0)], 0.0)
    assert out.getvalue() == "web: 2/2 running\n"


@pytest.mark.parametrize("preflight", [False, True])
def test_an_arriving_image_shows_its_amount_on_a_terminal_and_in_a_pipe(preflight: bool) -> None:
    tasks = [task(1, TaskState.PREPARING)]
    if preflight:
        new = with_waiting(task(1, TaskState.PENDING), reason(Code.PREFLIGHT, node="w1"))
        earlier = TaskSpec(container=ContainerSpec(image="earlier"))
        tasks = [replace(task(1, RUNNING, age=5), spec=earlier, spec_version=0, preflight_for=new.id), new]
    tasks[0] = replace(tasks[0], status=replace(tasks[0].status, image_transfer="5MB, 1MB/s"))
    progress, out = [assess(service(), tasks, 100.0)], StringIO()
    _Lines(out).show(progress, 0.0)
    assert out.getvalue().endswith("receiving the image: 5MB, 1MB/s\n")
    assert block(progress, 0.0, 80, 5)[1].strip() == out.getvalue().strip()


def test_tasks_of_the_old_spec_do_not_count() -> None:
    new = service(ServiceMode(replicas=1), spec_version=2)
    changed = with_new_task(new, container=ContainerSpec(image="b"))
    assert assess(new, [task(1, RUNNING)], 100.0).verdict == "stable", "nothing but the scale changed"
    assert assess(changed, [task(1, RUNNING)], 100.0).verdict == "going"


def test_a_change_of_constraints_leaves_fitting_tasks_alone() -> None:
    placement = Placement(constraints=("node.role==worker",))
    moved = with_new_task(service(ServiceMode(replicas=1)), placement=placement)
    assert assess(moved, [task(1, RUNNING, node="n1")], 100.0).verdict == "stable"


def test_scaling_down_waits_for_the_surplus() -> None:
    tasks = [task(1, RUNNING), task(2, RUNNING), task(3, RUNNING, TaskState.REMOVE, node="n1")]
    assert assess(service(), tasks, 100.0).verdict == "going"


def test_the_update_state_decides_the_verdict() -> None:
    tasks = [task(1, RUNNING), task(2, RUNNING)]

    def during(state: Any, **more: Any) -> Progress:
        return assess(service(update_status=UpdateStatus(state=state, message="why")), tasks, 100.0, **more)

    assert during("updating").verdict == "going"
    assert during("completed").verdict == "stable"
    assert during("paused").verdict == "failed"
    assert during("paused").why == "service paused: why"
    stuck = service(update_status=UpdateStatus(state="paused", message="why"), previous_spec=service().spec)
    assert "`pyswarm service rollback web` restores" in assess(stuck, tasks, 100.0).why
    assert during("rollback_started").verdict == "going"
    assert during("rollback_completed").verdict == "failed"
    assert during("rollback_completed").why == "service rolled back: why"
    assert during("rollback_completed", rolling_back=True).verdict == "stable"
    assert during("rollback_paused", rolling_back=True).verdict == "failed"


def test_one_shot_services() -> None:
    once = service(ServiceMode(replicas=1), restart=RestartPolicy(condition="on-failure"))
    done = task(1, COMPLETE, TaskState.SHUTDOWN, of=once)
    assert verdict(assess(once, [done], 100.0)) == ("stable", 1, 1)
    always = service(ServiceMode(replicas=1))
    assert assess(always, [task(1, COMPLETE, TaskState.SHUTDOWN)], 100.0).verdict == "going"


def test_a_task_that_is_not_tried_again_is_a_failure() -> None:
    never = service(ServiceMode(replicas=1), restart=RestartPolicy(condition="none"))
    found = assess(never, [task(1, FAILED, TaskState.SHUTDOWN, of=never, err="exit 3")], 100.0)
    assert (found.verdict, found.why, found.failing_task) == ("failed", "web.1: exit 3", "t10")
    thrice = service(ServiceMode(replicas=1), restart=RestartPolicy(max_attempts=3))
    last = task(1, FAILED, TaskState.SHUTDOWN, of=thrice, err="x", restarts=3)
    assert assess(thrice, [last], 100.0).verdict == "failed"
    second = task(1, FAILED, TaskState.SHUTDOWN, of=thrice, err="x", restarts=2)
    assert assess(thrice, [second], 100.0).verdict == "going"


def test_global_services() -> None:
    everywhere = service(ServiceMode(kind="global"))
    tasks = [
        task(0, RUNNING, node="n1", of=everywhere),
        task(0, TaskState.STARTING, node="n2", of=everywhere),
    ]
    assert verdict(assess(everywhere, tasks, 100.0)) == ("going", 1, 2)
    assert verdict(assess(everywhere, [], 100.0)) == ("going", 0, 2)
    assert assess(everywhere, [], 100.0, {}).verdict == "stable", "no node to run on"


@pytest.mark.parametrize(
    "change",
    [
        {"restart": RestartPolicy(delay=9.0)},
        {"restart": RestartPolicy(max_attempts=9)},
        {"registry_auth": "secret"},
        {"placement": Placement(max_replicas=5)},
    ],
)
def test_a_change_that_replaces_no_task_is_not_waited_for(change: dict[str, Any]) -> None:
    before = service()
    tasks = [
        replace(
            task(n, RUNNING, node=f"n{n}"), spec=replace(before.spec.task, log_driver=Driver(name="local"))
        )
        for n in (1, 2)
    ]
    spec = replace(before.spec, task=replace(before.spec.task, **change), update=UpdateConfig(parallelism=2))
    assert verdict(assess(replace(before, spec=spec, spec_version=2), tasks, 100.0)) == ("stable", 2, 2)


def test_tasks_on_a_down_node_are_not_waited_for() -> None:
    everywhere = service(ServiceMode(kind="global"))
    new, old = task(0, RUNNING, node="n1"), task(0, RUNNING, TaskState.SHUTDOWN, node="n2", age=9)
    found = assess(everywhere, [new, old], 100.0, moved("n2", NodeState.DOWN))
    assert verdict(found) == ("stable", 1, 1)
    assert found.notes == ("n2 is down: its task is updated when the node is back",)
    assert assess(everywhere, [new, old], 100.0).verdict == "going"
    surplus = task(3, RUNNING, TaskState.REMOVE, node="n2")
    tasks = [task(1, RUNNING), task(2, RUNNING), surplus]
    assert assess(service(), tasks, 100.0, moved("n2", NodeState.DOWN)).verdict == "stable"


def test_a_paused_node_keeps_its_task_of_a_global_service() -> None:
    changed = with_new_task(service(ServiceMode(kind="global")), container=ContainerSpec(image="b"))
    tasks = [task(0, RUNNING, node="n1", of=changed, version=2), task(0, RUNNING, node="n2", age=9)]
    found = assess(changed, tasks, 100.0, moved("n2", availability="pause"))
    assert verdict(found) == ("stable", 2, 2)
    assert found.notes == ("n2 is paused: its task is left unchanged",)
    assert assess(changed, tasks, 100.0).verdict == "going"


def test_a_stopped_service_has_converged_when_all_its_tasks_have_stopped() -> None:
    stopped = service()
    stopped = replace(stopped, spec=replace(stopped.spec, stopped=True))
    assert assess(stopped, [task(1, RUNNING, TaskState.SHUTDOWN, node="n1")], 100.0).verdict == "going"
    assert assess(stopped, [task(1, TaskState.SHUTDOWN, TaskState.SHUTDOWN)], 100.0).verdict == "stable"


def test_jobs() -> None:
    job = service(
        ServiceMode(kind="replicated-job", max_concurrent=1, total_completions=2),
        job_status=JobStatus(iteration=1),
    )
    old = task(1, COMPLETE, COMPLETE, job_iteration=0)
    first = task(1, COMPLETE, COMPLETE, job_iteration=1)
    running = task(2, RUNNING, COMPLETE, job_iteration=1)
    found = assess(job, [old, first, running], 100.0)
    assert (*verdict(found), found.verb) == ("going", 1, 2, "completed")
    assert verdict(assess(job, [first, task(2, COMPLETE, COMPLETE, job_iteration=1)], 100.0)) == (
        "stable",
        2,
        2,
    )


def test_a_scheduled_job_is_not_waited_for() -> None:
    job = service(ServiceMode(kind="replicated-job"), job_status=JobStatus())
    nightly = replace(job, spec=replace(job.spec, cron=CronSchedule(schedule="0 3 * * *")))
    assert assess(nightly, [], 100.0).verdict == "stable"
    failed = task(1, FAILED, COMPLETE, of=nightly, err="exit 1")
    assert assess(nightly, [failed], 100.0).verdict == "stable", (
        "an earlier failed run does not fail a deploy"
    )


def test_no_replicas_is_converged_at_once() -> None:
    assert verdict(assess(service(ServiceMode(replicas=0)), [], 100.0)) == ("stable", 0, 0)


def test_the_monitor_period_comes_from_the_update_config() -> None:
    assert monitor(service()) == 5.0
    spec = ServiceSpec(name="web", update=UpdateConfig(monitor=0.5))
    assert monitor(Service(id="s", spec=spec)) == 0.5


def test_progress_bars() -> None:
    found = assess(service(), [task(1, RUNNING), task(2, TaskState.STARTING, message="pulling")], 100.0)
    assert block([found], 0.0, 80, 10) == [
        "web  [===============>              ] 1/2 running",
        "       web.2: starting: pulling",
    ]
    assert block([found], 0.0, 20, 1) == ["web  [=====>    ] 1/"]
    stable = assess(service(), [task(1, RUNNING), task(2, RUNNING)], 100.0)
    assert block([stable], 4.2, 80, 10)[-1] == "verify: Waiting 4 seconds to verify that tasks are stable..."
    assert bar(0, 0) == "[" + "=" * 30 + "]"


class _NewLeader:
    """Managers whose event stream breaks once. They have one state before the break and another after it."""

    def __init__(self, *snapshots: Sequence[Service | Task]) -> None:
        self._snapshots = list(snapshots)

    async def events(self, filters: object, snapshot: bool):
        for each in (*NODES.values(), *self._snapshots.pop(0)):
            yield EventMessage(action="exists", object=ObjectBox(**{type(each).__name__.lower(): each}))
        yield EventMessage(action="synced")
        if self._snapshots:
            raise Unavailable("the leader has changed")
        await asyncio.Event().wait()


async def test_a_service_removed_during_a_leader_change_ends_the_wait() -> None:
    web, wait = service(), Wait(services=["s"], timeout=3)
    stay = [task(slot, RUNNING, node="n1", running_since=1.0) for slot in (1, 2)]
    going = task(3, RUNNING, TaskState.REMOVE, node="n2")
    await converged(_NewLeader([web, *stay, going], [web, *stay]), wait, SystemClock(), _Lines(StringIO()))
    with pytest.raises(NotConverged, match="service web was removed"):
        await converged(_NewLeader([web, going], []), wait, SystemClock(), _Lines(StringIO()))


@pytest.mark.parametrize(("state", "verdict"), [(RUNNING, "going"), (COMPLETE, "stable")])
def test_a_migration_is_awaited_until_it_ends_also_if_no_service_waits_for_it_now(state, verdict):
    step = service(ServiceMode(replicas=1), restart=RestartPolicy(condition="on-failure"))
    run = replace(task(1, state, of=step), service_labels={IMPLICIT_LABEL: STEP})
    progress = assess(step, [run], 1000.0)
    assert (progress.verdict, progress.works) == (verdict, state == RUNNING)
