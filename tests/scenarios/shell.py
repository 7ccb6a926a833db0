"""Plays the scenarios in `commands/`, which `docker compose` and `pyswarm compose` must both pass.

A scenario is one file, and its project is named after it. `files` maps the project's paths to their contents. Each of
the `steps` is a bash script that can call `compose` and `docker`:

- `run` runs once, and must exit with `exits` (default 0). If given, `prints` is its whole standard output, and
  `mentions` is a part of either output.
- `until` is repeated until it succeeds.
"""

import os
import shlex
import subprocess
import sys
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from pydantic import BaseModel

from tests.compose.differ import oracle
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster
from tests.scenarios import engines
from tests.scenarios.play import build_images

COMMAND_SCENARIOS = sorted(Path(__file__).with_name("commands").glob("*.yml"))


@dataclass(frozen=True)
class Shell:
    """Runs scripts in an engine's network namespace."""

    bash: Sequence[str]
    environment: Mapping[str, str]

    def run(self, script: str, project: Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.bash, "-ec", script],
            cwd=project,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=240,
        )

    def start(
        self, command: Sequence[str], project: Path, stdout: Path, stderr: Path
    ) -> subprocess.Popen[bytes]:
        """Start a command in a process group of its own, which SIGINT reaches as a terminal's Ctrl-C would."""
        with stdout.open("wb") as output, stderr.open("wb") as errors:
            return subprocess.Popen(
                [*self.bash, "-c", f"exec env --default-signal=INT {shlex.join(command)}"],
                cwd=project,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
                start_new_session=True,
            )


@contextmanager
def docker_shell() -> Generator[Shell]:
    """Run a dockerd with the scenarios' images, and yield a shell whose `compose` is Docker Compose."""
    # pytest's directories can be too long for the paths of containerd's sockets.
    with (
        TemporaryDirectory(prefix="scenarios-") as directory,
        engines.docker_compose(Path(directory, "docker")) as engine,
    ):
        build_images(engine, Path(directory))
        variables = install_clients(Path(directory, "clients"), [oracle()], engine.address)
        yield Shell([*engine.inside, "bash"], os.environ | variables)


@contextmanager
def pyswarm_shell() -> Generator[Shell]:
    """Run a node with the scenarios' images, and yield a shell whose `compose` is `pyswarm compose`."""
    cluster = LabCluster("h", 1, 0)
    try:
        cluster.init()
        engine = engines.Stack(cluster)
        build_images(engine, cluster.directory)
        compose = [sys.executable, "-m", "cli.main", "compose"]
        variables = install_clients(cluster.directory / "clients", compose, engine.address)
        yield Shell(cluster.first.argv(["bash"]), cluster.first.environment | variables)
    finally:
        cluster.leave()


def install_clients(directory: Path, compose: Sequence[str], address: str) -> dict[str, str]:
    """Create the programs `compose` and `docker` in `directory`, and return the variables that make a shell use them
    with the Engine API at `address`."""
    directory.mkdir(exist_ok=True)
    (directory / "compose").write_text(f'#!/bin/sh\nexec {shlex.join(compose)} "$@"\n')
    (directory / "compose").chmod(0o755)
    (directory / "docker").symlink_to(oracle("docker"))
    (directory / "cli-plugins").mkdir()
    (directory / "cli-plugins/docker-buildx").symlink_to(oracle("docker-buildx"))
    return {
        "PATH": f"{directory}:{os.environ['PATH']}",
        "DOCKER_CONFIG": str(directory),
        "DOCKER_HOST": address,
    }


class Run(BaseModel, extra="forbid", coerce_numbers_to_str=True):
    run: str
    exits: int = 0
    prints: str | None = None
    mentions: str = ""

    def check(self, shell: Shell, project: Path) -> None:
        result = shell.run(self.run, project)
        output = result.stdout + result.stderr
        print(f"$ {self.run}\n{output}")  # pytest shows the transcript of a failed scenario
        assert result.returncode == self.exits, f"{self.run}: exited with {result.returncode}"
        assert self.mentions in output, f"{self.run}: did not mention {self.mentions!r}"
        if self.prints is not None:
            assert result.stdout.strip() == self.prints.strip(), f"{self.run}: did not print {self.prints!r}"


class Until(BaseModel, extra="forbid"):
    until: str

    def check(self, shell: Shell, project: Path) -> None:
        until(lambda: shell.run(self.until, project).returncode == 0, self.until)


class CommandScenario(BaseModel, extra="forbid"):
    files: dict[str, str]
    steps: list[Run | Until]


def play_commands(path: Path, shell: Shell, directory: Path) -> None:
    """Create the scenario's project in `directory`, check each step, and take the project down."""
    scenario = CommandScenario.model_validate(yaml.safe_load(path.read_text()))
    project = directory / path.stem
    for name, content in scenario.files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(content)
    try:
        for step in scenario.steps:
            step.check(shell, project)
    finally:
        # By name and from outside the project, because the steps may have broken its files.
        shell.run(f"compose -p {project.name} down --volumes --remove-orphans --timeout 0", directory)
