"""What `compose logs -f`, `events` and `watch` follow."""

import asyncio
from types import SimpleNamespace

import pytest

from cli.compose import logs, ps, watch
from cli.compose.files import Sources
from cli.compose.session import Scope
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.objects import Service, Task
from pyswarm.specs import ServiceSpec
from tests.unit.cli.compose.shop_project import write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def test_logs_follow_a_later_service_from_its_first_line(capsys):
    db, web = (Service(id=name, spec=ServiceSpec(name=name)) for name in ("db", "web"))
    web_was_read = asyncio.Event()

    async def lines(request):
        (service,) = request.services
        yield LogMessage(service_id=service, nanos=1, data=b"tail %d" % request.tail)
        if service == "web":
            web_was_read.set()
        await web_was_read.wait()

    client = SimpleNamespace(
        logs=lines,
        wait_for_change=lambda _: asyncio.sleep(0),
        services=lambda _: asyncio.sleep(0, (db, web)),
        tasks=lambda _: asyncio.sleep(0, ()),
    )
    request = LogsRequest(services=("db",), follow=True, tail=5)
    asyncio.run(logs.follow_project(Scope(client, None, "shop"), (), request, logs.Printer([db])))
    assert capsys.readouterr().out == "db-1  | tail 5\nweb-1  | tail -1\n"


def test_events_create_and_destroy_a_container_with_several_runs_once():
    known, runs = {}, [Task(id=id, replica_container="kept") for id in ("first", "second")]
    assert [ps.record_change(known, run, removed=False) for run in runs] == ["create", ""]
    assert [ps.record_change(known, run, removed=True) for run in runs] == ["", "destroy"]


def test_watch_accepts_the_old_name_of_initial_sync(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_services(
        "a: {image: a, develop: {watch: [{action: sync, path: ., target: /a, x-initialSync: true}]}}"
    )
    (rule,) = watch.rules(Sources().project())
    assert rule.initial and "x-initialSync is DEPRECATED" in capsys.readouterr().err
