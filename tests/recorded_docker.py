"""The responses of a real Docker Swarm of three nodes (`PYSWARM_RECORD=1 make test-migrate`), and a socket that serves
responses."""

import json
import socketserver
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from deployer.migration.inventory import Inventory
from tests.threaded_server import in_thread

FIXTURE = Path(__file__).parent / "fixtures/docker_inventory.json"


def recorded(directory: Path) -> Inventory:
    """Return the stack `shop` and the project `blog`, whose files are written below `directory`."""
    found = json.loads(FIXTURE.read_text().replace("/srv/", f"{directory}/"))
    (directory / "blog").mkdir(exist_ok=True)
    for name, text in found["blog"].items():
        (directory / "blog" / name).write_text(text, "latin-1")
    return TypeAdapter(Inventory).validate_python(found["inventory"])


@contextmanager
def serving(respond: Callable[[str, str, Any], Any]) -> Iterator[str]:
    """Serve `respond(method, path, body)` as JSON, and yield the socket's path. A KeyError is answered with 404."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            try:
                status, answer = 200, respond(self.command, self.path, body)
            except KeyError:
                status, answer = 404, {"message": f"no such object: {self.path}"}
            data = json.dumps(answer).encode()
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        do_POST = do_DELETE = do_GET

    with (
        tempfile.TemporaryDirectory() as directory,
        in_thread(socketserver.UnixStreamServer(f"{directory}/docker.sock", Handler)),
    ):
        yield f"{directory}/docker.sock"
