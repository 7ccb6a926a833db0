"""How often the real HAProxy delivers a request whose task fails, counted at the tasks."""

import asyncio
import json
import shutil
import socket
import subprocess
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path

import aiohttp
import grpc
import pytest

from node_agent.proxy import config, layout
from pyswarm.objects import ProxyTarget
from pyswarm.specs import Route
from tests.integration.proxy_rig import PORTS, REFUSING, certificate, curl, plain, service, stopping
from tests.unit.timing import DEADLINE, until

API_CERTIFICATE = certificate("api.test")


def target_at(port):
    return ProxyTarget(task_id=str(port), address="127.0.0.1", port=port)


async def logged_statuses(rig, count):
    await until(lambda: rig.log.read_text().count("\n") >= count)
    return sorted(json.loads(line)["status"] for line in rig.log.read_text().splitlines())


@pytest.mark.parametrize("version", ["1.1", "2"])
@pytest.mark.parametrize("method", ["GET", "DELETE"])
async def test_a_dropped_request_is_repeated_once(rig, version, method):
    apps = [await rig.app(name) for name in "abcd"]
    routes = [Route(host="shop.test")]
    await rig.serve(service("web", routes, *apps), certificates=(certificate("shop.test"),))
    earlier = (rig.url("shop.test", "https"), "-o", "/dev/null")
    output = await curl(rig, "shop.test/drop", f"--http{version}", "-X", method, *earlier)
    assert sum(len(app.seen) for app in apps) == 1 + 2
    assert output.endswith(f"{version} 502")
    assert await logged_statuses(rig, 2) == [200, 502]


@pytest.mark.parametrize(("method", "sized"), [("POST", True), ("POST", False), ("GET", True)])
async def test_an_upload_that_is_dropped_halfway_is_not_sent_again(rig, tmp_path, method, sized):
    app, body = await rig.app("web"), tmp_path / "body"
    body.write_bytes(bytes(3_000_000))
    await rig.serve(service("web", [Route(host="shop.test")], app), certificates=(certificate("shop.test"),))
    options = ("-X", method, "--data-binary", f"@{body}", *(() if sized else ("-H", "Content-Length:")))
    outputs = [await curl(rig, "shop.test/drop", "--max-time", "30", *options) for _ in range(10)]
    assert (len(app.seen), outputs) == (10, ["2 502"] * 10)
    assert await logged_statuses(rig, 10) == [502] * 10


async def test_an_upload_arrives_whole_or_gets_the_proxys_early_response(rig, tmp_path):
    async def pieces():
        for size in (10, 1, 1_000_000, 5):
            yield bytes(size)
            await asyncio.sleep(0.05)

    routes = [plain("open.test"), Route(host="shop.test", allow=("192.0.2.1",))]
    await rig.serve(service("web", routes, await rig.app("web")), certificates=(certificate("shop.test"),))
    for data in (pieces(), pieces()):
        assert (await (await rig.fetch("open.test", "POST", data=data)).json())["size"] == 1_000_016
    (tmp_path / "body").write_bytes(bytes(3_000_000))
    for _ in range(10):
        assert await curl(rig, "shop.test", "--max-time", "30", "-T", tmp_path / "body") == "2 403"
    assert await logged_statuses(rig, 12) == [200] * 2 + [403] * 10


async def test_a_dropped_websocket_upgrade_is_repeated_once_at_another_task(rig):
    good, dying = await rig.app("good"), await rig.app("dying")
    await rig.serve(service("web", [plain("shop.test")], good, dying))
    await rig.seen("shop.test")
    with pytest.raises(aiohttp.WSServerHandshakeError, match="502"):
        await rig.client.ws_connect(rig.url("shop.test/drop"))
    assert len(good.seen + dying.seen) == 1 + 2
    dying.drops = True
    for _ in range(2):
        async with rig.client.ws_connect(rig.url("shop.test/ws")) as stream:
            await stream.send_str("hello")
            assert await stream.receive_str() == "hello"


async def test_a_retry_applies_the_route_once_and_pins_the_task_that_answered(rig):
    route = plain("shop.test/a", strip_prefix=True, sticky=True)
    refusing = [replace(REFUSING, task_id=name) for name in "abc"]
    await rig.serve(service("web", [route], await rig.app("web"), *refusing))
    cookies = set()
    for method in ["GET"] * 4 + ["POST"] * 4:
        response = await rig.fetch("shop.test/a/a/b", method)
        seen = await response.json()
        assert (seen["path"], seen["x-forwarded-for"]) == ("/a/b", "127.0.0.1")
        cookies.update(response.headers.getall("Set-Cookie"))
    assert len(cookies) == 1


