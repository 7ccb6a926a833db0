"""Formats errors for the terminal as Docker's command line does."""

from __future__ import annotations

from pyswarm.errors import Invalid, NoSuchObject, PyswarmError


class InvalidTemplate(Invalid):
    """A `--format` template cannot be parsed or rendered."""


def error_line(error: PyswarmError) -> str:
    """Return the line to print for an error. Docker prints template errors without a prefix."""
    return str(error) if isinstance(error, InvalidTemplate) else f"Error: {error_text(error)}"


def error_text(error: PyswarmError) -> str:
    """Return an error's message, without the prefix."""
    from pyswarm.status import released

    error = released.typed_error(error)
    if isinstance(error, NoSuchObject):
        return f"No such {error.kind}: {error.name}{error.hint}"
    return str(error)
