"""Measures how far a transfer has come, and how fast it is."""

from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable

from pyswarm.docker.human import decimal_size
from pyswarm.plumbing.clock import Clock, SystemClock


class TransferMeter:
    """Reports a text such as `12MB, 1.2MB/s` at most every `interval` seconds. A shorter transfer reports nothing."""

    def __init__(
        self, report: Callable[[str], object], interval: float = 1.0, clock: Clock | None = None
    ) -> None:
        self._report, self._interval = report, interval
        self._clock = clock or SystemClock()
        self._done = 0
        self._samples: deque[tuple[float, int]] = deque(maxlen=5)
        """The time and bytes of the latest reports, over which the rate is averaged."""

    def update(self, done: int) -> None:
        now = self._clock.monotonic()
        if not self._samples or not done or done < self._done:  # the transfer begins, or begins again
            self._samples.clear()
            self._samples.append((now, done))
        elif now - self._samples[-1][0] >= self._interval:
            since, before = self._samples[0]
            self._samples.append((now, done))
            self._report(f"{decimal_size(done)}, {decimal_size((done - before) // (now - since))}/s")
        self._done = done

    async def count(self, chunks: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
        async for chunk in chunks:
            self.update(self._done + len(chunk))
            yield chunk
