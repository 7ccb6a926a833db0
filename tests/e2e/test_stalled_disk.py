"""The agent's event loop serves DNS and heartbeats, so it must not use the state directory, whose disk may stall."""

import os
import shutil
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root]

STACK = """
services:
  web:
    build: .
    command: sh -c 'echo ready; exec sleep 600'
    stop_grace_period: 0s
    volumes: ["data:/data", "./page:/page:ro"]
    tmpfs: [/scratch]
    healthcheck: {test: [CMD, "true"], interval: 1s}
volumes: {data: {}}
"""


@pytest.fixture
def audit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file in which agents that start from now on list their loop's disk accesses."""
    shutil.copy(Path(__file__).with_name("disk_audit.py"), tmp_path / "sitecustomize.py")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("DISK_AUDIT", str(tmp_path / "audit"))
    return tmp_path / "audit"


def test_the_loop_never_uses_the_state_directory(audit: Path, own: Cluster, tmp_path: Path) -> None:
    project = tmp_path / "shop"
    project.mkdir()
    (project / "compose.yml").write_text(STACK)
    (project / "Dockerfile").write_text("FROM busybox\nCOPY page /data/\nRUN touch /built\n")
    (project / "page").write_text("hello")

    own.cli("stack", "deploy", "-c", "compose.yml", "shop", cwd=project)
    own.wait_running("shop_web", 1)
    assert "ready" in own.cli("service", "logs", "shop_web")
    assert "hello" in own.cli("exec", "shop_web.1", "cat", "/data/page")
    own.cli("cp", "shop_web.1:/page", str(tmp_path / "copy"))
    own.cli("image", "ls")
    own.cli("image", "inspect", "busybox")
    own.cli("system", "df")
    own.cli("stack", "rm", "shop")
    until(lambda: not any((own.state / "agent" / "tasks").iterdir()) or None, "the task's files are removed")
    own.cli("system", "prune", "-af", "--volumes")

    assert sorted(set(audit.read_text().splitlines())) == []
