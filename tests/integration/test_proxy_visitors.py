"""The real HAProxy behind a CDN or load balancer, and its rate limits, compression and HTTPS backends."""

import asyncio
import json
import socket
import ssl
import struct
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from pyswarm.objects import ProxyChallenge, ProxyTarget
from pyswarm.specs import ProxySettings, Route
from tests.integration.proxy_rig import PORTS, REFUSING, certificate, curl, plain, service, stopping
from tests.unit.timing import until

CDN, BALANCER, STRANGER, VISITOR = "127.0.0.1", "127.0.0.2", "127.0.0.3", "198.51.100.7"
SETTINGS = ProxySettings(trusted_proxies=(CDN, "10.0.0.0/8", "fd00::/8"), proxy_protocol_from=(BALANCER,))
CHAINS = {
    (VISITOR,): VISITOR,
    (): CDN,
    (f"192.0.2.1, {VISITOR},10.0.0.1 , fd00::1",): VISITOR,
    ("192.0.2.1", f"{VISITOR}, 10.0.0.1", "10.0.0.2"): VISITOR,
    ("192.0.2.1, " * 500 + VISITOR + ", 10.0.0.1" * 9,): VISITOR,
    (f"{VISITOR}:4711, 10.0.0.1:80",): VISITOR,
    (f"::ffff:{VISITOR}",): VISITOR,
    ("2001:DB8::7",): "2001:db8::7",
    ("[2001:db8::7]:4711, [fd00::1]",): "2001:db8::7",
    ("10.0.0.2, 10.0.0.1",): "10.0.0.2",
    (f"unknown, {VISITOR}",): VISITOR,
    (f'192.0.2.1, "a, {VISITOR}',): VISITOR,
    ("192.0.2.1, unknown, 10.0.0.1",): "10.0.0.1",
    ("192.0.2.1, 999.0.2.1",): CDN,
    ("192.0.2.1x",): CDN,
    ("",): CDN,
}


def forwarded(visitor, scheme="https"):
    return {"X-Forwarded-For": visitor, "X-Forwarded-Proto": scheme}


def connect(source, preamble=b"", tls=False, alpn="http/1.1"):
    stream = socket.create_connection(("127.0.0.1", PORTS[tls]), 60, (source, 0))
    stream.sendall(preamble)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    return context.wrap_socket(stream) if tls else stream


