"""Keeps the process from sending a request before a provider's `Retry-After` has passed."""

import threading
import time
from collections.abc import Mapping
from email.utils import parsedate_to_datetime

from manager.domains.dns_records.process.errors import Refused
from pyswarm.plumbing.clock import SystemClock

MAX_WAIT = 5
"""Seconds that a request waits in all for a rate limit. A change must not arrive long after it was decided."""
_now = SystemClock().now


def parse_pause(header: str) -> float:
    """Return the seconds to wait for a number or a date. A faulty header costs at most a day."""
    try:
        seconds = int(header) if header.isdecimal() else parsedate_to_datetime(header).timestamp() - _now()
    except ValueError:
        return 0
    return min(max(seconds, 0), 86_400)


class Gate:
    """Adapters call `require_open` before a request, and `note_response` after it. Thread-safe."""

    def __init__(self) -> None:
        self.opens_at = 0.0
        self._lock = threading.Lock()

    def close_until(self, moment: float) -> None:
        with self._lock:
            self.opens_at = max(self.opens_at, moment)

    def require_open(self, *, within: float = 0) -> None:
        if _now() + within < self.opens_at:
            until = time.strftime("%F %T UTC", time.gmtime(self.opens_at))
            raise Refused(f"it has asked for no requests until {until}")

    def note_response(self, status: int, headers: Mapping[str, str]) -> None:
        """Close the gate for as long as a refusal asks. Raises Refused if that is too long to wait for."""
        pause = parse_pause(headers.get("Retry-After", ""))
        if status >= 400 and pause:
            self.close_until(_now() + pause)
            self.require_open(within=MAX_WAIT)


gate = Gate()
"""A process serves one account, so all of its adapters share this gate."""
