"""What `compose logs -f`, `events`, an attached `up` and `watch` follow."""

import asyncio
from types import SimpleNamespace

import pytest

from cli.compose import attach, logs, ps
from cli.compose.watch import TerminalWatchDisplay
from cli.compose_files import Sources
from deployer.projects import watch
from deployer.projects.watch_rules import PendingActions, read_rules
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.objects import Service, Task, TaskState, TaskStatus
from pyswarm.specs import ServiceSpec
from tests.unit.cli.compose.shop_project import scope_of, tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def test_logs_follow_a_later_service_from_its_first_line(capsys):
    db, web = (Service(id=name, spec=ServiceSpec(name=name)) for name in ("db", "web"))
    web_was_read = asyncio.Event()

    async def lines(request):
        (service,) = request.services
        yield LogMessage(service_id=service, nanos=1, data=b"tail %d\n" % request.tail)
        if service == "web":
            web_was_read.set()
        await web_was_read.wait()

    client = SimpleNamespace(
        log_batches=lines,
        wait_for_change=lambda _: asyncio.sleep(0),
        services=lambda _: asyncio.sleep(0, (db, web)),
        tasks=lambda _: asyncio.sleep(0, ()),
    )
    request = LogsRequest(services=("db",), follow=True, tail=5)
    asyncio.run(logs.follow_project(scope_of(client), (), request, logs.Printer([db])))
    assert capsys.readouterr().out == "db-1  | tail 5\nweb-1  | tail -1\n"


def test_events_create_and_destroy_a_container_with_several_runs_once():
    known, runs = {}, [Task(id=id, replica_container="kept") for id in ("first", "second")]
    assert [ps.record_change(known, run, removed=False) for run in runs] == ["create", ""]
    assert [ps.record_change(known, run, removed=True) for run in runs] == ["", "destroy"]


def test_watch_accepts_the_old_name_of_initial_sync(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_services(
        "a: {image: a, develop: {watch: [{action: sync, path: ., target: /a, x-initialSync: true}]}}"
    )
    warnings = []
    (rule,) = read_rules(Sources().project(), (), warnings.append)
    assert rule.initial and "rename it to `initial_sync`" in warnings[0]


def test_watch_holds_a_change_until_the_container_has_started(monkeypatch):
    states, reached = [TaskState.RUNNING, TaskState.PREPARING], []

    async def read_tasks(_):
        return [Task(id="t", service_id="a", slot=1, status=TaskStatus(state=states.pop()))]

    async def execute(client, task, command):
        reached.append(task)
        return 0, b"", b""

    monkeypatch.setattr(watch, "run_command", execute)
    client = SimpleNamespace(
        wait_for_change=lambda _: asyncio.sleep(0),
        services=lambda _: asyncio.sleep(0, [Service(id="a", spec=ServiceSpec(name="a"))]),
        tasks=read_tasks,
    )
    watcher = watch.Watcher(
        scope_of(client), None, (), TerminalWatchDisplay(), guard=lambda _: None, quiet=True
    )
    asyncio.run(watcher._act(PendingActions(service="a", commands=(("true",),))))
    assert reached == ["t"]


def test_ctrl_c_leaves_the_dependencies_of_named_services_running(shop, monkeypatch):
    async def press_ctrl_c(foreground, starting):
        foreground._interrupt()

    monkeypatch.setattr(attach.Foreground, "_tick", press_ctrl_c)
    shop("compose", "up", "web", code=attach.INTERRUPTED)
    assert tasks(shop, "db") and not tasks(shop, "web")
