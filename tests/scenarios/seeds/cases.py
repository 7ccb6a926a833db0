"""Describes a case: its projects, and the steps that are played on them."""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field, fields
from typing import Literal

Obstacle = Literal["program", "user", "bind", "crashing"]
"""A missing program, user or bind source, or a program that fails at every start. The step `repair` removes it."""


@dataclass(frozen=True)
class Service:
    name: str
    depends_on: dict[str, str] = field(default_factory=dict)
    """The conditions, by service."""
    restart: str = "no"
    replicas: int = 1
    health: Literal["healthy", "starting", "unhealthy"] | None = None
    """The health until a step changes it, or None without a health check."""
    quick: bool = False
    """Whether it exits with 0 by itself. Other services run until a step ends them."""
    on_sigterm: Literal["exit", "fail", "linger", "ignore"] = "exit"
    publishes: bool = False
    """Whether it publishes the case's only host port."""
    mounts: Literal["secrets", "configs"] | None = None
    source: Literal["small", "empty", "large", "directory"] = "small"
    """The source of the secret or config."""
    extends: Literal["empty", "settings"] | None = None
    """The content of the service that it extends, in another file."""
    obstacle: Obstacle | None = None

    def settings(self) -> dict[str, object]:
        """Return the fields that differ from their defaults."""
        plain = Service(self.name)
        names = [each.name for each in fields(self)]
        return {name: getattr(self, name) for name in names if getattr(self, name) != getattr(plain, name)}


@dataclass(frozen=True)
class Step:
    """One action, after which the facts are compared. A command that does not end keeps running in the background.

    | Action | Arguments |
    |---|---|
    | `compose` | The command line |
    | `interrupt` | None: it sends Ctrl-C to the newest command that still runs |
    | `exit` | A service, and the code with which its running containers exit |
    | `healthy`, `unhealthy`, `repair` | A service |
    | `edit` | A service, to whose secret or config it appends a line |
    """

    action: Literal["compose", "interrupt", "exit", "healthy", "unhealthy", "repair", "edit"]
    arguments: tuple[str, ...] = ()
    project: str = "app"

    def __str__(self) -> str:
        return f"{self.project}: {shlex.join([self.action, *self.arguments])}"


@dataclass(frozen=True)
class Case:
    projects: dict[str, tuple[Service, ...]]
    """The services by project, with dependencies first. Each play adds a prefix of its own to the projects' names."""
    steps: tuple[Step, ...]

    def describe(self) -> Iterator[str]:
        for project, services in self.projects.items():
            yield f"project {project}"
            for service in services:
                settings = ", ".join(f"{name}={value}" for name, value in service.settings().items())
                yield f"  {service.name}: {settings or 'plain'}"
        for number, step in enumerate(self.steps, 1):
            yield f"step {number}, {step}"
