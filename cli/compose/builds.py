"""Shows the builds of a `pyswarm compose` command as Docker Compose does."""

import sys
from collections.abc import Callable, Sequence

import click

from cli.compose_files import Settings
from cli.output.activity import is_interactive
from compose.builds import Build
from deployer import events
from deployer.projects.events import Status
from deployer.projects.service_images import written_name
from pyswarm.images.references import parse
from pyswarm.plumbing.printable import plain
lazy from compose.project import Project


class BuildProgress:
    """Shows builds: the current steps on a terminal, and otherwise the whole log."""

    def __init__(
        self,
        project: Project,
        builds: Sequence[Build],
        display: events.Listener,
        show_status: Callable[[Status], None],
        settings: Settings,
        *,
        quiet: bool,
    ) -> None:
        self._project = project
        self._builds = {build.image: build for build in builds}
        self._display = display
        self._show_status = show_status
        self._to_stderr = settings.reserves_stdout
        self._quiet = quiet or settings.progress in ("json", "quiet")
        self._redraws = settings.progress != "plain" and is_interactive() and sys.stdout.isatty()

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
        self._show_status(Status("Image", written_name(self._project, self._builds[image].service), status))

    def _log(self, event: events.Event) -> None:
        if isinstance(event, events.Uploading):
            self._display(event)
        elif isinstance(event, events.BuildProgress):
            self._log_lines(event.image, event.lines)
        elif isinstance(event, events.BuildFinished):
            # BuildKit ends its log with these lines, from which scripts read the image's names.
            for name in dict.fromkeys((event.image, *self._builds[event.image].tags)):
                self._log_lines(event.image, [f"naming to {parse(name).pull_name} done"])

    def _log_lines(self, image: str, lines: Sequence[str]) -> None:
        """Print lines with the name of their service, because builds run concurrently."""
        service = self._builds[image].service
        click.echo("".join(f"[{service}] {plain(line)}\n" for line in lines), nl=False, err=self._to_stderr)
