"""Domains with `sign_in` in the real HAProxy: whom the gate admits, and what the app learns."""

import asyncio
import base64
import hashlib
import json
import re
import socket
import ssl
import time
from contextlib import closing, suppress
from dataclasses import replace
from http.cookies import SimpleCookie
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest
from joserfc import jwk, jwt

from manager.domains.ui_domain import new_link
from node_agent.proxy import streams
from node_agent.proxy.gate import COOKIE, STATE_COOKIE
from pyswarm.objects import Visitor
from pyswarm.plumbing.concurrency import Background
from pyswarm.rules.domains.sign_in import TICKET_PATH, signing_key
from pyswarm.specs import Route
from tests.integration.gate_requests import AMBIGUOUS, LINK, SPELLINGS, chunked, private, web_ui
from tests.integration.proxy_rig import PORTS, App, curl, plain, running, send_raw, service
from tests.unit.timing import DEADLINE, until

LATER = time.time() + 40_000
ANN = Visitor(
    session_id="a1",
    limit=LATER,
    name="ann@shop.test",
    email="ann@shop.test",
    groups=("cn=a,ou=b", "Büro 1;x", "devs"),
)
BOB = Visitor(session_id="b1", limit=LATER, name="bob")
EVE = Visitor(session_id="e1", limit=LATER, name="eve", groups=("devs2", "x,devs", "x|devs", "Devs"))
ENDED = Visitor(session_id="old", limit=time.time() - 1, name="bob")
BROWSER = {"Accept": "text/html,*/*", "Sec-Fetch-Mode": "navigate"}


def token(purpose="cookie", link=LINK, alg="HS256", **claims):
    claims = {"aud": "app.test", "sid": "a1", "exp": int(time.time()) + 3600, **claims}
    key = jwk.OctKey.import_key(signing_key(link.proxy, purpose))
    return jwt.encode({"alg": alg}, {k: v for k, v in claims.items() if v is not None}, key, [alg])


def encoded(value):
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


def cookie(**claims):
    return {"Cookie": f"{COOKIE}={token(**claims)}"}


def cookies_of(response):
    return {
        name: each
        for line in response.headers.getall("Set-Cookie", ())
        for name, each in SimpleCookie(line).items()
    }


@pytest.fixture
async def rig(tmp_path):
    async with running(tmp_path) as rig:
        rig.task = await rig.app("task")
        routes = [
            private("app.test", open_paths=("/hooks",)),
            private("team.test", "BOB", "group:devs", "group:it's a $(group) #"),
            private("*.wild.test"),
            Route(host="public.test", tls="off"),
        ]
        neighbour = service("neighbour", [Route(host="app.test", path="/other", tls="off")], rig.task)
        rig.apps = service("app", routes, rig.task), neighbour
        report = await rig.serve(*rig.apps, web_ui(ANN, BOB, EVE, ENDED))
        assert not report.problems
        yield rig


async def test_a_browser_is_sent_to_sign_in_and_returns_to_its_address(rig):
    sent = await rig.fetch("app.test/a%20b?x=1&y=%2F", headers=BROWSER)
    location, state = urlsplit(sent.headers["Location"]), cookies_of(sent)[STATE_COOKIE].value
    query = {name: value for name, (value,) in parse_qs(location.query).items()}
    assert (sent.status, location[:3], query["host"]) == (302, ("https", "ui.test", "/sign-in"), "app.test")
    assert query["state"] == hashlib.sha256(state.encode()).hexdigest().upper()
    path = base64.urlsafe_b64decode(query["path"] + "==").decode()

    async def exchange(state, more="", **claims):
        ticket = token(**{"purpose": "ticket", "state": query["state"], "path": path, **claims})
        headers = {"Cookie": f"{STATE_COOKIE}={state}"} if state else {}
        return await rig.fetch(f"app.test{TICKET_PATH}?ticket={ticket}{more}", headers=headers)

    back = await exchange(state)
    assert (back.status, back.headers["Location"]) == (303, "https://app.test/a%20b?x=1&y=%2F")
    given = cookies_of(back)[COOKIE]
    assert (given["secure"], given["httponly"], given["samesite"], given["domain"]) == (True, True, "Lax", "")
    assert (await rig.seen("app.test/", headers={"Cookie": f"{COOKIE}={given.value}"}))[
        "remote-user"
    ] == ANN.name

    refused = [
        await exchange("", "&again=1"),
        await exchange("another-browser"),
        await exchange(state, purpose="cookie"),
        await exchange(state, exp=int(time.time()) - 1),
        await exchange(state, aud="team.test"),
        await exchange(state, sid="unknown"),
        await rig.fetch(f"app.test{TICKET_PATH}?ticket=x", headers=cookie()),
    ]
    assert [(each.status, cookies_of(each)) for each in refused] == [
        (s, {}) for s in (400, 303, 400, 400, 400, 503, 400)
    ]
    for response in refused:
        assert response.status == 303 or f'href="https://app.test{TICKET_PATH}?' in await response.text()
    began_over_http = await exchange("")
    assert began_over_http.headers["Location"].endswith("&again=1")
    assert list(cookies_of(began_over_http)) == [STATE_COOKIE]
    foreign = await exchange(state, path="//evil.test/")
    assert urlsplit(foreign.headers["Location"]).hostname == "app.test"
    assert "ticket=" not in rig.log.read_text()


