"""What a daemon may use of the machine, and whether an error says that there is no more of it."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import resource
import threading
from contextlib import suppress
from pathlib import Path

from pyswarm.clock import in_step

log = logging.getLogger(__name__)

LOOK_FOR_THREADS = 1.0
"""Seconds between two looks at whether there are any."""
INOTIFY_INSTANCES = 8192
"""For a user's processes together: on cgroup v2 each container's monitor has one, and root's containers count as root.
The kernel's default is 128."""
_WANTS = frozenset(
    (
        errno.EAGAIN,  # no more processes
        errno.EDQUOT,
        errno.EMFILE,
        errno.ENFILE,
        errno.ENOMEM,
        errno.ENOSPC,
        errno.EROFS,
    )
)


def raise_file_limit() -> None:
    """Use as many descriptors as the machine allows: a container costs an agent a dozen, and a caller of a manager's
    one, whoever it is."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        most = max(hard, int(Path("/proc/sys/fs/nr_open").read_text()))
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        return
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def raise_inotify_limit(setting: Path = Path("/proc/sys/fs/inotify/max_user_instances")) -> None:
    """Let this machine's containers be watched, where it may be changed; never fewer than before."""
    with suppress(OSError, ValueError):
        if int(setting.read_text()) < INOTIFY_INSTANCES:
            setting.write_text(str(INOTIFY_INSTANCES))


def keep_threads_at_fork() -> None:
    """Have gRPC leave its threads alone when this process starts another. It would end them before each fork and begin
    them anew after it, for children that go on using it; ours become another program at once. Where the machine has no
    more processes that blocks the whole process until there are some again, and leaves gRPC without threads."""
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")


def lacking(error: BaseException) -> bool:
    """Whether the machine has no more of something (descriptors, processes, memory, room on a disk) or its disk cannot
    be written: the same may succeed later, and says nothing of what it was tried for."""
    if isinstance(error, OSError):
        return error.errno in _WANTS
    return isinstance(error, MemoryError) or "can't start new thread" in str(error)


async def outlive_lack_of_threads() -> None:
    """End this process, which is begun anew at once, when the machine has refused it a thread and has some again. gRPC
    does not get over that: its calls hang for ever, past their deadlines. What a daemon has is made to outlive it."""
    refused = False
    while True:
        await asyncio.sleep(in_step(LOOK_FOR_THREADS))
        try:
            threading.Thread(target=int, daemon=True).start()
        except RuntimeError:
            if not refused:
                log.warning("the machine has no more processes")
            refused = True
        else:
            if refused:
                log.warning("the machine has processes again: this daemon begins anew")
                os._exit(os.EX_TEMPFAIL)
