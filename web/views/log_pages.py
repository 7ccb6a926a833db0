"""Reads pages of log history, going back in time."""

import math
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import NamedTuple

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.logs.batches import TIME, Moments
from pyswarm.logs.position import Mark
from pyswarm.logs.tails import replica_of
from pyswarm.plumbing.grouping import group_by
from pyswarm.remote.resuming import log_parts
from web.views.log_rows import Rows
lazy from pyswarm.client import Client

PAGE_SIZE = 1_000
"""The approximate number of lines in a page of history."""
SEARCH_SPANS = (60.0, 900.0, 4 * 3600.0, 3 * 86_400.0, math.inf)
"""Seconds. A search goes back in these steps, and stops when it has filled a page."""
SEARCH_MARGIN = 2.0
"""Seconds that are also searched around each step, so that its bounds cut no traceback from its match."""


class Line(NamedTuple):
    nanos: int
    source: LogMessage
    line: bytes


@dataclass(slots=True)
class Page:
    lines: list[Line]
    """All lines of all tasks after `before`."""
    before: float | None

    def start_after(self, seconds: float) -> None:
        self.lines = [line for line in self.lines if line.nanos > round(seconds * 1e9)]
        self.before = seconds


async def _read(client: Client, request: LogsRequest, rows: Rows | None) -> AsyncGenerator[list[Line]]:
    """Yield the requested lines in batches, and give the warnings to `rows`."""
    parser = Moments()
    async with aclosing(log_parts(client, request)) as parts:
        async for part in parts:
            if not isinstance(part, LogMessage):
                yield [
                    Line(nanos, source, line)
                    for _, source, line in part
                    if (nanos := parser.nanos(line[TIME])) is not None
                ]
            elif rows:
                rows.warn(part)


async def half_a_page_after(client: Client, wanted: LogsRequest, start: float) -> float:
    """Return the time at which half a page has been written since `start`; 0 if there is not that much yet."""
    count = 0
    async with aclosing(_read(client, replace(wanted, since=start), None)) as batches:
        async for lines in batches:
            if count + len(lines) > PAGE_SIZE // 2:
                return _to_seconds(lines[PAGE_SIZE // 2 - count].nanos)
            count += len(lines)
    return 0.0


async def search_back(client: Client, wanted: LogsRequest, before: float, now: float, rows: Rows) -> Page:
    """Return the last matches up to the time `before`, or up to the end if that is 0."""
    page, end = Page([], None), before
    for span in SEARCH_SPANS:
        start = max(0.0, (before or now) - span)
        request = replace(
            wanted, since=max(0.0, start - SEARCH_MARGIN), until=end + SEARCH_MARGIN if end else 0.0
        )
        page.before, last = start, round(end * 1e9) or math.inf
        async for lines in _read(client, request, rows):
            first = round(page.before * 1e9)
            page.lines += (line for line in lines if first < line.nanos <= last)
            if len(page.lines) > 2 * PAGE_SIZE:
                oldest = sorted(line.nanos for line in page.lines)[-PAGE_SIZE]
                page.start_after(max(page.before, Mark(oldest).since))
        if len(page.lines) >= PAGE_SIZE // 4 or not start:
            break
        end = start
    return Page(page.lines, page.before or None)


async def read_back(client: Client, wanted: LogsRequest, before: float, reach: float, rows: Rows) -> Page:
    """Return the last lines up to the time `before`, and at least those since the time `reach`."""
    found: list[Line] = []
    tail = await _lines_per_replica(client, wanted)
    while True:
        page = await _read_tails(
            client, replace(wanted, until=before, tail=tail, tail_until=bool(before)), rows
        )
        found[:0] = page.lines
        if page.before is None or (len(found) >= PAGE_SIZE // 4 and page.before < reach):
            return Page(found, page.before)
        tail = tail * 2 if len(page.lines) < PAGE_SIZE // 4 else tail
        before = page.before


async def _read_tails(client: Client, request: LogsRequest, rows: Rows) -> Page:
    """Read each replica's last lines.

    For a busy replica these lines may cover one minute, and for a quiet one a day. The result then keeps only that
    minute, because the busy one's lines would be missing from the rest of the day. Older lines are left for the next
    page of history.
    """
    page = Page([line async for lines in _read(client, request, rows) for line in lines], None)
    replicas = group_by(page.lines, lambda line: replica_of(line.source)).values()
    if busy := [lines[0].nanos for lines in replicas if len(lines) >= request.tail]:
        page.start_after(_to_seconds(max(busy)))
    return page


def _to_seconds(nanos: int) -> float:
    """Convert nanoseconds to float seconds, the unit of times in log requests. If a float cannot hold the exact value,
    the result is rounded up."""
    seconds = nanos / 1e9
    while round(seconds * 1e9) < nanos:
        seconds = math.nextafter(seconds, math.inf)
    return seconds


async def _lines_per_replica(client: Client, wanted: LogsRequest) -> int:
    if wanted.services:
        tasks = await client.tasks([("service", each) for each in wanted.services])
        count = len({(task.service_id, task.slot or task.node_id) for task in tasks}) + len(wanted.tasks)
    else:
        count = len(wanted.tasks) or (await client.info()).tasks
    return max(5, PAGE_SIZE // max(count, 1))
