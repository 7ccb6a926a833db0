"""Keeps the values of variables out of errors and warnings, which often end up in a CI log or a chat.

The parsers of single values never quote an interpolated one (`shapes.quoted`). The later passes quote names and paths
without knowing their origin, so their messages get `${NAME}` for each variable of the attribute that they point to."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace

from compose.errors import ComposeErrors, Position, Problem

InterpolatedValues = Mapping[Position, Mapping[str, str]]
"""For the position of a key or value, the variables that were interpolated at or below it."""

MIN_LENGTH = 8
"""A shorter value, such as `80` or `true`, occurs in other text by chance. So it is hidden only where it is quoted,
or ends a path."""
_SHORTEST_CUT = 40
"""A message that shortens a value keeps at least this many characters."""


def hide_in_problems(problems: Iterable[Problem], interpolated: InterpolatedValues) -> tuple[Problem, ...]:
    def hide(problem: Problem) -> Problem:
        variables = interpolated.get(problem.position, {})
        return replace(
            problem, message=_hide(problem.message, variables), path=_hide(problem.path, variables)
        )

    return tuple(map(hide, problems))


def hide_in_errors(
    errors: ComposeErrors, interpolated: InterpolatedValues, ungenerated: Iterable[str]
) -> ComposeErrors:
    problems, warnings = (hide_in_problems(part, interpolated) for part in (errors.problems, errors.warnings))
    return type(errors)(problems, warnings, ungenerated)


def _hide(message: str, variables: Mapping[str, str]) -> str:
    for name, value in sorted(variables.items(), key=lambda item: -len(item[1])):
        if len(value) >= MIN_LENGTH:
            for form in dict.fromkeys((value, repr(value)[1:-1])):
                message = _replace_shortened(message, form, f"${{{name}}}")
        for part in filter(None, (value, *value.split(":"))):  # the short syntaxes split at colons
            quoted = rf"""(?<=["'_]){re.escape(part)}(?=["'])|(?<=/){re.escape(part)}(?![^\s"':])"""
            message = f"${{{name}}}".join(re.split(quoted, message, flags=re.IGNORECASE))
    return message


def _replace_shortened(message: str, value: str, placeholder: str) -> str:
    start, rest = value[:_SHORTEST_CUT], value[_SHORTEST_CUT:]
    first, *others = message.split(start)
    tails = (text[_measure_common_start(text, rest) :] for text in others)
    return placeholder.join((first, *tails))


def _measure_common_start(first: str, second: str) -> int:
    differences = (index for index, (a, b) in enumerate(zip(first, second, strict=False)) if a != b)
    return next(differences, min(len(first), len(second)))
