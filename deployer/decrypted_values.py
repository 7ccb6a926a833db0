"""Keeps the values of decrypted env files out of errors and plans, which often end up in a log."""

from __future__ import annotations

import re
from collections.abc import Collection, Generator, Iterable
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from compose.builds import in_order
from compose.convert import StackSpecs
from compose.errors import ComposeErrors, Problem
from deployer.events import Notice
from pyswarm.plumbing.url_passwords import mask_passwords

if TYPE_CHECKING:
    from compose.plan import FieldChange, StackPlan

_HIDDEN = "(hidden)"
_MIN_LENGTH = 8
"""A shorter value, such as `80` or `true`, occurs in other text by chance."""


def _hide(text: str, values: Collection[str]) -> str:
    for value in sorted(values, key=lambda value: (-len(value), value)):
        if len(value) >= _MIN_LENGTH and (start := value[:_MIN_LENGTH]) in text:
            text = re.sub(rf"{re.escape(value)}|{re.escape(start)}.{{0,100}}?\.\.\.", _HIDDEN, text)
    return text


def _holds(subject: object, values: Collection[str]) -> bool:
    if isinstance(subject, (dict, list)):
        items: Iterable[object] = subject.values() if isinstance(subject, dict) else subject  # pyright: ignore  # JSON
        return any(_holds(item, values) for item in items)
    return isinstance(subject, str) and _hide(subject, values) != subject


def hide_in_problems(problems: Iterable[Problem], values: Collection[str]) -> tuple[Problem, ...]:
    return tuple(replace(problem, message=_hide(problem.message, values)) for problem in problems)


@contextmanager
def hidden_in_errors(values: Collection[str]) -> Generator[None]:
    try:
        yield
    except ComposeErrors as errors:
        if not values:
            raise
        problems, warnings = (hide_in_problems(part, values) for part in (errors.problems, errors.warnings))
        raise ComposeErrors(problems, warnings, errors.ungenerated) from None


def hide_in_plan(plan: StackPlan, values: Collection[str]) -> StackPlan:
    """Hide the fields that hold a value, and every environment variable, because the old values are unknown."""
    values = {*values, *map(mask_passwords, values)}  # as the plan's fields have them

    def hide(field: FieldChange) -> FieldChange:
        if "env" in field.path.split(".") or _holds([field.old, field.new], values):
            return replace(field, old=field.old and _HIDDEN, new=field.new and _HIDDEN)
        return field

    return plan.map_fields(hide) if values else plan


def build_warnings(specs: StackSpecs, values: Collection[str]) -> tuple[Notice, ...]:
    """Return a warning for each build argument that holds a value."""
    return tuple(
        Notice(
            f"build argument {name} of {build.service} comes from a SOPS file, and the image and the build's log can "
            "show it: use `build.secrets` if it is confidential",
            "warning",
        )
        for build in in_order(specs.builds)
        for name, argument in build.args.items()
        if _holds(argument, values)
    )
