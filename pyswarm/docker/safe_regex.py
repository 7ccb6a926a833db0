"""Safely matches untrusted regular expressions, as used by Docker's name filters. Does no I/O.

Python's matcher backtracks, so a crafted expression could keep a manager busy indefinitely. This matcher does not
backtrack. It compiles each part of the expression to a function that takes a start position in the name and returns all
positions at which that part can end, and evaluates each function only once per position.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable
from functools import cache, partial

Step = Callable[[int], frozenset[int]]
"""A compiled part of a regular expression: a function from a start position in the name to the positions at which that
part can end."""
LONGEST = 1000
"""Maximum length of an expression that uses repetition, alternation or character classes. A longer one matches
nothing.
"""
_TOKEN = re.compile(r"\[\^?\]?(?:\\.|[^\]\\])*\]|\\.|\(\?:|(?:[*+?]|\{\d+(?:,\d*)?\})\??|.", re.DOTALL)
_REPEAT = re.compile(r"(?:([*+?])|\{(\d+)(,?)(\d*)\})\??")
_CHOICE = re.compile(r"[*+?{|(\[]")


def found(expression: str, name: str) -> bool:
    """Return whether the expression matches anywhere in the name. As in Docker, an invalid expression matches
    nothing."""
    try:
        if _CHOICE.search(expression) is None:
            return re.search(expression, name) is not None
        if len(expression) > LONGEST:
            return False
        tokens = deque(_TOKEN.findall(expression.removeprefix("(?i)")))
        whole = _Reader(tokens, name, re.IGNORECASE if expression.startswith("(?i)") else re.NOFLAG).choice()
        return not tokens and bool(_after(whole, range(len(name) + 1)))
    except (re.error, RecursionError):
        return False


class _Reader:
    """Compiles a regular expression's tokens into functions that match against the fixed string `name`.

    Raises re.error for an invalid expression.
    """

    def __init__(self, tokens: deque[str], name: str, flags: re.RegexFlag) -> None:
        self._tokens = tokens
        self._name = name
        self._flags = flags

    def choice(self) -> Step:
        """Compile alternatives up to the end or a closing parenthesis."""
        alternatives: list[list[Step]] = [[]]
        while self._tokens and self._tokens[0] != ")":
            token = self._tokens.popleft()
            if token == "|":
                alternatives.append([])
            elif (repeat := _REPEAT.fullmatch(token)) and alternatives[-1]:
                alternatives[-1][-1] = cache(partial(_repeated, alternatives[-1][-1], *self._times(repeat)))
            else:
                alternatives[-1].append(self._group() if token in ("(", "(?:") else self._single(token))
        return cache(partial(_any_of, alternatives))

    def _group(self) -> Step:
        inner = self.choice()
        if not self._tokens:
            raise re.error("missing )")
        self._tokens.popleft()
        return inner

    def _single(self, token: str) -> Step:
        """Compile a character, a character class or an anchor."""
        if token.startswith("[") and re.search(r"\A\[\[|--|&&|~~|\|\|", token):
            raise re.error("nested sets and set operations are not supported")  # Python warns about these
        pattern = re.compile(token, self._flags)
        return cache(partial(_matched, pattern, self._name))

    def _times(self, repeat: re.Match[str]) -> tuple[int, int]:
        """Return the minimum and maximum count of a repetition such as `*` or `{2,5}`. Both are capped at one more than
        the length of the name that is being matched."""
        cap = len(self._name) + 1
        sign, minimum, comma, maximum = repeat.groups()
        if sign:
            return int(sign == "+"), 1 if sign == "?" else cap
        return min(int(minimum), cap), min(int(maximum or (cap if comma else minimum)), cap)


def _matched(pattern: re.Pattern[str], name: str, at: int) -> frozenset[int]:
    match = pattern.match(name, at)
    return frozenset((match.end(),) if match else ())


def _any_of(alternatives: Iterable[Iterable[Step]], at: int) -> frozenset[int]:
    return frozenset(end for alternative in alternatives for end in _sequence(alternative, at))


def _after(step: Step, positions: Iterable[int]) -> frozenset[int]:
    return frozenset[int]().union(*map(step, positions))


def _sequence(steps: Iterable[Step], at: int) -> frozenset[int]:
    positions = frozenset((at,))
    for step in steps:
        positions = _after(step, positions)
    return positions


def _repeated(step: Step, minimum: int, maximum: int, at: int) -> frozenset[int]:
    reached = new = _sequence([step] * minimum, at)
    for _ in range(maximum - minimum):
        new = _after(step, new) - reached
        if not new:
            break
        reached |= new
    return reached
