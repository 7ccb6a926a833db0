"""Receives a command's terminal from the OCI runtime (`--console-socket`)."""

import os
import socket
from contextlib import suppress
from pathlib import Path

from node_agent.socket_paths import short_address
from pyswarm.plumbing.concurrency import readable


class ConsoleSocket:
    def __init__(self, path: Path) -> None:
        self.path = path
        self._connection: socket.socket | None = None
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        path.unlink(missing_ok=True)
        try:
            with short_address(path) as address:
                self._listener.bind(address)
        except OSError:
            self._listener.close()
            raise
        self._listener.listen(1)

    async def wait(self) -> None:
        """Wait until `take` has something to read."""
        await readable(self._listener.fileno())
        await readable(self._accept().fileno())

    def take(self) -> int | None:
        """Return the terminal's master side, or None if the runtime has not sent it."""
        with suppress(BlockingIOError):
            for terminal in socket.recv_fds(self._accept(), 4096, 1)[1]:
                os.set_inheritable(terminal, False)
                return terminal
        return None

    def _accept(self) -> socket.socket:
        if self._connection is None:
            self._connection = self._listener.accept()[0]
            self._connection.setblocking(False)
        return self._connection

    def close(self) -> None:
        self._listener.close()
        if self._connection is not None:
            self._connection.close()
        self.path.unlink(missing_ok=True)
