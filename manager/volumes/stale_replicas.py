"""Marks the replicas that lack too many writes for an automatic failover.

A replica's age at the failover does not tell that: nothing is written while the home node is off or has fenced itself.
So the leader judges while it reaches the home node, and stores the result for later leaders. The next successful
replication replaces the record, and with it the mark."""

from __future__ import annotations

import math
from dataclasses import replace

from manager.core.state import Key, Plan
from pyswarm.objects import Volume, VolumeCopy
from pyswarm.rules.volumes.volume_state import allowed_copy_age
from pyswarm.status.reasons import copy_failure

CATCH_UP_TIME = 60.0
"""Seconds that replication gets to succeed after a failure, or after the home node was out of reach."""
SLOW_COPY_GRACE = 300.0
"""Seconds for which a replica may be overdue while no replication fails, as on a busy machine."""


def mark_stale_replicas(plan: Plan, key: Key, volume: Volume, reached_since: float, now: float) -> None:
    """Plan the marks for a volume whose home node the leader has reached from `reached_since` until now."""
    copies: list[VolumeCopy] = []
    for copy in volume.copies:
        stale_at = max(_stale_time(volume, copy), reached_since + CATCH_UP_TIME)
        if stale_at > now:
            plan.wake_at(key, stale_at)
        copies.append(replace(copy, is_stale=copy.is_stale or stale_at <= now))
    if tuple(copies) != volume.copies:
        plan.put(replace(volume, copies=tuple(copies)))


def _stale_time(volume: Volume, copy: VolumeCopy) -> float:
    # A replica that has outlasted a failover missed no writes during the wait for it.
    behind_since = max((copy.at, *volume.replaced_at))
    overdue_at = behind_since + allowed_copy_age(volume)
    failure = copy_failure(volume)
    keeps_failing_at = failure.since + CATCH_UP_TIME if failure else math.inf
    return min(max(overdue_at, keeps_failing_at), overdue_at + SLOW_COPY_GRACE)
