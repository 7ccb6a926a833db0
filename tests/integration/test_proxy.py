"""The agent's proxy against the real HAProxy: routes and their options, changes under traffic, and its life cycle."""

import asyncio
import base64
import json
import os
import signal
import socket
import ssl
import string
import subprocess
from collections import Counter
from contextlib import closing, suppress
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

import aiohttp
import grpc
import pytest

from manager.domains.certificates.served import proxy_certificates
from node_agent.proxy import haproxy, layout
from pyswarm.objects import ProxyChallenge, ProxyTarget, Secret
from pyswarm.rules.domains import syntax as domain_syntax
from pyswarm.rules.domains.exposure import narrow_route
from pyswarm.specs import Route, SecretSpec, ServiceSpec
from pyswarm.status.codes import Code
from tests.integration.proxy_rig import (
    PORTS,
    REFUSING,
    App,
    certificate,
    client,
    curl,
    plain,
    service,
    stopping,
)
from tests.unit.certificate_leader import certifying, secret, site
from tests.unit.leader import unseal
from tests.unit.timing import until


def listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


# ------------------------------------------------------------------------------------------ routes


async def test_the_longest_prefix_of_the_most_exact_host_gets_the_request(rig):
    site, api, rest = [await rig.app(name) for name in ("site", "api", "rest")]
    report = await rig.serve(
        service("site", [plain("shop.test")], site),
        service("api", [plain("shop.test/api"), plain("only.shop.test/api")], api),
        service("rest", [plain("*.shop.test")], rest),
    )
    assert not report.problems
    expected = {
        "shop.test": "site",
        "shop.test/api": "api",
        "shop.test/api/users?a=b": "api",
        "shop.test/apix": "site",
        "shop.test/%61pi/users": "api",
        "shop.test//api": "api",
        "eu.shop.test/api": "rest",
        "only.shop.test/api": "api",
        "only.shop.test/other": "rest",
    }
    assert {address: (await rig.seen(address))["task"] for address in expected} == expected
    assert (await rig.seen("shop.test/api", headers={"Host": "SHOP.test.:80"}))["task"] == "api"
    api.seen.clear()
    await rig.fetch("shop.test/x", headers={"Host": "shop.test/api"})
    assert not api.seen
    refused = {"a.b.shop.test": 404, "other.test": 404, "shop.test/x/../api": 400, "shop.test/%2e%2e": 400}
    assert {address: (await rig.fetch(address)).status for address in refused} == refused


async def test_a_wildcard_path_matches_letter_by_letter_and_the_longest_match_wins(rig):
    app = await rig.app("web")
    routes = [plain("a.test"), plain("a.test/admin*", allow=("192.0.2.1",)), plain("a.test/admin-help")]
    await rig.serve(service("web", routes, app))
    expected = dict.fromkeys(("admin", "admin/a", "admin.php", "%61dminx", "/admin;a", "admin-helpx"), 403)
    expected |= dict.fromkeys(("", "admi", "admin-help/a"), 200)
    assert {path: (await rig.fetch(f"a.test/{path}")).status for path in expected} == expected
    await rig.serve(service("web", [*routes, plain("a.test/admin"), plain("a.test/ad*")], app))
    expected |= {"admin": 200, "admin/a": 200}
    assert {path: (await rig.fetch(f"a.test/{path}")).status for path in expected} == expected


async def test_a_route_that_allows_nobody_refuses_every_spelling_of_its_path(rig):
    routes = [plain("a.test"), plain("a.test/admin", allows_nobody=True)]
    await rig.serve(service("web", routes, await rig.app("web")))
    assert (await rig.fetch("a.test")).status == 200
    assert (await rig.fetch("a.test/admin")).status == 403
    assert (await rig.fetch("a.test/ADMIN")).status in (400, 403)


async def test_a_task_gets_no_request_of_a_route_that_is_closed_to_it(rig):
    old, new = await rig.app("old"), await rig.app("new")
    web = service("web", [plain("a.test"), plain("b.test")])
    await rig.serve(replace(web, targets=(new.target(), replace(old.target(), closed_routes=(1,)))))
    assert {(await rig.seen("a.test"))["task"] for _ in range(8)} == {"old", "new"}
    assert {(await rig.seen("b.test"))["task"] for _ in range(8)} == {"new"}


