"""Takes a case's steps on one engine, and reads the facts."""

import contextlib
import itertools
import os
import signal
from collections.abc import Generator
from pathlib import Path
from tempfile import TemporaryDirectory

import docker

from tests.scenarios.seeds.cases import Case, Step
from tests.scenarios.seeds.facts import Command, Facts, command_facts, container_facts, overlap_facts
from tests.scenarios.seeds.projects import Project
from tests.scenarios.shell import Shell

_ports = itertools.count(10000)
"""Each play takes a host port in the engine's network namespace, and names its projects after it."""


class Stage:
    def __init__(self, case: Case, shell: Shell, client: docker.APIClient, directory: Path) -> None:
        self._shell, self._client, self._directory = shell, client, directory
        port = next(_ports)
        self._projects = {
            title: Project(directory / f"p{port}{title}", services, port)
            for title, services in case.projects.items()
        }
        self._commands: list[Command] = []
        self._earlier_events = dict.fromkeys(self._projects, 0)

    def create(self) -> None:
        for project in self._projects.values():
            project.create()

    def take(self, number: int, step: Step) -> None:
        self._earlier_events = {title: len(project.events()) for title, project in self._projects.items()}
        project = self._projects[step.project]
        match step.action, step.arguments:
            case "compose", arguments:
                stdout, stderr = self._directory / f"{number}.out", self._directory / f"{number}.err"
                command = ["compose", "--progress", "quiet", *arguments]
                process = self._shell.start(command, project.directory, stdout, stderr)
                self._commands.append(Command(number, step, process, stdout, stderr))
            case "interrupt", _:
                for newest in self.running_commands()[-1:]:
                    _signal(newest, signal.SIGINT)
            case "exit", (name, code):
                project.order_exit(name, f"{number} {code}")
            case "healthy" | "unhealthy", (name,):
                project.set_health(name, healthy=step.action == "healthy")
            case "repair", (name,):
                project.repair(name)
            case "edit", (name,):
                project.edit_source(name)
            case _:
                raise ValueError(f"not a valid step: {step}")

    def running_commands(self) -> list[Command]:
        return [command for command in self._commands if command.running]

    def facts(self) -> Facts:
        facts: Facts = {}
        for command in self._commands:
            facts.update(command_facts(command, self._projects[command.step.project]))
        for title, project in self._projects.items():
            label = f"com.docker.compose.project={project.name}"
            listing = self._client.containers(all=True, filters={"label": label})
            facts.update(container_facts(title, project, listing))
            facts.update(overlap_facts(title, project, project.events()[self._earlier_events[title] :]))
        return facts

    def errors(self) -> str:
        """Return the last lines of each command's standard error."""
        return "\n".join(
            f"step {command.number} printed: {line}"
            for command in self._commands
            for line in command.stderr.read_text().splitlines()[-3:]
        )

    def clear(self) -> None:
        for command in self.running_commands():
            _signal(command, signal.SIGKILL)
            command.process.wait()
        for project in self._projects.values():
            self._shell.run(f"compose -p {project.name} down --timeout 0", self._directory)


def _signal(command: Command, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(command.process.pid, number)


@contextlib.contextmanager
def staged(case: Case, shell: Shell) -> Generator[Stage]:
    """Create the case's files, and remove them with its commands and containers afterwards."""
    with (
        TemporaryDirectory(prefix="seed-", dir="/var/tmp") as directory,
        docker.APIClient(base_url=shell.environment["DOCKER_HOST"]) as client,
    ):
        stage = Stage(case, shell, client, Path(directory))
        stage.create()
        try:
            yield stage
        finally:
            stage.clear()
