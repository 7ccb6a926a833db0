"""Counts the events that the applications report, and decides when and how each application continues."""

import socketserver
import threading
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


class Ledger(socketserver.ThreadingUnixStreamServer):
    """An event is a request's path, or `start SERVER` before a server listens."""

    request_queue_size = 256

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _Handler)
        self.executions: Counter[str] = Counter()
        self.dropped: set[str] = set()
        """The paths at which the applications close the connection instead of answering."""
        self._holds: dict[str, threading.Event] = {}
        self._lock = threading.Lock()

    @contextmanager
    def hold(self, events: Collection[str]) -> Iterator[None]:
        """Count these events from zero, and keep the applications waiting at them until the block ends."""
        released = threading.Event()
        for event in events:
            self._holds[event], self.executions[event] = released, 0
        try:
            yield
        finally:
            released.set()

    def has_seen(self, events: Collection[str]) -> bool:
        return all(self.executions[event] for event in events)

    def record(self, event: str) -> bytes:
        with self._lock:
            self.executions[event] += 1
        if event in self._holds:
            self._holds[event].wait()
        return b"drop" if event in self.dropped else b"continue"


class _Handler(socketserver.StreamRequestHandler):
    server: Ledger

    def handle(self) -> None:
        with suppress(ConnectionError):  # the task was killed
            self.wfile.write(self.server.record(self.rfile.readline().decode().strip()))
