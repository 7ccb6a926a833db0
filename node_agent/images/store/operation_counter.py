"""Counts running operations, so that a clean-up can wait until there are none."""

import asyncio


class OperationCounter:
    """A context manager that any number of operations can be inside at once."""

    def __init__(self) -> None:
        self._count = 0
        self.idle = asyncio.Event()
        self.idle.set()

    def __enter__(self) -> None:
        self._count += 1
        self.idle.clear()

    def __exit__(self, *error: object) -> None:
        self._count -= 1
        if not self._count:
            self.idle.set()
