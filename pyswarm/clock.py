"""Time, identifiers and chance: where they come from, and how they are written.

Whatever decides by them takes a `Clock` or an `IdSource`, so that tests and the simulation say what time it is.
"""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Protocol

_ALPHABET = "0123456789abcdefghijklmnopqrstuvwxyz"
ID_LENGTH = 25
"""Identifiers have SwarmKit's form: 25 characters of base 36, over 128 bits of chance."""


class Clock(Protocol):
    """Where the present comes from."""

    def now(self) -> float:
        """Unix time in seconds. May step; use for what is stored or shown."""
        ...

    def monotonic(self) -> float:
        """Seconds since an arbitrary start, never going back; use for deadlines in one process."""
        ...


class IdSource(Protocol):
    """Where new identifiers come from."""

    def new_id(self) -> str:
        """A fresh identifier of `ID_LENGTH` characters of `[0-9a-z]`."""
        ...


class SystemClock:
    """The machine's own clock."""

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic()


def in_step(period: float) -> float:
    """Seconds until the next of the moments at which all daemons of a machine see to what they do every `period`
    seconds, so that an idle machine is woken once for all of them. At least a fifth of the period."""
    left = period - time.monotonic() % period
    return left if left > period / 5 else left + period


class RandomIds:
    """Identifiers from the operating system's entropy."""

    def __init__(self) -> None:
        import random

        self._random = random.SystemRandom()

    def new_id(self) -> str:
        return encode_id(self._random.getrandbits(128))


class SeededIds(RandomIds):
    """Reproducible identifiers for tests and the simulation."""

    def __init__(self, seed: int = 0) -> None:
        import random

        self._random = random.Random(seed)


def encode_id(number: int) -> str:
    """`number` (below 2**128) in base 36, padded on the left to `ID_LENGTH` characters."""
    return base36(number, ID_LENGTH)


def base36(number: int, length: int) -> str:
    """`number` (not negative) in digits of `[0-9a-z]`, padded with zeros to at least `length`."""
    digits: list[str] = []
    while number:
        number, digit = divmod(number, 36)
        digits.append(_ALPHABET[digit])
    return "".join(reversed(digits)).rjust(length, "0")


def rfc3339(seconds: float) -> str:
    """Unix seconds as the Engine API writes time: UTC with nanosecond digits; zero time for 0."""
    if not seconds:
        return "0001-01-01T00:00:00Z"
    return rfc3339_nanos(round(seconds * 1_000_000) * 1000)


def rfc3339_nanos(nanos: int) -> str:
    """Unix nanoseconds in the same form."""
    whole, rest = divmod(nanos, 1_000_000_000)
    return datetime.fromtimestamp(whole, UTC).strftime("%Y-%m-%dT%H:%M:%S") + f".{rest:09d}Z"
