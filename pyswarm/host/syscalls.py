"""Linux system calls that `os` and `signal` lack in Pythons built for old systems, such as conda's.

Each behaves like the standard library's function of its name, and raises OSError.
"""

import functools
import os
from pathlib import Path
lazy import ctypes  # clients import this module, but do not call it

# These numbers are the same on amd64 and arm64.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1


def pidfd_open(pid: int) -> int:
    return checked(_libc().syscall(_SYS_PIDFD_OPEN, pid, 0))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    checked(_libc().syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, None, 0))


def memfd_create(name: str) -> int:
    return checked(_libc().memfd_create(name.encode(), _MFD_CLOEXEC))


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def checked(result: int, path: Path | str | None = None) -> int:
    """Return the result of a call into the C library. Raises OSError, which names `path`, if the call has failed."""
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), None if path is None else str(path))
    return result
