"""Times and durations as people and Docker's clients write them; pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime

from pyswarm.errors import Invalid

_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION = re.compile(r"(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)")


def duration(text: str) -> float:
    """Go's durations in seconds: `1h30m`, `1.5s`, `250ms`; `0` needs no unit."""
    sign, rest = (-1.0, text[1:]) if text.startswith("-") else (1.0, text.removeprefix("+"))
    if rest == "0":
        return 0.0
    found = list(_DURATION.finditer(rest))
    if not found or "".join(match.group() for match in found) != rest:
        raise Invalid(f"invalid duration {text!r}: write a number with a unit, such as 10s, 500ms or 1h30m")
    return sign * sum(float(match.group(1)) * _UNITS[match.group(2)] for match in found)


def duration_text(nanos: int) -> str:
    """Nanoseconds as Go's time.Duration prints them: `0s`, `1.5ms`, `1h0m5s`."""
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


def _fraction(nanos: int, unit: int) -> str:
    whole, rest = divmod(nanos, unit)
    digits = str(rest).rjust(len(str(unit)) - 1, "0").rstrip("0") if rest else ""
    return f"{whole}.{digits}" if digits else str(whole)


def moment(text: str, now: float) -> float:
    """`42m` (ago), `2026-01-02T15:04:05Z`, `2026-01-02` or Unix seconds, as Unix seconds; 0 for ""."""
    if not text:
        return 0.0
    if re.fullmatch(r"\d+(\.\d+)?", text):
        return float(text)
    if re.match(r"\d{4}-\d\d", text):
        return parse_rfc3339(text)
    return now - duration(text)


def parse_rfc3339(text: str, where: str = "time") -> float:
    """An RFC 3339 time as Unix seconds; nanosecond digits are accepted. Raises Invalid."""
    head, _, tail = text.partition(".")
    digits = tail[: len(tail) - len(tail.lstrip("0123456789"))]
    zone = tail[len(digits) :]
    try:
        moment = datetime.fromisoformat(head + (f".{digits[:6].ljust(6, '0')}" if digits else "") + zone)
    except ValueError:
        raise Invalid(f"{where}: {text!r} is not a time such as 2026-01-02T15:04:05Z") from None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=UTC)
    return moment.timestamp()