async def test_a_narrowed_route_strips_the_prefix_of_the_wider_one(rig):
    narrowed = narrow_route(plain("a.test/api", strip_prefix=True), plain("a.test/api/v2"), (), ())
    await rig.serve(service("web", [narrowed], await rig.app("web")))
    assert (await rig.seen("a.test/api/v2/users"))["path"] == "/v2/users"


async def test_a_rollback_does_not_take_an_address_back(rig):
    previous = service("a", [plain("shop.test")], await rig.app("former"), rolled_back=True)
    await rig.serve(previous, service("b", [plain("shop.test")], await rig.app("owner")))
    assert (await rig.seen("shop.test"))["task"] == "owner"


async def test_the_largest_valid_route_is_served(rig):
    headers = {f"X-{number:02}": "%" * (domain_syntax.MAX_HEADER_BYTES // 32 - 4) for number in range(32)}
    route = plain(
        ".".join(["a" * 63] * 3) + "/a" * 127,
        strip_prefix=True,
        sticky=True,
        timeout=domain_syntax.MAX_TIMEOUT,
        max_body_size=domain_syntax.MAX_BODY_SIZE,
        request_headers=headers,
        response_headers=headers,
        allow=("127.0.0.1", *(f"2001:db8::{number}" for number in range(domain_syntax.MAX_ALLOWED - 1))),
    )
    assert not list(domain_syntax.invalid_fields(ServiceSpec(domains=(route,))))
    await rig.serve(service("web", [route], await rig.app("web")))
    response = await rig.fetch(route.address)
    assert response.headers["X-31"] == (await response.json())["x-31"] == headers["X-31"]


async def test_the_service_sees_the_real_client_address_and_not_forged_headers(rig):
    own = certificate("shop.test")
    routes = [Route(host="shop.test", https_redirect=False)]
    await rig.serve(service("web", routes, await rig.app("web")), certificates=(own,))
    claims = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https", "Forwarded": "for=192.0.2.1"}
    seen = await rig.seen("shop.test", headers=claims)
    assert (seen["x-forwarded-for"], seen["x-forwarded-proto"]) == ("127.0.0.1", "http")
    assert "forwarded" not in seen
    assert (await rig.seen("shop.test", trust=own))["x-forwarded-proto"] == "https"
    assert await curl(rig, "shop.test") == "2 200"


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6 loopback address")
async def test_an_ipv6_client_is_served_named_and_checked_also_across_a_reload(rig):
    own, app = certificate("shop.test"), await rig.app("web")
    routes = [
        Route(host="shop.test", https_redirect=False, allow=("::1",)),
        plain("shop.test/ipv4", allow=("127.0.0.0/8",)),
    ]
    await rig.serve(service("web", routes, app), certificates=(own,))
    assert (await rig.fetch("shop.test")).status == 403
    await rig.reconnect("::1")
    assert (await rig.seen("shop.test"))["x-forwarded-for"] == "::1"
    assert (await rig.seen("shop.test", trust=own))["x-real-ip"] == "::1"
    pid = rig.pid
    await rig.serve(service("web", [*routes, plain("new.test", timeout=90)], app), certificates=(own,))
    await until(lambda: not Path(f"/proc/{pid}").exists() or stopping(pid))
    assert (await rig.seen("shop.test", trust=own))["x-forwarded-for"] == "::1"
    assert (await rig.fetch("shop.test/ipv4")).status == 403
    await until(lambda: '"client":"::1"' in rig.log.read_text())


async def test_a_redirect_can_replace_the_prefix(rig):
    route = plain("shop.test/old", strip_prefix=True, redirect="https://shop.test/new")
    await rig.serve(service("web", [route]))
    assert (await rig.fetch("shop.test/old/a?b=c")).headers["Location"] == "https://shop.test/new/a?b=c"


async def test_redirects_and_challenges(rig):
    routes = [Route(host="shop.test"), Route(host="www.shop.test", redirect="https://shop.test/a%20b")]
    challenges = (ProxyChallenge(token="t-1", answer="t-1.key"), ProxyChallenge(token="a b", answer="c"))
    await rig.serve(service("web", routes))
    report = await rig.serve(service("web", routes), challenges=challenges)
    assert report.challenges == ("t-1",)
    secure = await rig.fetch("shop.test/cart?n=1", headers={"Host": "shop.test"})
    assert (secure.status, secure.headers["Location"]) == (308, "https://shop.test/cart?n=1")
    assert (await rig.fetch("www.shop.test/cart?n=1")).headers[
        "Location"
    ] == "https://shop.test/a%20b/cart?n=1"
    for host in ("shop.test", "www.shop.test"):
        assert await (await rig.fetch(f"{host}/.well-known/acme-challenge/t-1")).text() == "t-1.key"
    await rig.serve(service("web", routes, await rig.app("web")))
    assert (await rig.seen("shop.test/.well-known/acme-challenge/t-1"))["task"] == "web"


async def test_prefixes_are_stripped_and_headers_stay_text(rig):
    text = """it's "100%[src]" $HOME ${PATH} \\n # if TRUE """ + string.punctuation
    route = plain(
        "shop.test/api/v1",
        strip_prefix=True,
        request_headers={"X-Note": text, "Accept": ""},
        response_headers={"X-Note": text, "Server": ""},
    )
    await rig.serve(service("web", [route], await rig.app("web")))
    for path, stripped in {"": "/", "/": "/", "/users/1?a=/b": "/users/1?a=/b", "?a": "/?a"}.items():
        assert (await rig.seen(f"shop.test/api/v1{path}"))["path"] == stripped
    response = await rig.fetch("shop.test/api/v1")
    seen = await response.json()
    assert (seen["x-note"], seen["x-forwarded-prefix"], response.headers["X-Note"]) == (text, "/api/v1", text)
    assert "accept" not in seen and "Server" not in response.headers


async def test_addresses_and_passwords_are_checked(rig):
    command = ["openssl", "passwd", "-6", "open sesame"]
    hashed = await asyncio.to_thread(subprocess.check_output, command, text=True)
    odd = f"bob:$2y$04${'9' * 53}\npassword:$5$rounds=1000$.$.\n"
    files = {"users": f"\ufeff# staff\r\nann:{hashed}{odd}".encode(), "broken": b"ann:$2y$99$salt"}
    routes = [
        plain("shop.test/near", allow=("192.0.2.1", "127.0.0.1/8")),
        plain("shop.test/far", allow=("192.0.2.0/24", "2001:db8::/32")),
        *(plain(f"shop.test/{name}", basic_auth=name) for name in (*files, "missing")),
    ]
    secrets = tuple(Secret(id=name, spec=SecretSpec(name=name, data=data)) for name, data in files.items())
    report = await rig.serve(service("web", routes, await rig.app("web"), secrets=secrets))

    async def status(path, login="ann:open sesame"):
        header = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        return (await rig.fetch(f"shop.test/{path}", headers=header)).status

    assert [await status(path) for path in ("near", "far", "users", "broken", "missing")] == [
        200,
        403,
        200,
        401,
        401,
    ]
    assert [await status("users", login) for login in ("", "ann:wrong", "bob:open sesame")] == [401] * 3
    [problem] = report.problems
    assert "secret broken is invalid: line 1" in problem.text and "salt" not in problem.text


async def test_size_and_time_limits(rig):
    route = Route(host="shop.test", https_redirect=False, max_body_size=1000)
    app, slow = await rig.app("web"), plain("slow.test", timeout=1)
    await rig.serve(service("web", [route, slow], app), certificates=(certificate("shop.test"),))
    assert (await rig.seen("shop.test", method="POST", data=bytes(1000)))["size"] == 1000
    assert (await rig.fetch("shop.test", "POST", data=bytes(1001))).status == 413
    assert (await rig.fetch("shop.test", "PUT", data=bytes(1001))).status == 413
    assert (
        await curl(rig, "shop.test", "--http1.1", "-d", "a", "-H", "Transfer-Encoding: chunked") == "1.1 411"
    )
    assert await curl(rig, "shop.test", "-X", "POST") == "2 200"
    assert await curl(rig, "shop.test", "-d", "a", "-H", "Content-Length:") == "2 411"
    assert (await rig.fetch("slow.test/silent")).status == 504


@pytest.mark.parametrize("reused", [False, True])
@pytest.mark.parametrize(("host", "status"), [("limited.test", 413), ("shop.test", 401)])
async def test_an_upload_can_finish_after_an_early_response(rig, host, status, reused):
    """The body is sent only after the response and exceeds the socket buffers, so a closed connection always shows."""

    def upload():
        body = bytes(16 << 20)
        with closing(HTTPConnection("127.0.0.1", PORTS[0], timeout=60)) as connection:
            if reused:
                connection.request("GET", "/", headers={"Host": host})
                connection.getresponse().read()
            connection.request("POST", "/", headers={"Host": host, "Content-Length": len(body)})
            with connection.sock.dup() as sender, connection.getresponse() as response:
                response.read()
                sender.sendall(body)
                return response.status

    async def refuse(reader, writer):
        with closing(writer):
            head = await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
            while (
                head.startswith(b"POST") and b"connection: close" not in head and await reader.read(1 << 20)
            ):
                pass

    with closing(await asyncio.start_server(refuse, "127.0.0.1", 0)) as server:
        task = ProxyTarget(task_id="web", address="127.0.0.1", port=server.sockets[0].getsockname()[1])
        await rig.serve(service("web", [plain("shop.test"), plain("limited.test", max_body_size=1000)], task))
        assert await asyncio.to_thread(upload) == status


async def test_a_cookie_keeps_its_task_on_a_proxy_with_other_slots(rig):
    apps = [await rig.app(name) for name in "abc"]
    routes = [plain("shop.test", sticky=True)]
    await rig.serve(service("web", routes, *apps))
    first = await rig.fetch("shop.test")
    task, cookie = (await first.json())["task"], {"Cookie": first.headers["Set-Cookie"].partition(";")[0]}
    await rig.serve()
    await rig.serve(service("web", routes, *apps[1:], apps[0]))
    await rig.reconnect()
    for _ in range(6):
        again = await rig.fetch("shop.test", headers=cookie)
        assert (await again.json())["task"] == task and "Set-Cookie" not in again.headers
    await rig.serve(service("web", routes, *(app for app in apps if app.name != task)))
    moved = await rig.fetch("shop.test", headers=cookie)
    assert (await moved.json())["task"] != task and "Set-Cookie" in moved.headers


@pytest.mark.parametrize("sign_in", [(), ("*",)], ids=["public", "open path"])
async def test_grpc_passes_before_and_after_a_reload(rig, sign_in):
    async def echo(requests, context):
        async for request in requests:
            yield request
        await context.abort(grpc.StatusCode.NOT_FOUND, "from the trailers")

    server = grpc.aio.server()
    methods = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", methods)])
    target = ProxyTarget(task_id="t", address="127.0.0.1", port=server.add_insecure_port("127.0.0.1:0"))
    await server.start()
    route = Route(host="api.test", protocol="h2c", open_paths=("/test",)).with_sign_in(sign_in)
    own, api = certificate("api.test"), service("api", [route], target)
    options = (("grpc.ssl_target_name_override", "api.test"), ("grpc.enable_http_proxy", 0))
    try:
        await rig.serve(api, certificates=(own,))
        trust = grpc.ssl_channel_credentials(own.chain.encode())
        async with grpc.aio.secure_channel(f"127.0.0.1:{PORTS[1]}", trust, options) as channel:
            for timeout in (90, 91):
                call = channel.stream_stream("/test/Echo")()
                for message in (b"before", b"after"):
                    await call.write(message)
                    assert await call.read() == message
                    await rig.serve(
                        api, service("x", [plain("x.test", timeout=timeout)]), certificates=(own,)
                    )
                await call.done_writing()
                assert (await call.code(), await call.details()) == (
                    grpc.StatusCode.NOT_FOUND,
                    "from the trailers",
                )
            assert await channel.unary_unary("/test/Missing")(b"").code() == grpc.StatusCode.UNIMPLEMENTED
    finally:
        await server.stop(None)


# ------------------------------------------------------------------------------------------ no lost requests


async def test_only_idempotent_requests_are_retried(rig):
    good, dying = await rig.app("good"), await rig.app("dying")
    dying.drops = True
    await rig.serve(
        service("a", [plain("a.test")], good, REFUSING), service("b", [plain("b.test")], good, dying)
    )
    for method in ("GET", "POST") * 3:
        assert (await rig.seen("a.test", method=method, data=b"order"))["size"] == 5
    for _ in range(4):
        await rig.seen("b.test")
    assert "GET" in dying.seen
    good.seen.clear()
    dying.seen.clear()
    alone = {"Connection": "close"}
    async with client(force_close=True) as fresh:
        statuses = [
            (await fresh.post(rig.url("b.test"), data=b"order", headers=alone)).status for _ in range(4)
        ]
    assert sorted(statuses) == [200, 200, 502, 502]
    assert good.seen == dying.seen == ["POST", "POST"]


@pytest.mark.parametrize("reused", [False, True])
@pytest.mark.parametrize(("version", "logged"), [("1.1", "HTTP/1.1"), ("2", "HTTP/2.0")])
async def test_a_dropped_post_is_delivered_once_answered_and_logged(rig, version, logged, reused):
    app = await rig.app("web")
    await rig.serve(service("web", [Route(host="shop.test")], app), certificates=(certificate("shop.test"),))
    earlier = (rig.url("shop.test", "https"), "-o", "/dev/null") if reused else ()
    output = await curl(rig, "shop.test/drop", f"--http{version}", "-d", "order", *earlier)
    assert app.seen == ["POST"] * (1 + reused)
    assert output.endswith(f"{version} 502")
    await until(lambda: rig.log.read_text().count("\n") >= len(app.seen))
    entries = map(json.loads, rig.log.read_text().splitlines())
    assert sorted((entry["status"], entry["protocol"], entry["client"]) for entry in entries) == [
        (status, logged, "127.0.0.1") for status in ([200, 502] if reused else [502])
    ]


async def test_requests_with_side_effects_never_use_or_leave_an_idle_connection(rig):
    app, methods = await rig.app("web"), ("GET", "POST", "POST", "PATCH", "PUT", "DELETE")
    await rig.serve(service("web", [plain("shop.test")], app))
    for method in methods:
        await rig.seen("shop.test", method=method)
    assert len(set(app.connections)) == len(methods)
    await until(lambda: all(connection.is_closing() for connection in app.connections[1:]))


async def test_a_request_waits_for_the_first_task(rig):
    routes, app = [plain("shop.test")], await rig.app("web")
    await rig.serve(service("web", routes))
    waiting = asyncio.create_task(rig.seen("shop.test", method="POST", data=b"order"))
    await until(lambda: rig.proxy._haproxy.command("show sess").count("be=b1") or waiting.done())
    await rig.serve(service("web", routes, app))
    assert (await waiting)["size"] == 5


async def test_tasks_routes_and_certificates_change_without_a_reload(rig):
    apps = [await rig.app(str(number)) for number in range(6)]
    kept = certificate("kept.test")
    await rig.serve(service("web", [plain("shop.test")], apps[0]))
    pid, previous = rig.pid, None
    for number, app in enumerate(apps):
        host = f"site{number // 2}.test"
        own = certificate(host)
        services = service("web", [plain("shop.test")], app), service(host, [Route(host=host)], app)
        report = await rig.serve(*services, certificates=(kept, own))
        assert (report.certificates, {each.host for each in report.routes}) == (
            ("kept.test", host),
            {"shop.test", host},
        )
        assert (await rig.seen(host, trust=own))["task"] == (await rig.seen("shop.test"))["task"] == app.name
        if previous is not None:
            with pytest.raises(aiohttp.ClientSSLError):
                await rig.fetch(previous.names[0], trust=previous)
        previous = own
    assert rig.pid == pid


@pytest.mark.parametrize("host", ["shop.test", "other.test"])
async def test_a_reused_server_slot_sends_no_requests_to_its_previous_task(rig, host):
    """A request is in progress while its slot goes to another task. Its connection then returns to the slot's pool."""
    old, new, other = await rig.app("old"), await rig.app("new"), await rig.app("other")
    kept = service("kept", [plain("kept.test")], other)
    await rig.serve(service("web", [plain("shop.test")], old), kept)
    pid, slots_reused = rig.pid, asyncio.Event()

    async def slow_body():
        yield b"begin"
        await slots_reused.wait()
        yield b"end"

    upload = asyncio.create_task(rig.seen("shop.test", method="POST", data=slow_body()))
    await until(lambda: old.seen)
    await rig.serve(kept)
    in_every_slot = [replace(new.target(), task_id=f"new{slot}") for slot in range(layout.MIN_SERVERS)]
    await rig.serve(service(host, [plain(host)], *in_every_slot), kept)
    slots_reused.set()
    assert (await upload)["task"] == "old"

    # The upload's client connection is used again, because each HAProxy thread has its own pools.
    answers = [await rig.seen("shop.test", headers={"Host": host}) for _ in range(20)]
    assert {each["task"] for each in answers} == {"new"}
    assert rig.pid == pid


async def test_the_report_is_current_when_a_table_has_settled(rig, monkeypatch):
    monkeypatch.setattr("node_agent.proxy.service.PERIOD", 0.001)  # counters are read after every change
    app = await rig.app("a")
    for host in ("one.test", "two.test"):
        report = await rig.serve(service("web", [plain(host)], app))
        assert [each.host for each in report.routes] == [host]


async def test_connections_survive_reloads_and_find_the_new_tasks(rig):
    old, new, own = await rig.app("old"), await rig.app("new"), certificate("shop.test")
    route = Route(host="shop.test", https_redirect=False)
    await rig.serve(service("web", [route], old), certificates=(own,))
    trust, pid = ssl.create_default_context(cadata=own.chain), rig.pid
    async with client() as idle, rig.client.ws_connect(rig.url("shop.test/ws")) as stream:
        events = await rig.client.get(rig.url("shop.test/events"))
        assert await events.content.readline() == b"data: first\n"
        await (await idle.get(rig.url("shop.test", "https"), ssl=trust)).read()
        await rig.serve(service("web", [replace(route, timeout=90)], new), certificates=(own,))
        assert rig.pid != pid
        await until(lambda: not Path(f"/proc/{pid}").exists() or stopping(pid))
        seen = await (await idle.post(rig.url("shop.test", "https"), ssl=trust, data=b"order")).json()
        assert (seen["task"], seen["x-forwarded-for"], seen["x-forwarded-proto"]) == (
            "new",
            "127.0.0.1",
            "https",
        )
        await stream.send_str("still there")
        assert await stream.receive_str() == "still there"
        assert not events.content.at_eof()
        events.close()


async def test_more_routes_and_tasks_than_spare_slots(rig):
    app = await rig.app("web")
    await rig.serve(service("web", [plain("shop.test")], app))
    hosts = [f"n{number}.test" for number in range(layout.SPARE_BACKENDS + 1)]
    await rig.serve(service("web", [plain(host) for host in hosts], app))
    assert {(await rig.seen(host))["task"] for host in hosts} == {"web"}
    apps = [await rig.app(str(number)) for number in range(layout.MIN_SERVERS + 1)]
    await rig.serve(service("web", [plain(hosts[0])], *apps))
    assert {(await rig.seen(hosts[0]))["task"] for _ in range(2 * len(apps))} == {app.name for app in apps}


async def test_weights_share_the_requests_and_counters_follow_tasks_over_reloads(rig):
    stable, canary = await rig.app("stable"), await rig.app("canary")
    canary.status = 500
    for timeout, total in ((90, 50), (91, 100)):
        await rig.serve(
            service("web", [plain("shop.test", timeout=timeout)], stable.target(90), canary.target(10))
        )
        statuses = Counter([(await rig.fetch("shop.test")).status for _ in range(50)])
        assert 4 <= statuses[500] <= 6
        await rig.report(lambda report, total=total: sum(each.requests for each in report.routes) == total)
        await rig.reconnect()
    report, failed = await rig.report(lambda report: True), len(canary.seen)
    assert [(each.host, each.requests, each.errors) for each in report.routes] == [("shop.test", 100, failed)]
    tasks = {each.task_id: (each.requests, each.errors) for each in report.tasks}
    assert tasks == {"stable": (100 - failed, 0), "canary": (failed, failed)}


async def test_requests_are_counted_while_a_reload_is_in_progress(rig, monkeypatch):
    app, loop, start = await rig.app("web"), asyncio.get_running_loop(), haproxy._run

    def start_after_requests(*arguments):
        for _ in range(3):
            asyncio.run_coroutine_threadsafe(
                rig.seen("shop.test", headers={"Connection": "close"}), loop
            ).result()
        start(*arguments)

    await rig.serve(service("web", [plain("shop.test", timeout=90)], app))
    monkeypatch.setattr(haproxy, "_run", start_after_requests)
    report = await rig.serve(service("web", [plain("shop.test", timeout=91)], app))
    assert [each.requests for each in (*report.routes, *report.tasks)] == [3, 3]


async def test_a_failed_attempt_counts_against_its_task_even_if_a_retry_succeeds(rig):
    good, dying = await rig.app("good"), await rig.app("dying")
    dying.drops = True
    await rig.serve(
        service("web", [plain("shop.test")], good.target(200), dying.target(50), replace(REFUSING, weight=50))
    )
    for _ in range(6):
        await rig.seen("shop.test")
    report = await rig.report(lambda report: report.routes and report.routes[0].requests == 6)
    tasks = {each.task_id: (each.requests, each.errors) for each in report.tasks}
    assert report.routes[0].errors == 0
    assert (tasks["good"], tasks["dying"]) == ((6, 0), (len(dying.seen),) * 2)
    assert tasks["refusing"][0] == tasks["refusing"][1] > 0


# ------------------------------------------------------------------------------------------ life cycle


async def test_the_proxy_runs_only_with_a_domain_and_outlives_the_agent(rig):
    web = service("web", [plain("shop.test")], await rig.app("web"))
    await rig.serve()
    assert not rig.pid and not any(map(listening, PORTS))
    await rig.serve(web)
    assert "Uid:\t0\t" not in Path(f"/proc/{rig.pid}/status").read_text()
    async with rig.client.ws_connect(rig.url("shop.test/ws")) as stream:
        await rig.stop_agent()
        await rig.seen("shop.test")
        rig.start_agent()
        await rig.serve(web)
        await stream.send_str("still there")
        assert await stream.receive_str() == "still there"
        await rig.serve()
        assert (await stream.receive()).type != aiohttp.WSMsgType.TEXT
    assert not any(map(listening, PORTS)) and not (rig.directory / "proxy").exists()


async def test_a_shutdown_refuses_new_connections_and_answers_open_requests(rig):
    app = await rig.app("web")
    await rig.serve(service("web", [plain("shop.test")], app))

    async def upload():
        yield b"x" * 100_000
        await until(lambda: not any(map(listening, PORTS)))
        yield b"x"

    request = asyncio.create_task(rig.seen("shop.test", method="POST", data=upload()))
    await until(lambda: "POST" in app.seen)
    await rig.proxy.close()
    assert (await request)["size"] == 100_001
    await rig.client.close()
    await until(lambda: not rig.pid)
    assert not any(map(listening, PORTS))


async def test_a_shutdown_answers_the_next_request_on_a_kept_connection(rig):
    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")))
    await rig.seen("shop.test")
    closing = asyncio.create_task(rig.proxy.close())
    await until(lambda: not any(map(listening, PORTS)))
    assert (await rig.seen("shop.test", method="POST", data=b"x"))["size"] == 1
    await closing


async def test_a_proxy_that_dies_is_started_again(rig):
    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")))
    pid = rig.pid
    os.kill(pid, signal.SIGKILL)
    await until(lambda: rig.pid not in (0, pid))
    await rig.seen("shop.test")


async def test_a_held_port_is_reported_and_taken_once_it_is_free(rig):
    own, challenges = certificate("shop.test"), (ProxyChallenge(token="t", answer="a"),)
    web = service("web", [Route(host="shop.test")], await rig.app("web"))
    with socket.create_server(("", PORTS[0]), reuse_port=True):
        report = await rig.serve(web, certificates=(own,), challenges=challenges)
        [problem] = report.problems
        assert (problem.code, problem.argument("port")) == (Code.PROXY_PORT_HELD, str(PORTS[0]))
        assert f"(pid {os.getpid()})" in problem.text and not report.challenges
        await rig.seen("shop.test", trust=own)
    await rig.report(lambda report: report.challenges and not report.problems)
    assert (await rig.fetch("shop.test")).status == 308


async def test_a_freed_port_is_taken_even_if_the_first_reload_fails(rig, monkeypatch):
    web = service("web", [plain("shop.test")], await rig.app("web"))
    with socket.create_server(("", PORTS[0])):
        await rig.serve(web)
        monkeypatch.setattr("shutil.which", lambda *args, **more: None)
    await rig.serve(web)
    monkeypatch.undo()
    assert not (await rig.serve(web)).problems
    await rig.seen("shop.test")


async def test_a_bad_certificate_affects_only_its_own_name(rig):
    good = certificate("shop.test")
    bad = replace(certificate("bad.test"), key=good.key)
    report = await rig.serve(
        service("web", [Route(host="shop.test")], await rig.app("web")), certificates=(bad, good)
    )
    await rig.seen("shop.test", trust=good)
    assert ["bad.test" in problem.text for problem in report.problems] == [True]


async def test_a_missing_program_is_reported(rig, monkeypatch):
    monkeypatch.setattr("shutil.which", lambda *args, **more: None)
    report = await rig.serve(service("web", [plain("shop.test")]))
    assert [problem.code for problem in report.problems] == [Code.PROXY_NOT_INSTALLED]
    monkeypatch.undo()
    await rig.report(lambda report: not report.problems)
    assert listening(PORTS[0])


async def test_each_request_is_logged_as_json(rig):
    await rig.serve(service("web", [plain("*.shop.test/api")], await rig.app("web")))
    await rig.seen('eu.shop.test/api/"x"?q=\\')
    await until(lambda: rig.log.read_text().endswith("\n"))
    entry = json.loads(rig.log.read_text())
    assert entry.pop("time") > 0 and entry.pop("bytes") > 0 and entry.pop("ms") >= 0
    assert entry == {
        "client": "127.0.0.1",
        "route": "web@*.shop.test/api",
        "host": "eu.shop.test",
        "method": "GET",
        "path": '/api/"x"?q=\\',
        "protocol": "HTTP/1.1",
        "status": 200,
    }


@pytest.mark.needs("strace")
async def test_a_thread_that_is_held_up_while_logging_costs_the_others_no_line(rig):
    async def visit():
        for _ in range(10):
            await rig.seen("shop.test")

    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")))
    delay = ("-e", "trace=writev,sendmsg", "-e", "inject=writev,sendmsg:delay_enter=20ms")
    tracer = await asyncio.create_subprocess_exec(
        "strace", *delay, "-p", str(rig.pid), stderr=subprocess.PIPE
    )
    try:
        assert b"attached" in await tracer.stderr.readline()
        await asyncio.gather(*(visit() for _ in range(10)))
        await until(lambda: rig.log.read_text().count("\n") == 100)
    finally:
        tracer.terminate()
        await tracer.communicate()


async def test_the_log_is_copied_for_as_long_as_its_process_runs(rig):
    def copied():
        found = []
        for output in Path("/proc").glob("[0-9]*/fd/1"):
            with suppress(OSError):
                found.append(output.readlink())
        return rig.log in found

    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")))
    await asyncio.sleep(2)  # the copying of a process that has ended lasts one second
    await rig.seen("shop.test")
    await until(rig.log.read_text)
    assert copied()
    await rig.serve()
    await until(lambda: not copied())


async def test_a_hosts_rsa_certificate_wins_over_an_ecdsa_wildcard(rig):
    host = "pay.shop.test"
    command = (
        f"openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=pay -addext subjectAltName=DNS:{host}"
    )
    text = await asyncio.to_thread(subprocess.check_output, command.split())
    wildcard, app = certificate("*.shop.test"), await rig.app("web")
    routes = [Route(host=name, tls="secret", certificate=name) for name in (wildcard.id, host)]
    secrets = secret(host, text), secret(wildcard.id, wildcard.chain.encode() + wildcard.key)
    async with certifying(secrets) as leader:
        for count in (2, 1, 2):  # from the files, then through the runtime API
            await leader.put(site(*routes[:count]))
            records = [await leader.settled(route.host) for route in routes[:count]]
            sealed = await leader.controller.read(proxy_certificates)
            served = tuple(replace(entry, key=unseal(entry.key)) for entry in sealed)
            await rig.serve(service("web", routes[:count], app), certificates=served)
            assert await rig.seen(host, trust=records[-1])
            assert await rig.seen("other.shop.test", trust=wildcard)


async def test_a_browser_is_sent_from_a_stripped_prefix_to_its_slash(rig):
    await rig.serve(service("web", [plain("a.test/board", strip_prefix=True)], await rig.app("web")))
    browser = {"Accept": "text/html,*/*"}
    for query in ("", "?a=%2F&b=?"):
        response = await rig.fetch(f"a.test/board{query}", headers=browser)
        assert (response.status, response.headers["Location"]) == (302, f"/board/{query}")
    assert (await rig.seen("a.test/board/", headers=browser))["path"] == "/"
    assert (await rig.seen("a.test/board", method="POST", headers=browser))["path"] == "/"
    assert (await rig.seen("a.test/board"))["path"] == "/"


async def test_a_websocket_reaches_the_task_of_an_h2c_route_over_http1(rig):
    await rig.serve(service("web", [plain("a.test", protocol="h2c")], await rig.app("web"), REFUSING))
    for _ in range(2):
        async with rig.client.ws_connect(rig.url("a.test/ws")) as stream:
            await stream.send_str("hello")
            assert await stream.receive_str() == "hello"


async def test_a_task_may_refuse_a_large_upload_at_once_and_close(rig, tmp_path):
    async def refuse(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.transport.abort()

    (tmp_path / "body").write_bytes(bytes(10_000_000))
    with closing(await asyncio.start_server(refuse, "127.0.0.1", 0)) as server:
        await rig.serve(
            service("web", [Route(host="shop.test")], App("web", server.sockets[0].getsockname()[1]))
        )
        upload = ("--http1.1", "-H", "Expect:", "-T", tmp_path / "body")
        assert {await curl(rig, "shop.test/a", *upload) for _ in range(20)} == {"1.1 413"}
