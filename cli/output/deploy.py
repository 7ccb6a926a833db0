"""Shows the events of a deploy on the terminal."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import click

from cli.app import current_app, warn
from cli.output import activity, progress
from deployer import events
from pyswarm.concurrency import run_concurrently
from pyswarm.validation.stacks import action_line


@asynccontextmanager
async def deploy_display(*, quiet: bool = False) -> AsyncGenerator[events.Listener]:
    """Yield a listener that prints a deploy's events. `quiet` leaves out the progress of the rollout."""
    display = _Display(quiet)
    try:
        with progress.causes_once(quiet):
            async with run_concurrently(activity.redraw(current_app().clock)):
                yield display.show
    finally:
        display.close()


class _Display:
    def __init__(self, quiet: bool) -> None:
        self._quiet = quiet
        self._clock = current_app().clock
        self._verbose = current_app().log_level in ("debug", "info")
        self._builds: dict[str, activity.Activity] = {}
        self._services: progress.View | None = None

    def show(self, event: events.Event) -> None:
        match event:
            case events.Notice(text, level):
                warn(f"{level}: {text}")
            case events.BindDecided(path, text):
                self._progress(f"{path}: {text}")
            case events.BuildStarted() | events.BuildOutput() | events.BuildFinished():
                self._show_build(event)
            case events.Accepted(stack, actions):
                from compose.plan import summary

                self._progress(summary(stack, Counter(action.action for action in actions)))
            case events.PreDeployStarted(service):
                self._progress(f"Running the pre_deploy command of {service}")
            case events.PreDeployOutput(line):
                self._progress(f"  {line}")
            case events.Applied(stack, actions):
                click.echo(
                    "\n".join(filter(None, map(action_line, actions))) or f"Stack {stack} is up to date"
                )
            case events.Converging(services, monitor):
                self._view().show(services, monitor)
            case events.Converged(services):
                self._view().finish(services)
                self.close()
            case events.Interrupted(text):
                self.close()
                warn(f"\nInterrupted. {text}")
            case events.RollingBack(stack, failed, restores):
                self.close()
                warn(f"Revision {failed} failed: rolling {stack} back to revision {restores}")

    def close(self) -> None:
        """End the parts of the display that are redrawn in place."""
        while self._builds:
            activity.end(self._builds.popitem()[1])
        if self._services is not None:
            self._services.close()
            self._services = None

    def _show_build(self, event: events.BuildStarted | events.BuildOutput | events.BuildFinished) -> None:
        match event:
            case events.BuildStarted(image):
                if self._verbose or not activity.is_interactive():
                    warn(f"Building {image}")
                if not self._verbose:
                    self._builds[image] = activity.begin(f"Building {image}", self._clock)
            case events.BuildOutput(image, line):
                if self._verbose:
                    warn(f"{image}: {line}")
                else:
                    activity.show_line(self._builds[image], line)
            case events.BuildFinished(image):
                if (build := self._builds.pop(image, None)) is not None:
                    activity.end(build)
                    if activity.is_interactive():
                        warn(f"Built {image} in {self._clock.monotonic() - build.started:.1f} s")

    def _progress(self, text: str) -> None:
        if not self._quiet:
            warn(text)

    def _view(self) -> progress.View:
        self._services = self._services or progress.open_view(sys.stderr, self._quiet)
        return self._services
