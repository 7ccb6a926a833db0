"""Parses and formats the times of `--at`, `--since` and `--until`. A `zone` of None is this machine's. Does no I/O."""

import math
import re
import time
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from datetime import time as TimeOfDay
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from pyswarm.docker.units import parse_duration
from pyswarm.errors import Invalid

CLOCK_SKEW = 60.0
"""Seconds by which a time that the cluster has printed may be ahead of this machine's clock."""
_EXAMPLES = "14:32, 'yesterday 18:00', '2027-01-05 14:32:07', '10 minutes ago', 2h or 2027-01-05T14:32:07Z"
_UNIT_WORDS = re.compile(r"(?<![a-z])(?:(s)ec(?:ond)?|(m)in(?:ute)?|(h)(?:ou)?r|(d)ay|(w)eek)s?(?![a-z])")
_UNIX_TIME = re.compile(r"-?\d+(\.\d+)?", re.ASCII)
_CALENDAR_TIME = re.compile(
    r"""(?:(?P<day>today|yesterday|\d{4}-\d\d-\d\d)(?:$|T|\ (?:at\ )?|(?=Z$|[+-]\d\d:\d\d$)))?
    (?:(?P<hour>\d\d?)(?=:|\ ?[ap]m)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?)?
    (?:\ ?(?P<half>[ap]m)\b)?)?
    \ ?(?P<zone>[a-z][\w/+-]*|[+-]\d\d(?::?\d\d)?)?""",
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)


def format_time(at: float, zone: tzinfo | None = None) -> str:
    """Format a Unix time to the second, such as `2027-01-05 14:32:07 +01:00`. `parse_time` reads that in any zone."""
    local = datetime.fromtimestamp(int(at), UTC).astimezone(zone)
    return f"{local:%Y-%m-%d %H:%M:%S} {local.isoformat()[19:] if local.utcoffset() else 'UTC'}"


def parse_time(text: str, now: float, zone: tzinfo | None = None) -> float:
    """Return the Unix time that the text names. Raises Invalid unless that is one time in the past."""
    at = _read(text, now, zone)
    if not 0 < at <= now + CLOCK_SKEW:
        raise Invalid(f"{text[:80]!r} is not a time in the past: it is {format_time(now, zone)} now")
    return at


def parse_range(since: str, until: str, now: float, zone: tzinfo | None = None) -> tuple[str, str]:
    """Return both bounds as Docker's API takes them: Unix seconds to the nanosecond, or "" for none. Raises Invalid."""

    def convert(text: str, earliest: float = 0.0) -> str:
        if not text or _UNIX_TIME.fullmatch(text):
            return text
        at = _read(text, now, zone, earliest)
        # A float would round the nanoseconds of a time that was copied from a log.
        fraction = re.search(r":\d\d[.,](\d+)", text, re.ASCII)
        return f"{math.floor(at)}.{fraction[1]}" if fraction else f"{at:.9f}"

    first = convert(since)
    return first, convert(until, float(first or 0))


def _read(text: str, now: float, zone: tzinfo | None, earliest: float = 0.0) -> float:
    """A time without a day is the last such time, unless that is before `earliest`."""
    text = " ".join(text.split())
    try:
        return _parse(text, now, zone, earliest)
    except ValueError, OverflowError:  # such as a 13th month
        raise Invalid(f"{text[:80]!r} is not a time: write one such as {_EXAMPLES}") from None


def _parse(text: str, now: float, zone: tzinfo | None, earliest: float) -> float:
    if text.lower() == "now":
        return now
    if _UNIX_TIME.fullmatch(text):
        return float(text)
    if (nanos := parse_duration(_as_duration(text))) is not None:
        return now - nanos / 1e9
    parts = _CALENDAR_TIME.fullmatch(text)
    if parts is None or not (parts["day"] or parts["hour"]):
        written = datetime.fromisoformat(text)  # the rest of ISO 8601, such as Docker's 2027-01-05T14
        return _to_unix_time(written.replace(tzinfo=None), written.tzinfo or zone)
    zone = _parse_zone(parts["zone"]) if parts["zone"] else zone
    present = datetime.fromtimestamp(now, UTC).astimezone(zone).replace(tzinfo=None)
    day, yesterday = (parts["day"] or "").lower(), present.date() - timedelta(days=1)
    if day == "yesterday":
        wall = datetime.combine(yesterday, _time_of_day(parts) if parts["hour"] else present.time())
    elif day in ("today", ""):
        wall = datetime.combine(present.date(), _time_of_day(parts))
        if not day and wall > present + timedelta(seconds=CLOCK_SKEW):  # 23:50, typed after midnight
            last = datetime.combine(yesterday, wall.time())
            wall = last if last.replace(tzinfo=zone).timestamp() >= earliest else wall
    else:
        wall = datetime.combine(date.fromisoformat(day), _time_of_day(parts))
    return _to_unix_time(wall, zone)


def _as_duration(text: str) -> str:
    """Rewrite `1 hour 10 minutes ago` as `1h10m`."""
    words = re.sub(r"^an? ", "1", text.lower().removesuffix(" ago"))
    return re.sub(r" (?=[a-z])|(?<=[a-z]) ", "", _UNIT_WORDS.sub(lambda word: word[0][0], words))


def _time_of_day(parts: re.Match[str]) -> TimeOfDay:
    hour, minute, second = (int(parts[name] or 0) for name in ("hour", "minute", "second"))
    if half := parts["half"]:
        hour = time.strptime(f"{hour}{half}", "%I%p").tm_hour
    return TimeOfDay(hour, minute, second, int((parts["fraction"] or "")[:6].ljust(6, "0")))


def _parse_zone(text: str) -> tzinfo | None:
    if text.upper() in ("Z", "UTC", "GMT"):
        return UTC
    if text[0] in "+-":
        return TimeOfDay.fromisoformat(f"00:00{text}").tzinfo
    # Only this machine's abbreviations count, because one such as IST stands for several zones.
    offsets = {time.tzname[1]: -time.altzone, time.tzname[0]: -time.timezone}
    if text in offsets:
        return timezone(timedelta(seconds=offsets[text]))
    with suppress(ZoneInfoNotFoundError, ValueError, OSError):
        if "/" in text:
            return ZoneInfo(text)
    raise Invalid(
        f"{text[:80]!r} is not a time zone: write UTC, an offset such as +01:00, or a name such as Europe/Berlin"
    )


def _to_unix_time(wall: datetime, zone: tzinfo | None) -> float:
    """Raises Invalid if a change of the clocks has skipped or repeated the time."""
    first, second = sorted(wall.replace(tzinfo=zone, fold=fold).timestamp() for fold in (0, 1))
    if first != second:
        raise Invalid(
            f"the clocks were changed around {wall:%Y-%m-%d %H:%M}: write '{format_time(first, zone)}' or "
            f"'{format_time(second, zone)}'"
        )
    return first
