"""Work beside other work, and the first of several: asyncio's patterns in one place. Nothing is left running."""

from __future__ import annotations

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
)
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from typing import Any, Generic, Protocol, TypeVar, overload

from pyswarm.errors import PyswarmError

log = logging.getLogger(__name__)

A = TypeVar("A")
B = TypeVar("B")
K = TypeVar("K", bound=Hashable)
AHEAD = 16
"""Messages of a stream that are held for its reader."""


@overload
def run_concurrently(first: Awaitable[A], /) -> AbstractAsyncContextManager[tuple[asyncio.Future[A]]]: ...
@overload
def run_concurrently(
    first: Awaitable[A], second: Awaitable[B], /
) -> AbstractAsyncContextManager[tuple[asyncio.Future[A], asyncio.Future[B]]]: ...
@overload
def run_concurrently(*works: Awaitable[A]) -> AbstractAsyncContextManager[tuple[asyncio.Future[A], ...]]: ...
def run_concurrently(*works: Awaitable[Any]) -> Any:
    """Run `works` while the block runs. However it is left, all have ended then; what did not end by itself was
    cancelled. Who wants to know how one ended asks its future: a failure is nobody else's."""
    return _run_concurrently(works)


@asynccontextmanager
async def _run_concurrently(
    works: tuple[Awaitable[Any], ...],
) -> AsyncGenerator[tuple[asyncio.Future[Any], ...]]:
    futures = tuple(asyncio.ensure_future(work) for work in works)
    try:
        yield futures
    finally:
        await end(*futures)


async def end(*works: asyncio.Future[Any] | None) -> None:
    """Cancel what still runs of them; all have ended then, in whatever way."""
    running = [work for work in works if work is not None]
    for each in running:
        each.cancel()
    await asyncio.gather(*running, return_exceptions=True)


async def run_isolated(work: Awaitable[A]) -> A:
    """The result of work in a task of its own, for who goes on when it has failed. Before Python 3.13 a task group that
    ends with an error drops that its task was cancelled at the same moment: whoever waits here is cancelled all the
    same."""
    async with run_concurrently(work) as (doing,):
        await until_first(doing)
        return doing.result()


async def until_first(*futures: asyncio.Future[Any], timeout: float | None = None) -> None:
    """Return when one of them has ended, in whatever way, or after `timeout` seconds."""
    await asyncio.wait(futures, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)


async def first_result(work: Awaitable[A], *others: Awaitable[object]) -> A | None:
    """The result of `work`, or None when one of the others has ended before."""
    async with run_concurrently(work, *others) as futures:
        await until_first(*futures)
        own: asyncio.Future[Any] = futures[0]
        return own.result() if own.done() else None


async def within(seconds: float | None, wait: Awaitable[object]) -> bool:
    """Whether a wait has ended in time; None is for ever. (wait_for of Python 3.11 may swallow a cancellation.)"""
    try:
        async with asyncio.timeout(seconds):
            await wait
    except TimeoutError:
        return False
    return True


async def until_terminated(work: Awaitable[None]) -> None:
    """A process's whole work: until it ends, or SIGTERM cancels it."""
    async with run_concurrently(work) as (doing,):
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, doing.cancel)
        await until_first(doing)
        if not doing.cancelled():
            doing.result()


class Background:
    """Work that goes on beside its owner, who waits for none of it, and `end`s what is left when it ends itself."""

    def __init__(self) -> None:
        self._working: set[asyncio.Task[Any]] = set()

    def __len__(self) -> int:
        return len(self._working)

    def start(self, work: Coroutine[Any, Any, A], name: str | None = None) -> asyncio.Task[A]:
        """Its task, for those who want to know how it ended. A failure is logged."""
        task = asyncio.create_task(work, name=name)
        self._working.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._working.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, PyswarmError):
            log.debug("%s: %s", task.get_name(), error)
        elif error is not None:
            log.error("%s failed", task.get_name(), exc_info=error)

    async def end(self) -> None:
        """Cancel what still runs; all has ended then."""
        await end(*self._working)


