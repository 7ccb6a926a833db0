"""The revision of a manager's state, in memory shared with its Engine API process."""

import mmap
import os

from pyswarm.host import syscalls

_SIZE = 8


class SharedRevision:
    """The revision of the cluster state (a counter of its writes), kept in memory that the manager shares with the
    Engine API process.

    The Engine API process reads the counter to validate its cached responses without calling the manager: a response
    stays valid while the counter is unchanged. The value 0 means that the cache must not be used, because a write is in
    progress or another manager may be the leader."""

    def __init__(self, descriptor: int | None = None) -> None:
        """Create a new revision set to 0, or open the one whose `descriptor` this process inherited."""
        if descriptor is None:
            descriptor = syscalls.memfd_create("pyswarm-revision")
            os.ftruncate(descriptor, _SIZE)
        self.descriptor = descriptor
        self._number = memoryview(mmap.mmap(descriptor, _SIZE)).cast("Q")

    def get(self) -> int:
        return self._number[0]

    def set(self, revision: int) -> None:
        self._number[0] = revision
