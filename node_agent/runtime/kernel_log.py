"""Finds OOM kills (processes killed for running out of memory) in the kernel's log, for containers whose cgroup no
longer exists.

systemd removes a container's scope as soon as it is empty, often before conmon or the agent has read `memory.events`.
The kernel's log still names the victim and its cgroup (mm/oom_kill.c).
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator


def oom_killed(cgroup: str, pid: int = 0) -> bool:
    """Return whether the kernel logged an OOM kill in the cgroup, or of the process. False if the log is unreadable."""
    return mentions_oom_kill(_records(), cgroup, pid)


def mentions_oom_kill(records: Iterable[bytes], cgroup: str, pid: int) -> bool:
    """Return whether a kernel log record reports an OOM kill in the cgroup or of the process `pid`. Both are checked
    because the kernel rate-limits the line that names the cgroup.
    """
    pattern = rb"oom-kill:.*,task_memcg=%s[,/]|ut of memory.*: Killed process %d "
    search = re.compile(pattern % (re.escape(os.fsencode(cgroup)), pid)).search
    return any(map(search, records))


def _records() -> Iterator[bytes]:
    """Yield the records in the kernel's ring buffer; each read returns one."""
    try:
        descriptor = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return
    try:
        while True:
            try:
                record = os.read(descriptor, 8192)
            except BrokenPipeError:  # the record was overwritten; the next read continues with the oldest
                continue
            except OSError:
                return
            if not record:
                return
            yield record
    finally:
        os.close(descriptor)
