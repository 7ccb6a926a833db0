"""What `runc start` and `runc delete` do in the usual case, without the cost of their processes.

`root` is the directory of runc's own state.
"""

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
    """Have the container's command run. False when that is left to the runtime."""
    if not container.record.known_to_runc or container.record.hooked:
        return False
    fifo = exec_fifo(root, container.task_id)
    if fifo.exists() and _waits_to_start(container.pid) and await _release(container, fifo):
        return True
    if _waits_to_start(container.pid):
        return False
    # It runs already; an agent that was killed in the middle has left the FIFO.
    fifo.unlink(missing_ok=True)
    return True


def _waits_to_start(pid: int) -> bool:
    """Whether a container's process is still runc's own, which has a name of its own."""
    return read_text(Path(f"/proc/{pid}/comm")).startswith("runc:[")


async def _release(container: Container, fifo: Path) -> bool:
    """Let init go the way `runc start` does: it waits for a reader of its FIFO, writes one byte and then
    executes the command; the FIFO is removed, which is how runc tells `created` from `running`.
    False when that does not work out, and runc should try itself."""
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
    """Where runc's init waits for a reader before it executes the command."""
    return root / task_id / "exec.fifo"


def never_ran(container: Container, root: Path, log: Path) -> bool:
    """Whether the container ended because an agent was killed just while it let init go: its reader was
    gone before init had written, which init says in the log. Nothing of the command has run."""
    if not container.record.known_to_runc or not container.ended.done() or container.ended.result().code != 1:
        return False
    if not exec_fifo(root, container.task_id).exists():
        return False
    with suppress(OSError), log.open("rb") as file:
        text = file.read(4096)
        return _BROKEN_START in text and text.count(b"\n") == 1
    return False


def delete(container: Container, root: Path) -> bool:
    """What `runc delete` does for a container that has ended, without its process: remove the cgroups,
    which the kernel refuses while anything runs in them, then runc's record. False when it is not that
    simple (another runtime, systemd's scopes, processes left in the cgroup)."""
    if not container.record.known_to_runc or container.record.systemd or container.record.hooked:
        return False
    if not container.ended.done():
        return False
    if not cgroups.remove(container.layout, container.record.cgroup):
        return False
    shutil.rmtree(root / container.task_id, ignore_errors=True)
    return True
