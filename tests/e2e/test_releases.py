"""Releases on real containers: rollbacks of built images, `pre_deploy`, `--atomic`, one-off commands, Docker's client.

The decisions are tested in `tests/unit/manager/releases/` and `tests/unit/deployer/`.
"""

import os
import pty
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root]

APP = """
services:
  web:
    build: .
    command: {command}
    stop_signal: SIGKILL
    environment: {{GREETING: hello}}
    secrets: [key]
    configs: [site]
    volumes: ["data:/data"]
    deploy: {{update_config: {{monitor: {monitor}}}}}
    x-pyswarm:
      pre_deploy: {migrate}
volumes: {{data: }}
secrets: {{key: {{file: key.txt}}}}
configs: {{site: {{file: site.conf}}}}
"""
MIGRATE = "sh -c 'cat /version >> /data/migrations && echo migrated'"
SHOW = "echo $GREETING $(cat /version /run/secrets/key /site) migrations $(cat /data/migrations)"


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    yield shared
    shared.run_cli("stack", "rm", "rel")
    shared.run_cli("volume", "rm", "rel_data")


def release(cluster: Cluster, directory: Path, version: int, *flags: str, **changes: str):
    directory.mkdir(exist_ok=True)
    settings = {"command": "sleep 1000", "migrate": MIGRATE, "monitor": "100ms", **changes}
    files = {
        "Dockerfile": "FROM busybox\nCOPY version /version\n",
        "compose.yml": APP.format(**settings),
        "version": f"v{version}\n",
        "key.txt": f"key{version}\n",
        "site.conf": f"site{version}\n",
    }
    for name, text in files.items():
        (directory / name).write_text(text)
    return cluster.run_cli("stack", "deploy", *flags, "rel", cwd=directory)


def running(cluster: Cluster) -> str:
    (task,) = cluster.wait_running("rel_web", 1)
    return cluster.cli("exec", task.id, "sh", "-c", SHOW).strip()


def states(cluster: Cluster) -> list[str]:
    return cluster.cli("stack", "history", "--format", "{{.State}}", "rel").split()[::-1]


def test_releases_are_deployed_and_rolled_back(cluster: Cluster, tmp_path: Path) -> None:
    app = tmp_path / "app"
    for version in (1, 2, 3):
        done = release(cluster, app, version)
        assert done.returncode == 0 and "  migrated\n" in done.stderr, done.stderr
    (task,) = cluster.running("rel_web")

    failed = release(cluster, app, 4, migrate="sh -c 'echo no such table; exit 7'")
    assert failed.returncode == 1, failed.stderr
    assert "exited with code 7" in failed.stderr and "no such table" in failed.stderr
    assert [each.id for each in cluster.running("rel_web")] == [task.id]

    crashed = release(cluster, app, 5, "--atomic", command="sh -c 'echo no beans; exit 3'", monitor="5m")
    assert crashed.returncode == 1, crashed.stderr
    assert "no beans" in crashed.stderr and "rolled back to revision 3" in crashed.stderr
    assert running(cluster) == "hello v3 key3 site3 migrations v1 v2 v3 v5"

    shutil.rmtree(app)
    cluster.cli("image", "prune", "-f")
    cluster.cli("stack", "rollback", "rel", "1")
    assert running(cluster) == "hello v1 key1 site1 migrations v1 v2 v3 v5"
    assert states(cluster) == [*["succeeded"] * 3, "failed", "failed", "succeeded", "succeeded"]

    script = f"{SHOW}; ping -c1 tasks.rel_web > /dev/null && cat; exit 5"
    ran = cluster.run_cli("stack", "run", "rel", "web", "--", "sh", "-c", script, input="typed\n")
    assert (ran.returncode, ran.stdout) == (5, "hello v1 key1 site1 migrations v1 v2 v3 v5\ntyped\n"), (
        ran.stderr
    )
    assert "/dev/pts/" in on_a_terminal(cluster, "stack", "run", "rel", "web", "tty")
    assert cluster.cli("stack", "services", "--format", "{{.Name}}", "rel").split() == ["rel_web"]

    cluster.cli("stack", "rm", "rel")
    cluster.cli("image", "prune", "-f")  # the replaced builds, which no revision protects any more


def on_a_terminal(cluster: Cluster, *arguments: str) -> str:
    ours, theirs = pty.openpty()
    try:
        command = [sys.executable, "-m", "cli.main", *arguments]
        subprocess.run(command, stdin=theirs, stdout=theirs, env=cluster.environment, timeout=120, check=True)
        return os.read(ours, 4096).decode()
    finally:
        os.close(ours)
        os.close(theirs)


def test_a_scheduled_job_is_run_now(cluster: Cluster) -> None:
    script = "sh -c 'echo one; echo two; exit 4'"
    job = f"{{image: busybox, command: {script}, restart: 'no', x-pyswarm: {{schedule: '@yearly'}}}}"
    cluster.cli("stack", "deploy", "-c", "-", "rel", input=f"services: {{report: {job}}}")
    ran = cluster.run_cli("stack", "run", "rel", "report")
    assert (ran.returncode, ran.stdout) == (4, "one\ntwo\n"), ran.stderr


def test_a_deploy_by_dockers_client_can_be_rolled_back(cluster: Cluster, command, tmp_path: Path) -> None:
    for version in (1, 2):
        service = (
            f"{{image: busybox, command: sleep 100{version}, stop_signal: SIGKILL, "
            "deploy: {update_config: {monitor: 100ms}}}"
        )
        (tmp_path / "stack.yml").write_text(f"services: {{a: {service}, b: {service}}}")
        command("stack", "deploy", "--detach", "-c", str(tmp_path / "stack.yml"), "rel")
        until(lambda: states(cluster)[-1] == "succeeded" or None, "the revision has succeeded")
    assert states(cluster) == ["succeeded", "succeeded"]
    cluster.cli("stack", "rollback", "rel")
    for name in ("rel_a", "rel_b"):
        assert [task.spec.container.args for task in cluster.running(name)] == [("sleep", "1001")]
    exported = cluster.run_cli("stack", "export", "rel")
    assert exported.stdout.count('"1001"') == 2 and "warning" not in exported.stderr, exported
