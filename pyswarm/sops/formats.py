"""Reads the dotenv, JSON, binary and YAML forms of a SOPS file, and writes them as `sops decrypt` does.

Invalid input raises one of `ERRORS`, whose text may quote the file."""

import base64
import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import NamedTuple

import yaml

from pyswarm.sops import Plaintext
from pyswarm.sops.values import Decryptor, KeyPath, Value

ERRORS = (ValueError, OverflowError, RecursionError, yaml.YAMLError)
type _Json = dict[str, _Json] | list[_Json] | str | int | float | bool | None
_Location = tuple[str | int, ...]
"""The mapping keys and list positions that lead to a value."""
_MAX_PATH = 1024
_GO_ESCAPES = {code: f"\\u{code:04x}" for code in map(ord, "<>&\u2028\u2029")}
_FLOAT = re.compile(r"-?\d+(\.\d+(e[-+]\d+)?|e[-+]\d+)")
_YAML_WORDS = {"true": "True", "false": "False", ".inf": "+Inf", "-.inf": "-Inf", ".nan": "NaN"}
_YAML_NON_STRING = re.compile(
    r"(?i)y|n|yes|no|on|off|true|false|null|~|=|<<|[-+]?\.(inf|nan)|\d{4}-\d\d?-\d\d?([t ].*)?"
    r"|[-+]?(0[xob][\da-f_]+|(\d[\d_:]*(\.[\d_]*)?|\.[\d_]+)(e[-+]?\d+)?)"
)
"""Matches the unquoted scalars that some version of YAML does not read as strings."""


def parse(text: str) -> Dotenv | Json | Yaml:
    """Choose the form by content, because encrypted files often have names such as `prod.env.enc`."""
    if text.lstrip().startswith("{"):
        return Json(text)
    return Dotenv(text) if re.search("^sops_mac=", text, re.MULTILINE) else Yaml(text)


class Dotenv:
    def __init__(self, text: str) -> None:
        lines = [line for line in text.split("\n") if line]
        self._lines = [line for line in lines if not line.startswith("sops_")]
        entries = (line.removeprefix("sops_").split("=", 1) for line in lines if line.startswith("sops_"))
        self.metadata = {
            re.sub("__(list|map)_", ".", name): value.replace("\\n", "\n") for name, value in entries
        }

    def decrypt(self, decryptor: Decryptor, name: str) -> Plaintext:
        def decrypt_line(line: str) -> str:
            if line.startswith("#"):
                return "#" + decryptor.comment([()], line[1:])
            key, text = line.split("=", 1)
            value = _entry(decryptor.value((key,), Value(text.replace("\\n", "\n"))))
            return f"{key}=" + value.literal.replace("\n", "\\n")

        return Plaintext("".join(decrypt_line(line) + "\n" for line in self._lines))


class _Key(str):
    """A key that gets its own entry in a dict, because SOPS keeps every value of a repeated JSON key."""

    __hash__ = object.__hash__


class Json:
    def __init__(self, text: str) -> None:
        self._tree: dict[str, _Json] = json.loads(
            text,
            object_pairs_hook=lambda pairs: {k if k == "sops" else _Key(k): v for k, v in pairs},
            parse_int=lambda digits: -0.0 if digits == "-0" else int(digits),
        )
        self.metadata = dict(self._flatten(self._tree.pop("sops", None), ()))

    def _flatten(self, node: _Json, location: _Location) -> Iterator[tuple[str, str]]:
        if isinstance(node, (dict, list)):
            for key, child in node.items() if isinstance(node, dict) else enumerate(node):
                yield from self._flatten(child, _below(location, key))
        elif node is not None:
            yield ".".join(map(str, location)), str(node)

    def decrypt(self, decryptor: Decryptor, name: str) -> Plaintext:
        values: dict[_Location, str] = {}

        def walk(node: _Json, location: _Location) -> _Json:
            if isinstance(node, dict):
                return {key: walk(child, _below(location, str(key))) for key, child in node.items()}
            if isinstance(node, list):
                return [walk(child, _below(location, index)) for index, child in enumerate(node)]
            if node is None:
                return None
            text = _decimal(node) if isinstance(node, float) else str(node)
            value = _entry(decryptor.value(_keys(location), Value(text, type(node).__name__)))
            values[location] = value.literal
            return value.text if value.type in ("str", "time") else json.loads(value.literal)

        tree = walk(self._tree, ())
        if len(self._tree) == 1 and ("data",) in values and not name.endswith(".json"):  # the binary form
            return Plaintext(values["data",])
        text = json.dumps(tree, indent="\t", ensure_ascii=False).translate(_GO_ESCAPES)
        return _structured(text + "\n", values)


class _Scalar(NamedTuple):
    location: _Location
    node: yaml.ScalarNode
    indent: int
    """The indentation of the lines of a block scalar in this place."""


