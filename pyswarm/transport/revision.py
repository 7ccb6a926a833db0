"""The revision of a manager's state, in memory that it shares with its Engine API's process."""

from __future__ import annotations

import mmap
import os

_SIZE = 8


class SharedRevision:
    """Says without a call whether an answer of the manager still holds: it does while the number is the same as before
    it was asked for. 0 means that the manager has to be asked: a write is on its way, or another manager may lead."""

    def __init__(self, descriptor: int | None = None) -> None:
        """A new one, which says 0; or the one whose `descriptor` this process has inherited."""
        if descriptor is None:
            descriptor = os.memfd_create("pyswarm-revision")
            os.ftruncate(descriptor, _SIZE)
        self.descriptor = descriptor
        self._number = memoryview(mmap.mmap(descriptor, _SIZE)).cast("Q")

    def get(self) -> int:
        return self._number[0]

    def set(self, revision: int) -> None:
        self._number[0] = revision
