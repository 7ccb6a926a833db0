"""A command answers for the starts that it has asked for, and leaves none behind."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cli.compose import logs
from deployer.projects import startup
from deployer.projects.observed import Observed
from deployer.projects.plan.starts import plan_restart
from deployer.projects.wait import NotStarted, wait_until_started
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.docker.labels import PROJECT_LABEL
from pyswarm.objects import Meta, Service, Task, TaskState, TaskStatus
from pyswarm.specs import ContainerSpec, Dependency, RestartPolicy, ServiceSpec, TaskSpec
from pyswarm.stack_names import stack_labels
from tests.unit.cli.compose.shop_project import scope_of
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)
NOW = 100.0


def service(name, *, needs="", restart="any"):
    spec = ServiceSpec(
        name=f"shop_{name}",
        labels={**stack_labels("shop"), PROJECT_LABEL: "shop"},
        task=TaskSpec(
            container=ContainerSpec(labels={PROJECT_LABEL: "shop"}), restart=RestartPolicy(condition=restart)
        ),
        depends_on=(Dependency(service=f"shop_{needs}", condition="service_healthy"),) if needs else (),
    )
    return Service(id=name, spec=spec)


def task(owner, run, state, status=None, **fields):
    return Task(
        id=f"{owner.id}{run}",
        service_id=owner.id,
        slot=1,
        spec=owner.spec.task,
        meta=Meta(created_at=run),
        status=TaskStatus(state=state, **status or {}),
        **fields,
    )


DB, WEB = service("db"), service("web", needs="db")
MISTYPED = [task(DB, 1, TaskState.FAILED, {"err": "htpd: not found"}), task(DB, 2, TaskState.PREPARING)]
UNHEALTHY = task(DB, 1, TaskState.RUNNING, {"health": "unhealthy", "started_at": 1.0})
HELD = task(WEB, 1, TaskState.READY, waiting_for="db")


def crashed(times):
    last = task(DB, 1, TaskState.FAILED, {"exit_code": 3, "started_at": 1.0, "err": "exit 3"})
    return [last, task(DB, 2, TaskState.READY, backoff=times, not_before=NOW + 1)]


def errors(awaited, tasks, before=(), healthy=False):
    found = startup.startup_status(awaited, tasks, healthy=healthy, now=NOW)
    observed = Observed(name="shop", services=[DB, WEB], tasks=tasks)
    return startup.obstacles(found, observed, before, NOW, healthy=healthy)


def test_a_failed_start_counts_although_a_restart_follows():
    assert errors([DB], MISTYPED) == ["container shop-db-1: htpd: not found"]
    assert errors([DB], MISTYPED, before=startup.failed_task_ids(MISTYPED)) == []


def test_a_crash_loop_ends_only_a_wait_for_health():
    loop = "container shop-db-1 exited (3) 3 times in a row"
    assert errors([DB, WEB], [*crashed(3), HELD]) == [f"dependency failed to start: {loop}"]
    assert errors([DB], crashed(3), healthy=True) == [loop]
    assert errors([DB, WEB], [*crashed(2), HELD]) == errors([DB], crashed(3)) == []


def test_an_unhealthy_dependency_fails_its_running_dependent_and_no_other():
    tasks = [UNHEALTHY, task(WEB, 1, TaskState.RUNNING)]
    assert errors([DB, WEB], tasks) == ["dependency failed to start: container shop-db-1 is unhealthy"]
    assert errors([DB], tasks) == []


def test_only_starts_that_have_not_begun_or_have_failed_are_withdrawn():
    assert startup.unstarted([DB, WEB], [*MISTYPED, HELD]) == [DB, WEB]
    assert startup.unstarted([DB], [replace(MISTYPED[0], desired_state=TaskState.SHUTDOWN)]) == [DB]
    assert startup.unstarted([DB, WEB], [*crashed(3), HELD]) == [WEB]
    assert startup.unstarted([DB], [task(DB, 1, TaskState.PREPARING)]) == []
    assert startup.unstarted([WEB], [task(WEB, 0, TaskState.RUNNING), HELD]) == []


def scope_with(services, tasks, **calls):
    client = SimpleNamespace(
        services=lambda _: asyncio.sleep(0, services), tasks=lambda _: asyncio.sleep(0, tasks), **calls
    )
    scope = scope_of(client)
    scope.observed = replace(scope.observed, services=[DB, WEB])
    return scope


def test_an_interrupted_wait_withdraws_its_starts():
    stopped = {}

    async def amend(service, change, force):
        stopped[service.id] = change(service.spec).stopped

    async def press_ctrl_c(_):
        raise asyncio.CancelledError

    tasks = [task(DB, 1, TaskState.RUNNING, {"health": "starting"}), HELD]
    scope = scope_with([DB, WEB], tasks, amend=amend, wait_for_change=press_ctrl_c)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(wait_until_started(scope, ["db", "web"]))
    assert stopped == {"web": True}


def test_a_removed_service_has_not_started():
    with pytest.raises(NotStarted, match="service db was removed"):
        asyncio.run(wait_until_started(scope_with([], []), ["db"], healthy=True))


def test_independent_services_restart_together():
    observed = Observed(name="shop", services=[WEB, DB, service("other", needs="db")])
    plan = plan_restart(observed, (), no_deps=False, grace=None)
    assert [[each.service.id for each in step.members] for step in plan] == [["db"], ["web", "other"]]


def test_followed_logs_end_with_the_last_container_and_lose_no_line(capsys):
    job = service("db", restart="none")

    async def lines(request):
        yield LogMessage(service_id="db", nanos=1, data=b"first")
        if request.follow:
            await asyncio.Event().wait()
        yield LogMessage(service_id="db", nanos=2, data=b"last")

    scope = scope_with([job], [task(job, 1, TaskState.COMPLETE, {"exit_code": 0})], logs=lines)
    scope.observed = replace(scope.observed, tasks=[task(job, 1, TaskState.RUNNING)])
    request = LogsRequest(services=("db",), follow=True)
    asyncio.run(logs.follow_project(scope, (), request, logs.Printer([job], prefix=False)))
    assert capsys.readouterr().out == "first\nlast\n"
