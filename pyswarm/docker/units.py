"""Parsers for durations and sizes in Docker's notation. They return None for invalid text, so that each caller can
raise its own error."""

import re
from collections.abc import Mapping

GO_TIME_UNITS: Mapping[str, int] = {
    "ns": 1,
    **dict.fromkeys(("us", "µs", "μs"), 10**3),
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3_600 * 10**9,
}
"""The units of Go's durations, in nanoseconds."""
TIME_UNITS: Mapping[str, int] = {**GO_TIME_UNITS, "d": 86_400 * 10**9, "w": 7 * 86_400 * 10**9}
"""Go's units with days and weeks, as in a Compose file. Every option and setting accepts these."""
_DURATION_PART = re.compile(r"(\d+\.?\d*|\.\d+)([^\d.]+)")
_SIZE = re.compile(r"(\d+(?:\.\d+)?|\.\d+)\s*([kmgtp]?)i?b?", re.IGNORECASE | re.ASCII)
_MAX_LENGTH = 64
"""The maximum length of a duration or size. Longer text is rejected before `int` or `float` can fail on it."""


def parse_duration(text: str, units: Mapping[str, int] = TIME_UNITS) -> int | None:
    """Return the nanoseconds of a duration such as `1h30m`, `2d`, `-1.5s` or `0`; None if invalid or too large."""
    rest = text[1:] if text.startswith(("+", "-")) else text
    if rest == "0":
        return 0
    if not rest or len(text) > _MAX_LENGTH:
        return None
    total = position = 0
    while position < len(rest):
        part = _DURATION_PART.match(rest, position)
        if part is None or part[2] not in units:
            return None
        total += _scale(part[1], units[part[2]])
        position = part.end()
    if total >= 2**63:
        return None
    return -total if text.startswith("-") else total


def parse_size(text: str) -> int | None:
    """Return the bytes of a size such as `100`, `64m` or `1.5GiB`, in powers of 1024; None if it is invalid."""
    match = _SIZE.fullmatch(text.strip()) if len(text) <= _MAX_LENGTH else None
    if match is None:
        return None
    return _scale(match[1], 1024 ** " kmgtp".index(match[2].lower() or " "))


def _scale(number: str, unit: int) -> int:
    """Multiply a decimal number by a unit without floating-point error, rounding down."""
    whole, _, fraction = number.partition(".")
    return int(whole or "0") * unit + int(fraction or "0") * unit // 10 ** len(fraction)
