"""Keeps the process from sending a request before a provider's `Retry-After` has passed."""

from __future__ import annotations

import time
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection, HTTPResponse
from typing import Any

from manager.dns_records.process.errors import Refused
from pyswarm.clock import SystemClock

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
    opens_at = 0.0

    def install(self) -> None:
        """Guard `http.client`, because boto3 and lexicon's providers send and repeat requests by themselves."""
        begin, receive = HTTPConnection.putrequest, HTTPConnection.getresponse

        def begin_if_open(*arguments: Any, **options: Any) -> None:  # `Any`: passed on
            self._require_open(within=0)
            begin(*arguments, **options)

        def note_pause(*arguments: Any, **options: Any) -> HTTPResponse:
            response = receive(*arguments, **options)
            if response.status >= 400 and (pause := parse_pause(response.getheader("Retry-After", ""))):
                self.opens_at = max(self.opens_at, _now() + pause)
                self._require_open(within=MAX_WAIT)  # or a library may sleep until its process is ended
            return response

        HTTPConnection.putrequest, HTTPConnection.getresponse = begin_if_open, note_pause

    def _require_open(self, *, within: float) -> None:
        if _now() + within < self.opens_at:
            until = time.strftime("%F %T UTC", time.gmtime(self.opens_at))
            raise Refused(f"it has asked for no requests until {until}")
