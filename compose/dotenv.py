"""Parses the environment variables in `.env` and `env_file` files, with Compose's grammar.

A line is `NAME=value` or `NAME: value`, optionally preceded by `export`. A bare `NAME` takes its value from the
surrounding environment. Unquoted values end at the end of the line or at ` #`. Single quotes are literal, and double
quotes support the shell's escapes. Variables are interpolated in unquoted and double-quoted values."""

import re
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import cast

from compose.budget import Budget, byte_size
from compose.errors import ComposeErrors, Position, Problem, Source, refusal
from compose.interpolate import Substitution, TemplateError
from pyswarm import sops

Lookup = Callable[[str], "str | None"]
REFERENCE = re.compile(r"(?<!\$)\$\{?([A-Za-z_][A-Za-z0-9_]*)")
"""Matches the name in `$NAME` and `${NAME}`."""
_SPACES = "\t\v\f\r \x85\xa0"
_BLANK = re.compile(r"(?:\s+|#[^\n]*)*")
_UNQUOTED = re.compile(r"""[^=:\n]*[=:][^\S\n]*["']|[^\n]*""")
"""Matches a statement up to the quote that opens its value, or else to the end of its line."""
_LINE_END = re.compile(r"(?:[^\S\n]+#.*)?[^\S\n]*$", re.MULTILINE)
_EXPORT = re.compile(r"export[\t\v\f\r \x85\xa0]+")
_ESCAPE = re.compile(r"""\\(?:([abcfnrtv$"\\])|(0\d{0,3}))""")
_PLAIN = re.compile(r"[\w.,:/@%+=-]*")
_QUOTING = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", '"': '"', "\\": "\\"}


@dataclass(frozen=True, slots=True, eq=False)
class LockedSource(Source):
    """An env file that could not be decrypted."""

    error: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class DecryptedSource(Source):
    """A decrypted env file."""

    values: set[str] = field(default_factory=set[str], repr=False)
    """Collects the parsed values, so that a deploy can warn if a build argument has one."""
    is_rendered: bool = False
    """Whether `render` made the text from a YAML or JSON file."""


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
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Parse an environment file, and return its variables. Raises ComposeErrors with the line number.

    A `${NAME}` in a value is looked up in the surrounding environment (`lookup`) first. `above` holds the variables of
    the env files that were read before this one, which values may also refer to. The names of unset variables
    that values refer to are added to `blank`. `budget` is that of the load; without it, the file gets its own.
    `advice` collects a warning for each value that loses a part to an unset variable.
    """
    source = _with_line_feeds(source)
    _refuse_encrypted(source)
    return _Parser(source, lookup, above or {}, set() if blank is None else blank, budget or Budget()).parse(
        advice
    )


def parse_typed(source: Source) -> dict[str, str]:
    """Parse variables that a user typed or pasted. `$` is literal, except in `${NAME}` of a variable above, and
    a line that `parse` would cut or skip raises ComposeErrors."""
    source = _with_line_feeds(source)
    _refuse_encrypted(source)
    return _TypedParser(source, nothing, {}, set(), Budget()).parse(None)


def parse_for_interpolation(
    source: Source,
    lookup: Lookup,
    above: Mapping[str, str],
    budget: Budget,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Like `parse`, but return encrypted values as `sops.Ciphertext`, which the loader refuses where they are used.

    A project may leave them unused, or override them as `sops exec-env` does."""
    source = _with_line_feeds(source)
    try:
        values = _Parser(source, lookup, above, set(), budget).parse(advice)
    except ComposeErrors:
        _refuse_encrypted(source)
        raise
    earlier = (value.error for value in above.values() if isinstance(value, sops.Ciphertext))
    error = _encryption_error(source) or next(earlier, "")
    return {
        name: sops.Ciphertext(value, error) if error and sops.MARK in value else value
        for name, value in values.items()
    }


@dataclass(frozen=True, slots=True)
class Statement:
    """The assignment of one variable, which may take several lines."""

    name: str
    start: int
    end: int
    """Its offsets in the file's text."""
    references: frozenset[str]
    """The variables that its value may be made of."""


def list_statements(source: Source) -> list[Statement]:
    """Return a file's assignments without evaluating them. Raises ComposeErrors, also for an encrypted file."""
    _refuse_encrypted(source)
    return list(_StatementParser(_with_line_feeds(source), nothing, {}, set(), Budget()).statements())


def _refuse_encrypted(source: Source) -> None:
    if error := _encryption_error(source):
        raise refusal(error)


