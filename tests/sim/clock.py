"""Virtual time: an event loop whose clock jumps to the next timer as soon as nothing is left to do.

Everything that waits through asyncio (leases, backoffs, heartbeats, the controller's timers) then runs in virtual time
and in a deterministic order, so a history can be replayed from its seed.
"""

import asyncio
import selectors
from collections.abc import Coroutine, Mapping
from typing import Any

from tests.inline_executor import InlineExecutor

EPOCH = 1_700_000_000.0
"""Unix time at which every history begins."""


MAX_ITERATIONS = 100_000


class Deadlock(AssertionError):
    """Nothing is left to run and no timer is set, so some task would wait forever."""


class _VirtualSelector(selectors.SelectSelector):
    """A selector that never has events. Instead of waiting, it advances the clock."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self._iterations = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None:
            raise Deadlock("every coroutine waits, and no timer is set")
        self._iterations += 1
        if timeout > 1e-9:
            self.now += timeout
            self._iterations = 0
        elif self._iterations == MAX_ITERATIONS // 10:
            self.now += 1e-6  # a rounding error can leave a wait that is too short to advance the clock
        elif self._iterations > MAX_ITERATIONS:
            raise Deadlock(f"{MAX_ITERATIONS} turns of the loop, and no time passes")
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop in virtual time."""

    def __init__(self) -> None:
        self._virtual = _VirtualSelector()
        super().__init__(self._virtual)

    def time(self) -> float:
        return self._virtual.now

    def run_in_executor(self, executor, func, *args):
        """Run it at once, because virtual time does not wait for a thread."""
        return super().run_in_executor(InlineExecutor(), func, *args)

    def call_exception_handler(self, context: Mapping[str, Any]) -> None:  # Any: asyncio's own
        error = context.get("exception")
        raise AssertionError(f"unhandled in the loop: {context.get('message')}: {error!r}") from error


class VirtualClock:
    """The loop's time as a `pyswarm.plumbing.clock.Clock`."""

    def now(self) -> float:
        return EPOCH + asyncio.get_running_loop().time()

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()


def run[T](main: Coroutine[Any, Any, T]) -> T:  # Any: what a coroutine yields and takes is asyncio's business
    """Run `main` in virtual time, from EPOCH on."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(main)
