"""Nodes of 0.1.0, which has no upgrade command, are upgraded by a newer `pyswarm upgrade`."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e import versions
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(600)]


def _system_python() -> str:
    """Return the distribution's Python if it can load the tests' compiled dependencies. Debian 12's is 3.11.2, which
    lacks tarfile's filters, so 0.1.0 cannot build images on it."""
    probe = ["/usr/bin/python3", "-c", "import sys; print(sys.implementation.cache_tag)"]
    same = subprocess.check_output(probe, text=True).strip() == sys.implementation.cache_tag
    return probe[0] if same else sys.executable


def test_a_node_gets_the_new_version_and_a_dependency_it_lacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    swarm = LabCluster("q", 1, 0)
    try:
        first = versions.previous_wheel(tmp_path, versions.ROOT / "tests/fixtures/code-0.1.0.tar.xz")
        versions.install(swarm.lab.machines, first, _system_python())
        swarm.init()
        wheel = versions.current_wheel(tmp_path, "9.0", needs="made_up_library")
        library = versions.library_wheel(tmp_path / "index", "made_up_library")
        # Only the command can find the library: the daemons were started without these variables.
        monkeypatch.setenv("PIP_NO_INDEX", "1")
        monkeypatch.setenv("PIP_FIND_LINKS", str(library.parent))

        done = swarm.first.exec(sys.executable, "-m", "cli.main", "upgrade", str(wheel), timeout=500)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "m1: upgraded to 9.0" in done.stdout
        assert swarm.nodes()["m1"].description.engine_version == "9.0"
        assert swarm.first.exec(swarm.first.python, "-c", "import made_up_library").returncode == 0
        assert swarm.cli("image", "ls", "--all", "--quiet") == ""
        assert swarm.cli("service", "ls", "--quiet") == ""
    finally:
        swarm.leave()
