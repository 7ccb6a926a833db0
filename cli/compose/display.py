"""Prints what the work on a project reports, as Docker Compose does."""

import json
import os
import sys
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from cli.app import show_warning, warn
from cli.compose_files import Settings, settings
from deployer.projects.events import Status
lazy from cli.compose.builds import BuildProgress
lazy from cli.output.activity import activity, is_interactive
lazy from cli.output.deploy import deploy_display
lazy from compose.builds import Build
lazy from compose.project import Project
lazy from deployer.events import Listener

if TYPE_CHECKING:
    from pyswarm.plumbing.clock import Clock


@dataclass(frozen=True, slots=True)
class TerminalDisplay:
    """Implements `deployer.projects.events.Display`."""

    settings: Settings
    clock: Clock

    def show(self, status: Status) -> None:
        """Print a line such as ` Container shop-web-1 Started`."""
        form = self.settings.progress
        if form == "quiet":
            return
        to_stderr = self.settings.reserves_stdout or not self.settings.is_on("COMPOSE_STATUS_STDOUT")
        if form == "json":
            click.echo(
                json.dumps({"id": f"{status.kind} {status.name}", "status": status.text}), err=to_stderr
            )
            return
        prefix = "DRY-RUN MODE - " if self.settings.dry_run else ""
        click.echo(f"{prefix} {status.kind} {status.name} {status.text}", err=to_stderr)

    def warn(self, text: str) -> None:
        show_warning(text)

    def explain(self, text: str) -> None:
        warn(text)

    @asynccontextmanager
    async def pulling(self, image: str) -> AsyncGenerator[Callable[[str], None] | None]:
        if self.settings.progress in ("auto", "tty") and is_interactive():
            async with activity(f"Pulling {image}", self.clock) as show:
                yield show
        else:
            yield None

    @asynccontextmanager
    async def building(
        self, project: Project, builds: Sequence[Build], *, quiet: bool
    ) -> AsyncGenerator[Listener]:
        async with deploy_display() as display:
            yield BuildProgress(project, builds, display, self.show, self.settings, quiet=quiet).show


def coloured() -> bool:
    """Return whether to use colors: as --ansi or COMPOSE_ANSI says, or else on a terminal without NO_COLOR."""
    ansi = settings().ansi or settings().variables.get("COMPOSE_ANSI")
    if ansi in ("always", "never"):
        return ansi == "always"
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb" and "NO_COLOR" not in os.environ


def colour(index: int) -> str:
    """Return the ANSI color sequence for the service at `index`, in Docker Compose's order: cyan, yellow, green,
    magenta, blue, then their bright variants."""
    codes = (36, 33, 32, 35, 34, 96, 93, 92, 95, 94)
    return f"\x1b[{codes[index % len(codes)]}m"
