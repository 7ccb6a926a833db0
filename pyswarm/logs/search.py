"""The search in container logs, on batches of lines.

A batch says whether it has been searched, and each receiver searches those that have not. So the search runs on the
node unless the leader must first cut or mask the lines, and a peer that ignores it does not change the answer."""

import asyncio
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import replace
from itertools import pairwise

from pyswarm.api import LogMessage, LogSearch
from pyswarm.docker.expressions import LinePattern
from pyswarm.errors import Invalid
from pyswarm.logs.batches import STREAM, TEXT, time_of, whole_batches
from pyswarm.logs.following import Log
from pyswarm.logs.levels import CONTINUATION, LEVELS, hint_of, level_of
from pyswarm.logs.tracebacks import find_tracebacks
from pyswarm.plumbing.grouping import group_by

MAX_CONTEXT = 1_000
MAX_PATTERN = 10_000
"""In characters."""
_MAX_HELD_LINES, _MAX_HELD_BYTES = 1_200, 2 << 20
"""How far back a traceback can begin before its match. Java prints up to 1,024 frames."""
_MAX_PAUSE = 300
"""The number of lines, such as the other stream's, after which a traceback can still continue."""
_MAX_LEAD_NANOS = 1_000_000_000
"""A logger writes its message and the traceback together. A line from longer ago has nothing to do with it."""
_ESCAPE = re.compile(rb"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)?|[ -/]*[0-~])?")


def plain(text: bytes) -> bytes:
    """Return lines as they are searched: in valid UTF-8, without escape sequences or a final carriage return."""
    if b"\x1b" in text:
        text = _ESCAPE.sub(b"", text)
    if b"\r" in text:  # a terminal adds one, also to a line that has one
        text = text.replace(b"\r\n", b"\n").replace(b"\r\n", b"\n").rstrip(b"\r")
    return text if text.isascii() else text.decode(errors="replace").encode()


def searched(search: LogSearch | None, log: Log) -> Log:
    """Return the log with the search applied, if there is one."""
    return log if search is None else Search(search).apply(log)


class Search:
    """A checked and compiled search."""

    def __init__(self, wanted: LogSearch) -> None:
        """Raises Invalid."""
        if not (0 <= wanted.before <= MAX_CONTEXT and 0 <= wanted.after <= MAX_CONTEXT):
            raise Invalid(f"a match can have 0 to {MAX_CONTEXT:,} lines of context on each side")
        if wanted.level and wanted.level not in LEVELS:
            raise Invalid(f"{wanted.level!r} is not a log level: use one of {', '.join(LEVELS)}")
        self.before, self.after = wanted.before, wanted.after
        self.level = LEVELS.index(wanted.level) if wanted.level else None
        self.level_hint = LinePattern(hint_of(self.level or 0)) if wanted.level else None
        self.pattern = _compile(wanted.pattern) if wanted.pattern or not wanted.level else None

    async def apply(self, messages: AsyncIterator[LogMessage]) -> Log:
        """Yield the selected lines of any number of tasks, in batches, and all messages without output."""
        logs: dict[str, _TaskSearch] = defaultdict(lambda: _TaskSearch(self))
        newest = 0
        async with aclosing(whole_batches(messages)) as batches:
            async for message, lines in batches:
                if lines:
                    newest = max(newest, time_of(lines[-1]))
                    found = (
                        lines
                        if message.searched
                        else await asyncio.to_thread(logs[message.task_id].add, lines)
                    )
                    if found:
                        yield replace(
                            message, nanos=time_of(found[0]), data=b"", lines=b"\n".join(found), searched=True
                        )
                elif message.mark == "live":  # a follower resumes from here, even if no line has matched
                    yield replace(message, nanos=max(message.nanos, newest))
                elif message.mark or message.warning:
                    yield message


def _compile(pattern: str) -> LinePattern:
    if len(pattern) > MAX_PATTERN:
        raise Invalid(f"the expression is longer than {MAX_PATTERN:,} characters")
    try:
        pattern.encode()
        return LinePattern(pattern)
    except UnicodeEncodeError:
        raise Invalid("the expression is not UTF-8 text: write `.` for any other byte") from None
    except Invalid as error:
        raise Invalid(f"{error}: use RE2's syntax, which has no lookarounds or backreferences") from None


