"""`volume backup` and `restore` with real servers."""

from pathlib import Path

import pytest

from tests.e2e import backup_servers
from tests.e2e.cluster import Cluster, busybox_context

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended]

STACK = """
services:
  db:
    image: busybox
    command: sleep 1000000
    stop_signal: SIGKILL
    volumes: [data:/data]
volumes:
  data: {{x-pyswarm: {{backup: {{to: "{to}", secret: {name}, every: 0s}}}}}}
"""


def test_backups_at_an_sftp_server(shared: Cluster, tmp_path: Path) -> None:
    with backup_servers.sftp(tmp_path / "server") as to:
        back_up_and_restore(shared, tmp_path, "sftp", to, "")


@pytest.mark.needs("weed")
def test_backups_at_an_s3_server(shared: Cluster, tmp_path: Path) -> None:
    with backup_servers.s3(tmp_path / "server") as (to, secret):
        back_up_and_restore(shared, tmp_path, "s3", to, secret)


def back_up_and_restore(shared: Cluster, directory: Path, name: str, to: str, secret: str) -> None:
    shared.build("busybox", busybox_context(directory))
    shared.cli("secret", "create", name, "-", input=f"RESTIC_PASSWORD=12345\n{secret}")
    (directory / "compose.yml").write_text(STACK.format(to=to, name=name))
    try:
        shared.cli("stack", "deploy", "-d", "-c", str(directory / "compose.yml"), name)
        shared.wait_running(f"{name}_db", 1)
        shared.cli("exec", f"{name}_db.1", "sh", "-c", "echo ten > /data/rows")
        shared.cli("volume", "backup", f"{name}_data")
        shared.cli("exec", f"{name}_db.1", "rm", "/data/rows")
        refused = shared.run_cli("volume", "restore", "--snapshot", "0123abcd", f"{name}_data")
        assert len(shared.tasks(f"{name}_db")) == 1, "a refused restore stops no task"
        assert "no backups match the id" in refused.stderr
        shared.cli("volume", "restore", f"{name}_data")
        shared.wait_running(f"{name}_db", 1)
        assert shared.cli("exec", f"{name}_db.1", "cat", "/data/rows") == "ten\n"
    finally:
        shared.cli("stack", "rm", name)
        shared.cli("volume", "rm", "--force", f"{name}_data")
        shared.cli("secret", "rm", name)
