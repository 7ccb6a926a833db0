"""A git server for tests: `git http-backend` behind Python's HTTP server, and a work tree to push from."""

import base64
import os
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

from tests.threaded_server import in_thread

_ENVIRONMENT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_CONFIG_GLOBAL": os.devnull}
POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 5\n"
"""What a checkout without Git LFS has in place of a large file."""


class Repository:
    """A repository that is served from its work tree, so that a commit is also a push."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.url = ""
        self.login = ""
        """`USER:TOKEN`, if the server is to demand it."""
        self.down = False
        self.requests = 0
        directory.mkdir()
        self.git("init", "-q", "-b", "main")

    def git(self, *arguments: str) -> str:
        command = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.test", *arguments]
        return subprocess.check_output(command, cwd=self.directory, env=_ENVIRONMENT, text=True).strip()

    def push(self, message: str, files: Mapping[str, str] | None = None) -> str:
        """Commit the work tree with these files, and return the commit."""
        for name, text in (files or {}).items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", message)
        return self.git("rev-parse", "HEAD")


@contextmanager
def serving(
    directory: Path, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None
) -> Iterator[Repository]:
    repository = Repository(directory)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            login = "Basic " + base64.b64encode(repository.login.encode()).decode()
            if repository.down:
                answer = b"503 Down\r\n\r\n"
            elif repository.login and self.headers.get("Authorization") != login:
                answer = b'401 Unauthorized\r\nWWW-Authenticate: Basic realm="git"\r\n\r\n'
            else:
                output = self.backend(body)
                answer = output[8:] if output.startswith(b"Status: ") else b"200 OK\r\n" + output
            repository.requests += 1
            head, _, content = answer.partition(b"\r\n\r\n")
            if tls:  # GnuTLS takes a connection that just closes for a truncated response
                head += b"\r\nContent-Length: %d" % len(content)
            self.wfile.write(b"HTTP/1.0 " + head + b"\r\n\r\n" + content)

        do_POST = do_GET

        def backend(self, body: bytes) -> bytes:
            _, _, path, query, _ = urlsplit(
                self.path
            )  # a whole URL, if the client takes this server for a proxy
            environment = {
                **_ENVIRONMENT,
                "GIT_PROJECT_ROOT": str(directory.parent),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            }
            command = ["git", "http-backend"]
            return subprocess.run(command, input=body, env=environment, capture_output=True).stdout

    class Server(ThreadingHTTPServer):
        def handle_error(self, request, client_address) -> None:
            """A cancelled fetch closes its connection."""

    with Server((host, 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        repository.url = f"{'https' if tls else 'http'}://{host}:{server.server_port}/{directory.name}"
        with in_thread(server):
            yield repository
