"""Matches users' regular expressions with RE2, which has Docker's syntax and never backtracks. Does no I/O."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import lru_cache

from pyswarm.errors import Invalid

Matcher = Callable[[bytes], bool]
"""Returns whether an expression matches anywhere in a text."""
_MAX_MEMORY = 1 << 20
"""The bytes that one expression may use. The library keeps the last 128, also in a manager."""


def matcher(expression: str) -> Matcher:
    """Compile an expression. Raises Invalid with RE2's reason."""
    import re2  # only here, because most commands and agents never need it

    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.max_mem = _MAX_MEMORY
    try:
        compiled = re2.compile(os.fsencode(expression), options)
    except re2.error as error:
        raise Invalid(os.fsdecode(error.args[0])) from None
    return lambda text: compiled.search(text) is not None


def found(expression: str, name: str) -> bool:
    """Return whether the expression matches anywhere in the name. As in Docker, an invalid one matches nothing."""
    matches = _valid_matcher(expression)
    return matches is not None and matches(os.fsencode(name))


@lru_cache(maxsize=16)
def _valid_matcher(expression: str) -> Matcher | None:
    try:
        return matcher(expression)
    except (Invalid, UnicodeEncodeError):
        return None
