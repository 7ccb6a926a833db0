"""Caps the memory of the manager's child processes that load users' projects: the git job and the web UI."""

import resource

CAP = 1536 << 20
"""The bytes of heap and thread stacks that such a process may allocate. Loading 3,000 services takes 200 MiB."""
DESCRIPTION = f"{CAP >> 20:,} MiB"
_USUAL_STACK = 8 << 20
_THREADS = 64
"""More threads than asyncio's executor and gRPC start together."""


def apply(cap: int = CAP) -> None:
    """Make this process's allocations beyond `cap` raise MemoryError. A lower limit stays.

    RLIMIT_DATA counts private writable memory. Unlike RLIMIT_AS, it ignores the address space that malloc reserves for
    each thread, and read-only maps such as git's packs. A child process gets a cap of its own, of the same size."""
    stack, _ = resource.getrlimit(resource.RLIMIT_STACK)
    cap += _THREADS * max(0, stack - _USUAL_STACK)  # a thread's stack counts in full, although little is used
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or soft > cap:
        resource.setrlimit(resource.RLIMIT_DATA, (cap, hard))


def is_reached(error: Exception) -> bool:
    """Return whether the error is a MemoryError, or a task group's error that contains one."""
    return ExceptionGroup("", [error]).subgroup(MemoryError) is not None
