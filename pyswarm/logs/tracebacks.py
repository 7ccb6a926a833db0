"""Finds the tracebacks of Python, Java, Node.js, Go and Ruby in the lines of one stream. Does no I/O.

Each line gets a letter for its kind, and a traceback is a pattern of these letters."""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache

from pyswarm.docker.expressions import LinePattern

_TAGS = r"(?:\[[^\]]*\] )*"
"""Rails puts the request's id before each line."""
_RUBY_PLACE = r"[^\s:]+:\d+:in [`']"
_SIGNS = {
    "T": r"(?:\S.*|  \+ Exception Group )?(?:Traceback|Stack) \(most recent call (?:last|first)\):$",
    "G": r"goroutine \d+ .*\]:$",
    "P": r'[ |]+File "[^"]*", line \d',  # Python's frame
    "S": r"\t\S+\.(?:go|s):\d",  # Go's source line, below the function's name
    "R": rf"{_RUBY_PLACE}[^']*': ",  # Ruby's first frame, with the message
    "F": rf"\s+at (?:[^(]*\(|.*:\d)|\s+(?:\d+: )?from \S+:\d|{_TAGS}\s*(?:\S+ \(\S+\) )?{_RUBY_PLACE}",
}
"""The kinds of which every traceback has one. `F` is a frame of Java, Node.js or Ruby."""
_KINDS = {
    **_SIGNS,
    "C": r"Caused by: |During handling of the above exception|The above exception was",  # a cause follows
    "X": r"panic: |fatal error: ",
    "N": r"(?:file://|node:|/|\[)\S*:\d+$",  # where Node.js found an uncaught error
    "V": r"Node\.js v\d|exit status \d",  # the last words of a crash
    "B": rf"{_TAGS}\s*$",  # blank
    "I": r"\s|\^+$|\.\.\..* elided",  # indented
    "Z": r"[}\]]$",  # the end of an error's properties
    "D": r"(?:DETAIL|HINT|CONTEXT|LINE \d+): |\[SQL: |\[parameters: |\(Background on this",  # a database's details
    "E": r'(?:Exception in thread "[^"]*" |Uncaught )?[\w.$:]*(?:Error|Exception|Throwable)\b',
    # The start of a log entry, with a time, an address, a level or JSON.
    "L": r'\[?\d{2,4}[-/:.]\d|\{"|time=|level=|[A-Z], \[|\[?(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL|CRITICAL)',
    "W": r"[\w.<>]+(?:: |$)",  # a word, which may be the name of an exception
    "O": r"",  # any other
}
_KIND = re.compile("|".join(f"(?P<{letter}>{pattern})" for letter, pattern in _KINDS.items()).encode())
_KIND_LENGTH = 500
"""The bytes of a line that decide its kind."""

_MESSAGE = "[OWIDBZ]{0,30}"
"""The further lines of an error's message. They look like any output, so they count only if more frames follow."""
_PYTHON = "[TP][PI]*[EW]?[DI]*"
_FURTHER_FRAMES = f"[FI]*(?:C{_MESSAGE}F[FI]*|CI*|Z)*(?:B?V)?"
_GO_FRAMES = "(?:B?G|I?[OWE]S)+V?"
_TRACEBACK = re.compile(
    "|".join(
        (
            # With the line before, which is the logger's message if a logger printed the traceback.
            f"(?P<lead>[LOWE]B?)??(?:(?:[EW]B+CB+)?{_PYTHON}(?:E?{_MESSAGE}CB*{_PYTHON})*|E{_MESSAGE}F{_FURTHER_FRAMES})",
            f"N.IB*[EOW]{_MESSAGE}F{_FURTHER_FRAMES}",
            f"(?:R(?:{_MESSAGE}F[FI]*)?)+",
            f"(?:X[XIOWB]{{0,30}}|[LOWE])?{_GO_FRAMES}",
            f"(?:[LOW][IB]{{0,30}})?F{_FURTHER_FRAMES}",
        )
    )
)


def find_tracebacks(lines: Sequence[bytes], leads: Callable[[int], bool]) -> Iterator[range]:
    """Yield the indexes of each traceback's lines, which must have no color codes. The last one may be unfinished.

    `leads` says whether the line with an index belongs to the traceback that follows it."""
    if next(_any_sign().find_lines(b"\n".join(lines)), None) is None:
        return
    kinds = "".join(map(_kind_of, lines))
    for match in _TRACEBACK.finditer(kinds):
        has_stray_lead = match["lead"] and not leads(match.start())
        yield range(match.end("lead") if has_stray_lead else match.start(), match.end())


def _kind_of(line: bytes) -> str:
    match = _KIND.match(line, 0, _KIND_LENGTH)
    return (match and match.lastgroup) or "O"


@cache
def _any_sign() -> LinePattern:
    return LinePattern(f"^(?:{'|'.join(_SIGNS.values())})")