async def test_only_a_current_cookie_for_this_host_is_accepted(rig):
    header, claims, signature = token().split(".")
    bad = {
        "expired": token(exp=int(time.time()) - 1),
        "without expiry": token(exp=None),
        "another host": token(aud="team.test"),
        "a longer host": token(aud="app.test.evil.test"),
        "without host": token(aud=None),
        "a ticket": token("ticket"),
        "another key": token(link=replace(LINK, proxy=b"other")),
        "another algorithm": token(alg="HS512"),
        "an unknown session": token(sid="a"),
        "an ended session": token(sid="old"),
        "altered": f"{header}.{encoded({'aud': 'app.test', 'sid': 'b1', 'exp': int(LATER)})}.{signature}",
        "unsigned": f"{encoded({'alg': 'none'})}.{claims}.",
        "without signature": f"{header}.{claims}.",
        "cut": token()[:-4],
        "empty": "",
    }
    statuses = {
        name: (await rig.fetch("app.test/", headers={"Cookie": f"{COOKIE}={t}"})).status
        for name, t in bad.items()
    }
    assert statuses == dict.fromkeys(bad, 401)
    assert (await rig.fetch("b.wild.test/", headers=cookie(aud="a.wild.test"))).status == 401
    assert not rig.task.seen
    assert (await rig.fetch("a.wild.test/", headers=cookie(aud="a.wild.test"))).status == 200


async def test_a_list_admits_its_users_and_groups(rig):
    responses = [
        await rig.fetch("team.test/", headers=cookie(aud="team.test", sid=s)) for s in ("a1", "b1", "e1")
    ]
    assert [each.status for each in responses] == [200, 200, 403]
    assert "signed in as eve" in await responses[2].text()


async def test_the_app_gets_the_identity_and_neither_the_cookie_nor_a_visitors_claims(rig):
    forged = dict.fromkeys(
        (
            *("Remote-User", "REMOTE_USER", "remote.user", "Remote-Email", "Remote_Groups", "Remote-Name"),
            *(
                "X-Forwarded-User",
                "X_Forwarded_Email",
                "X-Forwarded_Groups",
                "X-Forwarded-Preferred-Username",
            ),
            *(
                "X-WebAuth-User",
                "X_WEBAUTH_ROLE",
                "X-Auth-Request-User",
                "X-Remote-User",
                "X-Authentik-Username",
            ),
            *("X-Original-URL", "X_Rewrite_Url"),
        ),
        "forged",
    )
    for method in ("GET", "POST", "POST"):  # the second POST is relayed
        sent = {**forged, "Cookie": f"a=1; {COOKIE}={token()}; {STATE_COOKIE}=x; b=2"}
        seen = await rig.seen("app.test/", method=method, headers=sent)
        assert "forged" not in str(seen)
        assert (seen["cookie"], seen["x-webauth-user"], seen["x-forwarded-email"]) == (
            "a=1; b=2",
            ANN.name,
            ANN.email,
        )
        assert seen["remote-groups"] == "cn=a%2Cou=b,Büro 1;x,devs"
    seen = await rig.seen("app.test/", headers={**forged, **cookie(sid="b1")})
    assert not {"cookie", "remote-email", "remote-groups"} & seen.keys()
    for address in ("app.test/hooks", "public.test/"):
        assert "forged" not in str(await rig.seen(address, headers=forged))
    assert "cookie" not in await rig.seen("app.test/other", headers=cookie())