async def test_no_request_is_lost_if_every_idle_connection_closes_as_it_is_reused(rig):
    all_connected, dropped = asyncio.Barrier(12), []

    async def answer_once(reader, writer):
        with closing(writer):
            if b"/together" in await reader.readuntil(b"\r\n\r\n"):
                await all_connected.wait()
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            dropped.append(await reader.read(1))

    with closing(await asyncio.start_server(answer_once, "127.0.0.1", 0)) as server:
        await rig.serve(service("web", [plain("shop.test")], target_at(server.sockets[0].getsockname()[1])))
        await asyncio.gather(*(rig.fetch("shop.test/together") for _ in range(all_connected.parties)))
        assert {(await rig.fetch("shop.test")).status for _ in range(20)} == {200}
        assert any(dropped)


async def test_a_request_dropped_after_a_reload_is_repeated_at_its_routes_new_task(rig):
    old, new, other = [await rig.app(name) for name in ("old", "new", "other")]
    new.drops = True
    await rig.serve(service("web", [plain("shop.test")], old))
    await rig.seen("shop.test")
    pid, request = rig.pid, asyncio.create_task(rig.fetch("shop.test/silent"))
    await until(lambda: len(old.seen) == 2)
    await rig.serve(
        service("a", [plain("a.test", timeout=90)], other), service("web", [plain("shop.test")], new)
    )
    await until(lambda: not Path(f"/proc/{pid}").exists() or stopping(pid))
    old.connections[-1].close()
    await until(lambda: request.done() or len(old.seen) > 2)
    assert (len(old.seen), new.seen, other.seen) == (2, ["GET"], [])
    assert (await request).status == 502


async def test_an_unreachable_task_gets_a_logged_503(rig):
    # The kernel drops the packets for a listener whose queue is full.
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
    ):
        web = service("web", [Route(host="shop.test")], target_at(full.getsockname()[1]))
        await rig.serve(web, certificates=(certificate("shop.test"),))
        assert await curl(rig, "shop.test", "--max-time", "30") == "2 503"
    assert await logged_statuses(rig, 1) == [503]


async def test_a_task_returns_to_its_former_slot_without_a_reload(rig):
    app, pids = await rig.app("web"), set()
    for number in range(layout.MIN_SERVERS + 1):
        await rig.serve(service("web", [plain("shop.test")], replace(app.target(), task_id=str(number))))
        pids.add(rig.pid)
    assert len(pids) == 1


def grpc_service(*targets, **options):
    return service("api", [Route(host="api.test", protocol="h2c", **options)], *targets)


@asynccontextmanager
async def grpc_channel(rig, *targets, **route_options):
    await rig.serve(grpc_service(*targets, **route_options), certificates=(API_CERTIFICATE,))
    options = (("grpc.ssl_target_name_override", "api.test"), ("grpc.enable_http_proxy", 0))
    trust = grpc.ssl_channel_credentials(API_CERTIFICATE.chain.encode())
    async with grpc.aio.secure_channel(f"127.0.0.1:{PORTS[1]}", trust, options) as channel:
        yield channel


async def test_an_h2c_task_gets_a_dropped_grpc_call_once_and_a_get_twice(rig):
    deliveries = []

    async def drop(reader, writer):
        with closing(writer):
            writer.write(bytes.fromhex("000000 04 00 00000000"))  # an empty SETTINGS frame
            deliveries.append(await reader.readuntil(b"/test/Pay"))

    with closing(await asyncio.start_server(drop, "127.0.0.1", 0)) as server:
        async with grpc_channel(rig, target_at(server.sockets[0].getsockname()[1])) as channel:
            code = await channel.unary_unary("/test/Pay")(b"order").code()
            assert (code, len(deliveries)) == (grpc.StatusCode.UNAVAILABLE, 1)
            assert (await curl(rig, "api.test/test/Pay"), len(deliveries)) == ("2 502", 1 + 2)
    assert await logged_statuses(rig, 2) == [502, 502]


