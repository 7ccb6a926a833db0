"""What each provider allows. It is apart from the adapters, because the manager does not load their libraries."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Quota:
    parallelism: int = 1
    """The number of record sets that change at once. Most providers may rewrite or lock the zone."""
    batched: bool = False
    """Whether writes are so scarce that the adapter sends many changes in one request."""
    reads_per_minute: int | None = None
    requests_per_day: int | None = None


DEFAULT_QUOTA = Quota()
QUOTAS = {
    "cloudflare": Quota(parallelism=10),
    "desec": Quota(batched=True, reads_per_minute=50, requests_per_day=2000),
    "hetzner": Quota(parallelism=10),
}
