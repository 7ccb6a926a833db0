"""Deploys each stack in examples/stacks, runs its check, and removes it without leaving anything behind.

An example has a compose.yml whose published ports are `${NAME_PORT:-default}`, and a check.sh that sends requests to
those ports, prints the responses, and fails if they are wrong. A new directory is tested automatically.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.example_stacks import STACKS, base_context
from tests.e2e.machine import Traces
from tests.lane import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(700)]

PORT = re.compile(r"\$\{([A-Z_]*PORT):-\d+\}")
EXAMPLES = sorted(path.parent.name for path in STACKS.glob("*/compose.yml"))
KINDS = ("service", "network", "secret", "config")


@pytest.fixture(scope="module")
def stage(shared: Cluster) -> Iterator[Cluster]:
    """The shared cluster, with the base image of all examples."""
    shared.cli("image", "build", "--quiet", "--tag", "debian-base", str(base_context()))
    yield shared


def names(cluster: Cluster) -> dict[str, list[str]]:
    """Return the names of the cluster's objects by kind. Volumes are left out, because they outlive their stack on
    purpose."""
    return {kind: sorted(cluster.cli(kind, "ls", "-q").split()) for kind in KINDS}


@pytest.mark.extended
@pytest.mark.parametrize("name", EXAMPLES)
def test_example(stage: Cluster, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    compose = STACKS / name / "compose.yml"
    ports = dict.fromkeys(PORT.findall(compose.read_text()))
    assert ports, "an example publishes a port, ${NAME_PORT:-default}"
    for variable in ports:
        monkeypatch.setenv(variable, str(free_port()))
    before, machine = names(stage), Traces.snapshot(str(stage.directory))
    volumes = set(stage.cli("volume", "ls", "-q").split())
    try:
        deploy = ("stack", "deploy", "--timeout", "200s", "-c", str(compose), name)
        first = stage.run_cli(*deploy, seconds=500)
        assert first.returncode == 0, first.stdout + first.stderr
        assert check(stage, name), "the check reports what it verified"
        again = stage.cli("stack", "deploy", "--timeout", "100s", "-c", str(compose), name)
        assert "is up to date" in again, "a second deploy of the same file changes nothing"
    except BaseException:
        print(stage.run_cli("stack", "ps", "--no-trunc", name).stdout)
        raise
    finally:
        stage.cli("stack", "rm", name)
    assert names(stage) == before
    made = set(stage.cli("volume", "ls", "-q").split()) - volumes
    of_stack = f"label=com.docker.stack.namespace={name}"
    assert made == set(stage.cli("volume", "ls", "-q", "--filter", of_stack).split())
    if made:
        stage.cli("volume", "rm", *sorted(made))
    until(lambda: left(stage, machine) == {}, f"nothing of {name} is left on the machine")


def check(cluster: Cluster, name: str) -> str:
    """Run the example's check.sh, and return its output."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    result = subprocess.run(
        [STACKS / name / "check.sh"],
        capture_output=True,
        text=True,
        check=False,
        timeout=150,
        env={**cluster.environment, "PATH": path},
    )
    assert result.returncode == 0, f"check.sh: {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout


def left(cluster: Cluster, before: Traces) -> dict[str, list[str]]:
    """Return this cluster's processes and links that did not exist before. Image mounts are ignored because they stay
    with the image, and so are other clusters' links."""
    found = Traces.snapshot(str(cluster.directory)).difference(before)
    mine = {
        "processes": [p for p in found.get("processes", ([], []))[0] if "conmon" in p or "runc" in p],
        "mounts": [m for m in found.get("mounts", ([], []))[0] if "/images/" not in m],
        "links": [n for n in found.get("links", ([], []))[0] if n.startswith(cluster.name)],
    }
    return {what: rows for what, rows in mine.items() if rows}
