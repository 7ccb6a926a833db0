"""Turns a command's advice and its refusal into the next steps of its JSON document."""

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise

import click

from cli.lazy import Invocation
from cli.output.results import NextStep
from pyswarm.errors import PermissionDenied, Unconfirmed, accept_flags
from pyswarm.plumbing.url_passwords import mask_passwords
lazy from pyswarm.contexts import context_store
lazy from pyswarm.status.phrases import HIDDEN

_READS = (
    r"why|status|logs|info|top|backup --status|(stack env|\w+) (ls|ps|inspect|logs)|(stack|volume) backups"
)
_RELEASES = r"deploy|stack (deploy|plan|history|deploy-log|diff|rollback|cancel)"
_FREE = rf"pyswarm ({_READS}|{_RELEASES})( (?!--accept|--with-data|--reveal)\S+)*"
"""The steps that a program may take by itself, as a deployer can. Any other is for a person."""
_ASSIGNMENTS = ("assignments", "env")
"""The parameters in which a NAME without its value takes that from the shell."""


def list_steps(ctx: click.Context, lines: Iterable[str]) -> Iterator[NextStep]:
    """Yield the words of each line, for the cluster that this command has used."""
    for line in (line for line in lines if HIDDEN not in line):
        needs_person = not re.fullmatch(_FREE, line)
        with suppress(ValueError):  # an argument has a single quotation mark
            program, *words = shlex.split(line)
            target = _list_target_options(ctx, for_person=needs_person)
            yield NextStep(command=[program, *target, *words], needs_person=needs_person)


def repeat_for_person(
    ctx: click.Context, invocation: Invocation, takes_values: Sequence[str], error: BaseException
) -> list[str]:
    """Return the command with which a person gets past a refusal, or nothing."""
    if isinstance(error, Unconfirmed) and error.names:
        options = accept_flags(error.names).split()
    elif type(error) is PermissionDenied:
        options = []
    else:
        return []
    words = _without_values(
        invocation.args, {name: (invocation.params or {}).get(name) for name in takes_values}
    )
    if words is None:
        return []
    target = _list_target_options(ctx, for_person=True)
    return ["pyswarm", *target, *invocation.path.split(), *options, *_without_json(words)]


def _without_values(words: Sequence[str], params: Mapping[str, object]) -> Sequence[str] | None:
    """Return the words with only the names of variables, or None if they may hold a password even so."""
    for name, given in params.items():
        if name in _ASSIGNMENTS and isinstance(given, tuple) and all(entry in words for entry in given):
            words = [word.partition("=")[0] if word in given else word for word in words]
        elif given:
            return None
    return words if all(mask_passwords(word) == word for word in words) else None


def _without_json(words: Sequence[str]) -> list[str]:
    kept = [word for word in words if word != "--format=json"]
    if ("--format", "json") in (pairs := list(pairwise(kept))):
        start = pairs.index(("--format", "json"))
        del kept[start : start + 2]
    return kept


def _list_target_options(ctx: click.Context, *, for_person: bool) -> list[str]:
    """Return the options that have selected the cluster. A person does not use the caller's certificate."""
    root, given = ctx.find_root(), click.core.ParameterSource.COMMANDLINE
    target = {
        name: root.params[name] for name in ("context", "host") if root.get_parameter_source(name) == given
    }
    context = target.get("context") or context_store.DEFAULT
    if for_person and context != context_store.DEFAULT and context_store.has_certificate(context):
        del target["context"]
    return [f"--{name}={value}" for name, value in target.items()]
