"""A Dockerfile's instructions, with their flags and here-documents."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pyswarm.errors import Invalid

_LINE = re.compile(r"[^\n]*\n|[^\n]+")
_ESCAPE = re.compile(r"#\s*escape\s*=\s*([\\`])\s*\Z", re.IGNORECASE)
_DIRECTIVE = re.compile(r"#\s*\w+\s*=")
_INSTRUCTION = re.compile(r"\s*(?:ONBUILD\s+)?([A-Za-z]+)(?:\s+|\Z)", re.IGNORECASE)
_KNOWN = (
    *(
        "ADD",
        "ARG",
        "CMD",
        "COPY",
        "ENTRYPOINT",
        "ENV",
        "EXPOSE",
        "FROM",
        "HEALTHCHECK",
        "LABEL",
        "MAINTAINER",
    ),
    *("ONBUILD", "RUN", "SHELL", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"),
)
WORD = re.compile(r"""(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+""")
HEREDOC = re.compile(r"""\d*<<(-?)(?:"([^"<]+)"|'([^'<]+)'|([^<"']+))\Z""")


@dataclass(frozen=True, slots=True)
class Document:
    name: str
    text: str
    expand: bool
    """Whether variables are put in: the name was written without quotes."""


@dataclass(frozen=True, slots=True)
class Instruction:
    raw: str
    """With its line breaks."""
    head: str
    """The instruction's word and what stands before it."""
    word: str
    """In upper case; "" for comments and empty lines."""
    rest: str
    """Without continuations."""
    documents: Sequence[Document] = ()


def instructions(text: str) -> Iterator[Instruction]:
    lines = iter(_LINE.findall(text.removeprefix("\ufeff")))
    escape, directives = "\\", True
    for line in lines:
        bare = line.strip()
        if not bare or bare.startswith("#"):
            if directives and (found := _ESCAPE.match(bare)):
                escape = found[1]
            directives = directives and _DIRECTIVE.match(bare) is not None
            yield Instruction(line, "", "", "")
            continue
        directives = False
        raw, joined = _continued(line, lines, escape)
        start = _INSTRUCTION.match(joined)
        if start is None:
            yield Instruction(raw, "", "", "")
            continue
        word, rest = start[1].upper(), joined[start.end() :]
        named = _heredocs(rest) if word in ("RUN", "COPY", "ADD") else []
        documents = [_document(name, lines) for name in named]
        yield Instruction(raw, joined[: start.end()], word, rest, documents)


def check(text: str) -> None:
    """Raise Invalid for an instruction that there is not, before any step is run."""
    line = 1
    for each in instructions(text):
        if each.word and each.word not in _KNOWN:
            raise Invalid(f"dockerfile parse error on line {line}: unknown instruction: {each.word}")
        line += each.raw.count("\n") + sum(document.text.count("\n") + 1 for document in each.documents)


def _continued(line: str, lines: Iterator[str], escape: str) -> tuple[str, str]:
    """A line with those that continue it, as they are and as one (without comments and empty lines)."""
    raw, joined = line, ""
    while True:
        bare = line.rstrip()
        more = bare.endswith(escape)
        joined += bare[:-1] if more else bare
        if not more:
            return raw, joined
        for line in lines:
            raw += line
            if line.strip() and not line.lstrip().startswith("#"):
                break
        else:
            return raw, joined


def _heredocs(rest: str) -> list[re.Match[str]]:
    return [found for word in WORD.findall(rest) if (found := HEREDOC.match(word))]


def _document(start: re.Match[str], lines: Iterator[str]) -> Document:
    name = start[2] or start[3] or start[4]
    text = ""
    for line in lines:
        line = line.lstrip("\t") if start[1] else line
        if line.rstrip("\r\n") == name:
            return Document(name, text, bool(start[4]))
        text += line.replace("\r\n", "\n")
    raise Invalid(f"the Dockerfile's here-document {name} has no end: a line with {name} alone")


def split_flags(rest: str) -> tuple[list[str], str]:
    """The flags at the beginning, and what follows."""
    flags: list[str] = []
    while found := re.match(r"\s*(--\S+)", rest):
        flags.append(found[1])
        rest = rest[found.end() :]
    return flags, rest.strip()