class SingleFlight(Generic[K, A]):
    """Work that several want at the same time is done once, and all of them have its result. Who is cancelled leaves it
    running: the others need it."""

    def __init__(self) -> None:
        self._flying: dict[K, asyncio.Task[A]] = {}

    @property
    def keys(self) -> Collection[K]:
        """What is being done now."""
        return self._flying.keys()

    async def do(self, key: K, work: Callable[[], Coroutine[Any, Any, A]]) -> A:
        """The result of the work of that key: of the one that runs, or of `work`."""
        task = self._flying.get(key)
        if task is None:
            task = self._flying[key] = asyncio.create_task(work(), name=str(key))
            task.add_done_callback(lambda done: self._landed(key, done))
        return await asyncio.shield(task)

    def _landed(self, key: K, task: asyncio.Task[A]) -> None:
        del self._flying[key]
        if not task.cancelled():
            task.exception()  # is told to those who wait, if anybody still does

    async def end(self) -> None:
        """Cancel what still runs; all has ended then."""
        await end(*self._flying.values())


@asynccontextmanager
async def ending(process: asyncio.subprocess.Process) -> AsyncGenerator[asyncio.subprocess.Process]:
    """A program that has ended when the block is left: killed, if it has not by itself."""
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


async def both(first: Awaitable[A], second: Awaitable[B]) -> tuple[A, B]:
    """The results of two works at the same time; when one fails, the other is cancelled, and has ended."""
    async with run_concurrently(first, second) as futures:
        return await asyncio.gather(*futures)


async def unbroken(work: Awaitable[A]) -> A:
    """The result of what must not be left half done: who is cancelled meanwhile is so when it has ended."""
    doing = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(doing)
    except asyncio.CancelledError:
        await asyncio.wait({doing})
        await end(doing)  # its failure is nobody's any more
        raise


async def until_cut(
    stream: AsyncGenerator[A, None], cutting: set[asyncio.Task[None]], reason: Callable[[], Exception]
) -> AsyncGenerator[A, None]:
    """The stream's messages. Its task is in `cutting` meanwhile: when somebody cancels that, `reason` is raised."""
    held: deque[A] = deque()
    news, room = asyncio.Event(), asyncio.Event()

    async def pump() -> None:
        async with aclosing(stream):
            async for message in stream:
                held.append(message)
                news.set()
                while len(held) >= AHEAD:
                    room.clear()
                    await room.wait()

    work = asyncio.ensure_future(pump())
    work.add_done_callback(lambda _: news.set())
    cutting.add(work)
    try:
        while held or not work.done():
            if not held:
                news.clear()
                await news.wait()
            while held:
                yield held.popleft()
                room.set()
        if work.cancelled():
            raise reason()
        work.result()
    finally:
        cutting.discard(work)
        work.cancel()
        await asyncio.wait({work})


async def together(items: AsyncIterator[A], most: int, pause: float = 0.0) -> AsyncGenerator[list[A]]:
    """Items that are there at the same time, or come within `pause` seconds: at most so many at once. Whoever is slow
    to take them holds the stream back."""
    coming: asyncio.Queue[A] = asyncio.Queue(most)
    over = asyncio.Event()

    async def read() -> None:
        try:
            async for item in items:
                await coming.put(item)
        finally:
            over.set()

    async with run_concurrently(read(), over.wait()) as (reader, end):
        while not (over.is_set() and coming.empty()):
            async with run_concurrently(coming.get()) as (first,):
                await asyncio.wait((first, end), return_when=asyncio.FIRST_COMPLETED)
                found = [first.result()] if first.done() else []
            if found and pause and not over.is_set():
                await asyncio.sleep(pause)
            while not coming.empty() and len(found) < most:
                found.append(coming.get_nowait())
            if found:
                yield found
        await reader


class Readable(Protocol):
    """asyncio's StreamReader, and aiohttp's."""

    async def readexactly(self, n: int) -> bytes: ...


async def filled(stream: Readable, size: int) -> AsyncGenerator[bytes]:
    """A stream in pieces of `size`, but for the last. What is sent on in messages costs by the message, and a pipe or a
    client gives it in many small pieces."""
    try:
        while True:
            yield await stream.readexactly(size)
    except asyncio.IncompleteReadError as end:
        if end.partial:
            yield end.partial


# Names from earlier releases.
beside = run_concurrently
apart = run_isolated
