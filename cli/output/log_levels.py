"""Detects the severity of a log line. The web UI does the same in JavaScript, and a test keeps the two in agreement."""

from __future__ import annotations

import json
import re
from collections.abc import Hashable
from contextlib import suppress

LEVELS = ("debug", "info", "warning", "error")
_SPELLINGS = (
    "trace debug dbg verbose fine",
    "info information informational notice log",
    "warn warning wrn",
    "error err fatal critical crit panic alert emerg emergency severe",
)
_WORDS = {word: rank for rank, words in enumerate(_SPELLINGS) for word in words.split()}
_KEYS = ("level", "severity", "lvl", "levelname", "log.level", "@l")
_COLOUR = re.compile(r"\x1b\[[0-9;:]*m")
_LEVEL_PATTERNS = (
    re.compile(r"""\b(?:level|lvl|severity)=["']?([a-z]+)""", re.IGNORECASE),
    re.compile(
        r'(?:^|[\s\[(|:"])(TRACE|DEBUG|DBG|INFO|INFORMATION|NOTICE|WARN|WARNING|WRN|ERROR|ERR|FATAL|CRITICAL|CRIT|PANIC'
        r'|ALERT|EMERG|SEVERE)(?=$|[\s\]):|,"])'
    ),
    re.compile(
        r"[\[<](trace|debug|info|notice|warn|warning|error|err|crit|critical|alert|emerg|fatal)[\]>]",
        re.IGNORECASE,
    ),
)
_GLOG = re.compile(r"([IWEF])\d{4} \d\d:\d\d:\d\d")
_TRACE = re.compile(
    r"\s|$|Traceback \(|Caused by:|During handling of|The above exception|[\w.$]*(?:Error|Exception)(?::|\s*$)"
)
"""Matches the start of a line that continues the previous one, such as a stack trace."""


def level_of(line: str) -> int:
    """Return the line's level as an index into LEVELS, or -1 if it has none."""
    text = _COLOUR.sub("", line).rstrip("\r\n")
    if text.startswith("{"):
        with suppress(ValueError, RecursionError):
            fields = json.loads(text)
            level = next((fields[key] for key in _KEYS if fields.get(key) is not None), "")
            if isinstance(level, (int, float)):  # numeric levels, as in pino and bunyan
                return sum(level >= threshold for threshold in (30, 40, 50))
            return _WORDS.get(str(level).lower(), -1)
    for pattern in _LEVEL_PATTERNS:
        if found := pattern.search(text[:200]):
            return _WORDS.get(found[1].lower(), -1)
    letter = _GLOG.match(text)
    return {"I": 1, "W": 2, "E": 3, "F": 3}[letter[1]] if letter else -1


class Threshold:
    """A filter that passes lines at or above a level, together with the stack traces that follow them."""

    def __init__(self, level: str) -> None:
        self._minimum = _WORDS[level]
        self._passing: set[Hashable] = set()
        """The log sources whose most recent line passed the filter."""

    def passes(self, source: Hashable, line: str) -> bool:
        """Return whether to show the line. Call it for every line, in the order in which `source` wrote them."""
        level = level_of(line)
        if level >= self._minimum:
            self._passing.add(source)
        elif level >= 0 or not _TRACE.match(_COLOUR.sub("", line)):
            self._passing.discard(source)
        return source in self._passing
