"""Matches users' regular expressions with RE2, which has Docker's syntax and never backtracks. Does no I/O."""

import os
import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import cast

lazy import re2

from pyswarm.errors import Invalid

Matcher = Callable[[bytes], bool]
"""Returns whether an expression matches anywhere in a text."""
_MAX_MEMORY = 1 << 20
"""The bytes that one expression may use. The library keeps the last 128, also in a manager."""
_SEES_WHOLE_TEXT = re.compile(r"\\[AzC]|\(\?[imsU]*-[isU]*m")
"""Finds the syntax that would tell a line within a text from a line on its own."""


def matcher(expression: str) -> Matcher:
    """Compile an expression. Raises Invalid with RE2's reason."""
    compiled = _compile(expression)
    return lambda text: compiled.search(text) is not None


class LinePattern:
    """An expression that applies to each line of a text on its own, and searches all of them in one pass."""

    def __init__(self, expression: str) -> None:
        """Raises Invalid with RE2's reason."""
        self._in_line = _compile(expression)
        self._in_text = (
            None if _SEES_WHOLE_TEXT.search(expression) else _compile(f"(?m){expression}", never_nl=True)
        )

    def find_lines(self, text: bytes) -> Iterator[int]:
        """Yield the indexes of the matching lines. Newlines separate the lines, so the last one has none."""
        if self._in_text is None:
            yield from (index for index, line in enumerate(text.split(b"\n")) if self._in_line.search(line))
            return
        index = offset = 0
        while match := self._in_text.search(text, offset):
            start = match.start()
            index += text.count(b"\n", offset, start)
            yield index
            index, offset = index + 1, text.find(b"\n", start) + 1
            if not offset:
                return

    def find_spans(self, line: bytes) -> Iterator[tuple[int, int]]:
        """Yield the start and end of each match in a line."""
        return (match.span() for match in self._in_line.finditer(line))


def literal(text: str) -> str:
    """Return the expression that matches exactly this text."""
    return re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", text)


def _compile(expression: str, *, never_nl: bool = False) -> re.Pattern[bytes]:
    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.never_nl = never_nl
    options.max_mem = _MAX_MEMORY
    try:
        return cast(
            "re.Pattern[bytes]", re2.compile(os.fsencode(expression), options)
        )  # it has the same interface
    except re2.error as error:
        raise Invalid(os.fsdecode(error.args[0])) from None


def found(expression: str, name: str) -> bool:
    """Return whether the expression matches anywhere in the name. As in Docker, an invalid one matches nothing."""
    matches = _valid_matcher(expression)
    return matches is not None and matches(os.fsencode(name))


@lru_cache(maxsize=16)
def _valid_matcher(expression: str) -> Matcher | None:
    try:
        return matcher(expression)
    except Invalid, UnicodeEncodeError:
        return None
