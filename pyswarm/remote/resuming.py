"""Repeats calls and resumes streams after a lost connection or a leader change."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import cast

from pyswarm.api import EventMessage, LogMessage, LogsRequest
from pyswarm.errors import Disconnected, Outage, Unavailable, reworded
from pyswarm.logs import ordering
from pyswarm.logs.batches import unpacked
from pyswarm.logs.position import Position
from pyswarm.plumbing.clock import SystemClock
lazy from pyswarm.client import Client

MAX_OUTAGE = 120.0
"""Seconds for which a command waits for a lost connection to return."""
MAX_RESTARTS = 10
RETRY_FOR = 30.0
"""Seconds without a leader after which a stream fails."""
PAUSE = 0.2
"""Seconds between two attempts."""
STEADY = 1.0
"""Seconds for which a reopened stream must stay open to count as working, if it sends nothing."""
CLOCK_SKEW = 60.0
"""The most seconds by which a new leader's clock is assumed to be behind the previous leader's."""


class RetryWindow:
    """Paces the attempts to reach the managers during an outage, and gives up after `seconds` without success.

    It does not use tenacity: several calls share one window, and the import would add 12 ms to every deploy."""

    def __init__(self, seconds: float = RETRY_FOR) -> None:
        self._seconds = seconds
        self._since: float | None = None
        self._answered: float | None = None

    def reset(self) -> None:
        """Record that the stream works again."""
        self._since = None

    async def retry[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat `attempt` while it raises Unavailable, and return its result. Raises its error if the time is up."""
        while True:
            try:
                return await attempt()
            except Unavailable:
                if self._record_failure() > self._seconds:
                    raise
            await asyncio.sleep(PAUSE)

    async def wait(self, error: Unavailable) -> None:
        """Wait until the next attempt, or raise Unavailable with `error` as its cause if the time is up."""
        if self._record_failure() > self._seconds:
            raise self._not_resumed(error) from error
        await asyncio.sleep(PAUSE)

    async def wait_for_leader(self, client: Client, error: Unavailable) -> None:
        """Wait until a leader answers. Use this for a stream that may be silent, and so cannot call `reset`."""
        now = asyncio.get_running_loop().time
        if self._answered is not None and now() - self._answered >= STEADY:
            self.reset()
        await self.wait(error)
        try:
            await self.retry(client.info)
        except Unavailable as latest:
            raise self._not_resumed(latest) from latest
        self._answered = now()

    def _record_failure(self) -> float:
        """Record a failed attempt, and return the seconds since the outage's first one."""
        now = asyncio.get_running_loop().time()
        if self._since is None:
            self._since = now
        return now - self._since

    def _not_resumed(self, cause: Unavailable) -> Unavailable:
        return Unavailable(
            f"the stream was interrupted, and no leader has resumed it in {self._seconds:g} seconds: {cause}"
        )


async def outlast_outages[T](
    client: Client,
    work: Callable[[], Awaitable[T]],
    warn: Callable[[str], object],
    *,
    connected: bool = True,
    advice: str = "run the command again to continue",
) -> T:
    """Run `work`, and run it again whenever an outage has ended. It must be safe to repeat.

    Unless the client is known to have `connected`, a manager or node that cannot be reached is an error at once."""
    retries, restarts = RetryWindow(MAX_OUTAGE), 0
    while True:
        try:
            return await work()
        except Outage as error:
            connected = connected or type(error) is Disconnected  # only a connection that existed can be lost
            if not connected or (restarts := restarts + 1) > MAX_RESTARTS:
                raise
            warn(f"{error}: waiting up to {MAX_OUTAGE:g} s to continue")
            if not isinstance(error, Disconnected):
                await asyncio.sleep(restarts - 1)  # a new leader answers before it knows which nodes are down
            try:
                await retries.wait_for_leader(client, error)
            except Unavailable:
                raise reworded(error, f"{error}: {advice}") from None


async def log_parts(
    client: Client,
    request: LogsRequest,
    *,
    whole: bool = True,
    position: Position | None = None,
    retry_for: float = RETRY_FOR,
) -> AsyncGenerator[ordering.Part]:
    """Yield each log line exactly once, many at a time. A followed log that is interrupted resumes where it stopped.

    With `whole=False`, partial lines are yielded as they were written instead of being joined. Pass the `position` of
    an earlier call to skip the lines that it yielded.
    """
    if position is None and request.follow:
        position = Position(request)
    retries = RetryWindow(retry_for)
    opened_at, resumed = SystemClock().now(), False
    while True:
        rest = replace(position.rest() if position else request, follow=request.follow, overlapping=True)
        if resumed and rest.tail == 0:  # no line marks the position yet
            rest = replace(rest, tail=-1, since=max(rest.since, opened_at))
        source = ordering.in_order(client.log_batches(rest))
        try:
            async with aclosing(ordering.whole(source) if whole else source) as parts:
                async for part in parts:
                    retries.reset()
                    if new := position.select(part) if position else part:
                        yield new
            return
        except Unavailable as error:
            if not request.follow:
                raise
            await retries.wait_for_leader(client, error)
            resumed = True


def log_lines(client: Client, request: LogsRequest) -> AsyncIterator[LogMessage]:
    """Yield what `log_parts` does, as one message for each line."""
    return unpacked(ordering.in_batches(log_parts(client, request)))


async def events(
    client: Client, filters: Sequence[tuple[str, str]], *, since: float = 0.0, until: float = 0.0
) -> AsyncGenerator[EventMessage]:
    """Yield each event once, from the Unix time `since` or else from now, with a `replayed` event after the past ones.

    An interrupted stream is resumed from the managers' history. A stream that cannot be opened fails at once."""
    position, retries = _EventPosition(since), RetryWindow()
    opened = False
    while True:
        source = client.events(
            filters,
            after=position.after,
            marked=True,
            since=position.since,
            until=until,
            records=True,
            earliest=since,
        )
        try:
            async with aclosing(cast("AsyncGenerator[EventMessage]", source)) as messages:
                async for event in messages:
                    opened = True
                    retries.reset()
                    if position.is_new(event):
                        yield event
            return
        except Unavailable as error:
            if not opened:
                raise
            await retries.wait_for_leader(client, error)


class _EventPosition:
    """Tracks the last delivered event by its store revision, which all leaders share."""

    def __init__(self, since: float) -> None:
        self.after = 1 if since else 0
        self.since = since
        self._earliest = since
        self._revision = 0
        self._delivered: set[tuple[str, str, float]] = set()
        """The events of `_revision` that were delivered. A stream can end in the middle of a revision."""

    def is_new(self, event: EventMessage) -> bool:
        """Return whether the event has not been delivered yet, and record it as delivered."""
        if event.action == "replaying":
            return True
        if event.action == "replayed":
            self._advance(event.revision, event.time)
            return True
        if event.revision < self._revision or (not self._revision and event.time < self._earliest):
            return False
        if event.revision > self._revision:
            self._revision, self._delivered = event.revision, set()
            self._advance(event.revision - 1, event.time)
        is_new = (event.kind, event.id, event.time) not in self._delivered
        self._delivered.add((event.kind, event.id, event.time))
        return is_new

    def _advance(self, revision: int, time: float) -> None:
        self.after = max(self.after, revision, 1)
        self.since = max(self.since, time - CLOCK_SKEW)
