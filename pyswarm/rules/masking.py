"""Masks known values in the output of containers and builds. Does no I/O.

Only exact values are masked, and nothing is guessed from names. This guards against a program that prints its settings,
not against one that means to leak them: any other encoding passes."""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from typing import cast
from urllib.parse import quote, quote_plus, unquote

lazy import re2

from pyswarm.plumbing.grouping import group_by
from pyswarm.plumbing.url_passwords import find_passwords

MASK = b"***"
MIN_SECRET_LENGTH, MIN_VARIABLE_LENGTH = 6, 8
"""A shorter value, such as `true` or `8080`, occurs in other text by chance. Many variables are plain settings."""
ORDINARY_VALUES = frozenset(
    {
        *("production", "development", "staging", "testing", "default", "enabled", "disabled"),
        *("warning", "critical", "localhost", "127.0.0.1", "0.0.0.0", "postgres", "password"),
    }
)
"""These are never masked: every log has them, so the gaps would only tell the reader the value."""

_PIECE_LENGTH = 128
"""A longer line is masked in pieces. That bounds what a stream holds back, and covers most of a shortened value."""
LONGEST_FORM = 12 * _PIECE_LENGTH
"""In bytes. An escaped character takes up to 12."""
_PATTERN_SIZE, _MIN_BEGINNING = 32 << 10, 8
"""In bytes: the size that the search pattern aims at, and the least that it has of each form."""
_MIN_REMAINDER = 4
"""The fewest bytes at the edge of a cut text that count as the remainder of a value."""
_MAX_ESCAPED_LENGTH = 16 << 10
"""A longer value is a file, which programs do not put into a URL or a message."""
_ASSIGNED = (
    re.compile(r'[=:][ \t]*"([^"\n]*)"'),
    re.compile(r"[=:][ \t]*'([^'\n]*)'"),
    re.compile(r"""^[^=:\n]*[=:][ \t]*([^\s"'].*)""", re.MULTILINE),
)
"""The value in `"name": "value"`, `NAME='value'`, `NAME=value` or `name: value`."""
_ADDRESS = re.compile(rb"(?:[a-z+]+://)?(?P<host>[\w.-]+)(?::\d{1,5})?/?")
_GO_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&"}


