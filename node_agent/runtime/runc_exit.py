"""Learns the exit code of a command while `runc exec` is still running.

runc relays the command's output through pipes of its own, and exits only once every process has closed those. If a
background process keeps them open, only runc's debug log has the command's exit code."""

import asyncio
import json
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

_CHUNK = 1 << 16


class RuncExit:
    """Reads the log of one `runc exec` from a named pipe, and calls `on_exit` when the command has exited."""

    def __init__(self, pidfile: Path, on_exit: Callable[[], None]) -> None:
        self.code: int | None = None
        self._pidfile = pidfile
        self._on_exit = on_exit
        self._path = pidfile.with_suffix(".log")
        self._partial_line = b""
        self._path.unlink(missing_ok=True)  # an earlier agent may have left it
        os.mkfifo(self._path, 0o600)
        # Opened for writing too, so that the pipe never reports its end.
        self._descriptor = os.open(self._path, os.O_RDWR | os.O_NONBLOCK)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._descriptor, self._read)

    @property
    def options(self) -> tuple[str, ...]:
        """runc's global options. It still prints its errors on standard error, as plain text."""
        return "--debug", f"--log={self._path}", "--log-format=json"

    def _read(self) -> None:
        *lines, self._partial_line = (self._partial_line + os.read(self._descriptor, _CHUNK)).split(b"\n")
        for line in lines:
            if b'"process exited"' in line:
                self._note_exit(line)

    def _note_exit(self, line: bytes) -> None:
        with suppress(OSError, ValueError, KeyError):  # runc's own exit then gives the code
            entry = json.loads(line)
            if entry["pid"] == int(self._pidfile.read_text()):
                self.code = int(entry["status"])
                self._on_exit()

    def close(self) -> None:
        if self._descriptor >= 0:
            self._loop.remove_reader(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1
        self._path.unlink(missing_ok=True)
