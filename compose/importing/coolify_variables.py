"""The meaning of variables in Coolify's templates, and the rewriting of their uses."""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from compose.budget import Budget
from compose.errors import NOWHERE
from compose.importing.document import Data
from compose.interpolate import MAX_NESTING, closing_brace, split_braced

ADDRESS = re.compile(r"SERVICE_(?P<kind>URL|FQDN)_(?P<name>[\w-]+?)(?:_(?P<port>\d{1,5}))?", re.ASCII)
_KINDS = {
    "PASSWORD": ("alphanumeric", 32),
    "PASSWORDWITHSYMBOLS": ("symbols", 32),
    "BASE64": ("alphanumeric", 32),  # Coolify does not encode this kind
    "REALBASE64": ("base64", 32),
    "HEX": ("hex", 32),
    "USER": ("lowercase", 16),  # valid as an unquoted SQL name
    "LOWERCASEUSER": ("lowercase", 16),
}
RANDOM = re.compile(rf"SERVICE_({'|'.join(_KINDS)})(?:_(32|64|128))?_\w+", re.ASCII)
_DOLLAR = re.compile(r"\$(?:\$|\{|[A-Za-z_]\w*)", re.ASCII)


class Use(NamedTuple):
    """One `$NAME` or `${NAME:-operand}`, and its place in a string."""

    name: str
    operator: str
    operand: str
    start: int
    end: int


def generate_entry(name: str) -> str | Data | None:
    """Return the entry of `x-pyswarm.generate` for a variable, or None if Coolify gives it no random value."""
    if not (match := RANDOM.fullmatch(name)):
        return None
    alphabet, length = _KINDS[match[1]]
    length = int(match[2] or length)
    return (
        name
        if (alphabet, length) == _KINDS["PASSWORD"]
        else {"name": name, "length": length, "alphabet": alphabet}
    )


def uses(value: object, depth: int = 0) -> Iterator[Use]:
    """Yield the uses of variables in a YAML value, including nested ones."""
    if isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            yield from uses(child)
    elif isinstance(value, str) and depth < MAX_NESTING:
        for use in _outer_uses(value):
            yield use
            yield from uses(use.operand, depth + 1)


def _outer_uses(text: str) -> Iterator[Use]:
    end = 0
    while match := _DOLLAR.search(text, end):
        start, end = match.span()
        if match[0] == "${":
            if not (end := closing_brace(text, start) + 1):
                return
            yield Use(*split_braced(text[start + 2 : end - 1]), start, end)
        elif match[0] != "$$":
            yield Use(match[0][1:], "", "", start, end)


class Rewriter:
    """Replaces the variables for which `replacement` returns a text, and gives the others their shared default."""

    def __init__(self, replacement: Callable[[str], str | None], defaults: Mapping[str, str]) -> None:
        self._replacement = replacement
        self._defaults = defaults
        self._budget = Budget()

    def rewrite(self, value: object, within: tuple[str, ...] = ()) -> Any:  # a YAML value of the same type
        """Return the rewritten copy of `value`, which is part of the defaults of the variables `within`."""
        if isinstance(value, dict):
            return {key: self.rewrite(child) for key, child in value.items()}
        if isinstance(value, list):
            return [self.rewrite(child) for child in value]
        if not isinstance(value, str) or len(within) >= MAX_NESTING:
            return value
        self._budget.spend(NOWHERE, values=1, size=len(value))
        parts: list[str] = []
        end = 0
        for use in _outer_uses(value):
            parts += value[end : use.start], self._rewrite_use(use, within) or value[use.start : use.end]
            end = use.end
        return "".join(parts) + value[end:]

    def _rewrite_use(self, use: Use, within: tuple[str, ...]) -> str | None:
        name, operator, operand = use[:3]
        if replacement := self._replacement(name):
            return self.rewrite(operand, (*within, name)) if "+" in operator else replacement
        if name in self._defaults and name not in within and "+" not in operator:
            operator, operand = operator.replace("?", "-") or ":-", self._defaults[name]
        return f"${{{name}{operator}{self.rewrite(operand, (*within, name))}}}" if operator else None


def variable_name(text: str) -> str:
    """Return a service's name as it appears in the names of variables."""
    return re.sub(r"[^A-Z0-9]", "_", text.upper())
