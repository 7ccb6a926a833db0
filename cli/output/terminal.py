"""Keeps control characters out of all text that a command writes to standard output and standard error.

Bytes pass unchanged, as `logs`, `exec` and `cp` need. A display moves the cursor with `control`."""

import io
import re
import sys
from collections.abc import Generator
from contextlib import contextmanager
from typing import TextIO

import click

from pyswarm.plumbing.printable import SEQUENCE, escape_controls

_STYLES = frozenset(f"\x1b[{code}m" for code in (0, 1, 31, 32, 33, 36))
"""The styles that commands use: reset, bold, red, green, yellow and cyan. None can hide text."""


class _Guarded:
    """A text stream that drops cursor movements and escapes other controls."""

    def __init__(self, stream: TextIO) -> None:
        self.unguarded = stream
        if isinstance(stream, io.TextIOWrapper) and stream.encoding == "ascii":
            stream.reconfigure(encoding="utf-8", errors="replace")  # or click would write to its buffer

    def __getattr__(self, name: str) -> object:
        return getattr(self.unguarded, name)

    def write(self, text: str) -> int:
        harmless = text.replace("\n", "").isprintable()
        self.unguarded.write(text if harmless or self._carries_values() else self._cleaned(text))
        return len(text)

    def writelines(self, lines: list[str]) -> None:
        self.write("".join(lines))

    def _carries_values(self) -> bool:
        """Return whether a script reads the stream for the values that its `--format` template selects."""
        context = click.get_current_context(silent=True)
        template = str(context.params.get("format")) if context else ""
        return "{{" in template and self is sys.stdout and not self.unguarded.isatty()

    def _cleaned(self, text: str) -> str:
        styles = _STYLES if self.unguarded.isatty() else ()
        parts = re.split(f"({SEQUENCE})", text.replace("\r\n", "\n"))
        parts[::2] = map(escape_controls, parts[::2])
        parts[1::2] = (sequence if sequence in styles else "" for sequence in parts[1::2])
        return "".join(parts)


@contextmanager
def guarded() -> Generator[None]:
    """Guard standard output and standard error. A stream that was closed at the start stays None."""
    streams = sys.stdout, sys.stderr
    sys.stdout, sys.stderr = (stream and _Guarded(stream) for stream in streams)
    try:
        yield
    finally:
        sys.stdout, sys.stderr = streams


def control(stream: TextIO, sequences: str) -> None:
    """Write a display's own escape sequences. Any text among them must be `printable.plain`."""
    (stream.unguarded if isinstance(stream, _Guarded) else stream).write(sequences)
    stream.flush()
