"""Structured concurrency helpers for asyncio. None of them leaves a task running."""

import asyncio
import logging
import signal
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Coroutine,
    Hashable,
    Iterable,
)
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from typing import Any, Protocol, overload

from pyswarm.errors import PyswarmError

log = logging.getLogger(__name__)

AHEAD = 16
"""The maximum number of messages that `until_cut` reads ahead from a stream and buffers for the consumer."""


@overload
def run_concurrently[A](first: Awaitable[A], /) -> AbstractAsyncContextManager[tuple[asyncio.Future[A]]]: ...
@overload
def run_concurrently[A, B](
    first: Awaitable[A], second: Awaitable[B], /
) -> AbstractAsyncContextManager[tuple[asyncio.Future[A], asyncio.Future[B]]]: ...
@overload
def run_concurrently[A](
    *works: Awaitable[A],
) -> AbstractAsyncContextManager[tuple[asyncio.Future[A], ...]]: ...
def run_concurrently(*works: Awaitable[Any]) -> Any:
    """Run the awaitables in `works` concurrently with the `async with` block. On exit, unfinished ones are cancelled
    and all are awaited. A failure is not propagated: check each future to see how it ended."""
    return _run_concurrently(works)


@asynccontextmanager
async def _run_concurrently(
    awaitables: tuple[Awaitable[Any], ...],
) -> AsyncGenerator[tuple[asyncio.Future[Any], ...]]:
    futures = tuple(asyncio.ensure_future(work) for work in awaitables)
    try:
        yield futures
    finally:
        await end(*futures)


async def end(*works: asyncio.Future[Any] | None) -> None:
    """Cancel the futures that are still running, and wait until all have finished."""
    running = [work for work in works if work is not None]
    for each in running:
        each.cancel()
    await asyncio.gather(*running, return_exceptions=True)


async def until_first(*futures: asyncio.Future[Any], timeout: float | None = None) -> None:
    """Wait until one of the futures has finished, failed or been cancelled, but at most `timeout` seconds."""
    await asyncio.wait(futures, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)


async def first_result[A](work: Awaitable[A], *others: Awaitable[object]) -> A | None:
    """Return the result of `work`, or None if one of the other awaitables finishes first."""
    async with run_concurrently(work, *others) as futures:
        await until_first(*futures)
        work_future: asyncio.Future[Any] = futures[0]
        return work_future.result() if work_future.done() else None


async def within(seconds: float | None, wait: Awaitable[object]) -> bool:
    """Await `wait` for at most `seconds` (None: forever), and return whether it finished in time."""
    try:
        async with asyncio.timeout(seconds):
            await wait
    except TimeoutError:
        return False
    return True


async def readable(*descriptors: int) -> None:
    """Wait until one of the descriptors is readable: for a pidfd, until the process has exited; for a listening
    socket, until a client connection is pending."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    for descriptor in descriptors:
        loop.add_reader(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        for descriptor in descriptors:
            loop.remove_reader(descriptor)


async def writable(descriptor: int) -> None:
    """Wait until the descriptor can be written."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_writer(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_writer(descriptor)


async def until_terminated(work: Awaitable[None]) -> None:
    """Run a process's main work until it finishes or SIGTERM cancels it."""
    async with run_concurrently(work) as (future,):
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, future.cancel)
        await until_first(future)
        if not future.cancelled():
            future.result()


class Background:
    """A set of background tasks that their owner does not await. The owner calls `end` to cancel the remaining ones
    when it stops."""

    def __init__(self) -> None:
        self._working: set[asyncio.Task[Any]] = set()

    def __len__(self) -> int:
        return len(self._working)

    def start[A](self, work: Coroutine[Any, Any, A], name: str | None = None) -> asyncio.Task[A]:
        """Start `work` and return its task. A failure is logged."""
        task = asyncio.create_task(work, name=name)
        self._working.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._working.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, PyswarmError):
            log.debug("%s failed: %s", task.get_name(), error)
        elif error is not None:
            log.error("%s failed", task.get_name(), exc_info=error)

    async def wait(self) -> None:
        """Wait until the tasks that are running now have finished."""
        if self._working:
            await asyncio.wait(self._working)

    def cancel(self) -> None:
        """Cancel the tasks that are still running, without waiting for them."""
        for task in self._working:
            task.cancel()

    async def end(self) -> None:
        """Cancel the tasks that are still running, and wait until all have finished."""
        await end(*self._working)


