"""The functions available to templates: Go's built-in ones and Docker's."""

import json as jsonlib
import re
from collections.abc import Callable, Mapping
from urllib.parse import quote_plus

from pyswarm.docker.gotemplate.values import (
    NO_VALUE,
    Duration,
    Struct,
    Value,
    go_type_of,
    printed,
    to_json,
    truth,
)


class CallError(Exception):
    """A function rejected its arguments. The executor adds the function's name and position."""


LONGEST = 8_000_000
"""Maximum number of characters that a function call may produce."""


def _check_length(characters: int) -> None:
    if characters > LONGEST:
        raise CallError(f"the result would have more than {LONGEST:,} characters")


def _index(item: Value, *indexes: Value) -> Value:
    for index in indexes:
        if item is None or item is NO_VALUE:
            raise CallError("index of untyped nil")
        if isinstance(item, Mapping):
            if not isinstance(index, str):
                raise CallError(f"value has type {go_type_of(index)}; should be string")
            text = all(isinstance(each, str) for each in item.values())
            item = item.get(index, "" if text else NO_VALUE)
        elif isinstance(item, (list, tuple, str)):
            if isinstance(index, bool) or not isinstance(index, int):
                raise CallError(f"cannot index slice/array with type {go_type_of(index)}")
            if not 0 <= index < len(item):
                raise CallError(f"index out of range: {index}")
            item = item.encode()[index] if isinstance(item, str) else item[index]
        else:
            raise CallError(f"can't index item of type {go_type_of(item)}")
    return item


def _slice(item: Value, *indexes: int) -> Value:
    if not isinstance(item, (str, list, tuple)):
        raise CallError(f"can't slice item of type {go_type_of(item)}")
    low = indexes[0] if indexes else 0
    high = indexes[1] if len(indexes) > 1 else len(item)
    for bound in indexes:
        if not 0 <= bound <= len(item):
            raise CallError(f"index out of range: {bound}")
    if low > high:
        raise CallError(f"invalid slice index: {low} > {high}")
    return item[low:high]


def _len(item: Value) -> int:
    if item is None or item is NO_VALUE:
        raise CallError("len of nil pointer")
    if not isinstance(item, (str, list, tuple, Mapping)) or isinstance(item, Struct):
        raise CallError(f"len of type {go_type_of(item)}")
    return len(item.encode()) if isinstance(item, str) else len(item)


def _kind(value: Value) -> str:
    if value is None or value is NO_VALUE:
        return "nil"
    kind = go_type_of(value)
    if kind in ("bool", "string", "int", "float64"):
        return kind
    return "string" if isinstance(value, str) else "other"


def _same(left: Value, right: Value) -> bool:
    kinds = {_kind(left), _kind(right)}
    if "other" in kinds:
        raise CallError("non-comparable type " + printed(left if _kind(left) == "other" else right))
    if kinds == {"nil"}:
        return True
    if "nil" in kinds:
        return False
    if len(kinds) > 1:
        raise CallError("incompatible types for comparison")
    return bool(left == right)


def _eq(*values: Value) -> bool:
    if len(values) < 2:
        raise CallError("missing argument for comparison")
    return any(_same(values[0], other) for other in values[1:])


def _lt(left: Value, right: Value) -> bool:
    if _kind(left) != _kind(right):
        raise CallError("incompatible types for comparison")
    if _kind(left) not in ("string", "int", "float64"):
        raise CallError("invalid type for comparison")
    return bool(left < right)


def _print(*values: Value) -> str:
    """Implement fmt.Sprint, which puts a space between two operands if neither is a string."""
    out = ""
    for index, value in enumerate(values):
        if index and not isinstance(value, str) and not isinstance(values[index - 1], str):
            out += " "
        out += printed(value)
    return out


_VERB = re.compile(r"%([-+# 0]*+)(\d+|\*)?(?:\.(\d+)?)?([a-zA-Z%])")


def _printf(pattern: Value, *values: Value) -> str:
    """Implement fmt.Sprintf for the verbs that apply to strings, numbers, booleans, lists and maps."""
    if not isinstance(pattern, str):
        raise TypeError
    rest = list(values)
    _check_length(
        sum(int(number) for verb in _VERB.findall(pattern) for number in verb[1:3] if number.isdecimal())
    )

    def replace(match: re.Match[str]) -> str:
        flags, width, precision, verb = match.groups()
        if verb == "%":
            return "%"
        if not rest:
            return f"%!{verb}(MISSING)"
        digits = int(precision) if precision else 0 if "." in match.group() else None
        text = _verb(verb, flags, digits, rest.pop(0))
        if not width:
            return text
        if "-" in flags:
            return text.ljust(int(width))
        return text.zfill(int(width)) if "0" in flags else text.rjust(int(width))

    text = _VERB.sub(replace, pattern)
    if rest:
        extra = ", ".join(f"{go_type_of(value)}={printed(value)}" for value in rest)
        text += f"%!(EXTRA {extra})"
    return text