async def test_only_plain_paths_below_an_open_one_are_open(rig):
    for path in ("hooks", "hooks/", "hooks/(shop)/$id!.js", "hooks/git/a.b?token=%2e%2e/x"):
        assert (await rig.fetch(f"app.test/{path}", "POST")).status == 200
    rig.task.seen.clear()
    tricks = (
        *("hooksx", "HOOKS", "hooks/../admin", "hooks/%2e%2e/admin", "hooks/..;/admin", "hooks;/../admin"),
        *(
            "hooks%2f..%2fadmin",
            "hooks/%252e%252e/admin",
            "hooks/..\\admin",
            "hooks/x\\..\\..\\admin",
            "/hooks",
        ),
        *(
            "admin/../hooks",
            "admin?/hooks",
            "admin;/hooks",
            "%68ooks",
            "hooks/.../x",
            "hooks/%00",
            "hooks#/../admin",
        ),
    )
    for path in tricks:
        with socket.create_connection(("127.0.0.1", PORTS[0]), timeout=DEADLINE) as raw:
            raw.sendall(f"GET /{path} HTTP/1.1\r\nHost: app.test\r\nX-Forwarded-Uri: /hooks\r\n\r\n".encode())
            assert raw.recv(12)[9:] in (b"400", b"401"), path
    assert not rig.task.seen


async def test_other_clients_get_401_and_a_form_is_not_lost(rig):
    for headers in ({}, {**BROWSER, "Sec-Fetch-Mode": "cors"}):
        assert (await rig.fetch("app.test/", headers=headers)).status == 401
    assert await curl(rig, "app.test/", "--http2") == "2 401"
    stale = await rig.fetch("app.test/new<script>", "POST", headers=BROWSER, data="text=1")
    assert stale.status == 401
    assert "<a href=https://app.test/new target=_blank>" in await stale.text()

    assert not cookies_of(await rig.fetch("app.test/", headers=cookie()))
    posted = await rig.fetch("app.test/", "POST", headers=cookie(exp=int(time.time()) + 120), data="text=1")
    assert ((await posted.json())["size"], posted.headers["Cache-Control"]) == (6, "private")
    key = jwk.OctKey.import_key(signing_key(LINK.proxy, "cookie"))
    assert jwt.decode(cookies_of(posted)[COOKIE].value, key).claims["exp"] > time.time() + 3500


async def test_a_websocket_needs_the_cookie(rig):
    async with rig.client.ws_connect(rig.url("app.test/ws"), headers=cookie()) as stream:
        await stream.send_str("hello")
        assert await stream.receive_str() == "hello"
    with pytest.raises(aiohttp.WSServerHandshakeError, match="401"):
        await rig.client.ws_connect(rig.url("app.test/ws"))


async def test_an_open_websocket_outlasts_its_session(rig):
    async with rig.client.ws_connect(rig.url("app.test/ws"), headers=cookie()) as stream:
        await rig.serve(*rig.apps, web_ui(BOB))
        assert (await rig.fetch("app.test/", headers=cookie())).status == 401
        await stream.send_str("hello")
        assert await stream.receive_str() == "hello"


async def test_the_identity_is_in_each_documented_header(rig):
    await rig.serve(*rig.apps, web_ui(replace(ANN, name="ann", groups=("5%", "a,b", "c|d"))))
    seen = await rig.seen("app.test/", headers=cookie())
    assert seen["remote-user"] == seen["x-forwarded-user"] == seen["x-webauth-user"] == "ann"
    assert seen["remote-email"] == seen["x-forwarded-email"] == ANN.email
    assert seen["remote-groups"] == seen["x-forwarded-groups"] == "5%25,a%2Cb,c%7Cd"


async def test_a_sibling_host_may_use_the_methods_that_only_read(rig):
    headers = {"Origin": "https://blog.app.test", **cookie()}
    for method in ("GET", "HEAD", "OPTIONS"):
        assert (await rig.fetch("app.test/", method, headers=headers)).status == 200


