"""Asks file systems about paths without waiting for one that hangs, as a network mount does without its server."""

import threading
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path

TIMEOUT = 1.0
"""Seconds for which new calls are awaited. A later answer is still used."""


class Probes[T]:
    """Calls a function for each path in a thread of its own. A path has at most one call at a time."""

    def __init__(self, ask: Callable[[Path], T]) -> None:
        self._ask = ask
        self._threads: dict[Path, threading.Thread] = {}
        self._answers: dict[Path, T] = {}

    def refresh(self, paths: Collection[Path]) -> None:
        """Ask about the paths again, except those whose previous call still hangs. Blocks for at most `TIMEOUT`."""
        self._threads = {path: thread for path, thread in self._threads.items() if thread.is_alive()}
        due = [path for path in paths if path not in self._threads]
        for path in due:
            # The agent could not exit while a thread of its pool hangs.
            self._threads[path] = threading.Thread(target=self._call, args=(path,), name="probe", daemon=True)
            with suppress(RuntimeError):  # the machine is out of threads
                self._threads[path].start()

        deadline = time.monotonic() + TIMEOUT
        for path in due:
            if self._threads[path].is_alive():
                self._threads[path].join(max(0.0, deadline - time.monotonic()))

    def retain(self, paths: Collection[Path]) -> Mapping[Path, T]:
        """Return the latest answers about these paths, and forget all others."""
        for path in self._answers.copy().keys() - paths:
            self._answers.pop(path, None)
        return self._answers.copy()

    def _call(self, path: Path) -> None:
        try:
            self._answers[path] = self._ask(path)
        except OSError:
            self._answers.pop(path, None)
