"""Interpolation (variable substitution): `$NAME`, `${NAME}` and all operators of the Compose Specification, which can
be nested.

`${A:-x}` gives x if A is unset or empty, `${A:?x}` fails with the message x in that case, and `${A:+x}` gives x in the
opposite case. Without the colon (`${A-x}`, `${A?x}`, `${A+x}`), an empty A counts as set. The operand x may itself
contain variables. `$$` is a literal dollar sign, as is a `$` before anything that cannot start a name.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from compose.budget import Budget, byte_size
from compose.errors import NOWHERE, MissingVariable, Position, Report
from compose.tree import Node, child_path

MAX_NESTING = 50
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_BRACE = re.compile(r"\$\{|\}")
_OPERATORS = (":-", ":?", ":+", "-", "?", "+")


class TemplateError(Exception):
    """A template that cannot be interpolated. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Variable:
    """A variable that a file uses, as listed by `compose config --variables`."""

    name: str
    required: bool = False
    default: str = ""
    alternate: str = ""


class Substitution:
    """Interpolates templates from an environment, and records which variables were unset.

    It spends from `budget`, by default one of its own, in the name of the template at `position`."""

    def __init__(
        self, environment: Mapping[str, str], budget: Budget | None = None, position: Position = NOWHERE
    ) -> None:
        self.environment = environment
        self._budget = budget or Budget()
        self._position = position
        self.unset: list[str] = []
        self.blank: set[str] = set()
        """The `unset` variables, and the unset ones whose default is empty."""
        self.used: list[str] = []
        self._required: dict[str, str] = {}

    @property
    def missing(self) -> tuple[MissingVariable, ...]:
        """The variables that the last template requires but lacks, and then the `unset` ones."""
        required = (MissingVariable(name, True, hint) for name, hint in self._required.items())
        return (*required, *map(MissingVariable, dict.fromkeys(self.unset)))

    def fill(self, template: str, depth: int = 0) -> str:
        """Return `template` with its variables replaced. Raises TemplateError or OverBudget."""
        if depth > MAX_NESTING:
            raise TemplateError(f"variables are nested more than {MAX_NESTING} deep")
        if depth:  # each level of nesting holds its own copy of the operand
            self._budget.spend(self._position, size=byte_size(template))
        else:
            self._required.clear()
        parts: list[str] = []
        start = 0
        while (dollar := template.find("$", start)) >= 0:
            parts.append(template[start:dollar])
            text, start = self._one(template, dollar, depth)
            self._budget.spend(self._position, values=1, size=byte_size(text))
            parts.append(text)
        parts.append(template[start:])
        if self._required and not depth:
            name, hint = next(iter(self._required.items()))
            raise TemplateError(
                f"required variable {name} is missing a value" + (f": {hint}" if hint else "")
            )
        return "".join(parts)

    def _one(self, template: str, dollar: int, depth: int) -> tuple[str, int]:
        """Expand the expression that starts with the `$` at index `dollar`. Returns its value and the index of the
        first character after the expression."""
        following = template[dollar + 1 : dollar + 2]
        if following == "$":
            return "$", dollar + 2
        if following == "{":
            end = closing_brace(template, dollar)
            if end < 0:
                raise TemplateError("invalid interpolation: close ${ with }, or write $$ for a dollar sign")
            return self._braced(template[dollar + 2 : end], depth), end + 1
        name = _NAME.match(template, dollar + 1)
        if name is None:
            return "$", dollar + 1
        return self._value(name.group()), name.end()

    def _value(self, name: str) -> str:
        self.used.append(name)
        value = self.environment.get(name)
        if value is None:
            self.unset.append(name)
            self.blank.add(name)
            return ""
        return value

    def _braced(self, body: str, depth: int) -> str:
        name, operator, rest = split_braced(body)
        if not name:
            raise TemplateError("invalid interpolation: use ${NAME}, or write $$ for a dollar sign")
        if not operator:
            return self._value(name)
        self.used.append(name)
        value = self.environment.get(name)
        present = bool(value) if operator.startswith(":") else value is not None
        kind = operator[-1]
        if kind == "+":
            return self.fill(rest, depth + 1) if present else ""
        if present:
            return value or ""
        if kind == "-":
            if value is None and not rest:
                self.blank.add(name)
            return self.fill(rest, depth + 1)
        self._required.setdefault(name, rest)  # as written, because an error shows no variable's value
        return ""  # `fill` raises at the template's end, when all missing variables are known


def closing_brace(template: str, dollar: int) -> int:
    """Return the index of the `}` that closes the `${` at `dollar`, or -1."""
    open_braces = 0
    for brace in _BRACE.finditer(template, dollar):
        open_braces += 1 if brace.group() == "${" else -1
        if not open_braces:
            return brace.start()
    return -1


