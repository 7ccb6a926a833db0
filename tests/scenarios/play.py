"""Plays a scenario, and compares what its containers observed with the answers recorded under Docker Compose.

A scenario is a directory with a project, `script.yml` and `answers.json`. Each of the script's `steps` has a `name` and
some of these keys, which run in this order:

- `local`: shell commands to run in the project's directory.
- `do`: actions, each one of `up`, `down` and `reboot`.
- `run`, `until`, `observe`: shell commands by service, one a line. `run` ignores their results, `until` waits for them
  to succeed, and `observe` takes their output as answers. `web-2` is the second replica of `web`.

`kept` lists the differences that are intended. It maps the first cell of a row in the manual's table "Differences from
Docker Compose" to observations, and those to the answer that a stack gives.
"""

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Protocol

import docker
import yaml
from docker.errors import APIError

from pyswarm.protocol import release_numbers
from tests.e2e.cluster import busybox_context, until

HERE = Path(__file__).parent
SEPARATOR = "--- exit code "
EXEC_FILE_LIMITS = "start / tuned / ulimit -Sn; ulimit -Hn"

Answers = Mapping[str, str]
"""The output of each observation, by `STEP / SERVICE / COMMAND`."""


class Engine(Protocol):
    """Runs projects. A project's name is that of its directory."""

    @property
    def address(self) -> str:
        """The address of the Engine API."""
        ...

    def up(self, project: Path) -> None: ...

    def down(self, project: Path) -> None: ...

    def reboot(self, project: Path) -> None: ...


@dataclass(frozen=True)
class Scenario:
    name: str

    @cached_property
    def script(self) -> dict[str, Any]:
        return yaml.safe_load((HERE / self.name / "script.yml").read_text())

    @property
    def recording(self) -> Path:
        return HERE / self.name / "answers.json"

    @property
    def recorded(self) -> Answers:
        return json.loads(self.recording.read_text())

    @property
    def kept(self) -> Answers:
        """The answers in which a stack differs from Docker Compose on purpose."""
        return {key: answer for row in self.script.get("kept", {}).values() for key, answer in row.items()}

    def differences(self, answers: Answers) -> list[str]:
        """Describe each of a stack's answers that is neither Docker Compose's nor a kept difference."""
        expected = {**self.recorded, **self.kept}
        if EXEC_FILE_LIMITS in answers and _runc_loses_file_limit():
            del expected[EXEC_FILE_LIMITS]
            answers = {key: answer for key, answer in answers.items() if key != EXEC_FILE_LIMITS}
        return [
            f"{self.name}: {key}\n  expected: {expected.get(key)!r}\n  stack:    {answers.get(key)!r}"
            for key in {**expected, **answers}
            if expected.get(key) != answers.get(key)
        ]


SCENARIOS = {path.parent.name: Scenario(path.parent.name) for path in sorted(HERE.glob("*/script.yml"))}


def _runc_loses_file_limit() -> bool:
    """Return whether `runc exec` races with the Go runtime, which raises the soft limit of open files to the hard one.

    See https://github.com/opencontainers/runc/issues/4195."""
    version = subprocess.check_output(["runc", "--version"], text=True).split()[2]
    return release_numbers(version) < (1, 1, 13)


def build_images(engine: Engine, directory: Path) -> None:
    """Build `scenario`, and `scenario-volume`, which adds a `VOLUME`."""
    context = busybox_context(directory)
    shutil.copytree(HERE / "image", context, dirs_exist_ok=True)
    with _client(engine) as client:
        client.images.build(path=str(context), tag="scenario", rm=True)
        client.images.build(path=str(context), tag="scenario-volume", dockerfile="volume.Dockerfile", rm=True)


def play(scenario: Scenario, engine: Engine, directory: Path) -> Answers:
    """Run the script on a copy of the project in `directory`, and remove the project's containers afterwards."""
    project = directory / scenario.name
    shutil.copytree(HERE / scenario.name, project)
    answers: dict[str, str] = {}
    try:
        for step in scenario.script["steps"]:
            answers |= _play_step(step, engine, project)
    finally:
        engine.down(project)
    return answers


def _play_step(step: Mapping[str, Any], engine: Engine, project: Path) -> Iterator[tuple[str, str]]:
    subprocess.run(["sh", "-ec", step.get("local", "")], cwd=project, check=True)
    for action in step.get("do", ()):
        getattr(engine, action)(project)
    with _client(engine) as client:
        for service, lines in step.get("run", {}).items():
            _execute(client, _container(project, service), lines)
        for service, lines in step.get("until", {}).items():
            ready = partial(_succeeds, client, _container(project, service), lines)
            until(ready, f"{step['name']} / {service} / {lines}")
        for service, lines in step.get("observe", {}).items():
            for command, answer in _observe(client, _container(project, service), lines.splitlines()):
                yield f"{step['name']} / {service} / {command}", answer


def _client(engine: Engine) -> contextlib.closing[docker.DockerClient]:
    return contextlib.closing(docker.DockerClient(base_url=engine.address, timeout=240))


def _container(project: Path, service: str) -> str:
    return f"{project.name}-{service}" + ("" if service[-1].isdigit() else "-1")


def _execute(client: docker.DockerClient, container: str, script: str) -> tuple[int, str]:
    execution = client.api.exec_create(container, ["/bin/sh", "-c", script])["Id"]
    output = client.api.exec_start(execution)
    return client.api.exec_inspect(execution)["ExitCode"], output.decode()


def _succeeds(client: docker.DockerClient, container: str, lines: str) -> bool:
    try:
        return _execute(client, container, f"set -e\n{lines}")[0] == 0
    except APIError:  # the container is not running yet
        return False


def _observe(client: docker.DockerClient, container: str, commands: list[str]) -> Iterator[tuple[str, str]]:
    """Run all commands in one exec, and yield each with its output and, if it failed, its exit code."""
    script = "".join(f"({command}) 2>&1; echo '{SEPARATOR}'$?\n" for command in commands)
    _, rest = _execute(client, container, script)
    for command in commands:
        output, separator, rest = rest.partition(SEPARATOR)
        assert separator, f"{container}: {command}: {output}"
        code, _, rest = rest.partition("\n")
        yield command, (output.strip() + ("" if code == "0" else f" (exit code {code})")).strip()
