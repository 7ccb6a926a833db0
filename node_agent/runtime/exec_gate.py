"""Delays execs and health checks while their container is paused (frozen) for a volume snapshot.

The OCI runtime refuses to start a command in a paused container. Unlike a `docker pause`, this pause is short and was
not requested by a user, so commands wait for it to end instead of failing.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from pyswarm.plumbing.concurrency import within

START_TIMEOUT = 5.0
"""Seconds that a freeze waits for commands that the runtime is already starting."""
_POLL_INTERVAL = 0.01


class ExecGate:
    """Delays new exec commands and health checks in one container, from a call of `close` until the next call of
    `open`."""

    def __init__(self) -> None:
        self._open = asyncio.Event()
        self._open.set()
        self._pidfiles: set[Path] = set()
        """The pid files of the admitted commands. The runtime writes a command's file once it has started."""

    @asynccontextmanager
    async def admit(self, pidfile: Path) -> AsyncGenerator[None]:
        """Wait until commands may start in the container. The caller then runs its command in the `async with` block.

        `pidfile` is the file that the OCI runtime writes once the command has started.
        """
        while not self._open.is_set():
            await self._open.wait()
        self._pidfiles.add(pidfile)
        try:
            yield
        finally:
            self._pidfiles.remove(pidfile)

    async def close(self) -> None:
        """Make new commands wait, and wait for the commands that were already let through to finish starting."""
        self._open.clear()
        await within(START_TIMEOUT, self._all_started())

    def open(self) -> None:
        self._open.set()

    async def _all_started(self) -> None:
        while not all(pidfile.exists() for pidfile in self._pidfiles):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_INTERVAL)
