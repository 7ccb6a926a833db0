"""Finds in samples of the access log which pages fail, and whether they have worked before. Its methods block."""

import math
import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Set
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

from node_agent.proxy.access_log import read_last_requests

SAMPLE_PERIOD = 10.0
"""Seconds between samples while nothing fails."""
MAX_URLS = 300
"""The most URLs of one route that are remembered to have worked."""
_NUMBERED_SEGMENT = re.compile(r"[^/]*[0-9][^/]*")


class FailingPages(NamedTuple):
    """The counts of one route. See `RecentTraffic`."""

    failing: int = 0
    lost: int = 0


class Pages:
    def __init__(self) -> None:
        self.counts: Mapping[str, FailingPages] = {}
        """By route id, for the routes on which many requests fail."""
        self._worked: dict[str, dict[str, None]] = defaultdict(dict)
        """By route id, the URLs that got a status below 400, the latest last."""
        self._sampled_at = 0.0
        self._excused_until: dict[str, float] = {}
        """By route id, when its last maintenance ended."""

    def excuse(self, routes: Set[str], now: float) -> None:
        """Note which routes are in maintenance from now on. Their errors say nothing about their pages."""
        ended = {route: min(until, now) for route, until in self._excused_until.items()}
        self._excused_until = ended | dict.fromkeys(routes, math.inf)

    def review(self, log: Path, routes: Set[str], failing: Set[str], since: float, now: float) -> None:
        """Sample the `routes` that have had requests lately, and count the pages of the `failing` ones."""
        self.counts = {}
        if not failing and (not routes or 0 <= now - self._sampled_at < SAMPLE_PERIOD):
            return
        self._sampled_at = now
        failed: dict[str, set[str]] = defaultdict(set)
        for entry in read_last_requests(log, routes, since):
            route, url, status = entry["route"], entry["path"], entry["status"]
            if 0 < status < 400:
                self._remember(route, url)
            elif (
                status >= 500
                and status != HTTPStatus.NOT_IMPLEMENTED
                and entry["time"] > self._excused_until.get(route, 0.0)
            ):
                failed[route].add(url)
        self.counts = {route: _count(failed[route], self._worked[route]) for route in failing}

    def keep_only(self, routes: Collection[str]) -> None:
        for route in [route for route in self._worked if route not in routes]:
            del self._worked[route]
        self._excused_until = {route: end for route, end in self._excused_until.items() if route in routes}

    def _remember(self, route: str, url: str) -> None:
        urls = self._worked[route]
        urls.pop(url, None)
        urls[url] = None
        if len(urls) > MAX_URLS:
            del urls[next(iter(urls))]


def _count(failed: Set[str], worked: Collection[str]) -> FailingPages:
    """URLs that differ only in their query or in ids are one page, unless that page has worked for other ids."""
    working_pages = set(map(_page, worked))
    pages = {url if _page(url) in working_pages else _page(url) for url in failed}
    return FailingPages(failing=len(pages), lost=sum(url in worked for url in failed))


def _page(url: str) -> str:
    return _NUMBERED_SEGMENT.sub("", url.partition("?")[0])