def _encryption_error(source: Source) -> str:
    if isinstance(source, LockedSource):
        return source.error
    return sops.env_file_error(source.name) if sops.is_encrypted(source.text) else ""


def render(values: Mapping[str, str]) -> str:
    """Return an environment file that `parse` reads as `values`."""
    return "".join(
        f"{name}={value}\n" if _PLAIN.fullmatch(value) else f'{name}="{value.translate(_QUOTING)}"\n'
        for name, value in values.items()
    )


def parse_raw(source: Source, lookup: Lookup = nothing, budget: Budget | None = None) -> dict[str, str]:
    """Parse a file with `format: raw`: each line is a literal NAME=value, without quoting, trailing comments or
    interpolation."""
    if isinstance(source, DecryptedSource) and source.is_rendered:
        return parse(source, budget=budget)
    found: dict[str, str] = {}
    budget = budget or Budget()
    source = _with_line_feeds(source)
    _refuse_encrypted(source)
    for number, line in enumerate(source.text.split("\n"), 1):
        position = _position(source, number)
        if "\r" in line.strip():
            raise _mixed_line_ends(source, number)
        budget.spend(position, values=1)
        line = line.rstrip("\r").lstrip()
        if not line or line.startswith("#"):
            continue
        name, equals, value = line.partition("=")
        if not name or any(char.isspace() for char in name):
            raise _error(source, number, "the variable's name is empty or contains whitespace")
        if equals:
            found[name] = value
        elif (inherited := lookup(name)) is not None:
            budget.spend(position, size=byte_size(inherited))
            found[name] = inherited
    return _collect(source, found)


def _collect(source: Source, variables: dict[str, str]) -> dict[str, str]:
    if isinstance(source, DecryptedSource):
        source.values.update(variables.values())
    return variables


def _with_line_feeds(source: Source) -> Source:
    """Convert a file whose lines all end with a bare carriage return."""
    return source if "\n" in source.text else replace(source, text=source.text.replace("\r", "\n"))


def _mixed_line_ends(source: Source, line: int) -> ComposeErrors:
    """Return the error for a carriage return within a line, which would hide the variable after it."""
    message = "a bare carriage return (CR) joins two lines: save the file with LF or CRLF line ends"
    return _error(source, line, message)


_INVALID_BYTES = re.compile("[\udc80-\udcff]")
"""Matches the surrogates that stand for the invalid bytes in a shell's variable."""


def _position(source: Source, line: int) -> Position:
    """Return a position without the file's text, so that no error has an excerpt of it."""
    return Position(Source(source.name), line, 1)


def _error(source: Source, line: int, message: str) -> ComposeErrors:
    """Return an error whose `message` must quote nothing from the line: even an invalid name may be part of a key."""
    return refusal(message, _position(source, line))


