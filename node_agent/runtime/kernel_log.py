"""Finds OOM kills (processes killed for running out of memory) in the kernel's log.

systemd removes a container's scope as soon as it is empty, often before conmon or the agent has read `memory.events`.
The kernel's log still names the victim and its cgroup (mm/oom_kill.c).
"""

import os
import re
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import PurePosixPath

from pyswarm.host.descriptors import closing_fd

_CONTEXT = re.compile(r"oom-kill:.*,(?:oom_memcg=(.*)|global_oom),task_memcg=(.*?),task=")
_VICTIM = re.compile(r"(Memory cgroup o|O)ut of memory.*: Killed process (\d+) .*oom_score_adj:(-?\d+)")


@dataclass(frozen=True, slots=True)
class OomKill:
    """One killed process. Its cgroups are "" if the kernel's rate limit has dropped the line that names them."""

    pid: int
    score: int
    cgroup: str
    exhausted: str
    """The cgroup that reached its limit; "/" for the machine."""

    def came_from_above(self, cgroup: str) -> bool:
        """Return whether memory ran out above `cgroup`, rather than at that cgroup's own limit."""
        return self.exhausted == "/" or PurePosixPath(self.exhausted) in PurePosixPath(cgroup).parents


def oom_kills(records: Iterable[bytes] | None = None) -> list[OomKill]:
    """Return the OOM kills in the kernel's log, or in `records`, oldest first."""
    kills: list[OomKill] = []
    exhausted = cgroup = ""
    for line in map(os.fsdecode, _records() if records is None else records):
        if context := _CONTEXT.search(line):
            exhausted, cgroup = context.groups("/")
        elif victim := _VICTIM.search(line):
            kills.append(
                OomKill(int(victim[2]), int(victim[3]), cgroup, "/" if victim[1] == "O" else exhausted)
            )
            exhausted = cgroup = ""
    return kills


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


@contextmanager
def new_records() -> Generator[Iterator[bytes]]:
    """Yield an iterator over the records that the kernel logs from now until the iterator is read."""
    with _opened(os.SEEK_END) as records:
        yield records


def _records() -> Iterator[bytes]:
    with _opened(os.SEEK_SET) as records:
        yield from records


@contextmanager
def _opened(position: int) -> Generator[Iterator[bytes]]:
    """Yield the records of the kernel's ring buffer from its start or end on; none if it is unreadable."""
    with ExitStack() as stack:
        try:
            descriptor = stack.enter_context(closing_fd(os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK)))
            os.lseek(descriptor, 0, position)
            records = _read(descriptor)
        except OSError:
            records = iter(())
        yield records


def _read(descriptor: int) -> Iterator[bytes]:
    while True:
        try:
            record = os.read(descriptor, 8192)  # each read returns one record
        except BrokenPipeError:  # the record was overwritten; the next read continues with the oldest
            continue
        except OSError:
            return
        if not record:
            return
        yield record
