"""A webhook server and a mail server for tests, which keep the notifications that they receive."""

import email
import email.policy
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import StreamRequestHandler, ThreadingTCPServer

from tests.threaded_server import in_thread


@dataclass
class Inbox:
    url: str = ""
    messages: list = field(default_factory=list)
    status: int = 200
    """The webhook's answer. It keeps a message only with 200."""

    @property
    def titles(self) -> list[str]:
        return [each["title"] for each in self.messages]


@contextmanager
def webhook(host: str = "127.0.0.1") -> Iterator[Inbox]:
    inbox = Inbox()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            inbox.messages.append({"path": self.path})
            self.wfile.write(b"HTTP/1.0 %d Answer\r\n\r\n" % inbox.status)

        def do_POST(self) -> None:
            message, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), inbox.status
            if status == 200:
                inbox.messages.append({**message, "path": self.path})
            self.wfile.write(b"HTTP/1.0 %d Answer\r\n\r\n" % status)

    server = ThreadingHTTPServer((host, 0), Handler)
    inbox.url = f"http://{host}:{server.server_port}/hook?token=private&x=a+b&x=%2525&flag"
    with in_thread(server):
        yield inbox


@contextmanager
def mail() -> Iterator[Inbox]:
    inbox = Inbox()

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            self.wfile.write(b"220 Ready\r\n")
            for line in self.rfile:
                if line.upper().startswith(b"DATA"):
                    self.wfile.write(b"354 Go on\r\n")
                    data = b"".join(iter(self.rfile.readline, b".\r\n"))
                    inbox.messages.append(email.message_from_bytes(data, policy=email.policy.default))
                self.wfile.write(b"221 Bye\r\n" if line.upper().startswith(b"QUIT") else b"250 OK\r\n")

    server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
    inbox.url = f"mailto://127.0.0.1:{server.server_address[1]}?from=cluster@example.test&to=ops@example.test"
    with in_thread(server):
        yield inbox
