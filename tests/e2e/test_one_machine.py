"""Runs "Try it on one machine" from "Create a cluster" to its end, and the programs on the Python API page.

Only the directories and ports are changed, so that the test can share its machine with other clusters."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.demo_flags import init_flags
from tests.lane import free_port
from tests.routines.manual import script

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(600)]

DOCS = Path(__file__).parents[2] / "docs"


def test_every_command_works(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "node")
    cluster.directory.mkdir()
    guide = (DOCS / "getting-started" / "one-machine.md").read_text().split("\n## Create a cluster\n")[1]
    steps, clean_up = guide.split("\n## Clean up\n")
    programs = (DOCS / "reference" / "python-api.md").read_text()
    code = "\n".join(script(steps.replace("8000", str(free_port())) + programs + clean_up))
    try:
        done = subprocess.run(
            ["bash", "-euxc", code.replace("pyswarm init\n", f"pyswarm init {init_flags(cluster)}\n")],
            cwd=tmp_path,
            env={
                **cluster.environment,
                "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=500,
        )
        print(done.stdout)
        assert done.returncode == 0, done.stdout[-3000:]
        assert re.search(r"name='hello_web', id='\w+', action='update'", done.stdout)
        assert cluster.cli("service", "ls", "-q") == ""
    finally:
        cluster.leave()
