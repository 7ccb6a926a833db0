"""How the sender judges HTTP responses, with the real Apprise and a server on loopback."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from manager.notifications.send import send
from tests.threaded_server import in_thread

WEBHOOK = "http://{}/hook"
SERVICES = (WEBHOOK, "ntfy://{}/topic?mode=private", "gotify://{}/token", "mmost://{}/token")


class Handler(BaseHTTPRequestHandler):
    """Accepts /moved and the topic "open", redirects /old, and answers the rest with the server's `status`."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status = self.server.status
        if self.path == "/moved":
            self.server.redirected.append(body)
            status = 200
        elif self.path == "/old":
            status = 307
        elif b'"open"' in body:
            status = 200
        self.send_response(status)
        self.send_header("Location", "/hook" if self.path == "/old" else "/moved")
        self.end_headers()
        if status >= 400:
            self.wfile.write(json.dumps({"code": status * 100 + 1, "error": "as ntfy words it"}).encode())

    do_GET = do_POST


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with in_thread(HTTPServer(("127.0.0.1", 0), Handler)) as server:
        server.redirected = []
        yield server


def outcome(server, url, status):
    server.status = status
    message = {"title": "title", "body": "the news", "level": "info"}
    result = send(url.format(f"127.0.0.1:{server.server_port}"), message)
    if result.error:
        return "retried"
    if result.refusal:
        return "partly delivered" if result.accepted else "dropped"
    return "delivered"


@pytest.mark.parametrize("url", SERVICES)
@pytest.mark.parametrize(
    ("expected", "statuses"),
    [("delivered", (200, 303)), ("dropped", (301, 302, 400, 401, 413)), ("retried", (500, 503))],
)
def test_the_status_decides_what_becomes_of_a_message(server, url, expected, statuses):
    for status in statuses:
        assert outcome(server, url, status) == expected, status
    assert not server.redirected


@pytest.mark.parametrize("status", [307, 308])
def test_a_redirect_that_preserves_the_message_delivers_it_once(server, status):
    assert outcome(server, WEBHOOK, status) == "delivered"
    assert [json.loads(body)["message"] for body in server.redirected] == ["the news"]


def test_a_second_redirect_that_loses_the_message_is_noticed(server):
    assert outcome(server, "http://{}/old", 302) == "dropped"


@pytest.mark.parametrize("status", [307, 403, 500])
@pytest.mark.parametrize("url", ["ntfy://{}/open/shut?mode=private", "mmost://{}/token?channels=open,shut"])
def test_a_message_that_one_target_got_is_not_repeated(server, url, status):
    assert outcome(server, url, status) == "partly delivered"


def test_a_message_that_no_target_got_is_retried(server):
    assert outcome(server, "ntfy://{}/one/two?mode=private", 500) == "retried"


def test_a_get_follows_any_redirect(server):
    assert outcome(server, "form://{}/hook?method=GET", 301) == "delivered"
    assert len(server.redirected) == 1


def test_a_url_can_forbid_redirects(server):
    assert outcome(server, "json://{}/hook?redirect=no", 308) == "retried"
    assert not server.redirected
