"""Applies the options `since`, `until` and `timestamps` to a logs request. Does no I/O."""

from dataclasses import replace

from pyswarm.api.streams import ExactTimes, LogsRequest
from pyswarm.docker.time_parsing import moment, moment_nanos


def with_times(request: LogsRequest, since: str, until: str, *, timestamps: bool, now: float) -> LogsRequest:
    """Return the request with these bounds. Exact times cost the node work for each line, so they are requested only
    if an option needs them. Raises Invalid."""
    bounds_only = not (timestamps or request.follow)  # a followed log is resumed by its lines' times
    exact = ExactTimes(
        since=moment_nanos(since, now), until=moment_nanos(until, now), bounds_only=bounds_only
    )
    if not (exact.since or exact.until or timestamps):
        return request
    first, last = (max(moment(text, now), 0.0) for text in (since, until))  # Go's zero time means no bound
    follow = request.follow and not 0 < last <= now
    return replace(request, since=first, until=last, exact=exact, follow=follow)
