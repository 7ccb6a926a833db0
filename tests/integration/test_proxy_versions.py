"""While two versions of a service serve, the real HAProxy finds a file at the version that has it."""

import json
from dataclasses import replace

import pytest

from tests.integration.proxy_rig import REFUSING, plain, service
from tests.unit.timing import until


def outdated(app, weight=100):
    return replace(app.target(weight), outdated=True)


def take_requests(*apps):
    """Return the number of requests since the last call."""
    count = sum(len(app.seen) for app in apps)
    for app in apps:
        app.seen.clear()
    return count


@pytest.mark.parametrize(("old_count", "new_count", "old_weight"), [(1, 1, 100), (3, 2, 100), (2, 1, 256)])
async def test_a_404_is_tried_once_at_the_other_version(rig, old_count, new_count, old_weight):
    old = [await rig.app(f"old{number}") for number in range(old_count)]
    new = [await rig.app(f"new{number}") for number in range(new_count)]
    routes = [plain("shop.test/a", strip_prefix=True)]
    await rig.serve(service("web", routes, *old))
    pid = rig.pid
    await rig.serve(service("web", routes, *(outdated(app, old_weight) for app in old), *new))
    assert rig.pid == pid
    for having, lacking in ((old, new), (new, old)):
        for app in (*old, *new):
            app.status = 404 if app in lacking else 200
        for _ in range(12):
            seen = await rig.seen("shop.test/a/a/app.css")
            assert (seen["path"], seen["x-forwarded-for"]) == ("/a/app.css", "127.0.0.1")
        assert {(await rig.fetch("shop.test/a/app.css", "HEAD")).status for _ in range(12)} == {200}
        assert take_requests(*having) == 24
        assert 0 < take_requests(*lacking) < 24

    for app in new:
        app.status = 404
    response = await rig.fetch("shop.test/a/nowhere")
    assert (response.status, (await response.json())["path"]) == (404, "/nowhere")
    assert (take_requests(*old), take_requests(*new)) == (1, 1)

    await rig.serve(service("web", routes, *new))
    assert (await rig.fetch("shop.test/a/nowhere")).status == 404
    assert take_requests(*new) == 1


async def test_other_404s_are_final(rig):
    old, new = await rig.app("old"), await rig.app("new")
    old.status = new.status = 404
    await rig.serve(
        service("web", [plain("shop.test"), plain("sticky.test", sticky=True)], outdated(old), new),
        service("waiting", [plain("waiting.test")], outdated(old), outdated(new)),
        service("paused", [plain("paused.test")], outdated(old), new.target(0)),
    )
    requests = [
        *(("shop.test", method, None) for method in ("POST", "PUT", "PATCH", "DELETE", "OPTIONS")),
        ("shop.test", "GET", b"body"),
        *((host, "GET", None) for host in ("sticky.test", "waiting.test", "paused.test")),
    ]
    for host, method, data in requests:
        assert (await rig.fetch(host, method, data=data)).status == 404
        assert take_requests(old, new) == 1, (host, method)


async def test_the_second_try_is_neither_a_failure_nor_a_second_request(rig):
    old, new = await rig.app("old"), await rig.app("new")
    old.status = 404
    await rig.serve(service("web", [plain("shop.test")], outdated(old), new))
    for _ in range(4):
        await rig.seen("shop.test")
    report = await rig.report(lambda report: sum(task.requests for task in report.tasks) >= 6)
    assert {task.task_id: (task.requests, task.errors) for task in report.tasks} == {
        "old": (2, 0),
        "new": (4, 0),
    }
    assert [(route.requests, route.client_errors, route.errors) for route in report.routes] == [(4, 0, 0)]
    await until(lambda: rig.log.read_text().count("\n") >= 4)
    assert [json.loads(line)["status"] for line in rig.log.read_text().splitlines()] == [200] * 4


async def test_a_refused_or_dropped_request_is_still_repeated_once(rig):
    old, new = await rig.app("old"), await rig.app("new")
    await rig.serve(service("web", [plain("shop.test")], outdated(old), new))
    assert (await rig.fetch("shop.test/drop")).status == 502
    assert take_requests(old, new) == 2
    new.drops = True
    assert {(await rig.seen("shop.test"))["task"] for _ in range(4)} == {"old"}
    await rig.serve(service("web", [plain("shop.test")], outdated(old), REFUSING))
    assert {(await rig.seen("shop.test"))["task"] for _ in range(2)} == {"old"}
