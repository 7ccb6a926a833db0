"""Decides when the DNS provider is called for a zone, so that the number of calls is bounded. Does no I/O."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pyswarm.objects import DnsName
from pyswarm.status.codes import Code

CHECK_PERIOD = 600.0
"""Seconds between checks of names that need no change."""
FIRST_CHECK = 60.0
"""Seconds after which a new leader checks again, in case a call of the previous one arrived late."""
FIRST_RETRY, MAX_RETRY = 5.0, 120.0
"""Seconds before a name is tried again after the provider has failed. The delay doubles."""
BURST, INTERVAL = 20, 10.0
"""A zone gets this many visits at once, and then one in each INTERVAL."""

Intent = tuple[tuple[str, ...], bool, bool]


def intent(name: DnsName) -> Intent:
    return name.wanted, name.removing, name.take_over


@dataclass(frozen=True, slots=True)
class _Visit:
    intent: Intent
    failures: int
    again_at: float


class Pacing:
    """One zone's visits during a leader's term. All times are monotonic."""

    def __init__(self, now: float) -> None:
        self._first_check = now + FIRST_CHECK
        self._paid_until = now
        self._visits: dict[str, _Visit] = {}

    def due_at(self, names: Iterable[DnsName]) -> float:
        """Return the time of the next visit; infinity if there is nothing to visit for."""
        first = min(map(self._due_at, names), default=math.inf)
        return max(first, self._paid_until - (BURST - 1) * INTERVAL)

    def begin(self, names: Sequence[DnsName], now: float) -> list[DnsName]:
        """Count a visit, and return the names for it. Those in good order are checked too, which costs no call."""
        self._paid_until = max(self._paid_until, now) + INTERVAL
        self._visits = {name.id: self._visits[name.id] for name in names if name.id in self._visits}
        return [name for name in names if self._due_at(name) <= now or (name.owned and name.reason is None)]

    def finished(self, name: DnsName, now: float) -> None:
        earlier = self._visits.get(name.id)
        failures = 0 if name.reason is None else 1 + (earlier.failures if earlier else 0)
        if name.reason is not None:
            longest = MAX_RETRY if name.reason.code == Code.DNS_PROVIDER_FAILED else CHECK_PERIOD
            again_at = now + min(FIRST_RETRY * 2 ** min(failures - 1, 10), longest)
        else:
            again_at = self._first_check if now < self._first_check else now + CHECK_PERIOD
        self._visits[name.id] = _Visit(intent(name), failures, again_at)

    def _due_at(self, name: DnsName) -> float:
        if not (name.wanted or name.removing):
            return math.inf
        visit = self._visits.get(name.id)
        return visit.again_at if visit is not None and visit.intent == intent(name) else -math.inf
