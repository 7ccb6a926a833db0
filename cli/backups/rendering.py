"""Prints the events of backups and volume restores."""

import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import click

from cli.app import current_app, show_warning, warn
from cli.output.status_line import StatusLine
from pyswarm.operations.backups import events
from pyswarm.operations.backups.events import OnEvent
from pyswarm.operations.backups.wording import amount, describe


@asynccontextmanager
async def rendering() -> AsyncGenerator[OnEvent]:
    """Provide a function that prints events. Progress goes to a status line on standard error."""
    app = current_app()
    status = StatusLine(sys.stderr, app.clock)

    def render(event: events.Event) -> None:
        text = describe(event, app.now())
        if isinstance(event, events.Transferring | events.RestorePhase | events.Starting):
            status.show(text, amount(event) if isinstance(event, events.Transferring) else "")
            return
        status.clear()
        if isinstance(event, events.Notice):
            show_notice(event)
        else:
            click.echo(text, err=isinstance(event, events.AlsoRestoring | events.BackupChosen))

    async with status.ticking():
        yield render


def show_notice(notice: events.Notice) -> None:
    (show_warning if notice.level == "warning" else warn)(notice.text)
