"""`pyswarm run` and `pyswarm container start|stop|rm` on a real node."""

import subprocess
import sys

import pytest

from tests.e2e.cluster import DEADLINE, Cluster, until
from tests.e2e.contexts import context_of, remote_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended]


def test_streams_flags_and_the_exit_code(shared: Cluster, tmp_path) -> None:
    (tmp_path / "file").write_text("bound\n")
    flags = (
        "--rm -i --name piped -h box -e A=b -w /in -v .:/in:ro --mount type=tmpfs,dst=/t --read-only -m 64m"
    )
    script = "cat - file; touch /t/x && echo $A $(hostname) >&2; exit 7"
    done = shared.run_cli("run", *flags.split(), "busybox", "sh", "-c", script, input="piped\n", cwd=tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (7, "piped\nbound\n", "b box\n")
    assert "piped" not in shared.cli("ps", "-a")


@pytest.mark.parametrize(
    ("arguments", "code"), [("absent", 125), ("busybox /bin", 126), ("busybox nope", 127)]
)
def test_a_command_that_never_runs(shared: Cluster, arguments: str, code: int) -> None:
    done = shared.run_cli("run", "--rm", "--pull", "never", "--name", "never", *arguments.split())
    assert done.returncode == code, done.stderr


def test_signals_reach_the_process(shared: Cluster) -> None:
    script = "trap 'exit 9' TERM; echo ready; sleep 100 & wait"
    command = [sys.executable, "-m", "cli.main", "run", "--rm", "busybox", "sh", "-c", script]
    with subprocess.Popen(command, env=shared.environment, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"ready\n"
        process.terminate()
        assert process.wait(DEADLINE) == 9


def test_a_container_keeps_its_id_and_files_until_it_is_removed(shared: Cluster) -> None:
    script = "test -e /mark && echo again && exit 4; echo first; exec sleep 1000"
    id = shared.cli(
        "run", "-d", "--init", "-p127.0.0.1::80", "--name", "kept", "busybox", "sh", "-c", script
    ).strip()
    until(lambda: "first" in shared.cli("logs", "kept"), "the container has logged")
    assert shared.cli("ps", "-f", f"id={id}", "--format", "{{.Ports}}").startswith("127.0.0.1:")
    shared.cli("exec", id[:12], "touch", "/mark")
    assert "container is running" in shared.run_cli("container", "rm", "kept").stderr
    shared.cli("container", "stop", "kept")
    again = shared.run_cli("container", "start", "-a", "kept")
    assert (again.returncode, again.stdout) == (4, "again\n")
    assert shared.cli("ps", "-a", "-f", "name=kept", "--format", "{{.ID}} {{.Names}}") == f"{id[:12]} kept\n"
    assert shared.cli("inspect", "-f", "{{.State.ExitCode}}", id[:12]) == "4\n"
    shared.cli("container", "rm", id[:12])
    assert not shared.cli("ps", "-aq", "-f", "name=kept")


def test_through_a_context_with_a_restart_policy(shared: Cluster, tmp_path) -> None:
    shared.cli("user", "create", "runner", "--role", "admin")
    home = context_of(shared, "runner", tmp_path)
    done = remote_cli(
        home, "run", "--name", "remote", "--restart", "on-failure:2", "busybox", "echo", "hello"
    )
    assert (done.returncode, done.stdout) == (0, "hello\n"), done.stderr
    assert remote_cli(home, "container", "rm", "remote").returncode == 0
    shared.cli("user", "rm", "runner")
