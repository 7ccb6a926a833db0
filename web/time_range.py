"""Reads the time range of a request for the cluster's history."""

import re

from pyswarm.api import HISTORY_SECONDS
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import SystemClock
from web.request import Call

MAX_HOURS = HISTORY_SECONDS // 3600


def range_start(call: Call) -> float:
    """Return the Unix time at which the query parameter `hours` starts. The default is the whole history."""
    hours = call.text("hours") or str(MAX_HOURS)
    if not re.fullmatch("[0-9]{1,3}", hours) or not 1 <= int(hours) <= MAX_HOURS:
        raise Invalid(f"hours must be a whole number from 1 to {MAX_HOURS}")
    return SystemClock().now() - int(hours) * 3600