async def test_a_removed_session_ends_without_a_reload_and_the_gate_fails_closed(rig):
    async def status(*services, **claims):
        await rig.serve(*services)
        return (await rig.fetch("app.test/", headers=cookie(**claims))).status

    pid = rig.pid
    assert await status(*rig.apps, web_ui(BOB)) == 401
    assert await status(*rig.apps, web_ui(ANN)) == 200
    assert rig.pid == pid
    assert await status(*rig.apps, web_ui(ANN, link=new_link("cluster", time.time(), bytes))) == 401
    assert await status(*rig.apps) == 503
    assert await status(*rig.apps, replace(web_ui(ANN), gate=None)) == 503
    as_an_older_release_reads_it = replace(private("app.test"), sign_in=())
    assert await status(service("app", [as_an_older_release_reads_it], rig.task), web_ui(ANN)) == 401


async def test_a_service_workers_page_links_to_the_address_that_starts_a_sign_in(rig):
    assert f"https://app.test{TICKET_PATH}" in await (await rig.fetch("app.test/api")).text()
    assert (await rig.fetch(f"app.test{TICKET_PATH}")).status == 302
    worker = {**BROWSER, "Sec-Fetch-Mode": "same-origin"}
    page = await rig.fetch('app.test/a%20b?c="<d>&e=+', headers=worker)
    started = await rig.fetch(re.search('href="https://(.*?)"', await page.text())[1], headers=worker)
    (path,) = parse_qs(urlsplit(started.headers["Location"]).query)["path"]
    assert base64.urlsafe_b64decode(path + "==") == b'/a%20b?c="<d>&e=+'
    assert STATE_COOKIE in cookies_of(started)


async def test_other_cookies_neither_hide_nor_replace_the_visitors(rig):
    own = cookie()["Cookie"]
    for other in ('screen=15"', r"j={\"a\":1}", "bare", "$x=1", f"x=1, {COOKIE}={token(sid='b1')}"):
        for lines in ([f"{other}; {own}"], [f"{own}; {other}; {own}"], [own, other], [other, own]):
            seen = await rig.seen("app.test/", headers=[("Cookie", line) for line in lines])
            assert (seen["remote-user"], seen["cookie"]) == (ANN.name, other)


async def test_a_page_of_a_sibling_host_cannot_act_as_the_visitor(rig):
    own, sibling = {"Origin": f"https://app.test:{PORTS[0]}"}, {"Origin": "https://blog.app.test"}
    for headers in (
        sibling,
        {"Origin": "null"},
        {"Origin": f"http://app.test:{PORTS[0]}"},
        {"Sec-Fetch-Site": "same-site"},
    ):
        sent = headers | cookie()
        for method, status in {"POST": 401, "DELETE": 401, "PROPPATCH": 401, "GET": 200}.items():
            assert (await rig.fetch("app.test/", method, headers=sent)).status == status
        assert "remote-user" not in await rig.seen("app.test/hooks", method="POST", headers=sent)
        with pytest.raises(aiohttp.WSServerHandshakeError, match="401"):
            await rig.client.ws_connect(rig.url("app.test/ws"), headers=sent)
    for headers in (own, {"Origin": "null", "Sec-Fetch-Site": "same-origin"}):
        assert (await rig.fetch("app.test/", "POST", headers=headers | cookie())).status == 200
    await (await rig.client.ws_connect(rig.url("app.test/ws"), headers=own | cookie())).close()


async def test_no_option_undoes_a_guard(rig):
    options = {
        "request_headers": {"remote-user": "root", "Remote-Groups": "admins"},
        "response_headers": {"Cache-Control": "max-age=60", "CDN-Cache-Control": "public", "Set-Cookie": ""},
    }
    routes = [
        private("app.test", open_paths=("/hooks",), **options),
        plain("lan.test", allow=("127.0.0.1",), **options),
    ]
    await rig.serve(service("app", routes, rig.task), web_ui(BOB))
    admitted = await rig.fetch("app.test/", headers=cookie(sid="b1", exp=int(time.time()) + 120))
    seen = await admitted.json()
    assert (seen["remote-user"], seen.get("remote-groups")) == ("bob", None)
    assert COOKIE in cookies_of(admitted)
    for response in (admitted, await rig.fetch("lan.test/")):
        assert response.headers.getall("Cache-Control") == ["max-age=60", "private"]
        assert "CDN-Cache-Control" not in response.headers
    assert (await rig.fetch("app.test/")).headers.getall("Cache-Control") == ["no-store"]
    assert (await rig.fetch("app.test/hooks")).headers.getall("Cache-Control") == ["max-age=60"]


