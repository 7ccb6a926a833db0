"""Carries HAProxy's access log from a datagram socket to its file, in detached processes that outlive the agent.

HAProxy never waits for its log. If it wrote to a file or pipe, its threads would share a lock, and drop their lines
whenever the thread that holds it is preempted. On a socket, they drop lines only while its queue is full. One `dd`
empties that queue into a large pipe, and a second one writes to the disk, which may stall."""

import fcntl
import os
import socket
import subprocess
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from node_agent.socket_paths import short_address
from pyswarm.host.limits import raise_datagram_queue_limit

MAX_LINE = 8192
PIPE_SIZE = 1 << 20
_RECEIVE = f"dd bs={MAX_LINE} <&3 & read _ </proc/self/fd/$1; sleep 1; kill $!"
"""dd would read the socket forever. So this waits until HAProxy's exit closes the pipe `$1`, gives dd a second for the
last lines, and kills it."""
_WRITE = f"until dd bs={PIPE_SIZE} <&3; do sleep 1; done"
"""Each read empties the pipe, so the lines of an old and a new HAProxy stay whole. dd fails while the disk is full."""


@contextmanager
def log_socket(address: Path, path: Path) -> Generator[int]:
    """Append the datagrams that are sent to `address` to the file `path`.

    Yields a descriptor for the sender to inherit. The copying ends when no process has it open."""
    if not path.exists():  # mkdir and O_CREAT wait for a frozen file system, even if the name exists
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch()
    raise_datagram_queue_limit()
    with ExitStack() as stack:

        def closing(descriptor: int) -> int:
            stack.callback(os.close, descriptor)
            return descriptor

        log = closing(os.open(path, os.O_WRONLY | os.O_APPEND))
        receiver = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        address.unlink(missing_ok=True)
        receiver.bind(stack.enter_context(short_address(address)))
        address.chmod(0o666)
        reader, writer = map(closing, os.pipe())
        with suppress(PermissionError):  # above the machine's limit
            fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_SIZE)
        watched, held = map(closing, os.pipe())
        _detach(_WRITE, reader, log)
        _detach(_RECEIVE, receiver.fileno(), writer, watched)
        yield held


def _detach(script: str, source: int, target: int, *inherited: int) -> None:
    """Start a script that reads `source` as descriptor 3. Its arguments are the inherited descriptors."""
    subprocess.run(
        ["sh", "-c", f"exec 3<&0; {{ {script}; }} &", "sh", *map(str, inherited)],
        stdin=source,
        stdout=target,
        stderr=subprocess.DEVNULL,
        pass_fds=inherited,
        cwd="/",
        start_new_session=True,
        check=False,
    )
