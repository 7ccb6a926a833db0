"""A secret's plain text is only in the container's tmpfs: not on disk, in the process list or in API responses."""

import os
import secrets
from pathlib import Path

import pytest

from pyswarm.host.tmpfs import mounted
from tests.e2e.cluster import SLEEPER, Cluster, until
from tests.e2e.file_search import files_with

pytestmark = [pytest.mark.e2e, pytest.mark.root]


def arguments_with(needle: bytes) -> list[str]:
    """Processes that show the bytes in their command line."""
    found: list[str] = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit() and int(entry.name) != os.getpid():
            try:
                if needle in (entry / "cmdline").read_bytes():
                    found.append(entry.name)
            except OSError:
                continue
    return found


def test_a_secret_stays_secret(shared: Cluster) -> None:
    value = secrets.token_hex(24)
    shared.cli("secret", "create", "needle", "-", input=value)
    command = ["service", "create", "-q", "--name", "holder"]
    command += ["--secret", "source=needle,target=/run/keys/db,uid=1000,gid=1001,mode=0400"]
    shared.cli(*command, "busybox", *SLEEPER)
    try:
        shared.wait_running("holder", 1)
        inside = shared.cli(
            "exec", "holder.1", "sh", "-c", "cat /run/keys/db; stat -c ' %u %g %a' /run/keys/db"
        )
        assert inside.strip() == f"{value} 1000 1001 400"
        needle = value.encode()
        assert mounted(shared.run), "the run directory is not a tmpfs: the search below would miss it"
        assert files_with(shared.run, needle), (
            "the search does not work: it should find the file on the tmpfs"
        )
        assert files_with(shared.state, needle) == []
        assert arguments_with(needle) == []
        for answer in (
            shared.cli("secret", "inspect", "needle"),
            shared.cli("service", "inspect", "holder"),
            (shared.state / "log" / "manager.log").read_text(),
            (shared.state / "log" / "agent.log").read_text(),
        ):
            assert value not in answer
    finally:
        shared.cli("service", "rm", "holder")
        shared.wait_running("holder", 0)
    shared.cli("secret", "rm", "needle")
    until(lambda: not files_with(shared.run, value.encode()), "the removed secret is gone from the tmpfs")


def test_the_state_is_closed_to_others(shared: Cluster) -> None:
    inner = shared.run / "manager"
    for directory in (shared.state, shared.state / "certs", shared.state / "manager", inner):
        assert directory.stat().st_mode & 0o077 == 0, directory
    # The group `pyswarm`, if it exists, may traverse the directory to reach the socket.
    assert shared.run.stat().st_mode & 0o067 == 0, shared.run
    for key in (shared.state / "certs" / "node.key", shared.state / "manager" / "seal.key"):
        assert key.stat().st_mode & 0o777 == 0o600, key
