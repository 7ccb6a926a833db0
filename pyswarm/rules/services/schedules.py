"""Cron schedules: computes a job's next run time. Does no I/O.

A schedule is a cron expression of five fields (minute, hour, day of month, month, day of week) as in crontab(5), a
macro (`@hourly`, ...), or `@every DURATION`. Times are in the schedule's time zone. When daylight saving time skips a
scheduled time, the job runs right after the clock change. When it repeats a scheduled time, the job runs only once.
Neither rule applies to a schedule that matches every hour.

The library cronsim (2.9) is not used, because within a repeated hour it returns a next time that has already passed."""

from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from pyswarm.docker.time_parsing import duration
from pyswarm.errors import Invalid

MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
HORIZON = timedelta(days=9 * 366)
"""How far ahead to search for the next time. The longest gap, between two leap days, is 8 years."""
_MAX_ZONE_NAME = 100
"""`zoneinfo` recurses once for each directory in a name that it does not find."""


@dataclass(frozen=True, slots=True)
class _Field:
    name: str
    low: int
    high: int
    names: tuple[str, ...] = ()
    first_name: int = 0


_FIELDS = (
    _Field("minute", 0, 59),
    _Field("hour", 0, 23),
    _Field("day of month", 1, 31),
    _Field("month", 1, 12, MONTHS, 1),
    _Field("day of week", 0, 7, DAYS, 0),
)


@dataclass(frozen=True, slots=True)
class Schedule:
    """A parsed schedule."""

    zone: tzinfo
    every: float = 0.0
    """The interval in seconds for `@every`, in which case the other fields do not apply."""
    minutes: frozenset[int] = frozenset()
    hours: frozenset[int] = frozenset()
    days: frozenset[int] = frozenset()
    months: frozenset[int] = frozenset()
    weekdays: frozenset[int] = frozenset()
    any_hour: bool = False
    any_day: bool = False
    any_weekday: bool = False

    def next_after(self, when: float) -> float | None:
        """Return the first scheduled time after `when` (Unix seconds), or None if there is none."""
        if self.every:
            return when + self.every
        at = datetime.fromtimestamp(when, UTC).replace(second=0, microsecond=0) + timedelta(minutes=1)
        end = at + HORIZON
        while at < end:
            local = at.astimezone(self.zone)
            if len(self.hours) < 24 and self._skipped_before(at):
                return at.timestamp()
            if not self._on_day(local):
                at = self._next_day(local, at)
            elif local.hour not in self.hours or (local.fold and not self.any_hour):
                at += timedelta(minutes=15 - local.minute % 15)  # clock changes fall on quarter hours
            elif local.minute not in self.minutes:
                at += timedelta(minutes=1)
            else:
                return at.timestamp()
        return None

    def latest_until(self, after: float, now: float) -> float | None:
        """Return the last scheduled time in (after, now], or None if there is none."""
        span = max(120.0, 2 * self.every)
        if self.every:
            return after + (now - after) // self.every * self.every if now >= after + self.every else None
        while True:
            start = max(after, now - span)
            found = None
            following = self.next_after(start)
            while following is not None and following <= now:
                found, following = following, self.next_after(following)
            if found is not None or start <= after:
                return found
            span *= 4

    def _skipped_before(self, at: datetime) -> bool:
        """Return whether the clocks were set forward just before `at` (daylight saving time), and skipped a scheduled
        time."""
        minute = timedelta(minutes=1)
        before, now = (each.astimezone(self.zone).replace(tzinfo=None) for each in (at - minute, at))
        skipped = (before + count * minute for count in range(1, (now - before) // minute))
        return any(self._on_day(t) and t.hour in self.hours and t.minute in self.minutes for t in skipped)

    def _on_day(self, local: datetime) -> bool:
        if local.month not in self.months:
            return False
        day = local.day in self.days
        weekday = local.isoweekday() % 7 in self.weekdays
        return (day and weekday) if self.any_day or self.any_weekday else (day or weekday)

    def _next_day(self, local: datetime, at: datetime) -> datetime:
        midnight = local.replace(hour=0, minute=0, tzinfo=None, fold=0) + timedelta(days=1)
        following = midnight.replace(tzinfo=self.zone).astimezone(UTC)
        return max(following, at + timedelta(minutes=1))


@lru_cache(maxsize=1024)
def parse(text: str, time_zone: str = "") -> Schedule:
    """Parse a schedule. Raises Invalid, naming the invalid field."""
    zone = _zone(time_zone)
    expanded = MACROS.get(text.strip().lower(), text.strip())
    if expanded.startswith("@every"):
        return Schedule(zone, every=_every(text, expanded.removeprefix("@every").strip()))
    if expanded.startswith("@"):
        raise Invalid(f"schedule {text!r}: unknown macro: use {', '.join(sorted(MACROS))} or @every 1h30m")
    words = expanded.split()
    if len(words) != len(_FIELDS):
        raise Invalid(
            f"schedule {text!r} has {len(words)} fields, not 5: minute, hour, day of month, month, day of week"
        )
    sets = [_values(text, word, spec) for word, spec in zip(words, _FIELDS, strict=True)]
    schedule = Schedule(
        zone,
        minutes=sets[0],
        hours=sets[1],
        days=sets[2],
        months=sets[3],
        weekdays=frozenset(day % 7 for day in sets[4]),
        any_hour=words[1].startswith("*"),
        any_day=words[2][0] in "*?",
        any_weekday=words[4][0] in "*?",
    )
    if schedule.next_after(0.0) is None:
        raise Invalid(f"schedule {text!r} would never run: it names a day that no month has")
    return schedule


def _zone(name: str) -> tzinfo:
    if not name or name.upper() == "UTC":
        return UTC
    if len(name) <= _MAX_ZONE_NAME:
        with suppress(ZoneInfoNotFoundError, ValueError, OSError):
            return ZoneInfo(name)
    raise Invalid(
        f"time zone {name!r} is not known: use a name such as Europe/Berlin (from the package tzdata)"
    )


def _every(text: str, span: str) -> float:
    try:
        seconds = duration(span)
    except Invalid:
        raise Invalid(f"schedule {text!r}: write @every with a duration such as 90s or 1h30m") from None
    if seconds < 1:
        raise Invalid(f"schedule {text!r}: the interval is too short: a second is the shortest interval")
    return seconds


def _values(text: str, word: str, spec: _Field) -> frozenset[int]:
    values: set[int] = set()
    for part in word.split(","):
        span, slash, step_word = part.partition("/")
        step = _number(text, step_word, spec, 1, spec.high) if slash else 1
        if span in ("*", "?"):
            low, high = spec.low, spec.high
        elif "-" in span:
            first, _, last = span.partition("-")
            low = _number(text, first, spec, spec.low, spec.high)
            high = _number(text, last, spec, spec.low, spec.high)
        else:
            low = _number(text, span, spec, spec.low, spec.high)
            high = spec.high if slash else low
        if low > high:
            raise Invalid(f"schedule {text!r}: the {spec.name} range {part!r} ends before it begins")
        values.update(range(low, high + 1, step))
    return frozenset(values)


def _number(text: str, word: str, spec: _Field, low: int, high: int) -> int:
    lower = word.lower()
    if lower in spec.names:
        return spec.names.index(lower) + spec.first_name
    if not word.isdecimal() or len(word) > 20 or not low <= int(word) <= high:
        raise Invalid(f"schedule {text!r}: {spec.name} {word!r} is not from {low} to {high}")
    return int(word)
