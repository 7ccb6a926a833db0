"""Applies the options `since`, `until` and `timestamps` to a logs request. Does no I/O."""

from __future__ import annotations

from dataclasses import replace

from pyswarm.api.streams import ExactTimes, LogsRequest
from pyswarm.docker.time_parsing import moment, moment_nanos


def with_times(request: LogsRequest, since: str, until: str, *, timestamps: bool, now: float) -> LogsRequest:
    """Return the request with these bounds. Exact times cost the node work for each line, so they are requested only
    if an option needs them. Raises Invalid."""
    exact = ExactTimes(since=moment_nanos(since, now), until=moment_nanos(until, now))
    if not (exact.since or exact.until or timestamps):
        return request
    return replace(request, since=moment(since, now), until=moment(until, now), exact=exact)
