"""Shows a view that is redrawn until the user interrupts it, as `top` and `stats` do."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import contextmanager

import click

from cli.app import is_terminal

_ENTER, _LEAVE = "\x1b[?1049h", "\x1b[?1049l"
"""Switch to and from the terminal's alternate screen, which has no scrollback."""
_CLEAR = "\x1b[H\x1b[J"


@contextmanager
def frames(*, once: bool) -> Generator[Callable[[str], None]]:
    """Yield a function that shows a frame. On a terminal, each frame replaces the last, and the earlier content of the
    screen returns at the end. With `once`, or in a pipe, frames are printed as they are."""
    if once or not is_terminal():
        yield lambda text: click.echo(text, nl=False)
        return
    click.echo(_ENTER, nl=False)
    try:
        yield lambda text: click.echo(_CLEAR + text, nl=False)
    finally:
        click.echo(_LEAVE, nl=False)
