"""Runs the builds of a `pyswarm compose` command on the project's node, and shows them as Docker Compose does."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from cli.compose.files import settings
from cli.compose.session import Scope, note, report_step
from cli.output.activity import is_interactive
from cli.output.deploy import deploy_display
from compose.builds import Build, in_order
from deployer import events
from deployer.builds import images
from deployer.projects.service_images import DEFAULT_PLATFORM, declared_service, written_name
from pyswarm.images.references import parse
from pyswarm.printable import plain

if TYPE_CHECKING:
    from compose.project import Project


async def build_images(
    scope: Scope, builds: Sequence[Build], *, quiet: bool = False, for_deploy: bool = False
) -> None:
    """Build the images and their bases. With `for_deploy`, they are removed once they are superseded."""
    project = scope.loaded()
    builds = [_with_default_platform(project, build) for build in in_order(builds)]
    if settings().dry_run:
        for build in builds:
            report_step("Image", written_name(project, build.service), "Building")
        return
    async with deploy_display() as display:
        progress = _Progress(project, builds, display, quiet)
        await images.build_images(
            scope.client, builds, progress.show, node=await scope.node(), for_deploy=for_deploy
        )


def _with_default_platform(project: Project, build: Build) -> Build:
    platform = project.environment.get(DEFAULT_PLATFORM)
    if not platform or declared_service(project, build.service).platform:
        return build
    if build.platforms and platform not in build.platforms:
        note(f"services.{build.service}.build.platforms lacks {platform}, so {DEFAULT_PLATFORM} is ignored")
        return build
    return replace(build, platforms=(platform,))


class _Progress:
    """Shows builds: the current steps on a terminal, and otherwise the whole log."""

    def __init__(
        self, project: Project, builds: Sequence[Build], display: events.Listener, quiet: bool
    ) -> None:
        self._project = project
        self._builds = {build.image: build for build in builds}
        self._display = display
        self._quiet = quiet or settings().progress in ("json", "quiet")
        self._redraws = settings().progress != "plain" and is_interactive() and sys.stdout.isatty()

    def show(self, event: events.Event) -> None:
        if isinstance(event, events.BuildStarted):
            self._report(event.image, "Building")
        if isinstance(event, events.Notice):
            self._display(event)
        elif not self._quiet:
            show_detail = self._display if self._redraws else self._log
            show_detail(event)
        if isinstance(event, events.BuildFinished):
            self._report(event.image, "Built")

    def _report(self, image: str, status: str) -> None:
        report_step("Image", written_name(self._project, self._builds[image].service), status)

    def _log(self, event: events.Event) -> None:
        if isinstance(event, events.Uploading):
            self._display(event)
        elif isinstance(event, events.BuildOutput):
            self._log_line(event.image, event.line)
        elif isinstance(event, events.BuildFinished):
            # BuildKit ends its log with these lines, from which scripts read the image's names.
            for name in dict.fromkeys((event.image, *self._builds[event.image].tags)):
                self._log_line(event.image, f"naming to {parse(name).pull_name} done")

    def _log_line(self, image: str, line: str) -> None:
        """Print a line with the name of its service, because builds run concurrently."""
        click.echo(f"[{self._builds[image].service}] {plain(line)}", err=settings().reserves_stdout)
