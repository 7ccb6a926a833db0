"""A rate limit against password guessing (brute force attacks): after a few failed sign-ins, each further failure
doubles the wait before the next attempt.

Failures are counted per account, per client address, and per combination of the two. The wait for an address stays
short, because many users can share one address behind a proxy or NAT.

An attacker must not be able to lock a user out by failing on purpose. If the user has signed in from an address before,
attempts from there are therefore limited only by the counter for that combination of account and address.

An attempt counts as a failure from the moment it is admitted, so that simultaneous attempts cannot skip the wait."""

import ipaddress
import math
from collections import Counter, OrderedDict
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass

from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.hostport import parse_ip

MAX_ENTRIES = 10_000
"""The maximum number of failure counters, and of remembered sign-in addresses."""
RESET_AFTER = 3600.0
"""Seconds without a failure after which a counter is reset."""


@dataclass(frozen=True, slots=True)
class Rule:
    free_attempts: int
    """The number of failures allowed without a wait."""
    max_wait: float
    """The longest wait, in seconds."""


ACCOUNT_FROM_ADDRESS = Rule(5, 900.0)
ACCOUNT = Rule(20, 900.0)
"""The rate limit against guessing one account's password from many addresses."""
ADDRESS = Rule(30, 8.0)
"""The rate limit against trying many accounts from one address."""

_Key = tuple[Rule, str, str]
"""Identifies a failure counter: (rule, account, client network). A part that the rule ignores is ""."""


@dataclass(frozen=True, slots=True)
class _Failures:
    count: int
    last: float


class LoginRateLimiter:
    def __init__(self) -> None:
        self._failures: dict[_Key, _Failures] = {}
        self._pending: Counter[_Key] = Counter()
        """The attempts that were admitted and have no result yet."""
        self._known: OrderedDict[_Key, None] = OrderedDict()
        """The accounts and addresses of successful sign-ins."""

    @contextmanager
    def attempt(self, name: str, source: str, clock: Clock) -> Generator[None]:
        """Admit a sign-in attempt for the `with` block that checks its password, or raise PermissionDenied.

        The attempt is refunded if the block succeeds, or raises Unavailable because it could not check the password.
        Any other end is a failure, including cancellation."""
        self.check(name, source, clock.now())
        counted = Counter(_keys(name, source))
        self._pending += counted
        try:
            yield
        except Unavailable:
            raise
        except BaseException:
            self.failed(name, source, clock.now())
            raise
        else:
            self.succeeded(name, source)
        finally:
            self._pending -= counted

    def check(self, name: str, source: str, now: float) -> None:
        """Raise PermissionDenied if this sign-in attempt is rate limited because of earlier failures."""
        user_key, *shared = _keys(name, source)
        wait = max(
            self._wait(key, now) for key in ([user_key] if user_key in self._known else [user_key, *shared])
        )
        if wait > 0:
            raise PermissionDenied(f"too many wrong passwords: try again in {math.ceil(wait)} s")

    def _wait(self, key: _Key, now: float) -> float:
        rule, pending = key[0], self._pending[key]
        count = self._count(key, now) + pending
        if count < rule.free_attempts:
            return 0.0
        doubled = 2.0 ** min(count - rule.free_attempts, 20)
        elapsed = 0.0 if pending else now - self._failures[key].last
        return min(doubled, rule.max_wait) - elapsed

    def _count(self, key: _Key, now: float) -> int:
        failures = self._failures.get(key)
        return failures.count if failures is not None and now - failures.last <= RESET_AFTER else 0

    def failed(self, name: str, source: str, now: float) -> None:
        for key in _keys(name, source):
            self._failures[key] = _Failures(self._count(key, now) + 1, now)
        if len(self._failures) > MAX_ENTRIES:
            # The lowest counters go first, so that a flood of other names does not end an account's wait.
            ranked = sorted(self._failures, key=lambda key: (self._count(key, now), self._failures[key].last))
            for key in ranked[: MAX_ENTRIES // 10]:
                del self._failures[key]

    def succeeded(self, name: str, source: str) -> None:
        """Reset the failures of this account from this address. Failures from other addresses still count."""
        user_key = _keys(name, source)[0]
        self._failures.pop(user_key, None)
        self._known[user_key] = None
        self._known.move_to_end(user_key)
        while len(self._known) > MAX_ENTRIES:
            self._known.popitem(last=False)


def _keys(name: str, source: str) -> tuple[_Key, _Key, _Key]:
    network = _network(source)
    return (ACCOUNT_FROM_ADDRESS, name, network), (ACCOUNT, name, ""), (ADDRESS, "", network)


def unmapped(source: str) -> str:
    """Return `a.b.c.d` for `::ffff:a.b.c.d`, which is how a dual-stack socket reports an IPv4 client. Any other text is
    returned unchanged."""
    try:
        return str(ipaddress.IPv6Address(source).ipv4_mapped or source)
    except ValueError:
        return source


def _network(source: str) -> str:
    """Return the address, or its /64 for IPv6: one client usually has the whole prefix."""
    address = parse_ip(unmapped(source))
    if address is None:
        return source
    return str(address) if address.version == 4 else str(ipaddress.ip_network((address, 64), strict=False))
