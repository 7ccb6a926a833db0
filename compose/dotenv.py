"""Parses the environment variables in `.env` and `env_file` files, with Compose's grammar.

A line is `NAME=value` or `NAME: value`, optionally preceded by `export`. A bare `NAME` takes its value from the
surrounding environment. Unquoted values end at the end of the line or at ` #`. Single quotes are literal, and double
quotes support the shell's escapes. Variables are interpolated in unquoted and double-quoted values."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from compose.errors import ComposeErrors, Position, Source, refusal
from compose.interpolate import Substitution, TemplateError

Lookup = Callable[[str], "str | None"]
_SPACES = "\t\v\f\r \x85\xa0"
_EXPORT = re.compile(r"export[\t\v\f\r \x85\xa0]+")
_ESCAPE = re.compile(r"""\\(?:([abcfnrtv$"\\])|(0\d{0,3}))""")
_PLAIN = re.compile(r"[\w.,:/@%+=-]*")
_QUOTING = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", '"': '"', "\\": "\\"}


def nothing(_name: str) -> str | None:
    """Return None for every variable name: the lookup function of an empty environment."""
    return None


class _Environment(Mapping[str, str]):
    """The variables available to a value: first the surrounding environment, then those defined earlier in the file."""

    def __init__(self, lookup: Lookup, above: Mapping[str, str]) -> None:
        self._lookup = lookup
        self._earlier = above

    def __getitem__(self, name: str) -> str:
        value = self._lookup(name)
        return self._earlier[name] if value is None else value

    def __iter__(self):
        return iter(self._earlier)

    def __len__(self) -> int:
        return len(self._earlier)


def parse(
    source: Source,
    lookup: Lookup = nothing,
    above: Mapping[str, str] | None = None,
    blank: set[str] | None = None,
) -> dict[str, str]:
    """Parse an environment file, and return its variables. Raises ComposeErrors with the line number.

    A `${NAME}` in a value is looked up in the surrounding environment (`lookup`) first. `above` holds the variables of
    the env files that were read before this one, which values may also refer to. The names of unset variables
    that values refer to are added to `blank`.
    """
    return _Parser(source, lookup, above or {}, set() if blank is None else blank).parse()


def render(values: Mapping[str, str]) -> str:
    """Return an environment file that `parse` reads as `values`."""
    return "".join(
        f"{name}={value}\n" if _PLAIN.fullmatch(value) else f'{name}="{value.translate(_QUOTING)}"\n'
        for name, value in values.items()
    )


def parse_raw(source: Source, lookup: Lookup = nothing) -> dict[str, str]:
    """Parse a file with `format: raw`: each line is a literal NAME=value, without quoting, trailing comments or
    interpolation."""
    found: dict[str, str] = {}
    for number, line in enumerate(source.text.split("\n"), 1):
        line = line.rstrip("\r").lstrip()
        if not line or line.startswith("#"):
            continue
        name, equals, value = line.partition("=")
        if not name or any(char.isspace() for char in name):
            raise _error(source, number, f'variable name "{name}" is empty or contains whitespace')
        if equals:
            if _INVALID_BYTES.search(name + value):
                raise _not_utf8(source, number, name)
            found[name] = value
        elif (inherited := lookup(name)) is not None:
            found[name] = inherited
    return found


_INVALID_BYTES = re.compile("[\udc80-\udcff]")
"""Matches the surrogates that stand for bytes which are not valid UTF-8."""


def _not_utf8(source: Source, line: int, name: str) -> ComposeErrors:
    return _error(source, line, f"{_INVALID_BYTES.sub('?', name)} is not valid UTF-8: save the file as UTF-8")


def _error(source: Source, line: int, message: str) -> ComposeErrors:
    return refusal(message, Position(source, line, 1))


class _Parser:
    def __init__(self, source: Source, lookup: Lookup, above: Mapping[str, str], blank: set[str]) -> None:
        self._blank = blank
        self._source = source
        self._text = source.text
        self._lookup = lookup
        self._earlier = above
        self._at = 0

    def parse(self) -> dict[str, str]:
        found: dict[str, str] = {}
        known = dict(self._earlier)
        while self._to_statement():
            start = self._at
            name, inherited = self._name()
            if inherited:
                value = self._lookup(name)
                if value is None:
                    continue
            else:
                value = self._value(_Environment(self._lookup, known))
                if _INVALID_BYTES.search(name + value):
                    raise _not_utf8(self._source, self._line(start), name)
            if not name[:1].isdigit():
                found[name] = known[name] = value
        return found

    def _line(self, at: int) -> int:
        return self._text.count("\n", 0, at) + 1

    def _to_statement(self) -> bool:
        """Advance to the next statement, skipping blank lines and comments.

        Returns False at the end of the file.
        """
        text = self._text
        while self._at < len(text):
            if text[self._at].isspace():
                self._at += 1
            elif text[self._at] == "#":
                end = text.find("\n", self._at)
                self._at = len(text) if end < 0 else end
            else:
                return True
        return False

    def _name(self) -> tuple[str, bool]:
        """Parse a variable's name. Returns the name, and whether it stands alone without `=value`."""
        text = self._text
        export = _EXPORT.match(text, self._at)
        if export is not None:
            self._at = export.end()
        start = end = self._at
        while end < len(text) and text[end] not in "=:\n":
            char = text[end]
            if char not in _SPACES and char not in "_.-[]" and not char.isalpha() and not char.isnumeric():
                rest = text[start:].split("\n", 1)[0]
                raise _error(
                    self._source,
                    self._line(self._at),
                    f'unexpected character "{char}" in variable name "{rest}": write NAME=value',
                )
            end += 1
        name = text[start:end].rstrip()
        if " " in name:
            raise _error(
                self._source,
                self._line(self._at),
                f'variable name "{name}" contains a space: write NAME=value',
            )
        bare = end >= len(text) or text[end] == "\n"
        self._at = min(end + 1, len(text))
        while self._at < len(text) and text[self._at] in _SPACES:
            self._at += 1
        return name, bare

    def _value(self, environment: Mapping[str, str]) -> str:
        quote = self._text[self._at : self._at + 1]
        if quote in ("'", '"'):
            return self._quoted(quote, environment)
        start = self._at
        end = self._text.find("\n", self._at)
        end = len(self._text) if end < 0 else end
        value = self._text[self._at : end].split(" #", 1)[0].rstrip()
        self._at = min(end + 1, len(self._text))
        return self._expand(value, environment, start)

    def _quoted(self, quote: str, environment: Mapping[str, str]) -> str:
        start = self._at
        chars: list[str] = []
        escaped = False
        for index in range(self._at + 1, len(self._text)):
            char = self._text[index]
            if char == quote:
                if not escaped:
                    self._at = index + 1
                    value = "".join(chars)
                    return value if quote == "'" else self._expand(_unescape(value), environment, start)
                escaped = False
                chars.append(char)
            elif char == "\\" and not escaped:
                escaped = True
            else:
                if escaped:
                    chars.append("\\")
                    escaped = False
                chars.append(char)
        shown = self._text[self._at :].split("\n", 1)[0]
        raise _error(self._source, self._line(start), f"quoted value {shown} has no closing {quote}")

    def _expand(self, value: str, environment: Mapping[str, str], start: int) -> str:
        if "$" not in value:
            return value
        substitution = Substitution(environment)
        try:
            filled = substitution.fill(value)
        except TemplateError as error:
            raise _error(self._source, self._line(start), str(error)) from None
        self._blank |= substitution.blank
        return filled


def _unescape(value: str) -> str:
    if "\\" not in value:
        return value

    def replace(match: re.Match[str]) -> str:
        char, octal = match.groups()
        if octal is not None:
            digits = octal[1:]
            if len(digits) == 3 and all(digit in "01234567" for digit in digits) and int(digits, 8) < 256:
                return chr(int(digits, 8))
            return match.group()
        if char == "$":
            return "$$"
        return _ESCAPES.get(char, match.group())

    return _ESCAPE.sub(replace, value)
