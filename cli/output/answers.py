"""Renders what a command returns or raises, as text or as JSON, and chooses its exit code."""

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext, redirect_stdout
from itertools import pairwise
from typing import Any, cast
lazy import json
lazy import shlex
lazy import traceback

import click

from cli.app import warn
from cli.lazy import GoCommand, find_invocation
from cli.output.errors import EXIT_CODES, Failure, Outcome, describe_failure, error_line, flatten
from cli.output.results import Answer, FailedRelease, NextStep, Result, Risk
from cli.reply import current_reply
from pyswarm.errors import Unconfirmed
from pyswarm.next_steps import steps_of
lazy from cli.output.next_commands import list_steps, repeat_for_person
lazy from cli.output.screen import allows_colour
lazy from pyswarm.objects import StackRevision
lazy from pyswarm.plumbing.message import own_fields
lazy from pyswarm.plumbing.printable import plain_lines
lazy from pyswarm.remote.wait import NotConverged
lazy from pyswarm.rules.stacks.failed_releases import failure_text
lazy from pyswarm.status.risks import is_refusing, risk_name
lazy from pyswarm.status.wording import advised_text

_DOCKER_NAMES = frozenset(
    {"stack rm", "service scale", "service logs", "container logs"}
    | {f"swarm {verb}" for verb in ("init", "join", "join-token", "leave", "ca", "unlock", "unlock-key")}
)
"""Under these names, an `OwnCommand` keeps Docker's exit codes, unless it is asked for JSON."""


class _FormatOption(click.Option):
    """The `--format` of a command that has no formats of its own, and so does not get its value."""


class OwnCommand(GoCommand):
    """A command that Docker lacks, or that answers in more ways. Its callback returns a `Result`.

    With `--format json`, it asks no question, and whatever it prints itself goes to standard error."""

    def __init__(
        self,
        *args: Any,
        events: Callable[[], type] | None = None,
        takes_values: Sequence[str] = (),
        **kwargs: Any,
    ) -> None:
        """`events` returns the TypedDict that it passes to `emit`. `takes_values` names the parameters that may hold a
        password, with which the command line is never printed again."""
        super().__init__(*args, **kwargs)
        self.events, self.takes_values = events, takes_values
        if not any(param.name == "format" for param in self.params):
            choices, help = click.Choice(("text", "json")), "Output format."
            self.params.append(_FormatOption(["--format"], type=choices, default="text", help=help))

    def invoke(self, ctx: click.Context) -> int:
        reply, invocation = current_reply(), find_invocation(ctx)
        reply.json_output = sys.stdout if ctx.params["format"] == "json" else None
        invocation.params = dict(ctx.params)
        if any(isinstance(param, _FormatOption) for param in self.params):
            del ctx.params["format"]
        with redirect_stdout(sys.stderr) if reply.json_output else nullcontext():
            result = cast("Result[object] | None", super().invoke(ctx))
        if result is not None:
            return _show(ctx, result)
        return _show(ctx, Result()) if reply.warnings else 0


def emit(events: Iterable[Mapping[str, object]]) -> None:
    """Print a line of JSON for each event of a stream."""
    click.echo("".join(f"{json.dumps(event)}\n" for event in events), current_reply().json_output, nl=False)


def report(ctx: click.Context, error: BaseException, note: str = "") -> int:
    """Report the error or the interrupt that has ended a command, and return the exit code. `ctx` is the root's."""
    reply, invocation = current_reply(), find_invocation(ctx)
    has_dockers_format = not isinstance(invocation.command, OwnCommand) and any(
        "--format" in param.opts for param in invocation.command.params
    )
    is_unparsed = isinstance(invocation.command, OwnCommand) or isinstance(error, click.UsageError)
    if is_unparsed and invocation.params is None and not has_dockers_format:
        words = invocation.args  # they could not be parsed
        if "--format=json" in words or ("--format", "json") in pairwise(words):
            reply.json_output = sys.stdout
    if ctx.params["debug"] and not isinstance(error, click.ClickException):
        traceback.print_exception(error)
    return _show(ctx, Result[object](notes=[note] if note else ()), error)