class Yaml:
    """Replaces each value in the file's text, which keeps the layout and the comments."""

    def __init__(self, text: str) -> None:
        self._seen: set[int] = set()
        # Every document of the file ends with the same metadata.
        parts = re.split(r"^sops:\n((?: .*\n|\n)+)", text.removesuffix("\n") + "\n", flags=re.MULTILINE)
        self._text = "".join(parts[::2])
        self.metadata: dict[str, str] = {
            ".".join(map(str, scalar.location)): scalar.node.value
            for scalar in self._scalars("".join(parts[1:2]))
        }

    def _scalars(self, text: str) -> Iterator[_Scalar]:
        for document in yaml.compose_all(text, yaml.BaseLoader):  # pyright: ignore  # its stub has no types
            self._seen.clear()
            yield from self._walk(document, (), 0)  # pyright: ignore[reportUnknownArgumentType]

    def _walk(self, node: yaml.Node, location: _Location, indent: int) -> Iterator[_Scalar]:
        if id(node) in self._seen:
            raise ValueError("SOPS writes no aliases")
        self._seen.add(id(node))
        if isinstance(node, yaml.ScalarNode):
            yield _Scalar(location, node, indent)
        elif isinstance(node, yaml.SequenceNode):
            for index, child in enumerate(node.value):
                yield from self._walk(child, _below(location, index), child.start_mark.column)
        else:
            for key, child in node.value:
                if not isinstance(key.value, str):
                    raise ValueError("SOPS writes only strings as keys")
                yield from self._walk(child, _below(location, key.value), key.start_mark.column // 4 * 4 + 4)

    def decrypt(self, decryptor: Decryptor, name: str) -> Plaintext:
        def with_comments(text: str, *neighbors: KeyPath) -> str:
            paths = {path[:length] for path in neighbors for length in range(len(path) + 1)}
            return re.sub(r"(?<=#)ENC\[.*", lambda match: decryptor.comment(paths, match[0]), text)

        parts: list[str] = []
        values: dict[_Location, str] = {}
        end, previous = 0, ()
        for location, node, indent in self._scalars(self._text):
            path = _keys(location)
            before = with_comments(self._text[end : node.start_mark.index], previous, path)
            end, previous = node.end_mark.index, path
            written, stored = self._text[node.start_mark.index : end], _yaml_value(node)
            value = decryptor.value(path, stored)
            if value.type == "comment" and before.endswith("- ") and "\n" not in value.text:
                parts += [before[:-2], "#", value.text]  # SOPS stores a list's comments as items
                continue
            if value.type != "null":
                values[location] = _entry(value).literal
            if value != stored:
                written = _yaml_scalar(value, indent if self._text.startswith("\n", end) else 0)
            parts += [before, written]
        return _structured("".join(parts) + with_comments(self._text[end:], previous), values)


def _yaml_value(node: yaml.ScalarNode) -> Value:
    text: str = node.value
    if node.tag == "tag:yaml.org,2002:binary":
        return Value(base64.b64decode(text).decode(errors="surrogateescape"))
    if node.style:
        return Value(text)
    if text == "null":
        return Value("", "null")
    if text in _YAML_WORDS:
        return Value(_YAML_WORDS[text], "bool" if text.isalpha() else "float")
    return Value(_decimal(float(text)), "float") if _FLOAT.fullmatch(text) else Value(text)


def _yaml_scalar(value: Value, indent: int) -> str:
    """Write a value as YAML. An `indent` of 0 rules out a block scalar."""
    text = value.text
    if value.type != "str":
        return next((word for word, meaning in _YAML_WORDS.items() if meaning == text), text)
    if re.search(r"[\udc80-\udcff]", text):  # bytes that are not UTF-8
        return "!!binary " + base64.b64encode(text.encode(errors="surrogateescape")).decode()
    if (
        indent
        and "\n" in text
        and text.replace("\n", "").isprintable()
        and not re.search(r"\A\s| \n|\n\n\Z", text)
    ):
        lines = (line and " " * indent + line for line in text.splitlines())
        return "\n".join(["|" if text.endswith("\n") else "|-", *lines])
    style = '"' if not text.isprintable() or _YAML_NON_STRING.fullmatch(text) else None
    scalar = yaml.safe_dump(text, default_style=style, allow_unicode=True, width=1 << 30)
    return scalar.removesuffix("\n...\n").removesuffix("\n")


def _entry(value: Value) -> Value:
    if value.type == "comment":
        raise ValueError("a comment, which the MAC omits, is in the place of a value")
    return value


def _below(location: _Location, step: str | int) -> _Location:
    location = (*location, step)
    if len(str(location)) > _MAX_PATH:
        raise ValueError("the keys are too long")
    return location


def _keys(location: _Location) -> KeyPath:
    return tuple(step for step in location if isinstance(step, str))


def _decimal(number: float) -> str:
    """Return the shortest exact form without an exponent, which is what the MAC covers."""
    return format(Decimal(repr(number)).normalize(), "f")


def _structured(text: str, values: Mapping[_Location, str]) -> Plaintext:
    "".join([text, *values.values()]).encode(errors="surrogateescape")  # refuses escapes of lone surrogates
    entries = {str(location[0]): value for location, value in values.items() if len(location) == 1}
    return Plaintext(text, entries, is_nested=len(entries) < len(values))
