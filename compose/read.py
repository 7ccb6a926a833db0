"""Parses YAML into a tree as Compose does, with the position of every node and limits against hostile input.

It uses libyaml's event parser, and resolves YAML anchors, aliases and merge keys (`<<`). Plain scalars get the same
types as in Compose's own YAML library: YAML 1.2 booleans (only `true` and `false`; `yes`, `no`, `on` and `off` are
strings), integers in base 2, 8, 10 and 16 with underscores (a leading 0 means octal), floats and null. Dates remain
strings."""

import re
from collections.abc import Iterator
from typing import Any, cast

import yaml
from yaml.reader import Reader, ReaderError

from compose.budget import Budget, byte_size
from compose.errors import ComposeErrors, Position, Problem, Source, refusal
from compose.tree import Node, Scalar
from pyswarm.errors import Invalid
from pyswarm.plumbing import user_text

MAX_BYTES = 4 * 1024 * 1024
MAX_DEPTH = 64
MAX_NODES = 150_000
"""Maximum number of values in one file after expanding aliases. For comparison, a file with a thousand large services
reaches about a quarter of this limit.
"""
MAX_KEY = 1024
"""Maximum length of a key, which is repeated in the path of every value below it. YAML sets the same limit for keys
that are written without `?`."""

_NULLS = frozenset(("", "~", "null", "Null", "NULL"))
_BOOLS = {
    "true": True,
    "True": True,
    "TRUE": True,
    "false": False,
    "False": False,
    "FALSE": False,
}
_INTEGER = re.compile(r"[-+]?(?:0|[1-9][0-9_]*|0[0-7_]+|0o[0-7_]+|0b[01_]+|0x[0-9a-fA-F_]+)\Z")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9][0-9_]*(?:\.[0-9_]*)?)(?:[eE][-+]?[0-9]+)?\Z")
_SPECIAL_FLOATS = {
    **{f"{sign}.{word}": float(f"{sign}inf") for sign in ("", "+", "-") for word in ("inf", "Inf", "INF")},
    **{f".{word}": float("nan") for word in ("nan", "NaN", "NAN")},
}
_CORE = "tag:yaml.org,2002:"
_UNKNOWN_TAG = "unknown tag: use !reset or !override, or quote a value that begins with !"
"""It does not name the tag, which may be a password."""


def decode(data: bytes, name: str, directory: str = "") -> Source:
    """Decode a file in UTF-8. Raises ComposeErrors that quote nothing, because an env file has passwords."""
    _check_size(data, name)
    try:
        return Source(name, user_text.decode(data, name), directory)
    except Invalid as error:
        raise refusal(str(error)) from None


def decode_yaml(data: bytes, name: str, directory: str = "") -> Source:
    """Decode a YAML file, which may also be in UTF-16. Raises ComposeErrors."""
    _check_size(data, name)
    try:
        text: str = Reader(data).buffer
    except ReaderError:
        # Its error has no line. `decode` names that of an invalid byte, and `documents` that of a control character.
        return decode(data, name, directory)
    return Source(name, text.removeprefix("\ufeff").removesuffix("\0"), directory)


def _check_size(data: bytes, name: str) -> None:
    if len(data) > MAX_BYTES:
        raise refusal(
            f"file is too large: {len(data)} bytes, above the limit of {MAX_BYTES}", Position(Source(name))
        )


def documents(source: Source, budget: Budget | None = None) -> list[Node]:
    """Parse the non-empty documents of a file. Raises ComposeErrors at the first YAML error."""
    reader = _Reader(source, budget or Budget())
    try:
        return list(reader.documents())
    except yaml.MarkedYAMLError as error:
        raise ComposeErrors([_yaml_problem(source, error)]) from None
    except yaml.YAMLError as error:
        raise ComposeErrors([_reader_problem(source, error)]) from None