@pytest.mark.parametrize(
    ("ending", "still_writing"),
    [("status", False), ("status", True), ("only status", False), ("cancel", False), ("cancel", True)],
)
async def test_either_side_can_end_a_relayed_grpc_call(rig, ending, still_writing):
    started, ended = asyncio.Queue(), asyncio.Queue()

    async def watch(requests, context):
        context.add_done_callback(ended.put_nowait)
        await context.read()
        if not still_writing:
            await context.read()
        started.put_nowait(context)
        if ending in ("status", "cancel"):
            await context.write(b"event")
        if "status" in ending:
            await context.abort(grpc.StatusCode.NOT_FOUND, "gone")
        while True:  # HAProxy 2.6 may notice a cancellation only at the next message
            await context.write(b"event")
            await asyncio.sleep(0.02)

    server, methods = grpc.aio.server(), {"Watch": grpc.stream_stream_rpc_method_handler(watch)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", methods)])
    target = target_at(server.add_insecure_port("127.0.0.1:0"))
    await server.start()
    try:
        async with grpc_channel(rig, target, REFUSING) as channel, asyncio.timeout(DEADLINE):
            for _ in ("one call is retried", "and one is not"):
                call = channel.stream_stream("/test/Watch")()
                await call.write(b"topic")
                if not still_writing:
                    await call.done_writing()
                await started.get()
                if ending in ("status", "cancel"):
                    assert await call.read() == b"event"
                if "status" in ending:
                    assert (await call.code(), await call.details()) == (grpc.StatusCode.NOT_FOUND, "gone")
                call.cancel()
                await ended.get()
    finally:
        await server.stop(None)


@asynccontextmanager
async def grpc_task(name):
    async def answer(request, context):
        return name.encode()

    server, methods = grpc.aio.server(), {"Name": grpc.unary_unary_rpc_method_handler(answer)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", methods)])
    target = replace(target_at(server.add_insecure_port("127.0.0.1:0")), task_id=name)
    await server.start()
    try:
        yield target
    finally:
        await server.stop(None)


async def test_a_grpc_call_passes_a_task_that_refuses_or_is_unreachable(rig):
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
    ):
        silent = replace(target_at(full.getsockname()[1]), task_id="silent")
        async with grpc_task("good") as good, grpc_channel(rig, good, REFUSING, silent) as channel:
            for _ in range(3):
                assert await channel.unary_unary("/test/Name")(b"", timeout=30) == b"good"
    report = await rig.report(lambda report: report.routes and report.routes[0].requests == 3)
    assert {task.task_id for task in report.tasks if task.errors} == {"refusing", "silent"}
    assert sum(task.requests for task in report.tasks) == 3


async def test_grpc_calls_follow_their_cookie_and_new_tasks_without_a_reload(rig):
    async with grpc_task("a") as a, grpc_task("b") as b, grpc_channel(rig, a, sticky=True) as channel:
        name, pid = channel.unary_unary("/test/Name"), rig.pid
        cookie = (await name(b"").initial_metadata())["set-cookie"].partition(";")[0]

        async def answers(*targets, metadata=()):
            await rig.serve(grpc_service(*targets, sticky=True), certificates=(API_CERTIFICATE,))
            return sorted([await name(b"", metadata=metadata, timeout=30) for _ in range(4)])

        assert await answers(a, b) == [b"a", b"a", b"b", b"b"]
        assert await answers(a, b, metadata=(("cookie", cookie),)) == [b"a"] * 4
        assert await answers(b, metadata=(("cookie", cookie),)) == [b"b"] * 4
        assert rig.pid == pid


async def test_a_grpc_call_waits_for_the_first_task(rig):
    async with grpc_task("first") as first, grpc_channel(rig) as channel:
        call = channel.unary_unary("/test/Name")(b"", timeout=30)
        await until(lambda: "be=b1_connector" in rig.proxy._haproxy.command("show sess"))
        await rig.serve(grpc_service(first), certificates=(API_CERTIFICATE,))
        assert await call == b"first"


async def test_haproxy_has_no_warning_about_the_configuration(rig):
    routes = [
        Route(host="api.test", protocol="h2c", sticky=True),
        Route(host="shop.test", protocol="https", compress=True, max_body_size=1000, rate_limit="10/s"),
        Route(host="fast.test", protocol="https", reuse_connections=True),
    ]
    await rig.serve(service("web", routes, REFUSING), certificates=(API_CERTIFICATE,))
    program = shutil.which("haproxy") or "/usr/sbin/haproxy"
    check = await asyncio.create_subprocess_exec(
        *(program, "-c", "-f", config.CONFIG), cwd=rig.directory / "proxy", stderr=subprocess.PIPE
    )
    assert ((await check.communicate())[1].decode(), check.returncode) == ("", 0)
