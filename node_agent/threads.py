"""Runs disk access in threads, so that a stalled disk cannot stop the event loop, which serves DNS and heartbeats.

The run directory is a tmpfs, and may be used on the loop."""

import asyncio
import contextvars
import threading
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager, suppress
from functools import partial

from pyswarm.host.limits import lacking
from pyswarm.plumbing.concurrency import SingleFlight, run_concurrently, within

MAX_THREADS = 4096
"""A stalled disk holds a thread for each task and request. asyncio's own pool, of four threads more than the machine
has cores, would have none left for network updates. Threads are started only when all others are busy."""
READ_TIMEOUT = 2.0
"""Seconds that `LastRead` waits for the disk."""


class ThreadPool(ThreadPoolExecutor):
    """The agent's default executor."""

    def __init__(self) -> None:
        super().__init__(MAX_THREADS, "agent")

    def submit[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Queue a call. At the machine's process limit, it waits for one of the existing threads."""
        future = Future[T]()
        try:
            super().submit(_resolve, future, partial(function, *args, **kwargs))
        except RuntimeError as error:  # the call is queued before a thread is started for it
            if not lacking(error):
                raise
        return future


def _resolve[T](future: Future[T], call: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)


async def in_thread[**P, T](function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a function in a thread. Cancellations take effect after it returns, so no cleanup can overtake it."""
    call = partial(function, *args, **kwargs)
    future = asyncio.get_running_loop().run_in_executor(None, contextvars.copy_context().run, call)
    try:
        await asyncio.wait({future})
    except asyncio.CancelledError:
        while not future.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait({future})
        future.exception()  # mark it as retrieved
        raise
    return future.result()


async def in_daemon_thread[T](call: Callable[[], T]) -> T:
    """Call a function that may never return, as on a mount whose server is gone. Neither a cancellation nor the
    agent's exit waits for it, as the exit would for a thread of the pool."""
    future = Future[T]()
    threading.Thread(target=_resolve, args=(future, call), name="probe", daemon=True).start()
    return await asyncio.wrap_future(future)


async def in_stoppable_thread[T](function: Callable[[threading.Event], T]) -> T:
    """Like `in_thread`, for long work. A cancellation sets the event, which tells the function to end early."""
    stop = threading.Event()
    async with run_concurrently(in_thread(function, stop)) as (thread,):
        try:
            return await asyncio.shield(thread)
        finally:
            stop.set()


@asynccontextmanager
async def entered[T](create: Callable[[], AbstractContextManager[T]]) -> AsyncGenerator[T]:
    """Create, enter and exit a context manager, such as a file, in threads. It is not told of the block's errors."""
    stack = ExitStack()
    try:
        yield await in_thread(lambda: stack.enter_context(create()))
    finally:
        await in_thread(stack.close)


class LastRead[T]:
    """A value from the disk that stays available while the disk is stalled."""

    def __init__(self, read: Callable[[], T]) -> None:
        self._read = read
        self._reading = SingleFlight[None, None]()
        self._value: T | None = None
        self.overdue = False
        """Whether the last call of `refresh` kept an older value."""

    @property
    def value(self) -> T:
        """The latest value. `refresh` must have succeeded once."""
        assert self._value is not None
        return self._value

    async def refresh(self) -> None:
        """Read the value again. If there is an older value, each read is awaited for at most READ_TIMEOUT."""
        if not (self.overdue and self._reading.keys):
            timeout = None if self._value is None else READ_TIMEOUT
            self.overdue = not await within(timeout, self._reading.do(None, self._update))

    async def _update(self) -> None:
        self._value = await asyncio.to_thread(self._read)
