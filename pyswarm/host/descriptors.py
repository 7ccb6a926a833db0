"""Ties a raw file descriptor to a `with` block."""

import os
from collections.abc import Generator
from contextlib import contextmanager


@contextmanager
def closing_fd(descriptor: int) -> Generator[int]:
    """Yield the descriptor, and close it when the block ends."""
    try:
        yield descriptor
    finally:
        os.close(descriptor)
