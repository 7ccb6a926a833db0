"""Formats errors for the terminal as Docker's command line does."""

import re
import sys

from pyswarm.errors import Invalid, NoSuchObject, PyswarmError, Unconfirmed, accept_flags
lazy from cli.output.wrap import paragraph

_GLUE = "\uffff"
"""A noncharacter, which stands for a space that must not end a line."""


class InvalidTemplate(Invalid):
    """A `--format` template cannot be parsed or rendered."""


def error_line(error: PyswarmError) -> str:
    """Return the line to print for an error. Docker prints template errors without a prefix."""
    if isinstance(error, InvalidTemplate):
        return str(error)
    text = f"Error: {error_text(error)}"
    return "\n".join(map(_wrapped, text.split("\n"))) if "\n" in text and sys.stderr.isatty() else text


def _wrapped(line: str) -> str:
    """Wrap a line of a report, but not inside a command. An indented line quotes a file or a log, and stays whole."""
    if line.startswith(" "):
        return line
    glued = re.sub(r"`[^`]*`", lambda command: command[0].replace(" ", _GLUE), line)
    return paragraph(glued, rest="  ").replace(_GLUE, " ")


def error_text(error: PyswarmError) -> str:
    """Return an error's message, without the prefix."""
    if isinstance(error, NoSuchObject):
        return f"No such {error.kind}: {error.name}{error.hint}"
    if isinstance(error, Unconfirmed) and error.names:
        return f"{error}\nTo go ahead anyway, repeat the command with `{accept_flags(error.names)}`"
    return str(error)
