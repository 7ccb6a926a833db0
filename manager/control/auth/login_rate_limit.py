"""Slows down who guesses passwords: after some failures each further one costs a longer wait."""

from __future__ import annotations

import ipaddress
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass

from pyswarm.errors import PermissionDenied

REMEMBERED = 10_000
"""Names and addresses; the oldest are forgotten first."""
MEMORY = 3600.0
"""Seconds without a failure after which all is forgiven."""


@dataclass(frozen=True, slots=True)
class Rule:
    free: int
    """Failures without a wait."""
    longest: float
    """Seconds; the wait doubles up to this."""


RULES: Mapping[str, Rule] = {"address": Rule(5, 900.0), "name": Rule(20, 8.0)}
"""Many addresses may guess at one name: but who has that name is not to be kept out for long."""


@dataclass(frozen=True, slots=True)
class _Failures:
    count: int
    last: float


class LoginRateLimiter:
    """Failures by address and by name."""

    def __init__(self) -> None:
        self._failures: OrderedDict[tuple[str, str], _Failures] = OrderedDict()

    def check(self, name: str, source: str, now: float) -> None:
        """Raises PermissionDenied while they have to wait."""
        wait = max(self._wait(key, now) for key in _keys(name, source))
        if wait > 0:
            raise PermissionDenied(f"too many wrong passwords: try again in {wait:.0f} s")

    def _wait(self, key: tuple[str, str], now: float) -> float:
        failures, rule = self._failures.get(key), RULES[key[0]]
        if failures is None or failures.count < rule.free or now - failures.last > MEMORY:
            return 0.0
        doubled = 2.0 ** min(failures.count - rule.free, 20)
        return failures.last + min(doubled, rule.longest) - now

    def failed(self, name: str, source: str, now: float) -> None:
        for key in _keys(name, source):
            former = self._failures.pop(key, None)
            count = former.count if former is not None and now - former.last <= MEMORY else 0
            self._failures[key] = _Failures(count + 1, now)
        while len(self._failures) > REMEMBERED:
            self._failures.popitem(last=False)

    def succeeded(self, name: str, source: str) -> None:
        for key in _keys(name, source):
            self._failures.pop(key, None)


def _keys(name: str, source: str) -> tuple[tuple[str, str], tuple[str, str]]:
    return ("address", _network(source)), ("name", name)


def _network(source: str) -> str:
    """Who has one IPv6 address has 2^64 of them."""
    try:
        address = ipaddress.ip_address(source)
    except ValueError:
        return source
    return str(address) if address.version == 4 else str(ipaddress.ip_network((address, 64), strict=False))