def _text_of(lines: Iterable[bytes]) -> bytes:
    return plain(b"\n".join([line[TEXT] for line in lines]))


class _TaskSearch:
    """Searches the consecutive batches of one task. It holds the last lines, which a later match may bring along."""

    def __init__(self, search: Search) -> None:
        self._search = search
        self._lines: list[bytes] = []
        self._found: set[int] = set()
        """The held lines that match, or are in a traceback that does."""
        self._sent: set[int] = set()

    def add(self, lines: list[bytes]) -> list[bytes]:
        """Return what these whole lines add to the answer. No match waits for a later line, so a follower can get the
        first lines of a traceback after their match, if only a later frame shows what they are."""
        search = self._search
        self._lines += lines
        sieve = search.pattern or search.level_hint
        if not self._found and sieve and next(sieve.find_lines(_text_of(lines)), None) is None:
            self._forget(len(self._lines) - _MAX_HELD_LINES)
            return []
        tracebacks = self._find()
        selected = sorted(self._with_context() - self._sent)
        self._sent.update(selected)
        answer = [self._lines[index] for index in selected]
        recent = len(self._lines) - max(_MAX_PAUSE, search.before, search.after)
        self._forget(min([recent, *(traceback[0] for traceback in tracebacks if traceback[-1] >= recent)]))
        return answer

    def _find(self) -> list[list[int]]:
        """Add the held lines that match to `_found`, with their tracebacks. Returns all tracebacks."""
        text = _text_of(self._lines)
        texts = text.split(b"\n")
        streams = list(group_by(range(len(texts)), lambda index: self._lines[index][STREAM]).values())
        tracebacks = [traceback for stream in streams for traceback in self._tracebacks(stream, texts)]
        conditions: list[set[int]] = []
        if pattern := self._search.pattern:
            conditions.append(set(pattern.find_lines(text)))
        if (level := self._search.level) is not None and (hint := self._search.level_hint):
            severe = {index for index in hint.find_lines(text) if level_of(texts[index]) >= level}
            for stream in streams:
                _add_continuations(severe, stream, texts)
            conditions.append(_with_tracebacks(severe, tracebacks))
        self._found = _with_tracebacks(self._found | conditions[0].intersection(*conditions[1:]), tracebacks)
        return tracebacks

    def _tracebacks(self, stream: list[int], texts: Sequence[bytes]) -> list[list[int]]:
        def leads(at: int) -> bool:
            line, following = stream[at], stream[at + 1]
            is_routine = 0 <= level_of(texts[line]) < LEVELS.index("warning")
            pause = time_of(self._lines[following]) - time_of(self._lines[line])
            return not is_routine and pause <= _MAX_LEAD_NANOS

        spans = find_tracebacks([texts[index] for index in stream], leads)
        return [stream[span.start : span.stop] for span in spans]

    def _with_context(self) -> set[int]:
        selected: set[int] = set()
        end = 0
        for index in sorted(self._found):
            start, end = (
                max(end, index - self._search.before),
                min(len(self._lines), index + self._search.after + 1),
            )
            selected.update(range(start, end))
        return selected

    def _forget(self, count: int) -> None:
        """Drop at least this many of the oldest lines, and more if the others exceed the limits."""
        count = max(0, count, len(self._lines) - _MAX_HELD_LINES)
        size = sum(map(len, self._lines[count:]))
        while size > _MAX_HELD_BYTES:
            size -= len(self._lines[count])
            count += 1
        del self._lines[:count]
        self._found = {index - count for index in self._found if index >= count}
        self._sent = {index - count for index in self._sent if index >= count}


def _add_continuations(severe: set[int], stream: Sequence[int], texts: Sequence[bytes]) -> None:
    """Add the lines without a level that continue a severe line of their stream."""
    for previous, index in pairwise(stream):
        if previous in severe and CONTINUATION.match(texts[index]) and level_of(texts[index]) < 0:
            severe.add(index)


def _with_tracebacks(indexes: set[int], tracebacks: Iterable[list[int]]) -> set[int]:
    return indexes.union(*(traceback for traceback in tracebacks if not indexes.isdisjoint(traceback)))
