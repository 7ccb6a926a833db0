"""Describes what a script can observe of commands and containers, in a form that is the same for both engines."""

import itertools
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.scenarios.seeds.cases import Service, Step
from tests.scenarios.seeds.generator import STARTED
from tests.scenarios.seeds.projects import MISSING, Project

Facts = dict[str, str]
"""Values by subject, such as "exited (7)" for "app/web containers"."""
Fact = tuple[str, str]

NAMED = "named in the error"
_COUNTED_EVENTS = {"container": "containers that ran", "start": "starts", "signal": "SIGTERMs"}


@dataclass(frozen=True)
class Command:
    number: int
    step: Step
    process: subprocess.Popen[bytes]
    stdout: Path
    stderr: Path

    @property
    def running(self) -> bool:
        return self.process.poll() is None


def command_facts(command: Command, project: Project) -> Iterator[Fact]:
    verb = command.step.arguments[0]
    subject = f"`{verb}` of step {command.number}"
    if command.running:
        yield subject, "still runs"
        if shown := set(re.findall(r"output of (\w+)\.", command.stdout.read_text())):
            yield f"{subject}, shows the output of", " ".join(sorted(shown))
        return
    yield subject, f"exited with {command.process.returncode}"
    if command.process.returncode:
        error = _final_error(command.stderr.read_text())
        for culprit, word in _culprits(project).items():
            if re.search(rf"(?<![a-z0-9]){word}(?![a-z0-9])", error):
                yield f"{subject}, {culprit}", NAMED
    elif verb in ("exec", "ps"):
        yield f"{subject}, prints", "; ".join(sorted(command.stdout.read_text().splitlines())) or "nothing"


def _final_error(stderr: str) -> str:
    """Return the error without the progress and warnings before it, which name services too."""
    lines = stderr.strip().splitlines()
    starts = [index for index, line in enumerate(lines) if line.startswith("Error")]
    return "\n".join(lines[starts[-1] :] if starts else lines[-1:])


def _culprits(project: Project) -> dict[str, str]:
    """Return the words by which an error can name its cause."""
    culprits = {f"the missing {obstacle}": name for obstacle, name in MISSING.items()}
    culprits["the port"] = str(project.port)
    for service in project.services.values():
        awaited = [name for name, condition in service.depends_on.items() if condition != STARTED]
        culprits |= {f"the dependency {name}": name for name in awaited}
    return culprits


def container_facts(title: str, project: Project, listing: Sequence[Mapping[str, Any]]) -> Iterator[Fact]:
    """Describe the project's services by the Engine API's list of its containers, and by the recorded events."""
    events = project.events()
    for name, service in project.services.items():
        containers = [entry for entry in listing if entry["Labels"]["com.docker.compose.service"] == name]
        states = sorted(_describe_state(service, container) for container in containers)
        yield f"{title}/{name} containers", ", ".join(states) or "none"
        counts = [f"{events.count(f'{name} {event}')} {noun}" for event, noun in _COUNTED_EVENTS.items()]
        yield f"{title}/{name} history", ", ".join(counts)


def _describe_state(service: Service, container: Mapping[str, Any]) -> str:
    state = container["State"]
    if service.obstacle == "crashing" and service.restart != "no" and state != "created":
        return "stopped" if state == "exited" else "in a crash loop"
    detail = re.search(r"\(.+?\)", container["Status"])  # the exit code or the health
    return f"{state} {detail[0]}" if detail else state


def overlap_facts(title: str, project: Project, events: Sequence[str]) -> Iterator[Fact]:
    """Describe in which order the services that linger after SIGTERM stopped during one step."""
    stopped = [service for service in project.services.values() if f"{service.name} lingered" in events]
    for first, second in itertools.combinations(stopped, 2):
        # Any other pair's order depends on how long third services take.
        if first.name in second.depends_on or (_is_alone(first, project) and _is_alone(second, project)):
            yield f"{title}/{first.name} and {second.name} stop", _describe_order(first, second, events)


def _is_alone(service: Service, project: Project) -> bool:
    has_dependents = any(service.name in other.depends_on for other in project.services.values())
    return not service.depends_on and not has_dependents


def _describe_order(first: Service, second: Service, events: Sequence[str]) -> str:
    for earlier, later in ((first, second), (second, first)):
        if f"{later.name} signal" in events[events.index(f"{earlier.name} lingered") :]:
            return f"one after the other, {earlier.name} first"
    return "together"