def _yaml_problem(source: Source, error: yaml.MarkedYAMLError) -> Problem:
    mark: Any = error.problem_mark or error.context_mark  # libyaml's Mark has no stubs
    line, column = (mark.line + 1, mark.column + 1) if mark is not None else (0, 0)
    problem = error.problem or "the file cannot be parsed"
    text = source.line(line)
    indent = text[: len(text) - len(text.lstrip())]
    if "\t" in indent or (problem.startswith("found character that cannot start") and "\t" in text):
        message = "tabs cannot indent YAML: use spaces"
        column = text.index("\t") + 1
    elif special := _special_space(source, line):
        return special
    elif problem.startswith("found character that cannot start"):
        found = text[column - 1 : column]
        message = f'invalid YAML: a value that begins with {found} must be quoted: "{found}..."'
    elif problem.startswith("mapping values are not allowed"):
        message = (
            "invalid YAML: a second colon in one line: put the value in quotes, or check the indentation"
        )
    else:
        context = f" {error.context}" if error.context else ""
        message = f"invalid YAML: {problem}{context}"
    return Problem(message, "", Position(source, line, column))


_SPECIAL_SPACES = re.compile("[\u00a0\u2000-\u200b\u202f\u205f\u3000\ufeff]")


def _special_space(source: Source, line: int) -> Problem | None:
    """Return an error if the line of a YAML error, or the line above it, contains a Unicode space that looks
    like a normal space.
    """
    for number in (line, line - 1):
        special = _SPECIAL_SPACES.search(source.line(number))
        if special is not None:
            code = f"U+{ord(special.group()):04X}"
            message = (
                f"invalid YAML: found a special space character ({code}): replace it with a normal space"
            )
            return Problem(message, "", Position(source, number, special.start() + 1))
    return None


def _reader_problem(source: Source, error: yaml.YAMLError) -> Problem:
    position = getattr(error, "position", None)
    if isinstance(position, int):
        before = source.text[:position]
        line = before.count("\n") + 1
        column = position - (before.rfind("\n") + 1) + 1
        found = source.text[position : position + 1]
        return Problem(f"character {found!r} is not allowed in YAML", "", Position(source, line, column))
    return Problem(f"invalid YAML: {error}", "", Position(source))


def resolve_plain(text: str) -> Scalar:
    """Return the typed value of a plain (unquoted) scalar."""
    first = text[:1]
    if first.isdigit() or first in "+-.":
        return _resolve_number(text)
    if text in _NULLS:
        return None
    return _BOOLS.get(text, text)


def _resolve_number(text: str) -> Scalar:
    if not text:
        return None
    if _INTEGER.match(text):
        return _integer(text)
    if _FLOAT.match(text):
        return float(text.replace("_", ""))
    return _SPECIAL_FLOATS.get(text, text)


def _integer(text: str) -> int | float | str:
    digits = text.replace("_", "").lower()
    if len(digits) > 70 or digits.lstrip("+-") in ("0x", "0o", "0b"):
        return text
    sign = -1 if digits.startswith("-") else 1
    digits = digits.lstrip("+-")
    if digits.startswith(("0x", "0o", "0b")):
        number = int(digits, 0)
    elif len(digits) > 1 and digits.startswith("0"):
        number = int(digits, 8)
    else:
        number = int(digits)
    if number >= 2**64:
        return float(number)
    return sign * number


class _Open:
    """A mapping or list that is still being parsed."""

    __slots__ = (
        "anchor",
        "bytes_before",
        "entries",
        "items",
        "key",
        "keys",
        "merge_at",
        "merges",
        "merging",
        "pos",
        "size",
        "tag",
    )

    def __init__(
        self, pos: Position, anchor: str | None, tag: str, is_mapping: bool, bytes_before: int
    ) -> None:
        self.pos = pos
        self.bytes_before = bytes_before
        self.anchor = anchor
        self.tag = tag
        self.entries: dict[str, Node] | None = {} if is_mapping else None
        self.items: list[Node] = []
        self.keys: dict[str, Position] = {}
        self.key: str | None = None
        """The mapping key whose value is parsed next. If `merging` is set, the key is YAML's merge key `<<`."""
        self.merging = False
        self.merge_at: Position | None = None
        self.merges: list[Node] = []
        self.size = 1


