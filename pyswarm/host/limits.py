"""Raises a daemon's resource limits, and recognizes errors that mean a resource is exhausted."""

import errno
import logging
import os
import resource
import threading
from contextlib import suppress
from pathlib import Path
lazy import asyncio

from pyswarm.plumbing.clock import in_step

log = logging.getLogger(__name__)

THREAD_CHECK_PERIOD = 1.0
"""Seconds between checks whether a thread can be started."""
INOTIFY_INSTANCES = 8192
"""The number of inotify instances to allow per user; the kernel's default is 128. On cgroup v2 each container's conmon
uses one instance, and containers that run as root count towards root's limit."""
DATAGRAM_QUEUE = 512
"""The number of datagrams that a Unix socket queues. This is systemd's value; the kernel's default is 10."""
_EXHAUSTED = frozenset(
    (
        errno.EAGAIN,  # the process limit is reached
        errno.EDQUOT,
        errno.EMFILE,
        errno.ENFILE,
        errno.ENOMEM,
        errno.ENOSPC,
        errno.EROFS,
    )
)


def raise_file_limit() -> None:
    """Raise the open file limit as far as the machine allows. An agent needs about a dozen file descriptors per
    container. A manager needs one for every connected client, even an unauthenticated one."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        ceiling = max(hard, int(Path("/proc/sys/fs/nr_open").read_text()))
        resource.setrlimit(resource.RLIMIT_NOFILE, (ceiling, ceiling))
        return
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def is_scarce(descriptor: int) -> bool:
    """Return whether the process is running short of file descriptors, judging by the number of a newly opened one.

    The kernel always gives out the lowest free number, so a number in the last quarter of the open file limit means
    that three quarters are in use. Optional features must leave that last quarter free.
    """
    return descriptor >= resource.getrlimit(resource.RLIMIT_NOFILE)[0] * 3 // 4


def raise_inotify_limit(setting: Path = Path("/proc/sys/fs/inotify/max_user_instances")) -> None:
    """Raise the limit of inotify instances."""
    raise_sysctl(setting, INOTIFY_INSTANCES)


def raise_datagram_queue_limit() -> None:
    """Raise the limit for sockets that are created from now on."""
    raise_sysctl(Path("/proc/sys/net/unix/max_dgram_qlen"), DATAGRAM_QUEUE)


def raise_sysctl(setting: Path, minimum: int) -> None:
    """Raise a kernel setting to `minimum` if it exists and that is permitted. Never lowers it."""
    with suppress(OSError, ValueError):
        if int(setting.read_text()) < minimum:
            setting.write_text(str(minimum))


def keep_threads_at_fork() -> None:
    """Turn off gRPC's fork support, which would stop gRPC's threads before each fork and restart them afterwards.

    pyswarm does not need it, because its child processes exec immediately and never use gRPC. It is also harmful when
    the machine has reached its process limit: the whole daemon blocks until a process can be created again, and gRPC is
    left without threads.
    """
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")


def lacking(error: BaseException) -> bool:
    """Return whether the error means that a resource is exhausted (descriptors, processes, memory, disk space) or the
    disk is read-only. The failed operation was valid, and may succeed if it is retried later.
    """
    if isinstance(error, OSError):
        return error.errno in _EXHAUSTED
    return isinstance(error, MemoryError) or "can't start new thread" in str(error)


async def restart_after_thread_exhaustion() -> None:
    """Watch for the machine running out of threads. Once threads can be started again, exit so that this daemon is
    restarted.

    The restart is needed because gRPC does not recover from a failure to start a thread: its calls hang forever, even
    past their deadlines. A daemon loses no state by restarting.
    """
    refused = False
    while True:
        await asyncio.sleep(in_step(THREAD_CHECK_PERIOD))
        try:
            threading.Thread(target=int, daemon=True).start()
        except RuntimeError:
            if not refused:
                log.warning(
                    "the machine has run out of processes: this daemon cannot start threads, and will restart "
                    "itself when processes can be started again"
                )
            refused = True
        else:
            if refused:
                log.warning("the machine can start new processes again: restarting this daemon")
                logging.shutdown()
                os._exit(os.EX_TEMPFAIL)
