"""Does the work of `runc start` and `runc delete` directly in the common case, to avoid starting runc.

In this module's functions, the parameter `root` is runc's state directory."""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from node_agent.runtime import cgroups
from node_agent.runtime.container import Container
from node_agent.runtime.processes import read_text, readable

_FIFO_TIMEOUT = 10.0
_BROKEN_START = b"write exec fifo"


async def start(container: Container, root: Path) -> bool:
    """Start a created container's command without running `runc start`. Returns False if the caller must run the OCI
    runtime's own `start` instead."""
    if not container.record.known_to_runc or container.record.hooked:
        return False
    fifo = exec_fifo(root, container.task_id)
    if fifo.exists() and _waits_to_start(container.pid) and await _release(container, fifo):
        return True
    if _waits_to_start(container.pid):
        return False
    # It is already running; an agent that was killed while starting it left the FIFO behind.
    fifo.unlink(missing_ok=True)
    return True


def _waits_to_start(pid: int) -> bool:
    """Return whether the container's process is still runc's init, which is recognized by its name."""
    return read_text(Path(f"/proc/{pid}/comm")).startswith("runc:[")


async def _release(container: Container, fifo: Path) -> bool:
    """Let the container's init execute its command, as `runc start` does.

    Init waits for a reader on its FIFO, writes one byte, and executes the command. The FIFO is then removed,
    which is how runc distinguishes `running` from `created`. Returns False if this fails and runc should try
    instead.
    """
    try:
        if not stat.S_ISFIFO(fifo.stat().st_mode):
            return False
        descriptor = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        async with asyncio.timeout(_FIFO_TIMEOUT):
            await readable(descriptor, container.ended)
        data = os.read(descriptor, 16)
    except (TimeoutError, BlockingIOError):
        return container.ended.done()
    finally:
        os.close(descriptor)
    fifo.unlink(missing_ok=True)
    return bool(data) or container.ended.done()


def exec_fifo(root: Path, task_id: str) -> Path:
    """Return the FIFO on which runc's init waits before it executes the command."""
    return root / task_id / "exec.fifo"


def never_ran(container: Container, root: Path, log: Path) -> bool:
    """Return whether the container exited without running its command, because the agent was killed while starting it.

    Before it runs the command, runc's init process writes to a FIFO that the agent reads. If the agent is gone, that
    write fails, and this function finds the error in the file `log`.
    """
    if not container.record.known_to_runc or not container.ended.done() or container.ended.result().code != 1:
        return False
    if not exec_fifo(root, container.task_id).exists():
        return False
    with suppress(OSError), log.open("rb") as file:
        text = file.read(4096)
        return _BROKEN_START in text and text.count(b"\n") == 1
    return False


def delete(container: Container, root: Path) -> bool:
    """Delete an exited container as `runc delete` does, but without running runc: remove its cgroups, then its entry in
    runc's state directory `root`.

    Returns False if the caller must run the OCI runtime's own `delete` instead. That is the case if the runtime is not
    runc, the container has a systemd scope or OCI hooks, or processes are left in its cgroups.
    """
    if not container.record.known_to_runc or container.record.systemd or container.record.hooked:
        return False
    if not container.ended.done():
        return False
    if not cgroups.remove(container.layout, container.record.cgroup):
        return False
    shutil.rmtree(root / container.task_id, ignore_errors=True)
    return True
