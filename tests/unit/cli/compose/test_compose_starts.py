"""A command answers for the starts that it has asked for, and leaves none behind."""

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from cli.compose import logs
from deployer.projects import startup
from deployer.projects.containers import container_of
from deployer.projects.errors import NotStarted
from deployer.projects.observed import Observed
from deployer.projects.plan.starts import plan_restart
from deployer.projects.waiter import Waiter
from deployer.projects.walk import walk
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.docker.labels import PROJECT_LABEL
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Meta, Service, Task, TaskState, TaskStatus
from pyswarm.rules.tasks.states import live
from pyswarm.specs import ContainerSpec, Dependency, RestartPolicy, ServiceSpec, TaskSpec
from tests.unit.cli.compose.shop_project import container_spec, scope_of, tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)
NOW = 100.0


def service(name, *, needs="", restart="any", restarts=False):
    spec = ServiceSpec(
        name=f"shop_{name}",
        labels={**stack_labels("shop"), PROJECT_LABEL: "shop"},
        task=TaskSpec(
            container=ContainerSpec(labels={PROJECT_LABEL: "shop"}), restart=RestartPolicy(condition=restart)
        ),
        depends_on=(Dependency(service=f"shop_{needs}", condition="service_healthy", restart=restarts),)
        if needs
        else (),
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


DB = service("db")
MISTYPED = {"state": TaskState.FAILED, "err": "htpd: not found", "started_at": 0.0}
CHECKED = "db: {image: db, healthcheck: {test: ping}}"
NEEDS_DB = "web: {image: web, depends_on: {db: {condition: service_healthy}}}"


@pytest.fixture
def empty(shop):
    shop("compose", "--profile", "tools", "down")
    return shop


def states(shop):
    return dict(
        map(str.split, shop("compose", "ps", "-a", "--format", "{{.Service}} {{.State}}").stdout.splitlines())
    )


def all_tasks(shop):
    return shop.objects(lambda view: [each for each in view.tasks() if each.desired_state < TaskState.REMOVE])


def test_a_failed_start_is_named_and_leaves_nothing_to_start_later(empty):
    write_services("db: {image: db, restart: always}", "web: {image: web, depends_on: [db]}")
    empty.statuses["shop_db"] = MISTYPED
    assert "container shop-db-1: htpd: not found" in empty("compose", "up", "-d", code=1).stderr
    assert states(empty) == {"db": "created", "web": "created"}
    assert not any(map(live, all_tasks(empty)))

    empty.statuses.clear()
    empty("compose", "start")
    assert states(empty) == {"db": "running", "web": "running"}


def test_a_service_has_no_task_to_start_before_its_turn(empty):
    write_services(CHECKED, NEEDS_DB)
    empty.statuses["shop_db"] = {"health": "starting"}
    error = empty("compose", "up", "--wait", "--wait-timeout", "0.5", code=1).stderr
    assert "application not healthy after 0.5s:\n  shop-db-1: running" in error
    assert not tasks(empty, "web")


def test_an_unhealthy_dependency_fails_even_a_running_dependent(empty):
    write_services(CHECKED, NEEDS_DB)
    empty("compose", "up", "-d")
    (db,) = tasks(empty, "db").values()
    empty.note(db, status=replace(db.status, health="unhealthy"))
    error = empty("compose", "up", "-d", code=1).stderr
    assert "dependency failed to start: container shop-db-1 is unhealthy" in error
    empty("compose", "up", "-d", "db")


def test_a_used_port_fails_at_once_and_is_not_taken_later(empty):
    write_services("web: {image: a, ports: ['8000:80']}")
    empty("compose", "-p", "other", "up", "-d")
    assert "host port 8000/tcp in use" in empty("compose", "up", "-d", code=1).stderr
    assert not tasks(empty, "shop_web")
    empty("compose", "-p", "other", "stop")
    assert states(empty) == {"web": "created"}
    empty("compose", "up", "-d")
    assert states(empty) == {"web": "running"}


def test_two_services_can_swap_their_ports(empty):
    for first, second in ((8000, 8001), (8001, 8000)):
        write_services(f"a: {{image: a, ports: ['{first}:80']}}", f"b: {{image: a, ports: ['{second}:80']}}")
        empty("compose", "up", "-d")
    assert states(empty) == {"a": "running", "b": "running"}


def test_a_missing_bind_source_changes_nothing(empty):
    write_services("db: {image: old}")
    empty("compose", "up", "-d")
    before = tasks(empty, "shop")
    bind = "{type: bind, source: ./uploads, target: /uploads, bind: {create_host_path: false}}"
    write_services("db: {image: new}", f"web: {{image: web, volumes: [{bind}]}}")
    empty.played.answers["path.probe"] = {}
    error = empty("compose", "up", "-d", code=1).stderr
    assert f"web: bind source path does not exist: {Path.cwd()}/uploads" in error
    assert tasks(empty, "shop") == before


def test_create_leaves_a_recreated_container_stopped_and_the_others_running(empty):
    write_services("db: {image: db}", "web: {image: old}")
    empty("compose", "up", "-d")
    write_services("db: {image: db}", "web: {image: new}")
    assert "shop-web-1 Recreated" in empty("compose", "create").stderr
    assert states(empty) == {"db": "running", "web": "created"}


def test_a_start_first_service_keeps_serving_if_its_migration_fails(empty):
    migrate = "migrate: {image: a, command: exit 0}"
    app = (
        "app: {image: old, deploy: {update_config: {order: start-first}}, "
        "depends_on: {migrate: {condition: service_completed_successfully}}}"
    )
    write_services(migrate, app)
    empty("compose", "up", "-d")
    empty.exit_code = 1
    write_services(migrate, app.replace("old", "new"))
    empty("compose", "up", "-d", code=1)
    running = [each for each in tasks(empty, "app").values() if each.desired_state == TaskState.RUNNING]
    assert [each.spec.container.image for each in running] == ["old:latest"]


def test_a_rollback_after_up_leads_to_the_previous_containers(empty):
    for image in ("old", "new"):
        write_services(f"web: {{image: {image}}}")
        empty("compose", "up", "-d")
    empty("service", "rollback", "-d", "shop_web")
    assert container_spec(empty, "web").image == "old:latest"
    assert not empty.objects(lambda view: view.service_named("shop_web")).spec.stopped


def test_restart_starts_a_container_whose_dependency_is_stopped(empty):
    write_services(CHECKED, NEEDS_DB)
    empty("compose", "up", "-d")
    empty("compose", "stop")
    empty("compose", "restart", "web")
    assert states(empty) == {"db": "exited", "web": "running"}


def test_a_dry_run_shows_the_starts_of_a_new_project_in_their_order(empty):
    write_services(NEEDS_DB, CHECKED)
    lines = empty("compose", "--dry-run", "up", "-d").stderr.splitlines()
    assert [line.split()[-2] for line in lines if line.endswith(" Starting")] == ["shop-db-1", "shop-web-1"]
    assert not tasks(empty, "shop")


def test_the_first_run_is_judged_and_not_its_restart():
    runs = [
        task(DB, 1, TaskState.SHUTDOWN),
        task(DB, 2, TaskState.FAILED, {"err": "no"}),
        task(DB, 3, TaskState.NEW),
    ]
    assert [each.task.id for each in startup.find_attempts(DB, runs, ())] == ["db2"]
    assert [each.task.id for each in startup.find_attempts(DB, runs, {"db2"})] == ["db3"]


@pytest.mark.parametrize(
    ("check", "times", "delay", "fails"),
    [
        (startup.is_healthy, 2, 1, False),
        (startup.is_healthy, 3, 1, True),
        (startup.has_completed, 5, 1, False),
        (startup.has_completed, 9, 50, True),
    ],
)
def test_a_crash_loop_ends_a_wait(check, times, delay, fails):
    last = task(DB, 1, TaskState.FAILED, {"exit_code": 3, "started_at": 1.0})
    runs = [last, task(DB, 2, TaskState.READY, restarts=times, backoff=times, not_before=NOW + delay)]
    container = container_of(DB, runs[-1])
    assert startup.has_started(container, runs)
    if fails:
        with pytest.raises(NotStarted, match=rf"container shop-db-1 exited \(3\) {times} times in a row"):
            check(container, runs, NOW)
    else:
        assert not check(container, runs, NOW)


def scope_with(services, tasks, **calls):
    client = SimpleNamespace(
        services=lambda _: asyncio.sleep(0, services), tasks=lambda _: asyncio.sleep(0, tasks), **calls
    )
    scope = scope_of(client)
    scope.observed = replace(scope.observed, services=[DB])
    return scope


async def test_a_wait_ends_when_its_service_is_removed():
    scope = scope_with([], [], wait_for_change=lambda _: asyncio.sleep(0))
    with pytest.raises(NotStarted, match="service db was removed"):
        await Waiter(scope).until_healthy(DB)


async def test_concurrent_waits_share_one_refresh():
    waits = []
    scope = scope_with([DB], [], wait_for_change=lambda _: asyncio.sleep(0, waits.append(1)))
    await asyncio.gather(*(scope.await_snapshot() for _ in range(20)))
    assert len(waits) == 1


async def test_a_slow_service_holds_up_only_those_after_it():
    visited, released = [], asyncio.Event()

    async def visit(name):
        if name == "slow":
            await released.wait()
        visited.append(name)
        if name == "web":
            released.set()

    await walk({"slow": (), "db": (), "web": ("db",), "last": ("slow", "web")}, visit)
    assert visited == ["db", "web", "slow", "last"]


def test_only_restart_true_orders_a_restart():
    services = [service("web", needs="db", restarts=True), DB, service("other", needs="db")]
    (step,) = plan_restart(Observed(name="shop", services=services), (), no_deps=False, grace=None)
    assert step.order == {"db": set(), "web": {"db"}, "other": set()}


def test_followed_logs_end_with_the_last_container_and_lose_no_line(capsys):
    job = service("db", restart="none")

    async def lines(request):
        yield LogMessage(service_id="db", nanos=1, data=b"first\n")
        if request.follow:
            await asyncio.Event().wait()
        yield LogMessage(service_id="db", nanos=2, data=b"last")

    scope = scope_with([job], [task(job, 1, TaskState.COMPLETE, {"exit_code": 0})], log_batches=lines)
    scope.observed = replace(scope.observed, tasks=[task(job, 1, TaskState.RUNNING)])
    request = LogsRequest(services=("db",), follow=True)
    asyncio.run(logs.follow_project(scope, (), request, logs.Printer([job], prefix=False)))
    assert capsys.readouterr().out == "first\nlast\n"


def test_an_attached_up_ends_with_the_named_service(empty):
    write_services("db: {image: db}", "test: {image: a, command: exit 3, depends_on: [db]}")
    assert "test-1 exited with code 3" in empty("compose", "up", "test").stdout
    assert states(empty) == {"db": "running", "test": "exited"}


def test_an_abort_by_a_failed_migration_names_it(empty):
    after = "app: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}"
    write_services("migrate: {image: a, command: exit 3}", after)
    error = empty("compose", "up", "--abort-on-container-failure", code=1).stderr
    assert (
        "dependency failed to start: container shop-migrate-1 didn't complete successfully: exit 3" in error
    )


def test_a_crash_loop_shows_its_last_exit_code(empty):
    write_services("web: {image: a, command: exit 3, deploy: {restart_policy: {condition: any, delay: 1h}}}")
    empty("compose", "up", "-d")
    empty("compose", "stop")
    assert empty("compose", "ps", "-a", "--format", "{{.ExitCode}}").stdout == "3\n"
    assert "Exited (3)" in empty("compose", "ps", "-a").stdout
