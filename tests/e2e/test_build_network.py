"""A RUN step has its own localhost, and still reaches the node's address and a proxy on the node's loopback."""

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, busybox_context
from tests.threaded_server import in_thread

pytestmark = [pytest.mark.e2e, pytest.mark.root]

OWN_SERVER = "mkdir -p /www && echo {name} > /www/who && httpd -p 127.0.0.1:{port} -h /www"
ASK = "echo answer=$(wget -Y off -qO- http://127.0.0.1:{port}/who)"


class NodeService(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"node:{self.path}".encode())

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def port() -> Iterator[int]:
    """The port of a server on the node's loopback, which answers with the path that it was asked for."""
    with in_thread(ThreadingHTTPServer(("127.0.0.1", 0), NodeService)) as server:
        yield server.server_port


def build(cluster: Cluster, directory: Path, lines: str, *options: str) -> tuple[int, list[str], str]:
    """Return the exit code, the steps' answers and the whole output."""
    directory.mkdir()
    context = busybox_context(directory)
    base = (context / "Dockerfile").read_text().replace("FROM scratch", "FROM scratch AS base")
    (context / "Dockerfile").write_text(f"{base}\n{lines}\n")
    result = cluster.run_cli("image", "build", "--no-cache", *options, str(context))
    output = result.stdout + result.stderr
    answers = [line.removeprefix("answer=") for line in output.splitlines() if line.startswith("answer=")]
    return result.returncode, answers, output


def test_each_step_has_its_own_localhost(shared: Cluster, tmp_path: Path, port: int) -> None:
    def step(name: str, pause: int = 0) -> str:
        return f"RUN {OWN_SERVER} && sleep {pause} && {ASK}".format(name=name, port=port)

    stages = [f"FROM base AS {name}\n{step(name, 1)}" for name in ("one", "two")]
    last = (
        f"FROM one\nCOPY --from=two /www /other\n{step('three')}\nRUN --network=host {ASK.format(port=port)}"
    )
    code, answers, output = build(shared, tmp_path / "app", "\n".join([*stages, last]))
    assert (code, sorted(answers)) == (0, ["node:/who", "one", "three", "two"]), output


def test_a_step_that_relied_on_the_nodes_localhost_gets_a_hint(
    shared: Cluster, tmp_path: Path, port: int
) -> None:
    step = f"RUN wget -Y off -qO- http://127.0.0.1:{port}/ > /dev/null 2>&1"
    code, _, output = build(shared, tmp_path / "own", step)
    assert code == 1 and "`network: host`" in output, output
    assert build(shared, tmp_path / "host", step, "--network", "host")[0] == 0
    code, _, output = build(shared, tmp_path / "other", "RUN false")
    assert code == 1 and "network: host" not in output, output


def test_a_step_reaches_a_proxy_on_the_nodes_loopback(shared: Cluster, tmp_path: Path, port: int) -> None:
    step = "RUN echo answer=$(wget -qO- http://upstream.invalid/file)"
    proxy = f"http_proxy=http://localhost:{port}"
    code, answers, output = build(shared, tmp_path / "app", f"{step}\n{step}", "--build-arg", proxy)
    assert (code, answers) == (0, ["node:http://upstream.invalid/file"] * 2), output
