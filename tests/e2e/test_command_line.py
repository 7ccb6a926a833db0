"""The command line on a real node: deploy, inspect, logs, exec, scale, update, failures and removal."""

import os
import pty
import select
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import DEADLINE, Cluster, until

pytestmark = pytest.mark.e2e

STACK = """
services:
  migrate:
    image: busybox
    command: [sh, -c, "echo migrated"]
    restart: "no"
  web:
    image: busybox
    command: [sh, -c, "echo up $$HOSTNAME; trap 'exit 0' TERM; while :; do sleep 0.1; done"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {replicas: 2, update_config: {monitor: 0s, parallelism: 2}}
"""
LOOP = "trap 'exit 0' TERM; while :; do sleep 0.1; done"


def test_a_stack_from_deploy_to_rm(shared: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(STACK)
    deployed = shared.run_cli("stack", "deploy", "-c", str(file), "--timeout", "60s", "shop")
    assert deployed.returncode == 0, deployed.stderr
    assert "Creating service shop_web" in deployed.stdout
    assert "verify: Service shop_web converged" in deployed.stderr
    try:
        assert shared.cli("service", "ls", "-f", "name=shop_web", "--format", "{{.Replicas}}") == "2/2\n"
        states = shared.cli("stack", "ps", "shop", "--format", "{{.Name}} {{.CurrentState}}").splitlines()
        assert [line.split()[:2] for line in states] == [
            ["shop_migrate.1", "Complete"],
            ["shop_web.1", "Running"],
            ["shop_web.2", "Running"],
        ]
        until(
            lambda: shared.cli("service", "logs", "shop_web").count(" | up ") >= 2, "both tasks have logged"
        )
        logs = shared.cli("service", "logs", "--no-task-ids", "shop_web").splitlines()
        assert sorted(line.partition("@")[0] for line in logs) == ["shop_web.1", "shop_web.2"]
        assert all(" | up " in line for line in logs)
        assert shared.cli("exec", "-i", "shop_web.1", "cat", input="through\n") == "through\n"
        assert shared.run_cli("exec", "shop_web", "sh", "-c", "exit 5").returncode == 5
        shared.cli("service", "scale", "-q", "shop_web=3")
        assert len(shared.cli("ps", "-q", "-f", "name=shop_web").split()) == 3
        shared.cli("service", "update", "-q", "--env-add", "A=1", "shop_web")
        status = shared.cli("service", "inspect", "--format", "{{.UpdateStatus.State}}", "shop_web")
        assert status == "completed\n"
    finally:
        shared.cli("stack", "rm", "shop")
    assert shared.cli("stack", "ls", "-q") == ""


def test_a_failing_service_reports_the_cause_and_its_last_log_lines(shared: Cluster) -> None:
    made = shared.run_cli(
        *("service", "create", "--name", "bad", "--restart-condition", "none", "busybox"),
        *("sh", "-c", "echo the reason; exit 3"),
    )
    try:
        assert made.returncode == 1
        assert "service bad: bad.1: task: non-zero exit (3)" in made.stderr
        assert made.stderr.count(" the reason\n") == 1
    finally:
        shared.cli("service", "rm", "bad")


def test_a_terminal_in_a_task(shared: Cluster) -> None:
    shared.cli(
        "service", "create", "-q", "--update-monitor", "0s", "--name", "term", "busybox", "sh", "-c", LOOP
    )
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "cli.main", "exec", "-it", "term", "sh"]
    process = subprocess.Popen(
        command, stdin=theirs, stdout=theirs, stderr=theirs, env=shared.environment, start_new_session=True
    )
    os.close(theirs)
    try:
        os.write(ours, b"tty; echo $((6*7)); exit 9\n")
        seen = b""
        while b"42" not in seen:
            assert select.select([ours], [], [], DEADLINE)[0], seen
            seen += os.read(ours, 4096)
        assert b"/dev/pts/" in seen
        assert process.wait(DEADLINE) == 9
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        shared.cli("service", "rm", "term")


def test_containers_are_inspected_detached_from_and_replaced(shared: Cluster) -> None:
    create = ("service", "create", "-d", "--name", "again", "--label", "a=1", "busybox", "sh", "-c", LOOP)
    first = shared.cli(*create).strip()
    try:
        shared.wait_running("again", 1)
        # these commands run immediately
        shared.cli("exec", "-d", "again", "sh", "-c", "head -c 5000 /dev/zero >/big; sleep 1000")
        until(
            lambda: "5kB" in shared.cli("ps", "-s", "--filter", "name=again"), "ps shows the container's size"
        )
        assert shared.run_cli("exec", "-d", "again", "nosuch").returncode == 127
        assert shared.cli("service", "ls", "-q", "--filter", "label=a=1", "--filter", "label=b") == ""
        assert shared.cli("inspect", "-f", "{{.Spec.Name}}", "again") == "again\n"
        shared.cli("service", "rm", "again")
        second = shared.cli(*create).strip()  # although the first one has not stopped yet
        assert second and second != first
    finally:
        shared.cli("service", "rm", "again")


def test_images_as_files(shared: Cluster, tmp_path: Path) -> None:
    file = str(tmp_path / "images.tar")
    shared.cli("tag", "busybox", "copy:1")
    shared.cli("save", "-o", file, "copy:1", "busybox")
    shared.cli("rmi", "copy:1")
    assert shared.cli("load", "-i", file) == "Loaded image: copy:1\nLoaded image: busybox:latest\n"
    assert "COPY" in shared.cli("history", "--no-trunc", "copy:1")
    assert shared.cli("rmi", "copy:1") == "Untagged: copy:1\n"


BUILT = """
services:
  app:
    build:
      context: app
      additional_contexts: {base: "service:base", beside: beside}
      secrets: [bytes]
      ssh: [default=key]
    network_mode: none
  base:
    build: {context: app, dockerfile_inline: "FROM busybox\\nWORKDIR /app"}
    profiles: [never]
secrets: {bytes: {file: bytes}}
"""


def test_a_build_gets_the_inputs_that_its_file_names_and_reruns_when_they_change(shared, tmp_path):
    for folder in ("app", "beside"):
        (tmp_path / folder).mkdir()
    (tmp_path / "compose.yml").write_text(BUILT)
    (tmp_path / "bytes").write_bytes(b"\r\n\xff")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    (tmp_path / "app" / "Dockerfile").write_text(
        "FROM base\nRUN --mount=from=beside,target=b --mount=type=secret,id=bytes --mount=type=ssh,required \\\n"
        " cat /app/b/word > /out && od -An -tx1 /run/secrets/bytes >> /out\n"
    )

    def compose(*arguments):
        return shared.cli("compose", "-p", "made", *arguments, cwd=tmp_path)

    def built(word):
        (tmp_path / "beside" / "word").write_text(word)
        compose("build")
        return shared.cli("image", "inspect", "--format", "{{.Id}}", "made-app")

    assert built("one") == built("one") != built("two")
    assert compose("run", "--rm", "-T", "app", "cat", "/out") == "two 0d 0a ff\n"
    compose("down")
