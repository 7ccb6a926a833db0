"""Shows a view that is redrawn until the user interrupts it, as `top` and `stats` do."""

import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager

import click

from cli.app import is_terminal
from cli.output.terminal import control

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
    control(sys.stdout, _ENTER)
    try:
        yield _replace_frame
    finally:
        control(sys.stdout, _LEAVE)


def _replace_frame(text: str) -> None:
    control(sys.stdout, _CLEAR)
    click.echo(text, nl=False)