class _Parser:
    _DOLLAR = "$$"
    """How `_expand` reads a literal dollar sign."""

    def __init__(
        self, source: Source, lookup: Lookup, above: Mapping[str, str], blank: set[str], budget: Budget
    ) -> None:
        self._budget = budget
        self._blank = blank
        self._source = source
        self._text = source.text
        self._lookup = lookup
        self._earlier = above
        self._at = 0
        self._position = _position(source, 1)
        """The line on which the current statement starts."""
        self._is_cut = False
        """Whether the current value refers to an unset variable, whose name may be part of a password."""

    def parse(self, advice: list[Problem] | None) -> dict[str, str]:
        found: dict[str, str] = {}
        environment = _Environment(
            self._lookup, ChainMap(found, cast("dict[str, str]", self._earlier))
        )  # only read
        start = 0
        while self._to_statement():
            line = self._position.line + self._text.count("\n", start, self._at)
            start, self._position = self._at, _position(self._source, line)
            self._budget.spend(self._position, values=1)
            if unquoted := _UNQUOTED.match(self._text, start):
                self._check_line_ends(start, unquoted.end())
            name, inherited = self._name()
            if inherited:
                value = self._lookup(name)
                if value is None:
                    continue
                self._budget.spend(self._position, size=byte_size(value))
            else:
                self._is_cut = False
                value = self._value(environment)
                if _INVALID_BYTES.search(value):
                    raise _error(self._source, line, f"{name} refers to a variable that is not UTF-8")
                if self._is_cut and advice is not None:
                    message = (
                        f"{self._source.name}: the value of {name} refers to an unset variable, so that part is "
                        "left out: put a value with a literal $ in single quotes"
                    )
                    advice.append(Problem(message))
            if not name[:1].isdigit():
                found[name] = value
        return _collect(self._source, found)

    def _to_statement(self) -> bool:
        """Advance to the next statement, skipping blank lines and comments.

        Returns False at the end of the file.
        """
        if blank := _BLANK.match(self._text, self._at):
            self._check_line_ends(self._at, blank.end())
            self._at = blank.end()
        return self._at < len(self._text)

    def _check_line_ends(self, start: int, end: int) -> None:
        for line in self._text[start:end].split("\n"):
            if "\r" in line.strip():
                raise _mixed_line_ends(self._source, self._text.count("\n", 0, start) + 1)
            start += len(line) + 1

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
                raise _error(
                    self._source,
                    self._position.line,
                    "the variable's name has an unexpected character: write NAME=value",
                )
            end += 1
        name = text[start:end].rstrip()
        if " " in name:
            raise _error(
                self._source, self._position.line, "the variable's name contains a space: write NAME=value"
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
        end = self._text.find("\n", self._at)
        end = len(self._text) if end < 0 else end
        value = self._text[self._at : end].split(" #", 1)[0].rstrip()
        self._at = min(end + 1, len(self._text))
        return self._expand(value, environment)

    def _quoted(self, quote: str, environment: Mapping[str, str]) -> str:
        chars: list[str] = []
        escaped = False
        for index in range(self._at + 1, len(self._text)):
            char = self._text[index]
            if char == quote:
                if not escaped:
                    self._at = index + 1
                    value = "".join(chars)
                    return (
                        value if quote == "'" else self._expand(_unescape(value, self._DOLLAR), environment)
                    )
                escaped = False
                chars.append(char)
            elif char == "\\" and not escaped:
                escaped = True
            else:
                if escaped:
                    chars.append("\\")
                    escaped = False
                chars.append(char)
        raise _error(self._source, self._position.line, f"the quoted value has no closing {quote}")

    def _expand(self, value: str, environment: Mapping[str, str]) -> str:
        if "$" not in value:
            return value
        substitution = Substitution(environment, self._budget, self._position)
        try:
            filled = substitution.fill(value)
        except TemplateError as error:
            (problem,) = _error(self._source, self._position.line, str(error)).problems
            raise ComposeErrors([replace(problem, variables=substitution.missing)]) from None
        self._blank |= substitution.blank
        self._is_cut = bool(substitution.unset)
        return filled


class _StatementParser(_Parser):
    _template = ""
    """The current value before its interpolation; "" for one in single quotes."""

    def statements(self) -> Iterator[Statement]:
        while self._to_statement():
            start = self._at
            name, is_bare = self._name()
            if not is_bare:
                self._template = ""
                self._value({})
                references = frozenset(REFERENCE.findall(self._template))
                yield Statement(name, start, self._at, references)

    def _expand(self, value: str, environment: Mapping[str, str]) -> str:
        self._template = value
        return value


class _TypedParser(_Parser):
    _DOLLAR = "$"

    def _name(self) -> tuple[str, bool]:
        name, bare = super()._name()
        if bare or name[:1].isdigit():
            raise _error(
                self._source, self._position.line, "write NAME=value, with a name that starts with a letter"
            )
        return name, bare

    def _value(self, environment: Mapping[str, str]) -> str:
        start, value = self._at, super()._value(environment)
        if self._text[start : start + 1] in ("'", '"'):
            is_cut = not _LINE_END.match(self._text, self._at)
        else:
            is_cut = " #" in self._text[start : self._at]
        if is_cut:
            message = "part of this value would be lost: put it in single quotes, and a comment on a line of its own"
            raise _error(self._source, self._position.line, message)
        return value

    def _expand(self, value: str, environment: Mapping[str, str]) -> str:
        def filled(found: re.Match[str]) -> str:
            text = environment.get(found[1], found[0])
            self._budget.spend(self._position, size=byte_size(text))
            return text

        return re.sub(r"(?<!\$)\$\{(\w+)\}", filled, value)


def _unescape(value: str, dollar: str) -> str:
    if "\\" not in value:
        return value

    def unescaped(match: re.Match[str]) -> str:
        char, octal = match.groups()
        if octal is not None:
            digits = octal[1:]
            if len(digits) == 3 and all(digit in "01234567" for digit in digits) and int(digits, 8) < 256:
                return chr(int(digits, 8))
            return match.group()
        if char == "$":
            return dollar
        return _ESCAPES.get(char, match.group())

    return _ESCAPE.sub(unescaped, value)