def _verb(verb: str, flags: str, precision: int | None, value: Value) -> str:
    if verb in "vs":
        if verb == "s" and isinstance(value, (bool, int, float)) and not isinstance(value, Duration):
            return f"%!s({go_type_of(value)}={printed(value)})"
        text = printed(value)
        return text if precision is None or verb == "v" else text[:precision]
    if verb == "q" and isinstance(value, str):
        return jsonlib.dumps(value, ensure_ascii=False)
    if verb == "T":
        return go_type_of(value)
    if verb == "t" and isinstance(value, bool):
        return printed(value)
    if verb in "xX" and isinstance(value, str):
        return value.encode().hex() if verb == "x" else value.encode().hex().upper()
    if isinstance(value, int) and not isinstance(value, bool) and verb in "dboxXcU":
        return _integer(verb, flags, value)
    if isinstance(value, float) and verb in "fFgGeE":
        return f"{value:{'+' if '+' in flags else ''}.{6 if precision is None else precision}{verb}}"
    return f"%!{verb}({go_type_of(value)}={printed(value)})"


def _integer(verb: str, flags: str, value: int) -> str:
    if verb == "c":
        return chr(value) if 0 <= value < 0xD800 or 0xDFFF < value <= 0x10FFFF else "\ufffd"
    if verb == "U":
        return f"U+{value:04X}"
    sign = "+" if "+" in flags else " " if " " in flags else ""
    prefix = {"x": "0x", "X": "0X", "o": "0", "b": "0b"}.get(verb, "") if "#" in flags else ""
    return prefix + format(int(value), sign + verb)


_HTML = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"}


def _js(text: str) -> str:
    escapes = {"\\": "\\\\", "'": "\\'", '"': '\\"', "<": "\\u003C", ">": "\\u003E", "&": "\\u0026"}
    escapes["="] = "\\u003D"
    return "".join(escapes.get(char, char if char >= " " else f"\\u{ord(char):04X}") for char in text)


def _call_value(function: Value, *args: Value) -> Value:
    if not callable(function):
        raise CallError(f"non-function of type {go_type_of(function)}")
    return function(*args)


def _html(*values: Value) -> str:
    return "".join(_HTML.get(char, char) for char in _print(*values))


def _js_print(*values: Value) -> str:
    return _js(_print(*values))


def _not(value: Value) -> bool:
    return not truth(value)


def _println(*values: Value) -> str:
    return " ".join(printed(value) for value in values) + "\n"


def _urlquery(*values: Value) -> str:
    return quote_plus(_print(*values))


def _ne(left: Value, right: Value) -> bool:
    return not _same(left, right)


def _le(left: Value, right: Value) -> bool:
    return _lt(left, right) or _same(left, right)


def _gt(left: Value, right: Value) -> bool:
    return not _le(left, right)


def _ge(left: Value, right: Value) -> bool:
    return not _lt(left, right)


STANDARD: Mapping[str, Callable[..., Value]] = {
    "call": _call_value,
    "html": _html,
    "index": _index,
    "slice": _slice,
    "js": _js_print,
    "len": _len,
    "not": _not,
    "print": _print,
    "printf": _printf,
    "println": _println,
    "urlquery": _urlquery,
    "eq": _eq,
    "ne": _ne,
    "lt": _lt,
    "le": _le,
    "gt": _gt,
    "ge": _ge,
}


def _text(value: Value) -> str:
    if not isinstance(value, str):
        raise TypeError
    return value


def _pad(source: str, before: int, after: int) -> str:
    _check_length(max(before, 0) + max(after, 0))
    return " " * before + source + " " * after if _text(source) else source


def _join(values: Value, separator: str) -> str:
    if not isinstance(values, (list, tuple)):
        raise TypeError
    _check_length(len(values) * len(_text(separator)))
    return separator.join(printed(value) for value in values)


def _split(text: str, separator: str) -> list[str]:
    return _text(text).split(separator) if separator else list(_text(text))


def _title(text: str) -> str:
    return re.sub(r"(?<!\S)\S", _upper_match, _text(text))


def _upper_match(match: re.Match[str]) -> str:
    return match.group().upper()


def _lower(text: str) -> str:
    return _text(text).lower()


def _upper(text: str) -> str:
    return _text(text).upper()


def _truncate(text: str, length: int) -> str:
    return _text(text)[:length]


def _header(value: Value, *_: Value) -> Value:
    return value


def _header_split(value: Value, *_: Value) -> list[Value]:
    return [value]


def _header_join(value: Value, *_: Value) -> Value:
    return value[0] if isinstance(value, list) else value


FUNCTIONS: Mapping[str, Callable[..., Value]] = {
    "json": to_json,
    "split": _split,
    "join": _join,
    "title": _title,
    "lower": _lower,
    "upper": _upper,
    "pad": _pad,
    "truncate": _truncate,
}
"""Docker's own functions: https://docs.docker.com/engine/cli/formatting/"""


HEADER_FUNCTIONS: Mapping[str, Callable[..., Value]] = {
    **dict.fromkeys(FUNCTIONS, _header),
    "split": _header_split,
    "join": _header_join,
}
"""The versions of Docker's template functions that are used for a table's header row. They return the column title
unchanged."""
