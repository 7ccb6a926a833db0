"""Domains with `sign_in` in the real HAProxy: whom the gate admits, and what the app learns."""

from __future__ import annotations

import base64
import hashlib
import json
import socket
import time
from dataclasses import replace
from http.cookies import SimpleCookie
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest
from joserfc import jwk, jwt

from manager.changes.ui_domain import new_link
from node_agent.proxy.gate import COOKIE, STATE_COOKIE
from pyswarm.objects import Gate, Visitor
from pyswarm.rules.sign_in import TICKET_PATH, signing_key
from pyswarm.specs import Route
from tests.integration.proxy_rig import PORTS, curl, running, service
from tests.unit.timing import DEADLINE

LINK = new_link("cluster", time.time(), bytes)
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


def private(address, *admitted, **options):
    host, _, path = address.partition("/")
    return Route(host=host, path=f"/{path}", https_redirect=False, **options).with_sign_in(admitted or ["*"])


def web_ui(*visitors, link=LINK):
    return service("web-ui", [Route(host="ui.test")], link=link, gate=Gate(visitors=visitors))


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

    async def exchange(state, **claims):
        ticket = token(**{"purpose": "ticket", "state": query["state"], "path": path, **claims})
        headers = {"Cookie": f"{STATE_COOKIE}={state}"} if state else {}
        return await rig.fetch(f"app.test{TICKET_PATH}?ticket={ticket}", headers=headers)

    back = await exchange(state)
    assert (back.status, back.headers["Location"]) == (303, "https://app.test/a%20b?x=1&y=%2F")
    given = cookies_of(back)[COOKIE]
    assert (given["secure"], given["httponly"], given["samesite"], given["domain"]) == (True, True, "Lax", "")
    assert (await rig.seen("app.test/", headers={"Cookie": f"{COOKIE}={given.value}"}))[
        "remote-user"
    ] == ANN.name

    refused = [
        await exchange(""),
        await exchange("another-browser"),
        await exchange(state, purpose="cookie"),
        await exchange(state, exp=int(time.time()) - 1),
        await exchange(state, aud="team.test"),
        await exchange(state, sid="unknown"),
        await rig.fetch(f"app.test{TICKET_PATH}", headers=cookie()),
    ]
    assert [(each.status, cookies_of(each)) for each in refused] == [
        (s, {}) for s in (400, 303, 400, 400, 400, 503, 400)
    ]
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
    for path in ("hooks", "hooks/", "hooks/git/a.b?token=%2e%2e/x"):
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
