"""Linux system calls that `os` and `signal` lack in Pythons built for old systems, such as conda's.

Each behaves like the standard library's function of its name, and raises OSError.
"""

import functools
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import ctypes

# These numbers are the same on amd64 and arm64.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1


def pidfd_open(pid: int, flags: int = 0) -> int:
    return _check(_libc().syscall(_SYS_PIDFD_OPEN, pid, flags))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    _check(_libc().syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, None, 0))


def memfd_create(name: str) -> int:
    return _check(_libc().memfd_create(name.encode(), _MFD_CLOEXEC))


@functools.cache
def _libc() -> ctypes.CDLL:
    import ctypes  # clients import this module, but do not call it

    return ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> int:
    import ctypes

    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