def visitors_seen(source, preamble=b"", tls=False):
    """Send a GET and a relayed POST that name a visitor. Returns the task's (address, scheme), or else the status."""
    results = set()
    with closing(HTTPConnection("127.0.0.1", PORTS[0])) as connection:
        connection.sock = connect(source, preamble, tls)
        for method in ("GET", "POST"):
            headers = {"Host": "shop.test", "X-Pyswarm-Http2": "1", **forwarded(VISITOR)}
            connection.request(method, "/", headers=headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    return response.status
                seen = json.load(response)
            results.add((seen["x-forwarded-for"], seen["x-forwarded-proto"]))
    [result] = results
    return result


async def test_each_request_on_a_cdns_connection_has_its_own_visitor(rig):
    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")), settings=SETTINGS)
    for method in ("GET", "POST"):
        for lines, visitor in CHAINS.items():
            headers = [("X-Forwarded-For", line) for line in lines]
            seen = await rig.seen("shop.test", method=method, headers=headers)
            assert (seen["x-forwarded-for"], seen["x-real-ip"]) == (visitor, visitor), lines
    await until(lambda: rig.log.read_text().count('"client"') == 2 * len(CHAINS))
    logged = [json.loads(line)["client"] for line in rig.log.read_text().splitlines() if '"client"' in line]
    assert sorted(logged) == sorted([*CHAINS.values()] * 2)


async def test_each_stream_of_a_cdns_http2_connection_has_its_own_visitor(rig):
    await rig.serve(
        service("web", [plain("shop.test", allow=(VISITOR,))], await rig.app("web")), settings=SETTINGS
    )
    arguments = []
    for method in ("GET", "POST"):
        for visitor in (VISITOR, "", "192.0.2.1"):
            arguments += ["--next", "-sk", "--http2", "--noproxy", "*", "-X", method, "-o", "/dev/null"]
            arguments += ["-H", "Host: shop.test", "-H", f"X-Forwarded-For: {visitor}"]
            arguments += ["-w", "%{num_connects}:%{http_code} ", rig.url(CDN, "https")]
    output = await asyncio.to_thread(subprocess.check_output, ["curl", *arguments[1:]], text=True)
    assert output.split() == ["1:200", "0:403", "0:403", "0:200", "0:403", "0:403"]


async def test_redirects_and_allow_follow_the_visitor_only_while_the_cdn_is_trusted(rig):
    web = service("web", [Route(host="shop.test", allow=(VISITOR,))], await rig.app("web"))
    await rig.serve(web, settings=SETTINGS)
    assert await asyncio.to_thread(visitors_seen, CDN) == (VISITOR, "https")
    assert await asyncio.to_thread(visitors_seen, STRANGER) == 403
    assert await curl(rig, "shop.test", "-d", "a", "-H", f"X-Forwarded-For: {VISITOR}") == "2 200"
    assert (await rig.fetch("shop.test", headers=forwarded("192.0.2.1"))).status == 403
    for scheme, status in {"HTTPS": 200, "https, http": 200, "http": 308, "other": 308}.items():
        assert (await rig.fetch("shop.test", headers=forwarded(VISITOR, scheme))).status == status
    pid = rig.pid
    await rig.serve(web, settings=ProxySettings())
    await until(lambda: not Path(f"/proc/{pid}").exists() or stopping(pid))
    assert (await rig.fetch("shop.test", headers=forwarded(VISITOR))).status == 403


async def test_the_proxy_protocol_is_read_only_from_named_addresses(rig):
    await rig.serve(service("web", [plain("shop.test")], await rig.app("web")), settings=SETTINGS)
    v1, v2 = b"PROXY TCP4 192.0.2.9 127.0.0.1 1 80\r\n", b"\r\n\r\n\0\r\nQUIT\n"
    preambles = {
        v1: "192.0.2.9",
        b"PROXY TCP6 2001:db8::9 ::1 1 80\r\n": "2001:db8::9",
        v2 + bytes([0x21, 0x11, 0, 12, 192, 0, 2, 9, 127, 0, 0, 1, 0, 1, 0, 80]): "192.0.2.9",
        v2 + bytes([0x20, 0, 0, 0]): BALANCER,
    }
    for scheme in ("http", "https"):
        for preamble, visitor in preambles.items():
            assert await asyncio.to_thread(visitors_seen, BALANCER, preamble, scheme == "https") == (
                visitor,
                scheme,
            )
    from_cdn = v1.replace(b"192.0.2.9", b"10.0.0.1")
    assert await asyncio.to_thread(visitors_seen, BALANCER, from_cdn) == (VISITOR, "https")
    assert await asyncio.to_thread(visitors_seen, STRANGER) == (STRANGER, "http")
    assert await asyncio.to_thread(visitors_seen, STRANGER, v1) == 400
    assert "HTTP/2" not in rig.log.read_text()


async def test_health_checks_and_challenges_need_no_certificate(rig):
    def check(tls):
        with connect(STRANGER, tls=tls) as stream:
            stream.sendall(b"GET /.well-known/pyswarm/health HTTP/1.0\r\n\r\n")
            return stream.recv(100).split()[1]

    web = service("web", [Route(host="shop.test", allow=(VISITOR,))])
    await rig.serve(web, challenges=(ProxyChallenge(token="t", answer="t.key"),))
    assert [await asyncio.to_thread(check, tls) for tls in (False, True)] == [b"200", b"200"]
    assert await curl(rig, "shop.test/.well-known/pyswarm/health") == "2 200"
    assert await curl(rig, "shop.test/.well-known/acme-challenge/t") == "2 200"


async def test_unknown_acme_tokens_reach_the_task_under_its_access_rules(rig):
    routes = [
        Route(host="a.test"),
        Route(host="b.test", allow=(VISITOR,)),
        Route(host="c.test", basic_auth="users"),
    ]
    await rig.serve(service("web", routes, await rig.app("web")))
    path = "/.well-known/acme-challenge/own"
    assert [(await rig.fetch(route.host + path)).status for route in routes] == [200, 403, 308]
    assert await curl(rig, f"c.test{path}") == "2 401"
    other = await rig.fetch(f"a.test{path}/page?a=b", headers={"Host": "a.test:80"})
    assert other.headers["Location"] == f"https://a.test{path}/page?a=b"


async def test_a_rate_limit_counts_each_request_once_per_visitor_and_route(rig):
    app = await rig.app("web")
    routes = [plain(host, rate_limit="3/h") for host in ("a.test", "b.test")]
    await rig.serve(service("web", routes, app), settings=SETTINGS)
    network = [f"2001:db8::{number}" for number in range(4)]
    for route in routes:
        for method, visitors in (("GET", [VISITOR] * 4), ("POST", ["198.51.100.8"] * 4), ("GET", network)):
            responses = [
                await rig.fetch(route.host, method, headers=forwarded(visitor)) for visitor in visitors
            ]
            assert [response.status for response in responses] == [200, 200, 200, 429]
            assert responses[-1].headers["Retry-After"] == "3600"
    assert len(app.seen) == 18


async def test_text_is_compressed_and_event_streams_are_not(rig):
    await rig.serve(service("web", [plain("a.test", compress=True), plain("b.test")], await rig.app("web")))
    for method in ("GET", "POST"):
        response = await rig.fetch("a.test/?type=text/html", method)
        assert (response.headers["Content-Encoding"], response.headers["Vary"]) == ("gzip", "Accept-Encoding")
        assert json.loads(await response.text())["task"] == "web"
    for host, accepted in (("a.test", "identity"), ("b.test", "gzip")):
        assert (
            "Content-Encoding"
            not in (await rig.fetch(f"{host}/?type=text/html", headers={"Accept-Encoding": accepted})).headers
        )
    async with rig.client.get(rig.url("a.test/events")) as events:
        assert "Content-Encoding" not in events.headers
        assert await events.content.readline() == b"data: first\n"


async def test_compression_holds_back_no_part_of_a_stream(rig):
    await rig.serve(service("web", [plain("a.test", compress=True)], await rig.app("web")))
    for kind in ("text/plain", "application/json", "application/jsonl"):
        for method in ("GET", "POST"):
            url = rig.url(f"a.test/events?type={kind}")
            async with asyncio.timeout(10), rig.client.request(method, url) as stream:
                assert await stream.content.readexactly(13) == b"data: first\n\n"


async def test_a_task_that_speaks_only_tls_gets_the_host_as_its_server_name(rig, tmp_path):
    async def answer(reader, writer):
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")

    own, names, context = certificate("localhost"), set(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "task.pem").write_bytes(own.chain.encode() + own.key)
    context.load_cert_chain(tmp_path / "task.pem")
    context.sni_callback = lambda stream, name, context: names.add(name)
    routes = [plain("shop.test", protocol="https")]
    await rig.serve(service("web", routes))
    with closing(await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context)) as server:
        task = ProxyTarget(task_id="web", address="127.0.0.1", port=server.sockets[0].getsockname()[1])
        await rig.serve(service("web", routes, task, REFUSING))
        assert [(await rig.fetch("shop.test", method)).status for method in ("GET", "POST") * 2] == [204] * 4
    assert names == {"shop.test"}


@pytest.mark.parametrize(("body", "status"), [(b"", 200), (b"a", 411)])
async def test_a_size_limit_accepts_an_http2_post_that_ends_with_an_empty_frame(rig, body, status):
    def frame(kind, flags, stream_id, payload):
        return len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, stream_id) + payload

    await rig.serve(service("web", [plain("shop.test", max_body_size=1000)], await rig.app("web")))
    settings, post = frame(4, 0, 0, b""), frame(1, 4, 1, b"\x83\x87\x84\x01\x09shop.test")
    with await asyncio.to_thread(connect, CDN, tls=True, alpn="h2") as stream:
        stream.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + settings + post)
        await until(
            lambda: "be=b1" in rig.proxy._haproxy.command("show sess") or "POST" in rig.log.read_text()
        )
        stream.sendall(frame(0, 1, 1, body))
        await until(lambda: "POST" in rig.log.read_text())
    assert f'"status":{status}' in rig.log.read_text()
