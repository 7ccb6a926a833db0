"""Log lines as the browser gets them. Does no I/O."""

import re
from collections.abc import Sequence
from itertools import islice
from typing import NamedTuple

from pyswarm.api import LogMessage, LogSearch
from pyswarm.logs.batches import STREAM, TEXT, time_of
from pyswarm.logs.levels import level_of
from pyswarm.logs.search import Search, plain

MAX_MARKS = 50
"""The maximum number of highlighted matches per line."""
MAX_LINE = 8 * 1024
"""The maximum number of characters shown per line. The download has whole lines."""
_CONTROLS = re.compile(rb"[\x00-\x08\x0b-\x1a\x1c-\x1f\x7f]")
"""The control characters that are not shown. Escape sequences stay, for their colors."""


class Row(NamedTuple):
    task: int
    """The task's index in the table."""
    micros: int
    is_stderr: int
    text: str
    level: int
    """The index in LEVELS, or -1."""
    marks: list[tuple[int, int]]
    """The spans that match the search, in UTF-16 units of the text without escape sequences."""


class Rows:
    """Converts log lines to compact rows for the browser, and collects warnings.

    A row refers to its task by an index. The task's details are sent only once, before its first row."""

    def __init__(self, search: LogSearch | None) -> None:
        self._pattern = Search(search).pattern if search else None
        self._known: dict[str, int] = {}
        self._new: list[tuple[str, str, int, str]] = []
        """The tasks not yet sent, in index order: (task id, service name, slot, node id)."""
        self._warnings: dict[str, tuple[str, str]] = {}

    def of(self, source: LogMessage, line: bytes) -> Row:
        if source.task_id not in self._known:
            self._known[source.task_id] = len(self._known)
            self._new.append((source.task_id, source.service_name, source.slot, source.node_id))
        last_written = line[TEXT].rstrip(b"\r").rpartition(b"\r")[2]  # as a terminal shows a progress bar
        bell_as_terminator = last_written.replace(b"\x07", b"\x1b\\")  # it can end an escape sequence
        text = _CONTROLS.sub(b"", bell_as_terminator).decode(errors="replace")
        level, marks = level_of(plain(last_written)), self._marks(plain(text[:MAX_LINE].encode()))
        if len(text) > MAX_LINE:
            text = f"{text[:MAX_LINE]} … ({len(text) - MAX_LINE} more characters in the download)"
        is_stderr = int(line[STREAM] == b"stderr")
        return Row(self._known[source.task_id], time_of(line) // 1000, is_stderr, text, level, marks)

    def warn(self, message: LogMessage) -> None:
        """Add a message's warning, if it has one. It replaces an earlier one about the same node."""
        if message.warning:
            self._warnings[message.node_id or message.warning] = message.node_id, message.warning

    def serialize(self, rows: Sequence[Row]) -> dict[str, object]:
        """Return the JSON message with these rows, and with the tasks and warnings that have not been sent yet."""
        tasks, self._new = self._new, []
        warnings, self._warnings = list(self._warnings.values()), {}
        return {"tasks": tasks, "rows": sorted(rows, key=lambda row: row.micros), "warnings": warnings}

    def _marks(self, text: bytes) -> list[tuple[int, int]]:
        def units(offset: int) -> int:
            return len(text[:offset].decode(errors="replace").encode("utf-16-le")) // 2

        spans = islice(self._pattern.find_spans(text), MAX_MARKS) if self._pattern else ()
        return [(units(start), units(end)) for start, end in spans if start < end]
