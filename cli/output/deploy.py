"""Shows the events of a deploy on the terminal."""

import asyncio
import sys
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, closing

import click

from cli.app import current_app, show_warning, warn
from cli.interrupts import omit_interrupt_note
from cli.output import activity, progress
from cli.output.status_line import StatusLine
from cli.output.wrap import paragraph
from deployer import events
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote.wait import closing_lines, notes
from pyswarm.rules.domains.dns_status import records_line
from pyswarm.rules.stacks.names import action_line
from pyswarm.status.reasons import failed_image
lazy from compose.plan import summary
lazy from pyswarm.api import DeployAction
lazy from pyswarm.rules.services.convergence.progress import Progress

_SLOW_BUILD = 10.0
"""Seconds after which a build's steps are no longer held back."""


def changes_anything(actions: Sequence[DeployAction]) -> bool:
    return any(action.action != "unchanged" for action in actions)


@asynccontextmanager
async def deploy_display(
    *, quiet: bool = False, hold_routine: bool = False, verify_lines: bool = True
) -> AsyncGenerator[events.Listener]:
    """Yield a listener that prints a deploy's events.

    `quiet` leaves out the progress of the rollout. `hold_routine` holds back the lines that every deploy of a project
    repeats, and drops them if the deploy changes nothing. `verify_lines` ends the rollout with Docker's closing lines.
    """
    with closing(_Display(quiet, hold_routine, verify_lines)) as display, progress.causes_once(quiet):
        async with run_concurrently(activity.redraw(current_app().clock)):
            yield display.show


class _Display:
    def __init__(self, quiet: bool, hold_routine: bool, verify_lines: bool) -> None:
        self._quiet = quiet
        self._verify_lines = verify_lines
        self._held: list[str] | None = [] if hold_routine else None
        """The routine lines so far; None once they are printed as they come."""
        self._unresolved: dict[str, str] = {}
        """The warnings about unresolved images, by image. They wait for the rollout, whose causes may replace them."""
        self._changed = True
        self._clock = current_app().clock
        self._verbose = current_app().log_level in ("debug", "info")
        self._builds: dict[str, activity.Activity] = {}
        self._steps: dict[str, activity.ExecutedSteps] = {}
        self._uploads = defaultdict[str | None, StatusLine](lambda: StatusLine(sys.stderr, self._clock))
        self._services: progress.View | None = None

    def show(self, event: events.Event) -> None:
        if sys.stderr.isatty():
            self._clear_uploads()
        match event:
            case events.Uploading(amount, image):
                self._show_upload(amount, image)
            case events.Notice(text, unresolved_image=image) if image and not self._verify_lines:
                self._unresolved[image] = f"warning: {text}"
            case events.Notice(text, level):
                if level == "warning":
                    self._release()  # a warning may refer to the lines before it
                    show_warning(text)
                else:
                    warn(t"{level}: {text}")
            case events.BindDecided(path, text, routine):
                if not routine:
                    self._release()
                if not self._quiet:
                    self._routine(f"{path}: {text}")
            case events.BuildStarted() | events.BuildProgress() | events.BuildFinished():
                self._show_build(event)
            case events.BuildOutput():
                pass  # `BuildProgress` has the same lines
            case events.Rehearsing(line):
                self._release()
                self._progress(line)
            case events.Rehearsed():
                warn(str(event))
            case events.Accepted(stack, actions):
                self._show_accepted(stack, actions)
            case events.CheckpointStarted():
                self._progress("Taking a checkpoint of the data")
            case events.PreDeployStarted(service):
                self._progress(f"Running the pre_deploy command of {service}")
            case events.PreDeployOutput(line):
                self._progress(f"  {line}")
            case events.Applied(_, actions, dns_records):
                for line in filter(None, (*map(action_line, actions), *map(records_line, dns_records))):
                    click.echo(line)
            case events.Converging(services, monitor):
                self._drop_explained_warnings(services)
                if self._changed or self._services or any(s.verdict != "stable" for s in services):
                    self._view().show(services, monitor)
            case events.Converged(services):
                self._show_converged(services)
            case events.Interrupted(text):
                self.close()
                omit_interrupt_note()
                warn(t"\nInterrupted. {text}")
            case events.RollingBack(stack, failed, restores):
                self.close()
                warn(f"Revision {failed} failed: rolling {stack} back to revision {restores}")

    def close(self) -> None:
        """End the parts of the display that are redrawn in place."""
        self._clear_uploads()
        for image in list(self._builds):
            self._end_build(image)
        self._release()
        if self._services is not None:
            self._services.close()
            self._services = None
        for text in self._unresolved.values():
            warn(paragraph(text, rest="  ") if activity.is_interactive() else text)
        self._unresolved.clear()

    def _show_upload(self, amount: str, image: str | None) -> None:
        if image in self._builds and activity.is_interactive():
            self._builds[image].current.last_line = f"sending the context: {amount}"
        elif not self._quiet:
            self._release()
            self._uploads[image].show(f"Sending the files of {image or 'the project'}:", amount)

    def _clear_uploads(self) -> None:
        for status in self._uploads.values():
            status.clear()

    def _drop_explained_warnings(self, services: Sequence[Progress]) -> None:
        for service in services:
            for cause in service.causes:
                self._unresolved.pop(failed_image(cause.reason), None)

    def _show_accepted(self, stack: str, actions: Sequence[DeployAction]) -> None:
        self._changed = changes_anything(actions)
        if self._changed:
            self._release()
            self._progress(summary(stack, Counter(action.action for action in actions)))
        self._held = None

    def _show_converged(self, services: Sequence[Progress]) -> None:
        if self._services is not None:
            self._services.show(services, 0.0)
        self.close()
        for line in (closing_lines if self._verify_lines else notes)(services):
            self._progress(line)

    def _show_build(self, event: events.BuildStarted | events.BuildProgress | events.BuildFinished) -> None:
        match event:
            case events.BuildStarted(image):
                if self._verbose:
                    self._release()
                if self._verbose or not activity.is_interactive():
                    self._routine(f"Building {image}")
                if not self._verbose and image not in self._builds:  # it starts again after an outage
                    build = self._builds[image] = activity.begin(f"Building {image}", self._clock)
                    self._steps[image] = activity.ExecutedSteps(build, self._routine)
                    asyncio.get_running_loop().call_later(_SLOW_BUILD, self._release_if_running, build)
            case events.BuildProgress(image, progress_event, lines):
                if self._verbose:
                    for line in lines:
                        warn(f"{image}: {line}")
                    return
                if progress_event.explains_wait:
                    self._release()
                    warn(f"{image}: {progress_event.text}")
                self._steps[image].feed(progress_event)
            case events.BuildFinished(image):
                if (build := self._builds.get(image)) is not None:
                    self._end_build(image)
                    if activity.is_interactive():
                        self._routine(f"Built {image} in {self._clock.monotonic() - build.started:.1f} s")

    def _end_build(self, image: str) -> None:
        self._steps.pop(image).flush()
        activity.end(self._builds.pop(image))

    def _release_if_running(self, build: activity.Activity) -> None:
        if build in self._builds.values() and not activity.is_interactive():
            self._release()

    def _routine(self, text: str) -> None:
        if self._held is None:
            warn(text)
        else:
            self._held.append(text)

    def _release(self) -> None:
        """Print the routine lines so far, and stop holding them back."""
        held, self._held = self._held, None
        for text in held or ():
            warn(text)

    def _progress(self, text: str) -> None:
        if not self._quiet:
            warn(text)

    def _view(self) -> progress.View:
        self._services = self._services or progress.open_view(sys.stderr, self._quiet)
        return self._services