class Masker:
    """Replaces values with `***`, in time that is linear in the text however many values there are.

    It masks each line of a value without the space around it, the password of a URL in it, and the URL- and
    JSON-escaped forms of these. A secret is often a file of settings, so the value of each setting is masked too."""

    def __init__(self, secrets: Iterable[bytes] = (), variables: Iterable[str] = ()) -> None:
        forms: set[bytes] = set()
        for secret in set(secrets):
            forms.update(_list_forms(secret.decode(errors="surrogateescape"), is_secret=True))
        for variable in set(variables):
            forms.update(_list_forms(variable, is_secret=False))
        self._forms = {form for form in forms if b"\n" not in form}  # so lines stay lines

    def __bool__(self) -> bool:
        """Return whether there is anything to mask."""
        return bool(self._forms)

    def without(self, texts: Iterable[str]) -> Masker:
        """Return a masker that leaves these texts whole, wherever they or their parts occur, and also an address
        such as `http://api:8000` whose host is one of them."""
        public = {text.encode(errors="surrogateescape") for text in texts}
        joined = b"\0".join(public)

        def is_public(form: bytes) -> bool:
            address = _ADDRESS.fullmatch(form)
            return form in joined or (address is not None and address["host"] in public)

        narrowed = Masker()
        narrowed._forms = {form for form in self._forms if not is_public(form)}
        return narrowed

    def __or__(self, other: Masker) -> Masker:
        """Return a masker for the values of both."""
        if self._forms <= other._forms:
            return other  # it may be compiled already
        both = Masker()
        both._forms = self._forms | other._forms
        return both

    def mask(self, data: bytes) -> bytes:
        parts: list[bytes] = []
        offset = 0
        for start, end in self._find(data):
            if start > offset or not parts:  # values that touch get one mask
                parts += (data[offset:start], MASK)
            offset = end
        return b"".join((*parts, data[offset:]))

    def mask_text(self, text: str) -> str:
        return self.mask(text.encode(errors="surrogateescape")).decode(errors="surrogateescape")

    def mask_part(self, data: bytes, *, lacks_start: bool = False, lacks_end: bool = False) -> bytes:
        """Mask a part of a longer text, and also what a cut has left of a value."""
        data = self.mask(data)
        if lacks_start and lacks_end and data and any(data in form for form in self._forms):
            return MASK
        if lacks_start and (length := _measure_remainder(data, self._forms)):
            data = MASK + data[length:]
        if lacks_end and (length := _measure_remainder(data[::-1], (form[::-1] for form in self._forms))):
            data = data[:-length] + MASK
        return data

    def _find(self, data: bytes) -> Iterator[tuple[int, int]]:
        """Yield the start and end of each value in the data, and of the longest where several start."""
        offset = 0
        while self._forms and (match := self._beginnings.search(data, offset)):
            start = match.start()
            offset = start + 1
            for length in self._lengths[data[start : start + MIN_SECRET_LENGTH]]:
                if (text := data[start : start + length]) in self._forms:
                    offset = start + len(text)
                    yield start, offset
                    break

    @cached_property
    def _lengths(self) -> dict[bytes, list[int]]:
        """The lengths of the forms by their first bytes, longest first."""
        groups = group_by(self._forms, lambda form: form[:MIN_SECRET_LENGTH])
        return {first: sorted(set(map(len, forms)), reverse=True) for first, forms in groups.items()}

    @cached_property
    def _beginnings(self) -> re.Pattern[bytes]:
        """Finds where a form may start. Its cost grows with its size, so it has less of each if there are many."""
        length = max(_MIN_BEGINNING, _PATTERN_SIZE // len(self._forms))
        pattern = b"|".join(map(re2.escape, sorted({form[:length] for form in self._forms})))
        options = re2.Options()
        options.encoding = re2.Options.Encoding.LATIN1
        options.log_errors = False  # they would quote the pattern
        # Only a limit. With an eighth of it, RE2 gives up its automaton and becomes 100 times slower.
        options.max_mem += 2048 * len(pattern)
        return cast("re.Pattern[bytes]", re2.compile(pattern, options))  # RE2 copies the interface of `re`


def list_assigned(text: str) -> list[str]:
    """Return the value of each setting in a file of settings."""
    return [setting.strip() for pattern in _ASSIGNED for setting in pattern.findall(text)]


def _measure_remainder(data: bytes, forms: Iterable[bytes]) -> int:
    """Return the length of the longest end of a form with which the data starts, or 0."""
    start, longest = data[:_MIN_REMAINDER], 0
    for form in forms if len(start) == _MIN_REMAINDER else ():
        offset = form.find(start)
        while offset >= 0 and not data.startswith(form[offset:]):
            offset = form.find(start, offset + 1)
        if offset >= 0:
            longest = max(longest, len(form) - offset)
    return longest


def _list_forms(value: str, *, is_secret: bool) -> Iterator[bytes]:
    """Yield the byte strings that give away a value or a part of it."""
    is_escapable = len(value) <= _MAX_ESCAPED_LENGTH
    for part in _list_parts(value, is_secret=is_secret):
        for piece in _split_evenly(part):
            yield piece.encode(errors="surrogateescape")
            if is_escapable:
                with suppress(UnicodeEncodeError):  # binary data has no escaped form
                    yield from (form.encode() for form in _escape(piece))


def _list_parts(value: str, *, is_secret: bool) -> set[str]:
    lines = [line.strip() for line in value.splitlines()]
    if len(value) <= _PIECE_LENGTH:
        lines.append(value.strip())  # its lines may each be too short, but not its escaped form
    confidential = [form for password in find_passwords(value) for form in (password, unquote(password))]
    if is_secret:
        confidential += lines
        confidential += list_assigned(value)
    parts = {part for part in confidential if len(part) >= MIN_SECRET_LENGTH}
    parts.update(line for line in lines if len(line) >= MIN_VARIABLE_LENGTH)
    return parts - ORDINARY_VALUES


def _split_evenly(text: str) -> Iterator[str]:
    count = -(-len(text) // _PIECE_LENGTH)
    for index in range(count):
        yield text[index * len(text) // count : (index + 1) * len(text) // count]


def _escape(text: str) -> Iterator[str]:
    """Yield the text as the usual libraries write it in a URL and in a JSON string."""
    yield from (quote(text), quote(text, safe=""), quote_plus(text))
    yield quote(text, safe="!'()*")  # JavaScript
    in_ascii, in_unicode = json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1]
    yield from (in_ascii, in_unicode)
    yield in_ascii.replace("/", "\\/")  # PHP
    yield in_unicode.translate(_GO_ESCAPES)
