"""Parsers for the kinds of values in a Compose file. Each parser is a `Shape`.

A `Shape` takes a node as written (after interpolation), reports every error in it with its position, and
returns its canonical form: short syntaxes expanded, numbers and booleans parsed from strings, sizes in bytes,
and durations as Go prints them. The declarations in `compose.model` are built from shapes.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Self, TypeGuard, overload

from compose.errors import Report, near_miss
from compose.tree import Node, child_path, mapping, type_name, written
from compose.units import (
    number_text,
    parse_float,
    parse_integer,
    parse_size,
)
from pyswarm.docker.time_parsing import duration_text
from pyswarm.docker.units import parse_duration
from pyswarm.status.note_codes import NoteCode

if TYPE_CHECKING:

    class _Value[T]:
        """A base class that only type checkers see. It makes them treat a `Shape[T]` parser as a descriptor.

        If a `compose.attributes.Part` class declares such a parser as an attribute, that attribute has type `T` on
        instances.
        """

        @overload
        def __get__(self, instance: None, owner: type[Any]) -> Self: ...
        @overload
        def __get__(self, instance: object, owner: type[Any]) -> T: ...
        def __get__(self, instance: object, owner: type[Any]) -> Self | T: ...

else:

    class _Value:
        """A run-time stand-in for the generic `_Value` class that type checkers see. It accepts `_Value[T]` and ignores
        `T`.

        Real generic classes would slow down the start of every command.
        """

        def __class_getitem__(cls, kind: object) -> type:
            return cls


class Shape[T](_Value[T]):
    """Base class of the parsers for Compose values: defines the accepted syntax, and converts it to one
    canonical form.
    """

    expected: str
    """Describes the expected value in error messages: "a string", "a list"."""

    def read(self, node: Node, path: str, report: Report) -> Node:
        """Validate `node` and return it in canonical (long) form.

        An invalid value does not raise: the error is added to `report`, and a node is still returned so that parsing
        can continue.
        """
        raise NotImplementedError


def wrong_type(shape: str, node: Node, path: str, report: Report, hint: str = "") -> Node:
    """Report a value of the wrong type."""
    via = f", from {node.via}" if node.via else ""
    report.error(f"must be {shape}, not {type_name(node.value)}{via}{hint}", path, node.pos)
    return node


def in_quotes(node: Node) -> str:
    """Return the hint to quote a number or boolean where a string is expected, or "" for other values."""
    return f': write "{written(node)}" in quotes' if isinstance(node.value, (int, float)) else ""


def shown(value: object) -> str:
    """Format a value for a message, truncated to a readable length."""
    text = str(value)
    return text if len(text) <= 60 else text[:57] + "..."


def quoted(node: Node, part: str | None = None) -> str:
    """Name a value, or a `part` of it, in the message for `wrong_value`. A variable's value is not shown."""
    return "the value" if node.via else f'"{shown(node.value if part is None else part)}"'


def wrong_value(message: str, node: Node, path: str, report: Report) -> Node:
    """Report a value that has the right type but is invalid. If the value was interpolated from variables such as
    `${PORT}`, the message names them."""
    if report.templates and "$" in node.text():
        return node
    via = f" (from {node.via})" if node.via else ""
    report.error(message + via, path, node.pos)
    return node


