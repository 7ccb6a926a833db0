"""Provides the current time and random identifiers, and formats timestamps and identifiers as text.

Other code gets time from a `Clock` and identifiers from an `IdSource`, so that tests and the simulation can control
both.
"""

import time
from datetime import UTC, datetime
from typing import Protocol
lazy import random

_ALPHABET = "0123456789abcdefghijklmnopqrstuvwxyz"
ID_LENGTH = 25
"""Identifiers have SwarmKit's form: 25 base-36 characters that encode 128 random bits."""


class Clock(Protocol):
    """A source of the current time."""

    def now(self) -> float:
        """Return Unix time in seconds. It may jump; use it for values that are stored or shown."""
        ...

    def monotonic(self) -> float:
        """Return seconds since an arbitrary start, never decreasing. Use it for deadlines within one process."""
        ...


class IdSource(Protocol):
    """A source of new identifiers."""

    def new_id(self) -> str:
        """Return a new identifier of `ID_LENGTH` characters from `[0-9a-z]`."""
        ...


class SystemClock:
    """The machine's own clock."""

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic()


def in_step(period: float) -> float:
    """Return the seconds to sleep until the monotonic clock reaches the next multiple of `period`.

    Daemons that sleep this way wake up together, so an idle machine wakes only once for all of them. If the result
    would be a fifth of `period` or less, one more period is added.
    """
    left = period - time.monotonic() % period
    return left if left > period / 5 else left + period


class RandomIds:
    """Identifiers from the operating system's entropy."""

    def __init__(self) -> None:
        self._random = random.SystemRandom()

    def new_id(self) -> str:
        return encode_id(self._random.getrandbits(128))


class SeededIds(RandomIds):
    """Reproducible identifiers for tests and the simulation."""

    def __init__(self, seed: int = 0) -> None:
        self._random = random.Random(seed)


def encode_id(number: int) -> str:
    """Encode `number` (below 2**128) in base 36, left-padded to `ID_LENGTH` characters."""
    return base36(number, ID_LENGTH)


def base36(number: int, length: int) -> str:
    """Encode a non-negative `number` with the digits `[0-9a-z]`, zero-padded to at least `length`."""
    digits: list[str] = []
    while number:
        number, digit = divmod(number, 36)
        digits.append(_ALPHABET[digit])
    return "".join(reversed(digits)).rjust(length, "0")


def rfc3339(seconds: float) -> str:
    """Format Unix seconds as the Engine API does: UTC with nanosecond digits, and Go's zero time for 0."""
    if not seconds:
        return "0001-01-01T00:00:00Z"
    return rfc3339_nanos(round(seconds * 1_000_000) * 1000)


def rfc3339_nanos(nanos: int) -> str:
    """Format Unix nanoseconds in the same form as `rfc3339`."""
    seconds, rest = divmod(nanos, 1_000_000_000)
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S") + f".{rest:09d}Z"
