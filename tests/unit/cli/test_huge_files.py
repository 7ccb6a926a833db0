"""A command that gets a disk image in place of a small file names its limit, and does not run out of memory."""

import os
import subprocess
import sys

import pytest

from pyswarm.objects import Cluster
from tests.unit.cli_manager import CliManager

MEMORY = 3 << 30


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    directory = tmp_path_factory.mktemp("huge")
    with (directory / "Dockerfile").open("wb") as file:
        file.truncate(MEMORY + 1)
    with CliManager(directory, objects=[Cluster(id="c")]):
        yield directory


@pytest.mark.needs("prlimit")
@pytest.mark.parametrize(
    ("command", "limit"),
    [
        ("secret create s Dockerfile", 512_000),
        ("config create c -", 1_024_000),
        ("backup --to /backups --secret-file Dockerfile", 1 << 20),
        ("service create --env-file Dockerfile app", 1 << 20),
        ("image build .", 1 << 20),
        ("image build -", 1 << 20),
        ("context import c Dockerfile", 1 << 20),
        ("login --username ann --password-stdin registry.test", 1 << 20),
        ("stack deploy -c - shop", 4 << 20),
    ],
)
def test_a_huge_file_is_refused(directory, command, limit):
    with (directory / "Dockerfile").open("rb") as huge:
        result = subprocess.run(
            ["prlimit", f"--data={MEMORY}", sys.executable, "-m", "cli.main", *command.split()],
            cwd=directory,
            env={**os.environ, "PYSWARM_RUN_DIR": str(directory)},
            stdin=huge,
            capture_output=True,
            text=True,
            check=False,
        )
    assert result.returncode == 1
    assert f"is larger than the limit of {limit} bytes" in result.stderr
