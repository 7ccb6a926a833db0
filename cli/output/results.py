"""What pyswarm's own commands return, and the JSON document that `cli.output.answers` makes of it.

`scripts/generate_docs.py` writes the JSON Schema from these types and from each command's return annotation."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TypedDict

from cli.output.errors import Outcome
from pyswarm.errors import PyswarmError
lazy from cli.output.table import Layout, formatted
lazy from pyswarm.docker.gotemplate import Struct

HAS_CHANGES = 3
"""The exit code of a plan or a comparison that has found changes, if it was asked to tell."""


@dataclass(frozen=True, slots=True)
class Result[T = None]:
    """A command's result. A command that only streams events returns None instead."""

    message: str = ""
    """The outcome, in a sentence."""
    data: T | None = None
    """A dataclass or TypedDict, whose fields become keys of the document."""
    text: str | None = None
    """What a terminal gets on standard output, if that is not the message."""
    notes: Sequence[str] = ()
    """Closing remarks, such as how to undo the command. A terminal gets them on standard error."""
    advice: Sequence[str] = ()
    """The parts of `text` that may have next steps."""
    error: Exception | None = None
    """Why the command has failed, although it has something to report."""
    exit_code: int = 0
    """For a command whose exit code reports a finding, or is that of another program."""


class Listing(TypedDict):
    """The result of a list. The `Layout` in the command's annotation gives the keys of its items."""

    items: Sequence[Mapping[str, object]]


def listing(
    rows: Sequence[Struct], layout: Layout, format: str, quiet: bool = False, notes: Sequence[str] = ()
) -> Result[Listing]:
    text = "" if format == "json" else formatted(rows, layout, format, quiet)
    return Result(data=Listing(items=rows), text=text, notes=notes)


class Unhealthy(PyswarmError):
    """A check has found a problem. The command's result describes it, so this needs no message."""

    error_code = "unhealthy"


class CommandFailed(PyswarmError):
    """A program that the user has run has failed. Its own output says why."""

    error_code = "command-failed"


class Ran(TypedDict):
    exit_code: int


def conclude_run(exit_code: int) -> Result[Ran]:
    """Return the result of a command that exits with the code of the user's program."""
    return Result(
        data=Ran(exit_code=exit_code), error=CommandFailed() if exit_code else None, exit_code=exit_code
    )


class Risk(TypedDict):
    name: str
    """The name for `--accept`."""
    message: str
    refuses: bool
    """Whether the change is made only if the risk is accepted."""


class NextStep(TypedDict):
    command: Sequence[str]
    needs_person: bool
    """Whether a person has to decide on it, or to run it with her own role."""


class FailedRelease(TypedDict):
    """The keys that a document has if a revision has failed, or was not awaited to its end."""

    stack: str
    revision: int
    state: str
    cause: str
    output: Sequence[str]
    """The last lines of the task or the command that has failed."""
    rolled_back_by: int | None


class Answer(TypedDict):
    """The keys that every document has."""

    outcome: Outcome
    code: str | None
    message: str
    risks: Sequence[Risk]
    warnings: Sequence[str]
    next: Sequence[NextStep]