class _Reader:
    """Builds trees from libyaml's events in one pass, without recursion."""

    def __init__(self, source: Source, budget: Budget) -> None:
        self._source = source
        self._budget = budget
        self._anchors: dict[str, tuple[Node, int, int]] = {}
        """Each anchor's node, with its number of values and its size in bytes."""
        self._nodes = 0
        self._bytes = 0
        """The size of all scalars so far, including those that aliases repeat."""
        self._recursive: set[str] = set()

    def documents(self) -> Iterator[Node]:
        stack: list[_Open] = []
        root: Node | None = None
        for event in yaml.parse(self._source.text, Loader=yaml.CSafeLoader):
            kind = type(event)
            if kind is yaml.ScalarEvent:
                root = self._scalar(cast(yaml.ScalarEvent, event), stack) or root
            elif kind is yaml.MappingStartEvent or kind is yaml.SequenceStartEvent:
                self._open(event, stack, kind is yaml.MappingStartEvent)
            elif kind is yaml.MappingEndEvent or kind is yaml.SequenceEndEvent:
                root = self._close(stack) or root
            elif kind is yaml.AliasEvent:
                root = self._alias(cast(yaml.AliasEvent, event), stack) or root
            elif kind is yaml.DocumentStartEvent:
                root = None
                self._anchors = {}
            elif kind is yaml.DocumentEndEvent and root is not None and root.value is not None:
                yield root

    def _position(self, event: Any) -> Position:  # libyaml's events carry their own Mark type
        mark = event.start_mark
        return Position(self._source, mark.line + 1, mark.column + 1)

    def _count(self, amount: int, position: Position) -> None:
        self._nodes += amount
        if self._nodes > MAX_NODES:
            raise refusal(
                f"the file contains more than {MAX_NODES} values after expanding its aliases", position
            )
        self._budget.spend(position, values=amount)

    def _scalar(self, event: yaml.ScalarEvent, stack: list[_Open]) -> Node | None:
        position = self._position(event)
        self._count(1, position)
        top = stack[-1] if stack else None
        text: str = event.value
        before = self._bytes
        self._bytes += byte_size(text)
        if top is not None and top.entries is not None and top.key is None and not event.anchor:
            tag = event.tag
            if text == "<<" and (event.implicit[0] or tag == _CORE + "merge"):
                self._set_merge(top, position)
                return None
            if event.implicit[0] and not tag:
                self._check_key(resolve_plain(text), text, position)
            self._set_key(top, text, position)
            return None
        node = self._scalar_node(event, text, position)
        if event.anchor:
            self._anchors[event.anchor] = (node, 1, self._bytes - before)
        return self._add(node, 1, stack)

    def _scalar_node(self, event: yaml.ScalarEvent, text: str, position: Position) -> Node:
        tag: str = event.tag or ""
        if not tag:
            return Node(resolve_plain(text) if event.implicit[0] else text, position)
        if tag in ("!reset", "!override"):
            quoted = event.style in ("'", '"', "|", ">")
            return Node(text if quoted else resolve_plain(text), position, None, tag)
        return Node(self._tagged(tag, text, position), position)

    def _tagged(self, tag: str, text: str, position: Position) -> Scalar:
        name = tag.removeprefix(_CORE)
        if name in ("str", "!", "timestamp"):
            return text
        if name == "binary":
            raise refusal(
                "YAML binary values (!!binary) are not supported: write the value as text", position
            )
        if name in ("int", "float", "bool", "null"):
            value = resolve_plain(text)
            if name == "float" and isinstance(value, int):
                return float(value)
            expected = {"int": int, "float": float, "bool": bool, "null": type(None)}[name]
            if type(value) is not expected:
                raise refusal(f"the value is not of type !!{name}", position)
            return value
        raise refusal(_UNKNOWN_TAG, position)

    def _open(self, event: Any, stack: list[_Open], is_mapping: bool) -> None:
        position = self._position(event)
        self._count(1, position)
        if len(stack) >= MAX_DEPTH:
            raise refusal(f"the YAML is nested more than {MAX_DEPTH} levels deep", position)
        tag: str = event.tag or ""
        if tag in (_CORE + "map", _CORE + "seq", "!"):
            tag = ""
        if tag not in ("", "!reset", "!override"):
            raise refusal(_UNKNOWN_TAG, position)
        if stack and stack[-1].entries is not None and stack[-1].key is None:
            raise refusal("a mapping's key must be a string, not a collection", position)
        if event.anchor:
            self._recursive.add(event.anchor)
            self._anchors.pop(event.anchor, None)
        stack.append(_Open(position, event.anchor, tag, is_mapping, self._bytes))

    def _close(self, stack: list[_Open]) -> Node | None:
        done = stack.pop()
        if done.entries is None:
            node = Node(done.items, done.pos, None, done.tag)
        else:
            entries, keys = done.entries, done.keys
            for merged in done.merges:
                self._merge(entries, keys, merged)
            node = Node(entries, done.pos, keys, done.tag)
        if done.anchor:
            self._recursive.discard(done.anchor)
            self._anchors[done.anchor] = (node, done.size, self._bytes - done.bytes_before)
        return self._add(node, done.size, stack)

    def _merge(self, entries: dict[str, Node], keys: dict[str, Position], merged: Node) -> None:
        """Apply YAML's merge key `<<` by adding the entries of `merged` to `entries`.

        Keys that are already in `entries` are kept. If `merged` is a list of mappings, earlier ones take precedence.
        """
        sources = merged.value if isinstance(merged.value, list) else [merged]
        for origin in sources:
            if not isinstance(origin.value, dict):
                raise refusal("the YAML merge key << takes a mapping or a list of mappings", merged.pos)
            for key, child in origin.value.items():
                if key not in entries:
                    entries[key] = child
                    keys[key] = origin.key_position(key)

    def _alias(self, event: yaml.AliasEvent, stack: list[_Open]) -> Node | None:
        position = self._position(event)
        name = event.anchor or ""
        if name in self._recursive:
            raise refusal(f"alias *{name} is inside its own anchor", position)
        known = self._anchors.get(name)
        if known is None:
            raise refusal(
                "the alias has no anchor before it: define one, or quote a value that begins with *", position
            )
        node, size, repeated_bytes = known
        self._count(size, position)
        self._bytes += repeated_bytes
        self._budget.spend(position, size=repeated_bytes)
        top = stack[-1] if stack else None
        if top is not None and top.entries is not None and top.key is None:
            self._check_key(node.value, str(node.value), position)
            self._set_key(top, str(node.value), position)
            return None
        return self._add(node, size, stack)

    def _check_key(self, value: object, text: str, position: Position) -> None:
        if isinstance(value, (dict, list)):
            raise refusal("a mapping's key must be a string, not a collection", position)
        if not isinstance(value, str):
            raise refusal(f'key {text or "null"} is not a string: write "{text}" in quotes', position)

    def _set_key(self, top: _Open, key: str, position: Position) -> None:
        if len(key) > MAX_KEY:
            raise refusal(f"a key cannot be longer than {MAX_KEY} characters", position)
        if key in top.keys:
            raise self._duplicate_key(key, position, top.keys[key])
        top.keys[key] = position
        top.key = key

    def _set_merge(self, top: _Open, position: Position) -> None:
        if top.merge_at is not None:
            raise self._duplicate_key("<<", position, top.merge_at)
        top.merge_at = position
        top.key = "<<"
        top.merging = True

    @staticmethod
    def _duplicate_key(key: str, position: Position, first: Position) -> ComposeErrors:
        message = f'key "{key}" is set twice in one mapping'
        return ComposeErrors([Problem(message, "", position, (("first", first),))])

    def _add(self, node: Node, size: int, stack: list[_Open]) -> Node | None:
        """Add a finished node to its parent. Returns the node if it is a document's root."""
        if not stack:
            return node
        top = stack[-1]
        top.size += size
        if top.entries is None:
            top.items.append(node)
        elif top.key is None:  # an anchored scalar as a key
            self._check_key(node.value, str(node.value), node.pos)
            self._set_key(top, str(node.value), node.pos)
        elif top.merging:
            top.merges.append(node)
            top.key, top.merging = None, False
        else:
            top.entries[top.key] = node
            top.key = None
        return None