async def statuses_at(rig, host, paths):
    return {path: (await rig.fetch(f"{host}/{path}")).status for path in paths}


async def test_each_guard_covers_every_spelling_of_its_path(rig):
    guarded = [
        private("app.test/admin"),
        plain("*.lan.test/admin", allow=("192.0.2.1",)),
        plain("basic.test/aDmin", basic_auth="none"),
    ]
    public = [plain(route.host) for route in guarded]
    await rig.serve(service("app", [*guarded, *public, plain("own.lan.test")], rig.task), web_ui(ANN))
    for host, refusal in {"app.test": 401, "a.lan.test": 403, "basic.test": 401}.items():
        expected = dict.fromkeys(SPELLINGS, refusal) | dict.fromkeys(AMBIGUOUS, 400)
        expected |= dict.fromkeys(
            ("", "Admins", "admin.css", "x/Admin", "100%25", "a;b/c%2Fd", "/a/b", "a..b/..."), 200
        )
        assert await statuses_at(rig, host, expected) == expected
    assert (await rig.seen("app.test/Admin", headers=cookie()))["path"] == "/Admin"
    assert (await rig.fetch("own.lan.test/Admin")).status == 200
    assert (await rig.fetch("app.test/admin%00")).status in (400, 401)  # HAProxy 3.2 does not decode it
    assert (await rig.fetch("app.test/", headers={"Host": "app.test:80/admin?"})).status == 400


async def test_no_spelling_trades_a_guard_for_a_weaker_one(rig):
    closed, passable = {"allow": ("192.0.2.1",)}, {"allow": ("127.0.0.1",)}
    routes = [
        plain("a.test", **closed),
        plain("a.test/lan", **passable),
        plain("a.test/api", strip_prefix=True),
        plain("a.test/api/admin", **closed),
    ]
    routes += [plain("b.test/api", strip_prefix=True), plain("b.test/api/admin", **closed)]
    await rig.serve(service("app", routes, rig.task))
    expected = {"lan/X%20y": 200, "api/X": 200, "API": 403}
    expected |= dict.fromkeys(("LAN", "%61pi", "/api/x", "api/..;/x", "api/Admin"), 400)
    assert await statuses_at(rig, "a.test", expected) == expected
    seen = await rig.seen("b.test/api%2Fx/admin", headers={"X-Original-URL": "/admin"})
    assert (seen["path"], seen.get("x-original-url")) == ("/x/admin", None)


@pytest.fixture
async def received(rig):
    """Serve a task that answers at the end of a chunked or empty body. Yields the bytes that reach it."""
    data = bytearray()

    async def record(reader, writer):
        tail = b""
        with closing(writer):
            while chunk := await reader.read(65536):
                data.extend(chunk)
                tail = (tail + chunk)[-1000:]
                if re.search(rb"\r\n(content-length: )?0\r\n(.+\r\n)*\r\n\Z", tail):
                    writer.write(b"HTTP/1.1 204 OK\r\nConnection: close\r\n\r\n")

    async with await asyncio.start_server(record, "127.0.0.1", 0) as server:
        task = App("recorder", server.sockets[0].getsockname()[1])
        await rig.serve(service("app", [private("app.test", open_paths=("/hooks",))], task), web_ui(ANN))
        yield data


