"""Repeats asynchronous calls with tenacity. Pauses and time limits follow the event loop's clock, which tests control.

Importing tenacity takes 12 ms, so the modules of everyday commands do not import this one."""

import asyncio
import math
from collections.abc import Awaitable, Callable

import tenacity


async def retry[T](
    call: Callable[[], Awaitable[T]],
    on: type[Exception] | tuple[type[Exception], ...],
    *,
    pause: float,
    only_if: Callable[[BaseException], bool] = lambda _: True,
    attempts: float = math.inf,
    seconds: float = math.inf,
    report: Callable[[BaseException | None], None] = lambda _: None,
) -> T:
    """Repeat `call` while it raises one of the errors `on`, and return its result.

    The last error is raised when the `attempts` or `seconds` are used up. `report` gets each of the others."""
    now = asyncio.get_running_loop().time
    deadline = now() + seconds
    retrying = tenacity.AsyncRetrying(
        retry=tenacity.retry_if_exception(lambda error: isinstance(error, on) and only_if(error)),
        wait=tenacity.wait_fixed(pause),
        stop=lambda state: state.attempt_number >= attempts or now() >= deadline,
        before_sleep=lambda state: report(state.outcome and state.outcome.exception()),
        reraise=True,
    )
    return await retrying(_await, call)


async def poll[T](
    read: Callable[[], Awaitable[T]],
    until: Callable[[T], bool] = bool,
    *,
    pause: float,
    max_pause: float,
) -> T:
    """Repeat `read` until its result is the wanted one, and return that. The pause doubles each time."""
    retrying = tenacity.AsyncRetrying(
        retry=tenacity.retry_if_not_result(until), wait=tenacity.wait_exponential(pause, max_pause)
    )
    return await retrying(_await, read)


async def _await[T](call: Callable[[], Awaitable[T]]) -> T:
    """tenacity awaits only the result of an `async def`, not that of a lambda."""
    return await call()