def split_braced(body: str) -> tuple[str, str, str]:
    """Split the inside of a `${...}` expression into name, operator and operand: `A:-x` gives ("A", ":-", "x"). All
    three are "" if the expression is malformed."""
    name = _NAME.match(body)
    if name is None:
        return "", "", ""
    rest = body[name.end() :]
    if not rest:
        return name.group(), "", ""
    for operator in _OPERATORS:
        if rest.startswith(operator):
            return name.group(), operator, rest[len(operator) :]
    return "", "", ""


def interpolate(
    node: Node, environment: Mapping[str, str], report: Report, path: str = "", budget: Budget | None = None
) -> Node:
    """Return the tree with variables interpolated in every string value. Keys are not interpolated.

    Errors go to `report`, as does one warning for each unset variable. Raises OverBudget."""
    return _Interpolation(environment, report, budget or Budget()).walk(node, path)


class _Interpolation:
    def __init__(self, environment: Mapping[str, str], report: Report, budget: Budget) -> None:
        self._budget = budget
        self._environment = environment
        self._report = report
        self._warned: set[str] = set()

    def walk(self, node: Node, path: str) -> Node:
        value = node.value
        if isinstance(value, str):
            return self._text(node, value, path) if "$" in value else node
        if isinstance(value, dict):
            changed = False
            entries: dict[str, Node] = {}
            for key, child in value.items():
                new = self.walk(child, child_path(path, key))
                if new is not child:
                    changed = True
                    self._record(self._used_at(child), node.key_position(key), node.pos)
                entries[key] = new
            return node.replaced(entries) if changed else node
        if isinstance(value, list):
            items = [self.walk(child, f"{path}[{index}]") for index, child in enumerate(value)]
            filled = [old for new, old in zip(items, value, strict=True) if new is not old]
            for child in filled:
                self._record(self._used_at(child), node.pos)
            return node.replaced(items) if filled else node
        return node

    def _used_at(self, node: Node) -> Mapping[str, str]:
        return self._report.interpolated.get(node.pos, {})

    def _record(self, used: Mapping[str, str], *positions: Position) -> None:
        for position in positions:
            self._report.interpolated.setdefault(position, {}).update(used)

    def _text(self, node: Node, template: str, path: str) -> Node:
        substitution = Substitution(self._environment, self._budget, node.pos)
        try:
            filled = substitution.fill(template)
        except TemplateError as error:
            self._report.lose(str(error), path, node.pos, substitution.missing)
            return Node("", node.pos, None, node.tag)
        self._report.blank_variables |= substitution.blank
        for name in substitution.unset:
            if name not in self._warned:
                self._warned.add(name)
                self._report.warn(
                    f'variable "{name}" is not set: it becomes an empty string',
                    path,
                    node.pos,
                    (MissingVariable(name),),
                )
        self._record({name: self._environment.get(name, "") for name in substitution.used}, node.pos)
        via = ", ".join(f"${{{name}}}" for name in dict.fromkeys(substitution.used))
        return Node(filled, node.pos, None, node.tag, via)


def variables(node: Node, budget: Budget | None = None) -> list[Variable]:
    """Return every variable that the tree's values use, in order of first use. Raises OverBudget."""
    budget = budget or Budget()
    found: dict[str, Variable] = {}
    pending = [node]
    while pending:
        current = pending.pop()
        value = current.value
        if isinstance(value, dict):
            pending.extend(reversed(list(value.values())))
        elif isinstance(value, list):
            pending.extend(reversed(value))
        elif isinstance(value, str) and "$" in value:
            _collect(value, found, 0, budget, current.pos)
    return list(found.values())


def _collect(
    template: str, found: dict[str, Variable], depth: int, budget: Budget, position: Position
) -> None:
    start = 0
    while depth <= MAX_NESTING and (dollar := template.find("$", start)) >= 0:
        budget.spend(position, values=1)
        start = dollar + 2
        if template.startswith("${", dollar):
            end = closing_brace(template, dollar)
            if end < 0:
                return
            name, operator, rest = split_braced(template[dollar + 2 : end])
            start = end + 1
            if name:
                kind = operator[-1:]
                default, alternate = rest if kind == "-" else "", rest if kind == "+" else ""
                found.setdefault(name, Variable(name, kind == "?", default, alternate))
                budget.spend(position, size=byte_size(rest))
                _collect(rest, found, depth + 1, budget, position)
        elif not template.startswith("$$", dollar):
            match = _NAME.match(template, dollar + 1)
            if match is not None:
                found.setdefault(match.group(), Variable(match.group()))
                start = match.end()
