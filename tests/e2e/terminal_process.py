"""A command that runs on a pseudo-terminal."""

import contextlib
import os
import pty
import select
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.e2e.cluster import DEADLINE, Cluster


class TerminalProcess:
    """A program that runs on its own pseudo-terminal."""

    def __init__(self, cluster: Cluster, place: Path, *arguments: str) -> None:
        self._master, slave = pty.openpty()
        command = [sys.executable, "-m", "cli.main", *arguments]
        self.process = subprocess.Popen(
            command,
            stdin=slave,
            stdout=slave,
            stderr=slave,
            env={**cluster.environment, "TERM": "xterm"},
            cwd=place,
            start_new_session=True,
            preexec_fn=_controlling,
        )
        os.close(slave)
        self.text = ""

    def expect(self, what: str) -> None:
        end = time.monotonic() + DEADLINE
        while what not in self.text:
            assert time.monotonic() < end, f"never saw {what!r} in:\n{self.text}"
            if not select.select([self._master], [], [], 0.2)[0]:
                continue
            try:
                data = os.read(self._master, 65536)
            except OSError:
                data = b""
            assert data, f"the process exited without printing {what!r}:\n{self.text}"
            self.text += data.decode(errors="replace")

    def text_after_reading(self) -> str:
        """Return all output so far."""
        while select.select([self._master], [], [], 0)[0]:
            self.text += os.read(self._master, 65536).decode(errors="replace")
        return self.text

    def hang_up(self) -> None:
        """Close the terminal, but keep a descriptor for `close`."""
        os.close(self._master)
        self._master = os.open(os.devnull, os.O_RDWR)

    def type(self, text: str) -> None:
        os.write(self._master, text.encode())

    def end(self) -> int:
        """Read all remaining output, and return the exit code."""
        end = time.monotonic() + DEADLINE
        while self.process.poll() is None:
            assert time.monotonic() < end, f"the process did not exit:\n{self.text}"
            if select.select([self._master], [], [], 0.1)[0]:
                with contextlib.suppress(OSError):
                    self.text += os.read(self._master, 65536).decode(errors="replace")
        with contextlib.suppress(OSError):
            while select.select([self._master], [], [], 0)[0] and (data := os.read(self._master, 65536)):
                self.text += data.decode(errors="replace")
        return self.process.returncode

    def close(self) -> None:
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        os.close(self._master)


def _controlling() -> None:
    """Make the terminal the new session's controlling terminal, so that Ctrl-C sends a signal."""
    import fcntl
    import termios

    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
