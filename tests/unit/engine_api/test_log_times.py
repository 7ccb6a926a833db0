"""The options `since` and `until` of a logs request."""

import pytest

from pyswarm.api import LogsRequest
from pyswarm.logs.time_options import with_times

FOLLOW = LogsRequest(follow=True)


@pytest.mark.parametrize("zero", ["-62135596800.000000000", "-62135596800", "0001-01-01T00:00:00Z"])
def test_the_zero_time_of_go_is_no_bound(zero):
    request = with_times(FOLLOW, zero, zero, timestamps=True, now=100)
    assert (request.since, request.until, request.follow) == (0, 0, True)


@pytest.mark.parametrize(("until", "follow"), [("99", False), ("101", True), ("", True)])
def test_logs_that_end_in_the_past_are_not_followed(until, follow):
    assert with_times(FOLLOW, "1", until, timestamps=False, now=100).follow is follow