def scalar_text(value: object) -> str:
    """Convert a scalar to the string that a container would see."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        return number_text(value)
    return "" if value is None else str(value)


class Text(Shape[str]):
    """Parses a string. As the Compose Specification requires, a number is rejected, with a hint to quote it."""

    expected = "a string"

    def __init__(self, pattern: str = "", what: str = "", nullable: bool = False) -> None:
        self._pattern = re.compile(pattern) if pattern else None
        self._description = what
        self._nullable = nullable

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            if self._pattern is not None and not self._pattern.search(value):
                return wrong_value(f"{quoted(node)} is not {self._description}", node, path, report)
            return node
        if value is None and self._nullable:
            return node
        return wrong_type(self.expected, node, path, report, in_quotes(node))


class AnyScalarText(Shape[str]):
    """Parses a string, number or boolean into a string."""

    expected = "a string or number"

    def __init__(self, nullable: bool = False, booleans: bool = False) -> None:
        self._nullable = nullable
        self._booleans = booleans

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            return node
        if isinstance(value, (int, float)) and (self._booleans or not isinstance(value, bool)):
            return node.replaced(scalar_text(value))
        if value is None and self._nullable:
            return node.replaced("")
        return wrong_type(self.expected, node, path, report)


class Enum(Shape[str]):
    """Parses a string that must be one of a fixed set of choices."""

    def __init__(self, *words: str) -> None:
        self._words = words
        self.expected = "one of " + ", ".join(words)

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if not isinstance(value, str):
            return wrong_type("a string", node, path, report)
        if value in self._words:
            return node
        hint = "" if report.full else near_miss(value, self._words)
        message = f"{quoted(node)} is not {self.expected}{hint}"
        return wrong_value(message, node, path, report)


_TRUE = frozenset(("true", "y", "yes", "on"))
_FALSE = frozenset(("false", "n", "no", "off"))


class Bool(Shape[bool]):
    """Parses a boolean. A string is accepted too, since the value may come from a variable."""

    expected = "true or false"

    def __init__(self, strict: bool = False) -> None:
        self._strict = strict

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, bool):
            return node
        if isinstance(value, str) and (not self._strict or node.via):
            word = value.lower()
            if word in _TRUE or word in _FALSE:
                parsed = word in _TRUE
                if word in ("y", "yes", "on", "n", "no", "off") and not node.via:
                    report.warn(
                        f'"{value}" is a string in YAML 1.2: write {str(parsed).lower()}',
                        path,
                        node.pos,
                        note_code=NoteCode.SYNTAX_OUTDATED,
                    )
                return node.replaced(parsed)
            return wrong_value(f"{quoted(node)} is not true or false", node, path, report)
        return wrong_type(self.expected, node, path, report)


class Int(Shape[int]):
    """Parses an integer, which may be written as a string."""

    expected = "a whole number"

    def __init__(
        self, low: int | None = None, high: int | None = None, strings: bool = True, floats: bool = False
    ) -> None:
        self._low = low
        self._high = high
        self._strings = strings
        self._floats = floats

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str) and (self._strings or node.via):
            number = parse_integer(value)
            if number is None:
                return wrong_value(f"{quoted(node)} is not a whole number", node, path, report)
            value = number
        if isinstance(value, float) and (self._floats or value.is_integer()):
            value = int(value) if abs(value) < 2**63 else 2**63
        if isinstance(value, bool) or not isinstance(value, int):
            return wrong_type(self.expected, node, path, report)
        if self._low is not None and value < self._low:
            return wrong_value(f"{value} is below the minimum of {self._low}", node, path, report)
        if self._high is not None and value > self._high:
            return wrong_value(f"{value} is above the maximum of {self._high}", node, path, report)
        if abs(value) >= 2**64:
            return wrong_value(f"{shown(value)} is too large", node, path, report)
        return node if value is node.value else node.replaced(value)


class Float(Shape[float]):
    """Parses a number, which may be written as a string."""

    expected = "a number"

    def __init__(self, low: float | None = None) -> None:
        self._low = low

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            number = parse_float(value)
            if number is None:
                return wrong_value(f"{quoted(node)} is not a number", node, path, report)
            value = number
        if isinstance(value, bool) or not isinstance(value, (int, float)):
            return wrong_type(self.expected, node, path, report)
        if value != value or abs(value) > 1e300:
            return wrong_value(f"{value} is too large or is not a finite number", node, path, report)
        if self._low is not None and value < self._low:
            return wrong_value(
                f"{number_text(value)} is below the minimum of {number_text(self._low)}", node, path, report
            )
        if isinstance(value, float) and value.is_integer():
            value = int(value)
        return node.replaced(value)


class Size(Shape[int]):
    """Parses a size in bytes: a number, or a string with a unit (b, k, m, g, kb, ...).

    The canonical form is the byte count as a string, which is how Compose prints it.
    """

    expected = "a size such as 64m"

    def __init__(self, numbers: bool = True, negative: bool = True, floats: bool = True) -> None:
        self._numbers = numbers
        self._floats = floats
        self._negative = negative

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            size = parse_size(value)
            if size is None:
                message = f"{quoted(node)} is not a size: write bytes, or a number with k, m or g"
                return wrong_value(message, node, path, report)
        elif self._numbers and self._is_number(value):
            size = int(value) if abs(value) < 2**63 else 2**63
        else:
            return wrong_type(self.expected, node, path, report, in_quotes(node))
        if size < 0 and not self._negative:
            return wrong_value(f"{size} is below 0", node, path, report)
        if abs(size) >= 2**63:
            return wrong_value(f"{shown(value)} is too large", node, path, report)
        return node.replaced(str(size))

    def _is_number(self, value: object) -> TypeGuard[int | float]:
        if isinstance(value, bool) or not isinstance(value, (int, float)):
            return False
        return self._floats or isinstance(value, int) or value.is_integer()


class Duration(Shape[float]):
    """Parses a duration such as `1h30m`, `10s` or `500ms`."""

    expected = "a duration such as 10s"

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if not isinstance(value, str):
            hint = f': write "{value}s" for seconds' if isinstance(value, (int, float)) else ""
            return wrong_type(self.expected, node, path, report, hint)
        span = parse_duration(value)
        if span is None:
            message = f"{quoted(node)} is not a duration: write a number with ms, s, m, h or d"
            return wrong_value(message, node, path, report)
        return node.replaced(duration_text(span))


class Microseconds(Shape[int]):
    """Parses a CPU scheduler period, given as a number of microseconds or as a duration."""

    expected = "microseconds or a duration"

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            number = parse_integer(value)
            if number is None:
                span = parse_duration(value)
                if span is None:
                    return wrong_value(f"{quoted(node)} is not {self.expected}", node, path, report)
                number = span // 1000
            value = number
        if isinstance(value, bool) or not isinstance(value, (int, float)):
            return wrong_type(self.expected, node, path, report)
        if not abs(value) < 2**63:
            return wrong_value(f"{shown(value)} is too large", node, path, report)
        return node.replaced(int(value))


class ListOf[A](Shape[list[A]]):
    """Parses a list whose items are all read by the same parser."""

    expected = "a list"

    def __init__(
        self,
        item: Shape[A],
        repeats: Literal["kept", "dropped", "refused"] = "kept",
        scalar: bool = False,
        nullable: bool = False,
    ) -> None:
        """Create a parser for a list of `item`. `repeats` specifies whether duplicate scalar items are kept, dropped or
        refused. With `scalar`, a single item may be written without the list. With `nullable`, the value may be null.
        """
        self.inner = item
        self._repeats = repeats
        self._scalar = scalar
        self._nullable = nullable
        if scalar:
            self.expected = "a string or a list"

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, list):
            items = [self.inner.read(item, f"{path}[{i}]", report) for i, item in enumerate(value)]
            if self._repeats == "refused":
                _refuse_repeats(value, path, report)
            elif self._repeats == "dropped":
                items = _drop_repeats(items)
            return node.replaced(items)
        if self._scalar and isinstance(value, str):
            return Node([self.inner.read(node, path, report)], node.pos, None, node.tag)
        if value is None and self._nullable:
            return node
        return wrong_type(self.expected, node, path, report)


def _refuse_repeats(items: Sequence[Node], path: str, report: Report) -> None:
    seen: dict[object, int] = {}
    for index, item in enumerate(items):
        value = item.value
        if isinstance(value, (dict, list)):
            continue
        key = (type(value), value)
        if key in seen:
            message = f'"{shown(value)}" is listed twice (first as item {seen[key]})'
            report.error(message, f"{path}[{index}]", item.pos)
        else:
            seen[key] = index


def _drop_repeats(items: list[Node]) -> list[Node]:
    found: dict[object, Node] = {}
    for item in items:
        value = item.value
        found[id(item) if isinstance(value, (dict, list)) else (type(value), value)] = item
    return list(found.values())


class MapOf[A](Shape[dict[str, A]]):
    """Parses a mapping from user-chosen names to values that are all read by the same parser."""

    expected = "a mapping"

    def __init__(self, item: Shape[A], key: str = "", what: str = "a name") -> None:
        self.inner = item
        self._key = re.compile(key) if key else None
        self._description = what

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if not isinstance(value, dict):
            return wrong_type(self.expected, node, path, report)
        entries: dict[str, Node] = {}
        for key, child in value.items():
            item_path = child_path(path, key)
            if self._key is not None and not self._key.fullmatch(key):
                report.error(f'"{shown(key)}" is not {self._description}', path, node.key_position(key))
                continue
            entries[key] = child if child.tag == "!reset" else self.inner.read(child, item_path, report)
        return node.replaced(entries)


_EXTENSION = "x-pyswarm"
_TOP_LEVEL_KEYS = {
    "cluster": "to name the project's cluster, write `x-pyswarm: {cluster: ID}`",
    "generate": "to generate values, write `x-pyswarm: {generate: [NAME]}`",
}


def _resembles_extension(key: str) -> bool:
    from difflib import SequenceMatcher  # imported lazily: only files with extensions need it

    return SequenceMatcher(None, key.lower(), _EXTENSION).ratio() > 0.88  # one typo, but not `x-swarm`


def _misspelt_key(key: str, extension: Node, meant: str) -> str | None:
    """Return the dotted key with which a top-level extension seems to mean `x-pyswarm.MEANT`, if there is one."""
    from difflib import get_close_matches  # imported lazily: only files with extensions need it

    prefix, _, suffix = key.partition(".")
    if _resembles_extension(prefix):
        for name in (suffix, extension.text(), *mapping(extension)):
            is_correct = (key, name) == (_EXTENSION, meant)
            if not is_correct and get_close_matches(name.partition(":")[0].lower(), [meant], cutoff=0.8):
                return f"{prefix}.{name}"
    return None


class Obj[A](Shape[A]):
    """Parses a mapping with a fixed set of keys, each with its own parser."""

    expected = "a mapping"

    def __init__(
        self,
        fields: Mapping[str, Shape[Any]],
        required: Sequence[str] = (),
        nullable: bool = False,
        extensions: bool = True,
        open_ended: bool = False,
        deprecated: Mapping[str, str] | None = None,
        part: type[A] | None = None,
    ) -> None:
        """Create a parser for a mapping. `fields` has the parser for each key.

        If the mapping is declared as a subclass of `compose.attributes.Part`, `part` is that class.
        """
        self.part = part
        self.fields = dict(fields)
        self._required = tuple(required)
        self.nullable = nullable
        self._extensions = extensions
        self._open = open_ended
        self._deprecated = dict(deprecated or {})

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if value is None and self.nullable:
            return node
        if not isinstance(value, dict):
            return wrong_type(self.expected, node, path, report)
        entries: dict[str, Node] = {}
        for key, child in value.items():
            shape = self.fields.get(key)
            if shape is None:
                if (key.startswith("x-") and self._extensions) or self._open:
                    self._check_extension(node, key, path, report)
                    entries[key] = child
                else:
                    self._unknown(node, key, path, report)
                continue
            if child.tag == "!reset":
                entries[key] = child
            else:
                entries[key] = shape.read(child, f"{path}.{key}" if path else key, report)
        for key in self._required:
            if key not in value:
                report.error(f'key "{key}" is missing', path, node.pos)
        return node.replaced(entries)

    def _check_extension(self, node: Node, key: str, path: str, report: Report) -> None:
        """Report a misplaced or misspelt `x-pyswarm`, whose guards, backups or schedule would be ignored.

        At the top level, it is only a warning, because it may be holding a YAML anchor."""
        position = node.key_position(key)
        if not path and (extension := node.get(key)) is not None:
            for meant, advice in _TOP_LEVEL_KEYS.items():
                if misspelt := _misspelt_key(key, extension, meant):
                    # With only a warning, the deploy would go to the wrong cluster, or have empty passwords.
                    report.pass_over(f'unknown key "{shown(misspelt)}": {advice}', path, position)
                    return
            if (
                key == _EXTENSION
                and mapping(extension)
                and mapping(extension).keys() <= {*_TOP_LEVEL_KEYS, "previews"}
            ):
                return
        holds_anchor = not path and "&" in position.source.line(position.line)
        if holds_anchor or not _resembles_extension(key.partition(".")[0]):
            return
        if _EXTENSION in self.fields:
            advice = f'did you mean "{_EXTENSION}"?'
        else:
            advice = f'"{_EXTENSION}" belongs directly under a service, a volume or a bind mount'
        if path:
            report.pass_over(f'unknown key "{shown(key)}": {advice}', path, position)
            return
        exception = ', except for "cluster", "generate" and "previews"' if key == _EXTENSION else ""
        report.warn(f'"{shown(key)}" is ignored{exception}: {advice}', path, position)

    def _unknown(self, node: Node, key: str, path: str, report: Report) -> None:
        advice = self._deprecated.get(key)
        entry = node.get(key)
        if not path and entry is not None and any(entry.get(each) is not None for each in ("image", "build")):
            advice = advice or 'services belong under "services:"'
        hint = f": {advice}" if advice else "" if report.full else near_miss(key, tuple(self.fields))
        report.pass_over(f'unknown key "{shown(key)}"{hint}', path, node.key_position(key))


class MapOrList[A](Shape[dict[str, A]]):
    """Parses a mapping, or a list of `KEY=value`, into a mapping with string values.

    `bare` is the value that a name without `=value` gets: "", or None if it is to be looked up in the
    environment.
    """

    expected = "a mapping or a list of KEY=value"

    @overload
    def __init__(self: MapOrList[str], bare: str = "", variables: bool = False) -> None: ...
    @overload
    def __init__(self: MapOrList[str | None], bare: None, variables: bool = False) -> None: ...
    def __init__(self, bare: str | None = "", variables: bool = False) -> None:
        """Create the parser. With `variables`, the keys are names of environment variables, and a `KEY=value` entry
        whose key ends with a space is an error.
        """
        self.bare = bare
        self._variables = variables

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, dict):
            return node.replaced(self._from_mapping(node, value, path, report))
        if isinstance(value, list):
            return self._from_list(node, value, path, report)
        return wrong_type(self.expected, node, path, report)

    def _from_mapping(self, node: Node, value: dict[str, Node], path: str, report: Report) -> dict[str, Node]:
        entries: dict[str, Node] = {}
        for key, child in value.items():
            content = child.value
            if child.tag == "!reset" or isinstance(content, str):
                entries[key] = child
            elif content is None:
                entries[key] = child.replaced(self.bare)
            elif isinstance(content, (dict, list)):
                wrong_type("a string, number, boolean or null", child, child_path(path, key), report)
            else:
                entries[key] = child.replaced(scalar_text(content))
            if not key:
                report.error("a name must not be empty", path, node.key_position(key))
        return entries

    def _from_list(self, node: Node, value: list[Node], path: str, report: Report) -> Node:
        entries: dict[str, Node] = {}
        keys = {}
        for index, item in enumerate(value):
            text = item.value
            item_path = f"{path}[{index}]"
            if not isinstance(text, str):
                wrong_type("a string", item, item_path, report, in_quotes(item))
                continue
            name, equals, rest = text.partition("=")
            if not name:
                report.error('has no name before "="', item_path, item.pos)
                continue
            if self._variables and name[-1:].isspace():
                message = f'"{shown(name)}" ends with a space: write {shown(name.rstrip())}=value'
                wrong_value(message, item, item_path, report)
            entries[name] = item.replaced(rest if equals else self.bare)
            keys[name] = item.pos
        return Node(entries, node.pos, keys, node.tag)


class Custom[A](Shape[A]):
    """A parser implemented by a single function. `inner` describes the structure of the function's result."""

    def __init__(
        self, expected: str, read: Callable[[Node, str, Report], Node], inner: Shape[A] | None = None
    ) -> None:
        self.expected = expected
        self._read = read
        self.inner = inner

    def read(self, node: Node, path: str, report: Report) -> Node:
        return self._read(node, path, report)


