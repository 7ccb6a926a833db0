"""Parses durations, and times as Docker's API takes them. Does no I/O."""

import re
from datetime import UTC, datetime

from pyswarm.docker.units import parse_duration
from pyswarm.errors import Invalid

_LATEST = 9e9
"""A Unix time near the last whose nanoseconds fit into 64 bits."""


def duration(text: str) -> float:
    """Return the seconds of a duration such as `1h30m`, `2d`, `250ms` or `0`. Raises Invalid."""
    nanos = parse_duration(text)
    if nanos is None:
        raise Invalid(f"invalid duration {text!r}: write a number with a unit, such as 10s, 1h30m or 2d")
    return nanos / 1e9


def duration_text(nanos: int) -> str:
    """Format nanoseconds as Go's time.Duration does: `0s`, `1.5ms`, `1h0m5s`."""
    sign, nanos = ("-", -nanos) if nanos < 0 else ("", nanos)
    if nanos == 0:
        return "0s"
    for unit, size in (("ns", 1), ("µs", 1_000), ("ms", 1_000_000)):
        if nanos < size * 1000:
            return f"{sign}{_fraction(nanos, size)}{unit}"
    minutes, rest = divmod(nanos, 60_000_000_000)
    seconds = _fraction(rest, 1_000_000_000)
    if not minutes:
        return f"{sign}{seconds}s"
    hours, minutes = divmod(minutes, 60)
    return f"{sign}{f'{hours}h' if hours else ''}{minutes}m{seconds}s"


def seconds_text(seconds: float) -> str:
    """Like `duration_text`, for a number of seconds."""
    return duration_text(round(seconds * 1e9))


def _fraction(nanos: int, unit: int) -> str:
    whole, rest = divmod(nanos, unit)
    digits = str(rest).rjust(len(str(unit)) - 1, "0").rstrip("0") if rest else ""
    return f"{whole}.{digits}" if digits else str(whole)


def moment(text: str, now: float) -> float:
    """Parse `42m` (ago), `2026-01-02T15:04:05Z`, `2026-01-02` or Unix seconds into Unix seconds; "" gives 0."""
    if not text:
        return 0.0
    if re.fullmatch(r"-?\d+(\.\d+)?", text):
        return float(text)
    if re.match(r"\d{4}-\d\d", text):
        return parse_rfc3339(text)
    try:
        return now - duration(text)
    except Invalid:
        raise Invalid(
            f"invalid time {text!r}: use a duration such as 42m or 2d, a date or timestamp such as 2026-01-02 or "
            "2026-01-02T15:04:05Z, or Unix seconds"
        ) from None


def moment_nanos(text: str, now: float) -> int:
    """Parse a time like `moment`, but into Unix nanoseconds, without rounding its fraction."""
    seconds, fraction = moment(text, now), 0
    if parts := re.fullmatch(r"(\d+|\d{4}-.*)\.(\d+)(Z|[+-].*)?", text):
        seconds, fraction = moment(parts[1] + (parts[3] or ""), now), int(parts[2][:9].ljust(9, "0"))
    whole, rest = divmod(min(max(seconds, 0), _LATEST), 1)
    return int(whole) * 1_000_000_000 + round(rest * 1e9) + fraction


def parse_rfc3339(text: str) -> float:
    """Parse an RFC 3339 time, with up to nanosecond digits, into Unix seconds. Raises Invalid."""
    head, _, tail = text.partition(".")
    digits = tail[: len(tail) - len(tail.lstrip("0123456789"))]
    zone = tail[len(digits) :]
    try:
        parsed = datetime.fromisoformat(head + (f".{digits[:6].ljust(6, '0')}" if digits else "") + zone)
    except ValueError:
        raise Invalid(f"time: {text!r} is not a time such as 2026-01-02T15:04:05Z") from None
    if parsed.tzinfo is None:
        parsed = parsed.replace(tzinfo=UTC)
    return parsed.timestamp()
