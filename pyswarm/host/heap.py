"""Returns a daemon's freed memory to the kernel.

glibc's malloc shrinks a heap only at its end. One live block there keeps the freed buffers of an upload resident."""

import asyncio
import ctypes

from pyswarm.plumbing.clock import in_step

TRIM_PERIOD = 10.0
_M_ARENA_MAX = -8
_libc = ctypes.CDLL(None)


def share_between_threads() -> None:
    """Let new threads use the existing heaps. With a heap of its own, each would keep its freed buffers to itself."""
    if hasattr(_libc, "mallopt"):
        _libc.mallopt(_M_ARENA_MAX, 1)


def trim() -> None:
    """Release the unused pages inside all heaps. Does nothing with other C libraries."""
    if hasattr(_libc, "malloc_trim"):
        _libc.malloc_trim(ctypes.c_size_t(0))


async def keep_trimming() -> None:
    while True:
        await asyncio.sleep(in_step(TRIM_PERIOD))
        trim()
