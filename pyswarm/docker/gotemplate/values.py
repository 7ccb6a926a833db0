"""The values that templates operate on, and how Go prints them."""

import re
from collections.abc import Mapping
from typing import Any
lazy import json

from pyswarm.docker.time_parsing import duration_text
from pyswarm.errors import Invalid
from pyswarm.plumbing.printable import escape_controls

# Values of templates are whatever JSON can hold, and callables: nothing narrower than Any describes them.
Value = Any


class TemplateError(Invalid):
    """The template is malformed or refers to missing data. The message is Go's."""


class TemplateSyntaxError(TemplateError):
    """The template is malformed. The message may quote a part of it."""

    line = 1


class Struct(dict[str, Value]):
    """Emulates a Go struct in templates: a fixed set of fields.

    `zero` holds the zero values of the fields that are omitted from JSON when empty (Go's `omitempty`), so that
    templates can still read them.
    """

    __slots__ = ("go_type", "zero")

    def __init__(
        self,
        fields: Mapping[str, Value] | None = None,
        zero: Mapping[str, Value] | None = None,
        go_type: str = "struct",
    ) -> None:
        super().__init__(fields or {})
        self.zero: Mapping[str, Value] = zero or {}
        self.go_type = go_type


class Row(Struct):
    """A struct with its own JSON marshaling, which escapes `<`, `>` and `&`, like the rows of Docker's `ls`
    commands."""

    __slots__ = ()


class Time(str):
    """An RFC 3339 time in UTC. JSON shows it unchanged; templates print it as `2026-01-02 03:04:05 +0000 UTC`."""

    __slots__ = ()

    def shown(self) -> str:
        stamp = self.rstrip("Z").replace("T", " ")
        if "." in stamp:
            stamp = stamp.rstrip("0").rstrip(".")
        return stamp + " +0000 UTC"


class Duration(int):
    """A duration in nanoseconds. JSON shows it as a number; templates print it as `1m30s`."""

    def shown(self) -> str:
        return duration_text(int(self))


class _NoValue:
    """Go's invalid reflect.Value, which a missing map key yields."""

    def __repr__(self) -> str:
        return "<no value>"


NO_VALUE = _NoValue()


def pairs(value: Mapping[str, Value]) -> list[tuple[str, Value]]:
    return [(str(key), value[key]) for key in sorted(value, key=str)]


def truth(value: Value) -> bool:
    """Return a value's truth in Go templates: false, zero, nil and empty values are false, and structs are always
    true."""
    if isinstance(value, Struct):
        return True
    return value is not NO_VALUE and bool(value)


def printed(value: Value) -> str:
    """Format a value as Go's fmt.Print does (`%v`)."""
    if value is NO_VALUE or value is None:
        return "<no value>" if value is NO_VALUE else "<nil>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (Time, Duration)):
        return value.shown()
    if isinstance(value, str):
        return str(value)
    if isinstance(value, float):
        return _float(value)
    if isinstance(value, Struct):
        return "{" + " ".join(printed(each) for each in value.values() if not callable(each)) + "}"
    if isinstance(value, Mapping):
        items = pairs(value)
        return "map[" + " ".join(f"{key}:{printed(each)}" for key, each in items) + "]"
    if isinstance(value, (list, tuple)):
        return "[" + " ".join(printed(each) for each in value) + "]"
    return str(value)


def _float(value: float) -> str:
    """Format a float64 as Go's %v does: the fewest digits, with an exponent below 1e-4 and from 1e21."""
    if value != value or value in (float("inf"), float("-inf")):
        return {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}[str(value)]
    if value and not 1e-4 <= abs(value) < 1e21:
        return re.sub(r"e([+-])(\d)$", r"e\g<1>0\2", repr(value).replace(".0e", "e"))
    text = format(value, "f") if "e" in repr(value) else repr(value)
    return text.rstrip("0").rstrip(".") if "." in text else text


def to_json(value: Value, indent: int | None = None) -> str:
    """Encode JSON as Go does without HTML escaping: maps sorted by key, and structs in field order."""
    separators = (",", ": ") if indent else (",", ":")
    text = escape_controls(
        json.dumps(_sorted(value), ensure_ascii=False, indent=indent, separators=separators)
    )
    if isinstance(value, Row):
        return text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e")
    return text


def _sorted(value: Value) -> Value:
    if isinstance(value, Struct):
        return {key: _sorted(each) for key, each in value.items() if not callable(each)}
    if isinstance(value, Mapping):
        return {str(key): _sorted(value[key]) for key in sorted(value, key=str)}
    if isinstance(value, (list, tuple)):
        return [_sorted(each) for each in value]
    return None if value is NO_VALUE else value


def go_type_of(value: Value) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, Time):
        return "time.Time"
    if isinstance(value, str):
        return "string"
    if isinstance(value, int):
        return "int"
    if isinstance(value, float):
        return "float64"
    if isinstance(value, (list, tuple)):
        return "[]string" if all(isinstance(each, str) for each in value) else "[]interface {}"
    if isinstance(value, Struct):
        return value.go_type
    return "map[string]interface {}" if isinstance(value, Mapping) else "interface {}"
