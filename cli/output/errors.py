"""Words errors as Docker's command line does, and says which outcome each is."""

import errno
import os
import re
import sys
from enum import StrEnum
from typing import NamedTuple

import click

from pyswarm.errors import (
    Invalid,
    NoSuchObject,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
    Unconfirmed,
    Untrusted,
    accept_flags,
)
lazy from cli.output.wrap import paragraph

_GLUE = "\uffff"
"""A noncharacter, which stands for a space that must not end a line."""
_DISK_ERRORS = {
    errno.ENOSPC: ": free some space and try again",
    errno.EROFS: ": check the kernel log (`dmesg`), repair the disk and mount it again",
}
"""Hints for errors caused by the disk rather than by pyswarm."""


class Outcome(StrEnum):
    """What the caller should do next."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    USAGE = "usage"
    NEEDS_PERSON = "needs-person"
    NOT_ALLOWED = "not-allowed"
    NOT_FOUND = "not-found"
    UNREACHABLE = "unreachable"
    INTERRUPTED = "interrupted"


EXIT_CODES = {
    Outcome.SUCCEEDED: 0,
    Outcome.FAILED: 1,
    Outcome.USAGE: 2,
    Outcome.NEEDS_PERSON: 4,
    Outcome.NOT_ALLOWED: 5,
    Outcome.NOT_FOUND: 6,
    Outcome.UNREACHABLE: 7,
    Outcome.INTERRUPTED: 130,
}
_OUTCOMES = {
    Unconfirmed: Outcome.NEEDS_PERSON,
    PermissionDenied: Outcome.NOT_ALLOWED,
    NotFound: Outcome.NOT_FOUND,
    Untrusted: Outcome.FAILED,  # trying again would not help
    Unavailable: Outcome.UNREACHABLE,
    PyswarmError: Outcome.FAILED,
}
"""The first class that an error belongs to decides."""


class Failure(NamedTuple):
    outcome: Outcome
    code: str
    message: str


class InvalidTemplate(Invalid):
    """A `--format` template cannot be parsed or rendered."""


def flatten(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for each in error.exceptions for leaf in flatten(each)]
    return [error]


def describe_failure(error: BaseException) -> Failure:
    match error:
        case PyswarmError():
            outcome = next(outcome for kind, outcome in _OUTCOMES.items() if isinstance(error, kind))
            return Failure(outcome, error.error_code, error_text(error))
        case click.UsageError():
            return Failure(Outcome.USAGE, "usage", error.format_message())
        case click.ClickException():
            return Failure(Outcome.FAILED, "invalid", error.format_message())
        case click.Abort() | KeyboardInterrupt():
            return Failure(Outcome.INTERRUPTED, "interrupted", "")
        case OSError():
            return Failure(Outcome.FAILED, "os-error", _describe_os_error(error))
        case _:
            text = f"{type(error).__name__}: {error} (a bug in pyswarm; --debug shows where)"
            return Failure(Outcome.FAILED, "bug", text)


def _describe_os_error(error: OSError) -> str:
    where = f"{error.filename}: " if error.filename else ""
    needs_root = error.errno in (errno.EACCES, errno.EPERM) and os.geteuid() != 0
    hint = ": this needs root, try again with sudo" if needs_root else _DISK_ERRORS.get(error.errno or 0, "")
    return f"{where}{error.strerror or error}{hint}"


def error_line(error: BaseException) -> str:
    """Return the line to print for an error. Docker prints template errors without a prefix."""
    if isinstance(error, InvalidTemplate):
        return str(error)
    # 0.10.0's `upgrade` calls this after its files were replaced, with errors that have no `error_code`.
    message = error_text(error) if isinstance(error, PyswarmError) else describe_failure(error).message
    text = f"Error: {message}"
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