def _show(ctx: click.Context, result: Result[object], raised: BaseException | None = None) -> int:
    reply, invocation = current_reply(), find_invocation(ctx)
    errors = flatten(error) if (error := raised or result.error) else []
    failures = [describe_failure(error) for error in errors]
    command, repeated = invocation.command, list[str]()
    if errors and isinstance(command, OwnCommand):
        repeated = repeat_for_person(ctx, invocation, command.takes_values, errors[0])
    if reply.json_output:
        document = _describe(ctx, result, errors, failures, repeated)
        click.echo(json.dumps(document, default=_list_fields), reply.json_output)
    elif text := result.message if result.text is None else result.text:
        click.echo(text, nl=not text.endswith("\n"), color=None if allows_colour() else False)
    if failures and failures[0].outcome == Outcome.INTERRUPTED:
        warn("")
    for note in result.notes:
        warn(note)
    for error, failure in zip(errors, failures, strict=True):
        if isinstance(error, click.ClickException):
            error.show()
        elif failure.message:
            warn(error_line(error))
    if repeated and not isinstance(errors[0], Unconfirmed):
        warn(f"Ask someone who has the permission to run `{shlex.join(repeated)}`")
    if not failures:
        return result.exit_code
    has_own_codes = isinstance(command, OwnCommand) and invocation.path not in _DOCKER_NAMES
    if has_own_codes or reply.json_output or failures[0].outcome in (Outcome.USAGE, Outcome.INTERRUPTED):
        return result.exit_code or EXIT_CODES[failures[0].outcome]
    return 1


def _describe(
    ctx: click.Context,
    result: Result[object],
    errors: Sequence[BaseException],
    failures: Sequence[Failure],
    repeated: Sequence[str],
) -> dict[str, object]:
    reply, data = current_reply(), _list_fields(result.data or {})
    sentences = (result.message, *(failure.message for failure in failures), *result.notes)
    risk_texts = map(advised_text, reply.risks)
    lines = steps_of(*errors, result.message, *result.notes, *result.advice, reply, *risk_texts)
    steps = list(list_steps(ctx, lines))
    refusals = (error for error in errors if isinstance(error, Unconfirmed))
    risks = [Risk(name=name, message=text, refuses=True) for error in refusals for name, text in error.risks]
    refused = {risk["name"] for risk in risks}  # a plan may have shown them too
    risks += (
        Risk(name=name, message=risk.text, refuses=is_refusing(risk))
        for risk in reply.risks
        if (name := risk_name(risk.code)) not in refused
    )
    answer = Answer(
        outcome=failures[0].outcome if failures else Outcome.SUCCEEDED,
        code=failures[0].code if failures else None,
        message="\n".join(filter(None, sentences)),
        risks=risks,
        warnings=[*cast("Sequence[str]", data.pop("warnings", ())), *reply.warnings],
        next=[*steps, NextStep(command=repeated, needs_person=True)] if repeated else steps,
    )
    failed = (error.revision for error in errors if isinstance(error, NotConverged))
    return {**answer, **data, **next(map(_describe_release, filter(None, failed)), {})}


def _describe_release(revision: StackRevision) -> FailedRelease:
    return FailedRelease(
        stack=revision.stack,
        revision=revision.number,
        state=revision.state,
        cause=failure_text(revision),
        output=plain_lines(revision.output),
        rolled_back_by=revision.rolled_back_by or None,
    )


def _list_fields(value: Any) -> dict[str, object]:  # Any: a mapping or a dataclass
    if isinstance(value, Mapping):
        return dict(value)
    return {field.name: getattr(value, field.name) for field in own_fields(value)}
