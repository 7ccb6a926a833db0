"""Which problems of a service can be dismissed in the web UI, and their fingerprints."""

from dataclasses import replace

import pytest

from pyswarm.diagnosis import health
from pyswarm.objects import Node, NodeState, NodeStatus, Service, Task, TaskState, TaskStatus
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ContainerSpec, CronSchedule, ServiceMode, ServiceSpec, TaskSpec
from web.views import dismissal

SPEC = TaskSpec(container=ContainerSpec(image="app:2"))
WEB = Service(id="s", spec=ServiceSpec(name="web", task=SPEC, mode=ServiceMode(replicas=3)), spec_version=2)
NODES = {
    "up": Node(id="up", status=NodeStatus(state=NodeState.READY)),
    "down": Node(id="down", status=NodeStatus(state=NodeState.DOWN)),
}
RUNNING, FAILED = TaskState.RUNNING, TaskState.FAILED


def task(slot: int, state: TaskState, at: float = 50.0, **fields: object) -> Task:
    status = TaskStatus(state=state, timestamp=at, err="exit 1" if state == FAILED else "")
    base = Task(
        id=f"t{slot}-{at}", service_id="s", slot=slot, node_id="up", spec=SPEC, spec_version=2, status=status
    )
    return replace(base, **fields)


def previous(slot: int) -> Task:
    return task(slot, RUNNING, spec=TaskSpec(container=ContainerSpec(image="app:1")), spec_version=1)


def fingerprint(service: Service, tasks: list[Task]) -> dismissal.Fingerprint | None:
    known = Known(NODES, {service.id: service})
    progress = health.progress_of(service, tasks, 100.0, known)
    return dismissal.for_service(
        service, tasks, progress, health.of_service(service, tasks, progress, known), known
    )


@pytest.mark.parametrize(
    ("tasks", "not_running"),
    [
        pytest.param([task(1, FAILED), task(2, RUNNING), task(3, RUNNING)], 1, id="degraded"),
        pytest.param([task(1, FAILED), task(2, FAILED), task(3, RUNNING)], 2, id="worse"),
        pytest.param([task(1, FAILED), previous(2), previous(3)], 1, id="failing update"),
        pytest.param([task(1, FAILED), task(2, FAILED), task(3, FAILED)], None, id="outage"),
        pytest.param([task(1, FAILED), task(2, RUNNING, node_id="down")], None, id="outage on a dead node"),
        pytest.param(
            [task(1, TaskState.STARTING), task(2, RUNNING), task(3, RUNNING)], None, id="converging"
        ),
    ],
)
def test_only_a_failing_service_that_still_runs_can_be_dismissed(tasks, not_running):
    found = fingerprint(WEB, tasks)
    assert (found and found.causes["not running"]) == not_running


def test_a_failed_job_can_be_dismissed():
    job = replace(WEB, spec=replace(WEB.spec, mode=ServiceMode(kind="replicated-job")))
    assert fingerprint(job, [task(0, FAILED, job_iteration=0)]) is not None


def test_pruning_the_failed_runs_of_a_cron_job_is_not_a_recurrence():
    cron = replace(WEB, spec=replace(WEB.spec, cron=CronSchedule(schedule="@hourly")))
    runs = [task(0, FAILED, at=10.0 * run, job_iteration=run) for run in (2, 3, 4)]
    assert fingerprint(cron, runs) == fingerprint(cron, runs[1:]) is not None
    after_success = fingerprint(cron, [task(0, TaskState.COMPLETE, at=10.0, job_iteration=1), *runs])
    assert after_success is not None and after_success.since == 20.0
