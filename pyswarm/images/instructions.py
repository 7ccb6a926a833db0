"""Split a Dockerfile into instructions, with their flags and here-documents. Does no I/O."""

import json
import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from pyswarm.errors import Invalid

MAX_DOCKERFILE = 1024 * 1024
"""The most characters in a Dockerfile."""
_FLAG = re.compile(r"""\s*(--(?:"[^"]*"|'[^']*'|\S)+)""")
_END_OF_FLAGS = re.compile(r"\A--\s+")
_HALF_PAIR = re.compile("[\ud800-\udc7f\udd00-\udfff]")
"""The surrogates that do not stand for a byte of a file which is not UTF-8."""
_LINE = re.compile(r"[^\n]*\n|[^\n]+")
_ESCAPE = re.compile(r"#\s*escape\s*=\s*([\\`])\s*\Z", re.IGNORECASE)
_DIRECTIVE = re.compile(r"#\s*(check|escape|syntax)\s*=\s*\S", re.IGNORECASE)
_INSTRUCTION = re.compile(r"\s*(ONBUILD\s+)?([A-Za-z]+)(?:\s+|\Z)", re.IGNORECASE)
_KEYWORDS = (
    *("ADD", "ARG", "CMD", "COPY", "ENTRYPOINT", "ENV", "EXPOSE", "FROM", "HEALTHCHECK", "LABEL"),
    *("MAINTAINER", "ONBUILD", "RUN", "SHELL", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"),
)
HEREDOC = re.compile(r"""\d*<<(-?)\s*+(?:"([^"<]+)"|'([^'<]+)'|\\?([^<"']+))\Z""")


@dataclass(frozen=True, slots=True)
class Document:
    """A here-document."""

    name: str
    text: str
    expand: bool
    """Whether variables are expanded in the text. They are, unless the here-document's name is quoted."""


@dataclass(frozen=True, slots=True)
class Instruction:
    keyword: str
    """The instruction's keyword in upper case. For `ONBUILD RUN` it is RUN."""
    rest: str
    """The flags and arguments, with continuation lines joined."""
    documents: Sequence[Document] = ()
    onbuild: bool = False
    escape: str = "\\"
    """The Dockerfile's escape character."""
    line: int = 1
    """The line on which the instruction begins."""

    @property
    def text(self) -> str:
        """The instruction on one line, without ONBUILD and here-documents."""
        return f"{self.keyword} {self.rest}".rstrip()

    @property
    def flags(self) -> Sequence[str]:
        return _split_flags(self.rest)[0]

    @property
    def arguments(self) -> str:
        """Return the instruction's text after its flags."""
        return _split_flags(self.rest)[1]

    @property
    def words(self) -> Sequence[str]:
        """The arguments, split at spaces that are neither quoted nor escaped. The quotes stay."""
        return _words(self.arguments, self.escape)


def instructions(text: str) -> Iterator[Instruction]:
    """Yield a Dockerfile's instructions. Raises Invalid for an unknown one and for an unterminated here-document."""
    if len(text) > MAX_DOCKERFILE:
        raise Invalid(
            "the Dockerfile is larger than 1 MiB: move its here-documents into files, and COPY those"
        )
    lines = enumerate(_LINE.findall(text.removeprefix("\ufeff")), 1)
    following = (line for _, line in lines)
    escape, directives = "\\", True
    for number, line in lines:
        bare = line.strip()
        if directives and (found := _ESCAPE.match(bare)):
            escape = found[1]
        directives = directives and _DIRECTIVE.match(bare) is not None
        if not bare or bare.startswith("#") or not (joined := _joined(line, following, escape)).strip():
            continue
        start = _INSTRUCTION.match(joined)
        keyword = start[2].upper() if start else joined.split()[0]
        if start is None or keyword not in _KEYWORDS:
            raise Invalid(f"dockerfile parse error on line {number}: unknown instruction: {keyword}")
        rest = joined[start.end() :].strip()
        words = _words(rest, "\\") if keyword in ("RUN", "COPY", "ADD") else ()
        with naming_line(number):
            documents = [_document(found, following) for found in map(HEREDOC.match, words) if found]
        yield Instruction(keyword, rest, documents, bool(start[1]), escape, number)


@contextmanager
def naming_line(line: int) -> Generator[None]:
    """Put a line of the Dockerfile before the message of an Invalid that the block raises."""
    try:
        yield
    except Invalid as error:
        raise Invalid(f"Dockerfile line {line}: {error}") from error


def _joined(line: str, following: Iterator[str], escape: str) -> str:
    """Join a line with its continuation lines, skipping comments and empty lines between them."""
    parts: list[str] = []
    while (start := _continued_text(line, escape)) is not None:
        parts.append(start)
        line = next((each for each in following if each.strip() and not each.lstrip().startswith("#")), "")
    return "".join((*parts, line))


def _continued_text(line: str, escape: str) -> str | None:
    """Return a line without its last escape character, if that continues it. One that follows another does not."""
    text = line.rstrip("\r\n").rstrip(" \t")
    return text[:-1] if text.endswith(escape) and not text.endswith(escape * 2) else None


def _words(text: str, escape: str) -> list[str]:
    e = re.escape(escape)
    # `<< EOF` is one word, but in shell arithmetic such as `$((1 << n))` it is a shift.
    heredoc_start = "" if "((" in text else r"(?:\d*<<-?\s+(?=\D))?"
    return re.findall(rf"""{heredoc_start}(?:[^\s"'{e}]|{e}.|"(?:[^"{e}]|{e}.)*"|'[^']*'|\S)+""", text)


def _document(start: re.Match[str], lines: Iterator[str]) -> Document:
    name = start[2] or start[3] or start[4]
    text = ""
    for line in lines:
        line = line.lstrip("\t") if start[1] else line
        if line.rstrip("\r\n") == name:
            return Document(name, text, bool(start[4]))
        text += line.replace("\r\n", "\n")
    raise Invalid(f"the here-document {name} has no end: add a line that contains only {name}")


def _split_flags(rest: str) -> tuple[list[str], str]:
    flags: list[str] = []
    at = 0
    while found := _FLAG.match(rest, at):
        flags.append(found[1])
        at = found.end()
    return flags, _END_OF_FLAGS.sub("", rest[at:].strip())


def exec_form(text: str) -> Sequence[str] | None:
    """Return the words of an instruction in exec form; None for one in shell form."""
    try:
        words = json.loads(text) if text.startswith("[") else None
    except ValueError, RecursionError:
        return None
    if words is None:
        return None
    if not all(isinstance(word, str) for word in words):
        raise Invalid('a JSON list may contain only strings: put each item in quotes, as in ["sleep", "10"]')
    # Go's JSON decoder replaces an escape that is half of a surrogate pair.
    return [_HALF_PAIR.sub("\ufffd", word) for word in words]
