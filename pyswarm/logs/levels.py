"""Detects the severity of a log line, in its text without color codes. Does no I/O."""

import json
import re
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
CONTINUATION = re.compile(
    rb"\s|$|Traceback \(|Caused by:|During handling of|The above exception|[\w.$]*(?:Error|Exception)(?::|\s*$)"
)
"""Matches the start of a line that continues the previous one, such as a stack trace."""


def level_of(line: bytes) -> int:
    """Return the line's level as an index into LEVELS, or -1 if it has none."""
    text = line.decode(errors="replace")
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


def hint_of(level: int) -> str:
    """Return an expression that matches every line of at least this level, and few others."""
    words = "|".join(word for word, rank in _WORDS.items() if rank >= level)
    keys = "|".join(map(re.escape, _KEYS))
    number = (r"[-\d]", r"[3-9]\d|\d{3}", r"[4-9]\d|\d{3}", r"[5-9]\d|\d{3}")[level]
    letters = ("IWEF", "IWEF", "WEF", "EF")[level]
    return rf'(?i:\b(?:{words})\b|=["\']?(?:{words}))|"(?:{keys})"\s*:\s*(?:{number})|^[{letters}]\d{{4}} '
