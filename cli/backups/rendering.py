"""Prints the events of backups and volume restores."""

from __future__ import annotations

import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import click

from cli.app import current_app, show_warning, warn
from cli.output.status_line import StatusLine
from pyswarm.diagnosis.domains import utc
from pyswarm.docker import human
from pyswarm.operations.backups import events
from pyswarm.operations.backups.events import OnEvent
from pyswarm.status.wording import MOVE_STEPS
from pyswarm.volume_owners import display_name

_STEPS = {"waiting": "waiting for another backup or restore to finish"}


@asynccontextmanager
async def rendering() -> AsyncGenerator[OnEvent]:
    """Provide a function that prints events. Progress goes to a status line on standard error."""
    app = current_app()
    status = StatusLine(sys.stderr, app.clock)

    def render(event: events.Event) -> None:
        if isinstance(event, events.Transferring):
            status.show(
                f"{display_name(event.volume)}: {_STEPS.get(event.phase, event.phase)}", amount(event)
            )
        elif isinstance(event, events.RestorePhase):
            status.show(f"{display_name(event.volume)}: {MOVE_STEPS.get(event.phase, event.phase)}")
        else:
            status.clear()
            _print(event, app.now())

    async with status.ticking():
        yield render


def amount(transfer: events.Transferring) -> str:
    if not transfer.total:
        return ""
    return f"{human.decimal_size(transfer.done)} of {human.decimal_size(transfer.total)}"


def _print(event: events.Event, now: float) -> None:
    match event:
        case events.VolumesBackedUp(volumes):
            click.echo(f"Backed up {', '.join(map(display_name, volumes))}.")
        case events.ImageBackedUp(reference):
            click.echo(f"Backed up image {reference.partition('@')[0]}.")
        case events.StateBackedUp():
            click.echo("Backed up the cluster's state.")
        case events.AlsoRestoring(volume):
            warn(f"volume {display_name(volume)} is also restored, to the same point in time")
        case events.BackupChosen(backup, source):
            age = human.ago(backup["time"], now).lower()
            warn(f"Restoring backup {backup['id'][:8]} of {source}, from {utc(backup['time'])} ({age})")
        case events.Notice():
            show_notice(event)
        case _:
            pass


def show_notice(notice: events.Notice) -> None:
    (show_warning if notice.level == "warning" else warn)(notice.text)
