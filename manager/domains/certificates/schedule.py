"""Decides when a domain's certificate renewal is due, and when a failed attempt is repeated. Does no I/O."""

from dataclasses import dataclass, replace

from pyswarm.objects import Certificate, Reason
from pyswarm.status.codes import Code
from pyswarm.status.reasons import started

MINUTE, HOUR, DAY = 60.0, 3600.0, 86_400.0
BACKOFF = (MINUTE, 10 * MINUTE, 100 * MINUTE, DAY)
"""The seconds to wait before retrying a certificate order after its first, second, third and any later consecutive
failure. Let's Encrypt recommends these delays, and allows five failures an hour."""
FAILURES_PER_HOUR = 5
MIN_BACKOFF = 15 * MINUTE
"""The back-off shrinks as the current certificate nears expiry, but not below this many seconds."""
QUICK_RETRY = (5.0, 5 * MINUTE)
"""The shortest and the longest wait after a failure that counts against none of the CA's limits."""
_COUNTED = frozenset({Code.CA_REFUSED, Code.CA_RATE_LIMITED, Code.CHALLENGE_FAILED, Code.ERROR})
RENEWAL_INFO_INTERVAL = 12 * HOUR
"""Seconds between requests for the CA's renewal information."""


class AttemptFailed(Exception):
    """A certificate request failed. `wait` is the delay, in seconds, that the CA requires before a retry."""

    def __init__(self, reason: Reason, wait: float = 0.0) -> None:
        super().__init__(reason.text)
        self.reason = reason
        self.wait = wait


@dataclass(frozen=True, slots=True)
class Issued:
    """A validated certificate chain and its private key, both in PEM format."""

    chain: str
    key: bytes
    issuer: str
    not_before: float
    not_after: float


def renewal_time(not_before: float, not_after: float) -> float:
    """Return the time at which to renew a certificate: when a third of its lifetime is left. A certificate that is
    valid for less than ten days is renewed when half is left."""
    lifetime = not_after - not_before
    return not_after - lifetime / (3 if lifetime >= 10 * DAY else 2)


def issued(certificate: Certificate, new: Issued, sealed_key: bytes, now: float) -> Certificate:
    """Return the certificate record updated with the newly issued certificate and its renewal time.

    The renewal is at least a third of the way from `now` to the certificate's expiry. Without this minimum, a
    certificate whose start date the CA has set far in the past would be due immediately, and be renewed in an endless
    loop."""
    renew_at = max(renewal_time(new.not_before, new.not_after), now + (new.not_after - now) / 3)
    return replace(
        certificate,
        issued_by=certificate.source,
        chain=new.chain,
        key=sealed_key,
        issuer=new.issuer,
        not_before=new.not_before,
        not_after=new.not_after,
        renew_at=renew_at,
        ask_at=now + RENEWAL_INFO_INTERVAL if certificate.source.kind == "acme" else 0.0,
        order=None,
        interrupted=None,
        failures=0,
        addresses=(),
        dns_retries=0,
        retry_at=0.0,
        reason=None,
    )


def allowed_at(failed_at: tuple[float, ...]) -> float:
    """Return the earliest time at which another failure stays within the CA's hourly limit."""
    return failed_at[-FAILURES_PER_HOUR] + HOUR if len(failed_at) >= FAILURES_PER_HOUR else 0.0


def failed(certificate: Certificate, failure: AttemptFailed, now: float) -> Certificate:
    """Return the certificate record updated after a failed attempt to get a certificate, with the time of the next
    attempt. The current certificate, if any, stays in use.

    If the failure does not count against the CA's rate limits (an outage, for example), the next attempt resumes the
    same ACME order. The CA may already have issued that order's certificate, and a new order would count against the
    CA's limit on duplicate certificates."""
    reason = started(failure.reason, certificate.reason, now)
    assert reason is not None
    failures, failed_at, interrupted = certificate.failures, certificate.failed_at, None
    if reason.code in _COUNTED:
        wait = BACKOFF[min(failures, len(BACKOFF) - 1)]
        failures += 1
        if certificate.not_after > now:
            wait = min(wait, max((certificate.not_after - now) / 4, MIN_BACKOFF))
        failed_at = (*failed_at, now)[-FAILURES_PER_HOUR:]
        wait = max(wait, allowed_at(failed_at) - now)
    else:  # wait as long as it has been failing, which doubles the delay
        wait = min(max(now - reason.since, QUICK_RETRY[0]), QUICK_RETRY[1])
        interrupted = certificate.order
    retry_at = now + max(wait, failure.wait)
    return replace(
        certificate,
        order=None,
        interrupted=interrupted,
        failures=failures,
        failed_at=failed_at,
        retry_at=retry_at,
        reason=reason,
    )


def with_suggested_renewal(certificate: Certificate, renew_at: float | None, now: float) -> Certificate:
    """Return the record with the renewal time that the CA suggests (RFC 9773), if it suggests one. The CA may move the
    renewal to any earlier time, for example before it revokes the certificate. It may postpone the renewal only until a
    sixth of the certificate's lifetime is left."""
    if renew_at is not None and certificate.renew_at:
        latest = certificate.not_after - (certificate.not_after - certificate.not_before) / 6
        certificate = replace(certificate, renew_at=min(renew_at, latest))
    return replace(certificate, ask_at=now + RENEWAL_INFO_INTERVAL)


def renewing_now(certificate: Certificate) -> Certificate:
    """Return the certificate record with its renewal due immediately and its failures cleared, for a manual renewal."""
    return replace(certificate, renew_at=0.0, retry_at=0.0, failures=0, reason=None)