async def test_a_chunked_upload_arrives_but_never_its_trailers(received):
    bodies, forged = ("", "{}", "x" * 500_000), "Remote-User: forged\r\n"
    for body in bodies:
        assert (await send_raw(chunked(body))).startswith("HTTP/1.1 204")
    requests = [chunked(body, forged) for body in bodies] + [
        chunked("{}", forged, "Content-Type: application/grpc\r\n")
    ]
    responses = await asyncio.gather(*map(send_raw, requests))
    assert {response[9:12] for response in responses} <= {"204", "400", "411"}

    reader, writer = await asyncio.open_connection("127.0.0.1", PORTS[0])
    with closing(writer):
        writer.write(chunked("early").removesuffix("0\r\n\r\n").encode())
        await until(lambda: b"early" in received)
        writer.write(f"0\r\n{forged}\r\n".encode())
        assert (await reader.readline())[9:12] in (b"204", b"400")
    assert b"forged" not in received


def headers_frame(fields, *, ends_stream):
    block = b"".join(
        b"\0%c%b%c%b" % (len(name), name.encode(), len(value), value.encode())
        for name, value in fields.items()
    )
    return len(block).to_bytes(3) + bytes([1, 4 | ends_stream, 0, 0, 0, 1]) + block


async def succeeds_over_http2(fields, more_frames=b""):
    """Begin a request whose headers do not end its stream, and return whether its status is 200."""
    context = ssl._create_unverified_context()
    context.set_alpn_protocols(["h2"])
    request = {":scheme": "https", ":authority": "app.test", ":path": "/hooks", **fields}
    reader, writer = await asyncio.open_connection("127.0.0.1", PORTS[1], ssl=context)
    with closing(writer):
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
        writer.write(headers_frame(request, ends_stream=False) + more_frames)
        while (frame := await reader.readexactly(9))[3] != 1:  # until the response's headers
            await reader.readexactly(int.from_bytes(frame[:3]))
        return await reader.readexactly(1) == b"\x88"


async def test_trailers_do_not_arrive_over_http2(received):
    trailers = headers_frame({"remote-user": "forged"}, ends_stream=True)
    kinds = ({}, {"content-type": "application/grpc"}, {"content-length": "0"})
    requests = [{":method": method, **kind} for method in ("GET", "POST") for kind in kinds]
    await asyncio.gather(*(succeeds_over_http2(request, trailers) for request in requests))
    assert b"forged" not in received


async def test_streams_without_trailers_pass_over_http2(rig):
    await rig.serve(service("app", [private("app.test", open_paths=("/hooks", "/ws"))], rig.task), web_ui())
    empty_data = b"\0\0\0\0\1\0\0\0\1"
    for method in ("GET", "POST"):
        assert await succeeds_over_http2({":method": method}, empty_data)
    assert await succeeds_over_http2(
        {":method": "CONNECT", ":path": "/ws", ":protocol": "websocket", "sec-websocket-version": "13"}
    )


async def test_an_open_path_takes_file_names_but_nothing_that_changes_its_structure(rig):
    names = ("My%20Report.pdf", "caf%C3%A9.jpg", "caf%c3%a9/", "users/ann%40x.org", "%E6%97%A5%E6%9C%AC")
    names += (
        "%F0%9F%8E%89.png",
        "Q&A's%20%5B1%5D%20%232%3F.txt",
        "a[1]*.txt",
        "a..b",
        "aZ0._~@:+=,()$!-",
        "x%20" * 2000,
    )
    assert await statuses_at(rig, "app.test/hooks", names) == dict.fromkeys(names, 200)
    closed = ("%2e%2e/x", "a%2Eb", "a%2Fb", "a%5cb", "a;b", "a%3Bb", "a%2541", "a%", "a%4", "%u002e", ".env")
    closed += ("a%00", "a%0A", "a%7f", "a%C2%85", "%20../x", "%20/x", "/x", "%E9", "%80", "%ED%A0%80")
    closed += ("%C0%AE%C0%AE/x", "%E0%80%AF", "%F0%80%80%AF", "%F4%90%80%80", "%EF%BC%8E%EF%BC%8E/x")
    assert set((await statuses_at(rig, "app.test/hooks", closed)).values()) == {400, 401}
    assert (await rig.fetch("app.test/HOOKS/a")).status == 401


