"""How the sender judges HTTP responses, with the real Apprise and a server on loopback."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from manager.notifications.send import send

pytestmark = pytest.mark.filterwarnings("ignore:'imghdr' is deprecated")  # Apprise imports it

WEBHOOK = "http://{}/hook"
SERVICES = (WEBHOOK, "ntfy://{}/topic?mode=private", "gotify://{}/token", "mmost://{}/token")


class Handler(BaseHTTPRequestHandler):
    """Accepts requests to /moved, and answers all others with the server's `status`."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status = self.server.status
        if self.path == "/moved":
            self.server.redirected.append(body)
            status = 200
        self.send_response(status)
        self.send_header("Location", "/moved")
        self.end_headers()
        if status >= 400:
            self.wfile.write(json.dumps({"code": status * 100 + 1, "error": "as ntfy words it"}).encode())

    do_GET = do_POST


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.redirected = []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def outcome(server, url, status):
    server.status = status
    message = {"title": "title", "body": "the news", "level": "info"}
    _, error, final = send(url.format(f"127.0.0.1:{server.server_port}"), message)
    if not error:
        return "delivered"
    return "dropped" if final else "retried"


@pytest.mark.parametrize("url", SERVICES)
@pytest.mark.parametrize(
    ("expected", "statuses"),
    [("delivered", (200, 303)), ("dropped", (301, 302, 400, 413)), ("retried", (500, 503))],
)
def test_the_status_decides_what_becomes_of_a_message(server, url, expected, statuses):
    for status in statuses:
        assert outcome(server, url, status) == expected, status
    assert not server.redirected


@pytest.mark.parametrize("status", [307, 308])
def test_a_redirect_that_preserves_the_message_delivers_it_once(server, status):
    assert outcome(server, WEBHOOK, status) == "delivered"
    assert [json.loads(body)["message"] for body in server.redirected] == ["the news"]


def test_a_get_follows_any_redirect(server):
    assert outcome(server, "form://{}/hook?method=GET", 301) == "delivered"
    assert len(server.redirected) == 1


def test_a_url_can_forbid_redirects(server):
    assert outcome(server, "json://{}/hook?redirect=no", 308) == "retried"
    assert not server.redirected
