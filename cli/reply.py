"""Collects what the running command remarks along the way, for its JSON document. See `cli.output.answers`."""

import sys
from dataclasses import dataclass, field
from typing import TextIO

import click

lazy from pyswarm.objects import Reason


@dataclass(slots=True)
class Reply:
    json_output: TextIO | None = None
    """Standard output, if the command answers in JSON."""
    warnings: list[str] = field(default_factory=list[str])
    risks: list[Reason] = field(default_factory=list["Reason"])
    next_steps: list[str] = field(default_factory=list[str])


def current_reply() -> Reply:
    context = click.get_current_context(silent=True)
    return context.meta.setdefault(__name__, Reply()) if context else Reply()


def wants_json() -> bool:
    return current_reply().json_output is not None


def can_ask() -> bool:
    """Return whether a person is there to answer a question."""
    return sys.stdin.isatty() and not wants_json()


def child_output() -> int | None:
    """Return the `stdout` for a subprocess whose output the user sees. With JSON, that is standard error."""
    return 2 if wants_json() else None


def check_not_stdout(output: str, option: str) -> None:
    """Raise UsageError if a command would write its data, such as a dump, where its JSON goes."""
    if wants_json() and output in ("-", "/dev/stdout"):
        raise click.UsageError(f"--format json takes standard output: name a file with {option}")
