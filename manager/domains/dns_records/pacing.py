"""Decides when the DNS provider is called for a zone, so that the number of calls is bounded. Does no I/O."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from manager.domains.dns_records.quotas import DEFAULT_QUOTA, Quota
from pyswarm.objects import DnsName
from pyswarm.status.codes import Code

CHECK_PERIOD, LONG_TTL = 600.0, 3600.0
"""Seconds between checks of names that need no change. A name that resolvers keep for longer is checked once per TTL,
up to LONG_TTL."""
LATE_CHECK = 60.0
"""Seconds after an election or a failed call at which the names are checked again, in case a call has arrived late."""
FIRST_RETRY, MAX_RETRY, MAX_RETRY_WITH_QUOTA = 5.0, 120.0, 900.0
"""Seconds before a name is tried again after the provider has failed. The delay doubles."""
BURST, INTERVAL = 20, 10.0
"""A zone gets this many visits at once, and then one in each INTERVAL."""

Intent = tuple[float, tuple[str, ...], bool, bool, bool]


def intent(name: DnsName) -> Intent:
    return name.meta.created_at, name.wanted, bool(name.unused_since), name.removing, name.take_over


def _removals(name: DnsName) -> list[tuple[str, str]]:
    return [(name.id, ip) for ip in name.ours if ip not in name.wanted]


@dataclass(frozen=True, slots=True)
class _Visit:
    intent: Intent
    problem: str
    """The code of the name's reason, or ""."""
    repeats: int
    """The number of visits in a row before this one that found the same problem."""
    again_at: float


class Pacing:
    """One zone's visits during a leader's term. All times are monotonic."""

    def __init__(
        self, now: float, names: Iterable[DnsName], quota: Quota = DEFAULT_QUOTA, zones: int = 1
    ) -> None:
        self._period, self._max_retry = CHECK_PERIOD, MAX_RETRY
        if quota.requests_per_day is not None:
            # A check takes two requests, and half of the quota is left for changes.
            checks_per_day = quota.requests_per_day / 4 / zones
            self._period, self._max_retry = max(CHECK_PERIOD, 86_400 / checks_per_day), MAX_RETRY_WITH_QUOTA
        self._late_check = now + LATE_CHECK
        self._doubts = {removal: self._late_check for name in names for removal in _removals(name)}
        self._paid_until = now
        self._visits: dict[str, _Visit] = {}

    def in_doubt(self, now: float) -> frozenset[tuple[str, str]]:
        """Return the hosts and addresses whose removal may still be on its way to the provider."""
        self._doubts = {removal: until for removal, until in self._doubts.items() if now < until}
        return frozenset(self._doubts)

    def due_at(self, names: Iterable[DnsName]) -> float:
        """Return the time of the next visit; infinity if there is nothing to visit for."""
        first = min(map(self._due_at, names), default=math.inf)
        return max(first, self._paid_until - (BURST - 1) * INTERVAL)

    def begin(self, names: Sequence[DnsName], now: float) -> list[DnsName]:
        """Count a visit, and return the names for it. Names that are not due share its listing, unless they wait for
        a retry."""
        self._paid_until = max(self._paid_until, now) + INTERVAL
        self._visits = {name.id: self._visits[name.id] for name in names if name.id in self._visits}
        return [
            name
            for name in names
            if (due_at := self._due_at(name)) <= now
            or (due_at < math.inf and self._visits[name.id].problem != Code.DNS_PROVIDER_FAILED)
        ]

    def finished(self, name: DnsName, now: float) -> None:
        earlier, problem = self._visits.get(name.id), name.reason.code if name.reason is not None else ""
        repeats = earlier.repeats + 1 if earlier is not None and earlier.problem == problem else 0
        period = max(self._period, min(name.ttl, LONG_TTL))
        delay = FIRST_RETRY * 2 ** min(repeats, 12) if problem else period
        if problem == Code.DNS_PROVIDER_FAILED:
            self._late_check, again_at = now + LATE_CHECK, now + min(delay, self._max_retry)
            self._doubts |= dict.fromkeys(_removals(name), self._late_check)
        else:
            again_at = min(now + min(delay, period), self._late_check if now < self._late_check else math.inf)
        self._visits[name.id] = _Visit(intent(name), problem, repeats, again_at)

    def _due_at(self, name: DnsName) -> float:
        if not (name.wanted or name.removing):
            return math.inf
        visit = self._visits.get(name.id)
        return visit.again_at if visit is not None and visit.intent == intent(name) else -math.inf
