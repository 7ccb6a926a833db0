"""The HTTP client against servers on the loopback interface."""

import base64
import gzip
import os
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from manager.notifications.heartbeat import ping
from pyswarm.host.http_client import HttpClient, RequestFailed
from pyswarm.images.access import RegistryAccess
from tests.integration.registry_front import write_certificate
from tests.unit.timing import DEADLINE

CLIENT = HttpClient(tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), proxies=RegistryAccess(), timeout=DEADLINE)
LOGIN, BASIC = "ann:p%C3%A4ss", "Basic " + base64.b64encode("ann:päss".encode()).decode()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.path, self.headers))
        status, headers, body = self.server.answer
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_CONNECT = do_GET


@pytest.fixture
def serve(monkeypatch):
    """Start servers that always give one answer, and record their `requests`."""
    servers = []

    def start(status=200, headers=None, body=b"1"):
        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.answer, server.requests = (status, headers or {}, body), []
        server.address = f"127.0.0.1:{server.server_port}"
        server.url = f"http://{server.address}"
        servers.append(server)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        return server

    for name in ("http_proxy", "https_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.fixture
def silent():
    """An address that ignores connections, because its backlog is full."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.socket() as waiting:
        waiting.connect(server.getsockname())
        yield server.getsockname()


def get(url, client=CLIENT, limit=100):
    return client.fetch("GET", url, limit=limit)


def test_a_silent_address_does_not_use_up_the_timeout(serve, silent, monkeypatch):
    entries = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", at) for at in (silent, serve().server_address)]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: entries)
    assert get("http://dual.test").body == b"1"


def test_a_silent_server_times_out(silent):
    with pytest.raises(RequestFailed, match=r"^timed out$"):
        get(f"http://127.0.0.1:{silent[1]}", replace(CLIENT, timeout=0.01))


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nConnection: close\r\n\r\n1",
        b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n" + bytes(500),
        b"something else\r\n\r\n",
    ],
    ids=["last", "unfinished", "invalid"],
)
def test_a_connection_ends_with_its_request_even_if_the_server_never_ends_tls(tmp_path, answer):
    certificate, tls = tmp_path / "server.crt", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    write_certificate(certificate, "app.test")
    tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
    client = replace(CLIENT, tls=ssl.create_default_context(cafile=certificate), server_name="app.test")

    def respond():
        connection = tls.wrap_socket(server.accept()[0], server_side=True)
        connection.recv(65_536)
        connection.sendall(answer)
        return connection

    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        server.settimeout(DEADLINE)
        responding = threads.submit(respond)
        with suppress(RequestFailed):
            get(f"https://127.0.0.1:{server.getsockname()[1]}", client)
        with responding.result() as connection, socket.socket(fileno=os.dup(connection.fileno())) as tcp:
            tcp.settimeout(DEADLINE)
            with suppress(ConnectionResetError):
                while tcp.recv(65_536):  # raises TimeoutError unless the client has closed
                    pass


def test_a_body_is_limited_and_not_decompressed(serve):
    packed = gzip.compress(b"data")
    server = serve(headers={"Content-Encoding": "gzip", "Link": "x" * 20_000}, body=packed)
    assert get(server.url).body == packed
    assert get(server.url, limit=3).body == packed[:3]
    assert server.requests[0][1]["Accept-Encoding"] == "identity"


@pytest.mark.parametrize(
    ("path", "sent"), [("/a%2Fb%7E?s=%2F%3d+", "/a%2Fb%7E?s=%2F%3d+"), ("/a b", "/a%20b")]
)
def test_a_url_is_encoded_only_if_it_must_be(serve, path, sent):
    target = serve()
    get(target.url + path)
    get(serve(302, {"Location": target.url + path}).url)
    assert [path for path, _ in target.requests] == [sent, sent]


def test_a_redirect_carries_no_login_cookie_or_body(serve):
    target = serve()
    first = serve(307, {"Location": target.url, "Set-Cookie": "a=1"})
    assert get(f"http://{LOGIN}@{first.address}").ok
    assert CLIENT.fetch("POST", first.url, body=b"secret", limit=1).status == 307
    assert first.requests[0][1]["Authorization"] == BASIC
    [(_, headers)] = target.requests
    assert "Authorization" not in headers and "Cookie" not in headers


def test_the_environment_gives_a_proxy_but_no_logins(serve, monkeypatch, tmp_path):
    proxy = serve()
    (tmp_path / "netrc").write_text("default login ann password secret")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    monkeypatch.setenv("http_proxy", f"{LOGIN}@{proxy.address}")
    get("http://app.invalid/x")
    [(path, headers)] = proxy.requests
    assert (path, headers["Proxy-Authorization"]) == ("http://app.invalid/x", BASIC)
    assert "Authorization" not in headers


def test_a_proxys_refusal_omits_its_password(serve):
    proxy = serve(407)
    client = replace(CLIENT, proxies=RegistryAccess(proxy=f"http://{LOGIN}@{proxy.address}"))
    with pytest.raises(RequestFailed, match=r"^the proxy answered 407 Proxy Authentication Required$"):
        get("https://app.invalid", client)
    [(path, headers)] = proxy.requests
    assert (path, headers["Proxy-Authorization"]) == ("app.invalid:443", BASIC)


@pytest.mark.parametrize(
    ("status", "headers", "error"),
    [
        (200, {}, ""),
        (404, {}, "the server answered with status 404"),
        (302, {"Location": "/secret"}, "cannot connect: too many redirects"),
        (302, {"Location": "ftp://127.0.0.1/secret"}, "cannot connect: a redirect has no HTTP or HTTPS URL"),
        (200, {"Content-Length": "secret"}, "cannot connect: the response is not valid HTTP"),
    ],
)  # fmt: skip
async def test_a_heartbeats_error_omits_its_url(serve, status, headers, error):
    assert await ping(f"{serve(status, headers).url}/secret".encode()) == error


def test_failures_to_connect_are_named(serve):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(RequestFailed, match=r"^Connection refused$"):
            get(f"http://127.0.0.1:{unused.getsockname()[1]}")
    with pytest.raises(RequestFailed, match=r"^\[SSL"):
        get(f"https://{serve().address}")
    for url in ("http://127.0.0.1:port/", "http://[::1/", "http:///path"):
        with pytest.raises(RequestFailed, match="not valid"):
            get(url)
