"""The one way in which a client waits for the cluster: read, and read again after each change."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress

from pyswarm.errors import Unavailable
from pyswarm.plumbing.concurrency import within
from pyswarm.remote import resuming
lazy from pyswarm.client import Client


async def changes[T](
    client: Client,
    read: Callable[[], Awaitable[T]],
    *filters: tuple[str, str],
    poll: float | None = None,
    timeout: float | None = None,
    connected: bool = True,
) -> AsyncGenerator[T]:
    """Yield the result of `read` at once, and again whenever objects that match the event `filters` may have changed.

    For a state that makes no events, `poll` gives the seconds between reads instead. After `timeout` seconds, the
    iteration ends with a last read.

    `read` is repeated while it raises Unavailable, for MAX_OUTAGE or until the timeout, and then its error is raised.
    Unless the client is known to have `connected`, the first read is not repeated."""
    now = asyncio.get_running_loop().time
    deadline = None if timeout is None else now() + timeout
    seen, is_last = 0, False
    while True:
        yield await (_outlast(read, deadline) if connected else read())
        connected = True
        left = None if deadline is None else deadline - now()
        if is_last or (left is not None and left <= 0):
            return
        if poll is not None:
            is_last = not await within(left, asyncio.sleep(poll))
        else:
            notifier = client.notifier(*filters)
            is_last = not await within(left, notifier.wait(seen))
            seen = notifier.count


async def read_until[T](results: AsyncGenerator[T], holds: Callable[[T], object]) -> T:
    """Return the first result of `changes` for which the condition holds, or the last one if the time is up."""
    async with aclosing(results):
        latest = await anext(results)
        with suppress(StopAsyncIteration):
            while not holds(latest):
                latest = await anext(results)
    return latest


async def _outlast[T](read: Callable[[], Awaitable[T]], deadline: float | None) -> T:
    now = asyncio.get_running_loop().time
    # The outage counts from here, so a read that has already waited for the leader by itself is not repeated.
    outage_end = now() + resuming.MAX_OUTAGE
    give_up_at = outage_end if deadline is None else min(outage_end, deadline)
    while True:
        try:
            return await read()
        except Unavailable:
            if now() >= give_up_at:
                raise
        await asyncio.sleep(resuming.PAUSE)
