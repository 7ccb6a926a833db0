"""Writes a daemon's log in a thread, so that logging never waits for the disk or the journal."""

import logging
import os
import threading
from collections import deque
from contextlib import suppress

MAX_QUEUED = 2000
FLUSH_TIMEOUT = 2.0
"""Seconds that an exiting daemon waits for its last messages to be written."""


class LogWriter(logging.Handler):
    """Queues messages for a descriptor. Those beyond MAX_QUEUED are dropped, and their number is logged later."""

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._descriptor = descriptor
        self._queue = deque[str]()
        self._dropped = 0
        self._changed = threading.Condition()
        threading.Thread(target=self._write_queued, name="log", daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            message = self.format(record)
        except Exception:  # as in the standard handlers, a bad log call must not fail its caller
            self.handleError(record)
            return
        with self._changed:
            if len(self._queue) < MAX_QUEUED:
                self._queue.append(message)
                self._changed.notify_all()
            else:
                self._dropped += 1

    def flush(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._queue, FLUSH_TIMEOUT)

    def _write_queued(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
            data = f"{self._queue[0]}\n".encode(errors="backslashreplace")
            with suppress(OSError):  # the disk is full
                while data:
                    data = data[os.write(self._descriptor, data) :]
            with self._changed:
                self._queue.popleft()
                if self._dropped and not self._queue:
                    text = f"dropped {self._dropped} log messages while the log could not be written"
                    self._dropped = 0
                    self.emit(logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None))
                self._changed.notify_all()
