"""One-off commands, `port-forward`, `cp` and `stack restart` on one deployed stack."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.terminal_process import TerminalProcess
from tests.unit.answers import check_output

pytestmark = [pytest.mark.e2e, pytest.mark.root]

SERVERS = (
    "hostname > /www/index.html; httpd -p 127.0.0.1:80 -h /www; exec nc -ll -p 7 -e sh -c 'cat; echo end'"
)
SERVICES = {
    "db": {
        "image": "busybox",
        "init": True,
        "command": ["sh", "-c", SERVERS],
        "deploy": {"update_config": {"monitor": "1s"}},
    },
    "job": {"image": "busybox", "command": ["true"], "deploy": {"mode": "replicated-job"}},
    "setup": {
        "image": "busybox",
        "command": ["true"],
        "deploy": {"restart_policy": {"condition": "on-failure"}},
    },
}
RUN = ("stack", "run", "daily", "db", "--")


@pytest.fixture(scope="module")
def cluster(shared: Cluster) -> Iterator[Cluster]:
    shared.cli("stack", "deploy", "-c", "-", "daily", input=json.dumps({"services": SERVICES}))
    yield shared
    shared.cli("stack", "rm", "daily")


@contextmanager
def started(cluster: Cluster, *arguments: str, stdin=subprocess.PIPE):
    command = [sys.executable, "-m", "cli.main", *arguments]
    with subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, env=cluster.environment) as process:
        try:
            yield process
        finally:
            process.kill()


def one_offs(cluster: Cluster):
    return [task for task in cluster.tasks() if task.spec.container.attach_first]


def wait_for_exits(cluster: Cluster) -> None:
    until(
        lambda: all(task.status.exit_code is not None for task in one_offs(cluster)), "the command has ended"
    )


@pytest.mark.extended
def test_a_paused_reader_gets_all_output_after_the_job_is_gone(cluster):
    script = "head -c 900000 /dev/zero; exit 3"
    with started(cluster, *RUN, "sh", "-c", script) as process:
        first = process.stdout.read(1)
        until(lambda: not one_offs(cluster), "the job is removed")
        process.stdin.write(b"input that comes too late" * 40_000)
        process.stdin.close()
        assert (len(first + process.stdout.read()), process.wait()) == (900_000, 3)


@pytest.mark.parametrize("command", [RUN, ("exec", "-i", "daily_db")])
def test_unread_input_does_not_cut_the_output(cluster, command):
    with (
        Path("/dev/zero").open("rb") as endless,
        started(cluster, *command, "head", "-c", "3000000", "/dev/urandom", stdin=endless) as process,
    ):
        assert (len(process.stdout.read()), process.wait()) == (3_000_000, 0)


@pytest.mark.parametrize("command", [RUN, ("run", "--rm", "busybox")])
def test_output_is_not_logged_and_a_closed_reader_ends_the_command(cluster, command):
    with started(cluster, *command, "yes", "private row") as process:
        assert process.stdout.readline() == b"private row\n"
        (task,) = [task for task in one_offs(cluster) if task.status.exit_code is None]
        assert "keeps no logs" in cluster.run_cli("logs", "--tail", "1", task.id).stderr
        process.stdout.close()
        assert process.wait() != 0
    wait_for_exits(cluster)


@pytest.mark.parametrize("end", [TerminalProcess.hang_up, lambda terminal: terminal.process.kill()])
def test_a_shell_ends_with_its_terminal_or_client(cluster, tmp_path, end):
    with closing(TerminalProcess(cluster, tmp_path, *RUN, "sh")) as terminal:
        terminal.expect("# ")
        end(terminal)
        terminal.process.wait(60)
        wait_for_exits(cluster)


def exchange(port: int, data: bytes) -> bytes:
    """Send the data, close that direction, and return the whole response."""
    with socket.create_connection(("127.0.0.1", port), 60) as connection, ThreadPoolExecutor(1) as pool:
        response = pool.submit(lambda: b"".join(iter(lambda: connection.recv(1 << 16), b"")))
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return response.result()


def test_port_forward_relays_connections_across_a_stack_restart(cluster):
    with started(cluster, "port-forward", "--format=json", "daily_db", "0:7", ":80", "0:9") as process:
        lines = [process.stdout.readline() for _ in range(3)]
        check_output("port-forward", b"".join(lines), 0)
        echo, web, closed = (json.loads(line)["local_port"] for line in lines)
        with (
            socket.create_connection(("127.0.0.1", closed), 60) as refused,
            pytest.raises(ConnectionResetError),
        ):
            refused.recv(1)
        data = os.urandom(8 << 20)
        assert exchange(echo, data) == data + b"end\n"
        request = b"GET / HTTP/1.0\r\n\r\n"
        (old,) = cluster.running("daily_db")
        with ThreadPoolExecutor(8) as pool:
            assert all(
                old.default_hostname.encode() in page
                for page in pool.map(exchange, [web] * 40, [request] * 40)
            )
        assert "already in use" in cluster.run_cli("port-forward", "daily_db", f"{web}:80").stderr

        before = {task.id for task in cluster.tasks()}
        assert "is a job" in cluster.run_cli("stack", "restart", "daily", "db", "job").stderr
        cluster.cli("stack", "restart", "daily")
        (new,) = [task for task in cluster.tasks() if task.id not in before]
        assert new.default_hostname.encode() in exchange(web, request)
        assert cluster.cli("stack", "history", "--format", "{{.State}}", "daily") == "succeeded\n"


def test_cp_follows_dockers_rules(cluster, tmp_path):
    source = tmp_path / "source"
    source.mkdir()
    (source / "file").write_bytes(b"\0\xff")
    (source / "file").chmod(0o764)
    (source / "link").symlink_to("/tmp/new/file")
    for arguments in (
        "source daily_db:/tmp/new",
        "source daily_db.1:tmp/new",
        "source/. daily_db:/root",
        "daily_db:/tmp/new back",
        "daily_db:/root/. .",
        "-L daily_db:/root/link source",
    ):
        cluster.cli("cp", *arguments.split(), cwd=tmp_path)
    for name in ("back/file", "back/source/file", "file", "source/link"):
        assert ((tmp_path / name).read_bytes(), (tmp_path / name).lstat().st_mode) == (b"\0\xff", 0o100764)
    assert (tmp_path / "back/link").readlink() == Path("/tmp/new/file")
    for arguments, error in (
        ("file daily_db:/missing/", "No such directory"),
        ("daily_db:/root/file missing/", "No such directory"),
        ("source daily_db:/root/file", "cannot copy the directory"),
        ("daily_db:/root file", "cannot copy the directory"),
    ):
        assert error in cluster.run_cli("cp", *arguments.split(), cwd=tmp_path).stderr