class SingleFlight[K: Hashable, A]:
    """Deduplicates concurrent calls: the work for a key runs once, and all callers get its result. A cancelled caller
    leaves it running for the others."""

    def __init__(self) -> None:
        self._in_flight: dict[K, asyncio.Task[A]] = {}

    @property
    def keys(self) -> Collection[K]:
        """Return the keys whose work is in progress."""
        return self._in_flight.keys()

    async def do(self, key: K, work: Callable[[], Coroutine[Any, Any, A]]) -> A:
        """Return the result of the work in progress for `key`, starting `work` if there is none."""
        task = self._in_flight.get(key)
        if task is None:
            task = self._in_flight[key] = asyncio.create_task(work(), name=str(key))
            task.add_done_callback(lambda done: self._finished(key, done))
        return await asyncio.shield(task)

    def _finished(self, key: K, task: asyncio.Task[A]) -> None:
        del self._in_flight[key]
        if not task.cancelled():
            task.exception()  # mark it as retrieved: there may be no waiter left

    async def end(self) -> None:
        """Cancel all calls that are still running, and wait until they have finished."""
        await end(*self._in_flight.values())


async def both[A, B](first: Awaitable[A], second: Awaitable[B]) -> tuple[A, B]:
    """Run two awaitables concurrently and return both results. If one fails, the other is cancelled and awaited."""
    async with run_concurrently(first, second) as futures:
        return await asyncio.gather(*futures)


async def run_all(works: Iterable[Awaitable[object]]) -> None:
    """Run awaitables concurrently. The first failure is raised, once the others have been cancelled and awaited."""
    async with run_concurrently(*works) as futures:
        # If the caller is cancelled, `gather` would cancel them a second time, during their clean-up.
        for finished in asyncio.as_completed(futures):
            await finished


async def unbroken[A](work: Awaitable[A]) -> A:
    """Run work that must not be left half done. If the caller is cancelled, the cancellation takes effect after the
    work finishes."""
    future = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        await asyncio.wait({future})
        await end(future)  # retrieve and discard its failure
        raise


async def until_cut[A](
    stream: AsyncGenerator[A], cutting: set[asyncio.Task[None]], reason: Callable[[], Exception]
) -> AsyncGenerator[A]:
    """Yield the messages of `stream`, and let other code interrupt the stream.

    A background asyncio task reads the stream, and is a member of the caller's set `cutting` while it runs. To
    interrupt the stream, cancel that task: this generator then raises the exception that `reason()` returns."""
    held: deque[A] = deque()
    arrived, has_space = asyncio.Event(), asyncio.Event()

    async def pump() -> None:
        async with aclosing(stream):
            async for message in stream:
                held.append(message)
                arrived.set()
                while len(held) >= AHEAD:
                    has_space.clear()
                    await has_space.wait()

    work = asyncio.ensure_future(pump())
    work.add_done_callback(lambda _: arrived.set())
    cutting.add(work)
    try:
        while held or not work.done():
            if not held:
                arrived.clear()
                await arrived.wait()
            while held:
                yield held.popleft()
                has_space.set()
        if work.cancelled():
            raise reason()
        work.result()
    finally:
        cutting.discard(work)
        work.cancel()
        await asyncio.wait({work})


async def together[A](items: AsyncIterator[A], most: int, pause: float = 0.0) -> AsyncGenerator[list[A]]:
    """Yield `items` in batches of up to `most`. After a batch's first item, wait up to `pause` seconds for more.

    If the consumer is slow, reading from `items` pauses too (backpressure)."""
    queue: asyncio.Queue[A] = asyncio.Queue(most)
    finished, is_due = asyncio.Event(), asyncio.Event()

    async def read() -> None:
        try:
            async for item in items:
                await queue.put(item)
                if queue.full():
                    is_due.set()
        finally:
            finished.set()
            is_due.set()

    async with run_concurrently(read(), finished.wait()) as (reader, end):
        while not (finished.is_set() and queue.empty()):
            async with run_concurrently(queue.get()) as (first,):
                await asyncio.wait((first, end), return_when=asyncio.FIRST_COMPLETED)
                found = [first.result()] if first.done() else []
            if found and pause and not finished.is_set() and queue.qsize() + 1 < most:
                is_due.clear()
                await within(pause, is_due.wait())
            while not queue.empty() and len(found) < most:
                found.append(queue.get_nowait())
            if found:
                yield found
        await reader


class Readable(Protocol):
    """The interface shared by asyncio's and aiohttp's StreamReader."""

    async def readexactly(self, n: int) -> bytes: ...


async def filled(stream: Readable, size: int) -> AsyncGenerator[bytes]:
    """Read a stream and yield it in chunks of `size` bytes; the last may be shorter.

    Pipes and clients deliver many small pieces. Combining them makes forwarding cheaper, since each message has a cost.
    """
    try:
        while True:
            yield await stream.readexactly(size)
    except asyncio.IncompleteReadError as end:
        if end.partial:
            yield end.partial
