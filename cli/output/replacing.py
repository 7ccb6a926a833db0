"""Shows the progress of the commands that replace data."""

import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from cli.app import current_app, warn
from cli.interrupts import omit_interrupt_note
from cli.output.status_line import StatusLine
from pyswarm.next_steps import advised
from pyswarm.operations.volumes.events import Event, Notice, OnEvent
from pyswarm.operations.volumes.replacing import Replaced


@asynccontextmanager
async def showing_steps(status: StatusLine | None = None) -> AsyncGenerator[OnEvent]:
    omit_interrupt_note()  # it would be about the removal of a temporary container
    line = status or StatusLine(sys.stderr, current_app().clock)

    def show(event: Event) -> None:
        if isinstance(event, Notice):
            line.clear()
            warn(event.text)
        else:
            line.show(str(event), event.amount)

    async with line.ticking():
        yield show


def describe_way_back(replaced: Replaced) -> list[str]:
    undo = [advised(t"To return to it, run `{replaced.way_back}`")] if replaced.way_back else []
    return [*map(str, replaced.places), *undo]