class ShortOrObj[A](Shape[A]):
    """Parses a value that is either a string in short syntax or a mapping in long syntax."""

    def __init__(self, expected: str, short: Callable[[Node, str, str, Report], Node], obj: Shape[A]) -> None:
        """Create the parser. `short(node, text, path, report)` expands the short syntax to a mapping, which
        `obj` then parses.
        """
        self.expected = expected
        self._short = short
        self.inner = obj

    def read(self, node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, str):
            return self._short(node, value, path, report)
        if isinstance(value, dict):
            return self.inner.read(node, path, report)
        return wrong_type(self.expected, node, path, report)


class NumberOrObj[A, B](Shape[A | B]):
    """Parses a value that is either a number or a mapping."""

    expected = "a number or a mapping"

    def __init__(self, number: Shape[A], inner: Shape[B]) -> None:
        self.number = number
        self.inner = inner

    def read(self, node: Node, path: str, report: Report) -> Node:
        return (self.inner if isinstance(node.value, dict) else self.number).read(node, path, report)


class AllOrObj[B](NumberOrObj[str, B]):
    """Parses a value that is either the word `all` or a mapping."""

    expected = "all or a mapping"

    def __init__(self, inner: Shape[B]) -> None:
        super().__init__(Enum("all"), inner)


class BoolOrObj[B](NumberOrObj[bool, B]):
    """Parses a value that is either a boolean or a mapping."""

    expected = "true, false or a mapping"

    def __init__(self, inner: Shape[B]) -> None:
        super().__init__(Bool(), inner)
