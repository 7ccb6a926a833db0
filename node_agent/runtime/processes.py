"""Helpers for watching processes that are not the agent's children: pidfds, start times and exits."""

import asyncio
import os
import select
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from pyswarm.host import syscalls
from pyswarm.plumbing.concurrency import readable, within


def read_text(path: Path) -> str:
    """Read a small file or a /proc file, or return "" if it does not exist. Other errors are raised, so that an agent
    that has run out of descriptors does not conclude that a container is gone."""
    try:
        return path.read_text()
    except FileNotFoundError, NotADirectoryError, ProcessLookupError:
        return ""


def start_time(pid: int) -> int:
    """Return a process's start time in clock ticks since boot (field 22 of proc(5) stat), or 0 if it has exited.
    Together with the pid, it identifies a process until the next reboot."""
    try:
        descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError, ProcessLookupError:
        return 0
    try:
        text = os.read(descriptor, 4096)
    except ProcessLookupError:
        return 0
    finally:
        os.close(descriptor)
    fields = text[text.rfind(b")") + 2 :].split()
    return 0 if fields[0] in (b"Z", b"X") else int(fields[19])


def open_process(pid: int, started: int) -> int | None:
    """Return a pidfd of the process with this pid and start time, or None if it has exited."""
    return open_verified(pid, lambda: started != 0 and start_time(pid) == started)


def open_verified(pid: int, is_expected: Callable[[], bool]) -> int | None:
    """Return a pidfd of a process, or None if it has exited or if its pid now belongs to another process."""
    try:
        descriptor = syscalls.pidfd_open(pid)
    except ProcessLookupError:
        return None
    try:
        if is_expected():
            return descriptor
    except OSError:
        os.close(descriptor)
        raise
    os.close(descriptor)
    return None


def read_pid(text: str) -> int:
    """Parse the text of a pid file. Returns 0 if it has no number (yet)."""
    with suppress(ValueError):
        return int(text.strip())
    return 0


def alive(descriptor: int) -> bool:
    """Return whether the process of a pidfd is still running. This polls the pidfd instead of sending signal 0, which
    would also succeed for a zombie."""
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return not poll.poll(0)


async def exits_within(descriptor: int, timeout: float) -> bool:
    """Return whether the process of a pidfd exits within `timeout` seconds."""
    return await within(timeout, readable(descriptor))


def kill_and_reap(process: subprocess.Popen[bytes]) -> None:
    """Kill a child process. One that waits for a disk cannot die yet, so a thread reaps it later."""
    process.kill()
    try:
        process.wait(0.05)
    except subprocess.TimeoutExpired:
        asyncio.get_running_loop().run_in_executor(None, process.wait)