async def test_a_response_that_comes_after_the_session_has_ended_is_withheld(rig):
    arrived, may_respond = asyncio.Event(), asyncio.Event()

    async def respond_late(reader, writer):
        with closing(writer):
            if await reader.read(65536):
                arrived.set()
                await may_respond.wait()
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nnews")

    with closing(await asyncio.start_server(respond_late, "127.0.0.1", 0)) as server:
        app = service("app", [private("app.test")], App("late", server.sockets[0].getsockname()[1]))
        await rig.serve(app, web_ui(ANN))
        request = (
            f"GET / HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\nCookie: {COOKIE}={token()}\r\n\r\n"
        )
        poll = asyncio.ensure_future(send_raw(request))
        await arrived.wait()
        await rig.serve(app, web_ui())
        await asyncio.sleep(streams.PERIOD)  # no request is checked earlier
        may_respond.set()
        assert "news" not in await poll


class Streams:
    """One visitor's WebSocket, and her event streams over HTTP/1.1 and HTTP/2. All are silent."""

    @classmethod
    async def open(cls, rig, background, visitor):
        self, headers = cls(), cookie(aud="team.test", sid=visitor.session_id)
        self.socket = await rig.client.ws_connect(rig.url("team.test/ws"), headers=headers)
        self.events = await rig.client.get(rig.url("team.test/events"), headers=headers)
        await self.events.content.readuntil(b"\n\n")
        count = len(rig.task.seen)
        self.http2 = background.start(curl(rig, "team.test/events", "--http2", "-b", headers["Cookie"]))
        await until(lambda: len(rig.task.seen) > count)
        return self

    async def wait_for_end(self):
        async with asyncio.timeout(DEADLINE):
            assert (await self.socket.receive()).type != aiohttp.WSMsgType.TEXT
            with pytest.raises(aiohttp.ClientPayloadError):
                await self.events.read()
            assert await self.http2 == "2 200"

    async def are_open(self):
        await self.socket.send_str("hello")
        return await self.socket.receive_str() == "hello" and not (self.events.closed or self.http2.done())


async def test_streams_end_with_their_session_also_in_a_replaced_process(rig):
    def team(*admitted):
        return service("app", [private("team.test", *admitted, compress=True)], rig.task)

    stays, removed, regrouped = (replace(ANN, session_id=id) for id in ("a1", "a2", "a3"))
    expiring = replace(ANN, session_id="a4", limit=time.time() + 8)
    visitors, background = (expiring, removed, regrouped, BOB, stays), Background()
    await rig.serve(team("BOB", "group:devs"), web_ui(*visitors))
    try:
        *ending, staying = [await Streams.open(rig, background, visitor) for visitor in visitors]
        await rig.stop_agent()
        rig.start_agent()
        await rig.serve(
            team("group:devs"), web_ui(expiring, replace(regrouped, groups=("devs",)), BOB, stays)
        )
        await asyncio.gather(*(each.wait_for_end() for each in ending))
        assert await staying.are_open()
        await rig.serve(team("group:devs"), web_ui(stays, link=new_link("c1", time.time(), bytes)))
        await staying.wait_for_end()
    finally:
        await background.end()


async def test_busy_streams_end_with_their_session(rig):
    """Their filter finds the session ended while it holds data, which a silent stream's never does."""

    async def read_events():
        events = await rig.client.get(rig.url("app.test/events?busy"), headers=cookie())
        with pytest.raises(aiohttp.ClientPayloadError):
            await events.read()

    async def read_events_over_http2():
        assert await curl(rig, "app.test/events?busy", "--http2", "-b", cookie()["Cookie"]) == "2 200"

    async def chat():
        async with rig.client.ws_connect(rig.url("app.test/ws"), headers=cookie()) as socket:
            with suppress(ConnectionError):
                while not socket.closed:
                    await socket.send_str("hello")
                    await socket.receive()

    async def upload():
        async def pieces():
            while True:
                yield b"more"
                await asyncio.sleep(0.05)

        with suppress(aiohttp.ClientError):
            async with rig.client.post(rig.url("app.test/"), data=pieces(), headers=cookie()) as response:
                assert response.status >= 400

    app = service("app", [private("app.test", compress=True)], rig.task)
    await rig.serve(app, web_ui(ANN))
    clients, count = (read_events, read_events_over_http2, chat, upload), len(rig.task.seen)
    async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(client())
        await until(lambda: len(rig.task.seen) == count + len(clients))
        await rig.serve(app, web_ui())
    assert (await rig.fetch("app.test", headers=cookie())).status == 401
