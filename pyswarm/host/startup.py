"""Watches a node's daemons while they start: whether they are working or crashing, and what they logged last."""

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from pyswarm.host import supervisor
from pyswarm.host.deadline import IdleDeadline, any_busy

MAX_CRASHES = 4
"""The number of restarts after which a daemon counts as unable to start."""
CRASH_CHECK_PERIOD = 2.0
_LOG_TAIL = 8192
"""Bytes read from the end of a log file."""


class StartupWatch:
    """Decides when to give up waiting for a node's daemons to start.

    It gives up if a daemon crashes repeatedly, or once the daemons have spent a total of `seconds` using neither CPU
    nor disk. Daemons that stay busy get longer, up to a limit."""

    def __init__(self, state: Path, run: Path, seconds: float, *, systemd: bool) -> None:
        self._run = run
        self._systemd = systemd
        self.deadline = IdleDeadline(seconds, lambda: daemons_busy(state))
        self._earlier_restarts: dict[str, int] = {}
        self._next_check = time.monotonic()

    def failure(self) -> str:
        """Return why the caller should stop waiting for the daemons to start, or "" to keep waiting. Poll this at least
        once a second."""
        if name := self.crashing():
            return f"the {name} exited {MAX_CRASHES} times while starting"
        return f"gave up after {self.deadline.elapsed:.0f} s" if self.deadline.expired() else ""

    def crashing(self) -> str:
        """Return the name of a daemon that has been restarted `MAX_CRASHES` times during this watch, or ""."""
        if time.monotonic() < self._next_check:
            return ""
        self._next_check = time.monotonic() + CRASH_CHECK_PERIOD
        for name in supervisor.MODULES:
            count = self._restarts(name)
            # A new supervisor counts from zero again.
            earlier = self._earlier_restarts[name] = min(count, self._earlier_restarts.get(name, count))
            if count - earlier >= MAX_CRASHES:
                return name
        return ""

    def _restarts(self, name: str) -> int:
        if not self._systemd:
            return supervisor.restart_count(self._run, name)
        count = _output("systemctl", "show", "--value", "--property=NRestarts", f"pyswarm-{name}.service")
        return int(count) if count.isdecimal() else 0


def daemons_busy(state: Path) -> bool:
    """Return whether any of the node's daemons, or their child processes, is using the CPU or waiting for a disk.
    `state` is the node's state directory."""
    return any_busy(_daemon_pids(state))


def _daemon_pids(state: Path) -> Iterator[int]:
    """Yield the pids of the node's daemons, found by their command lines. The daemons' lock files would not do, because
    a daemon takes its lock only after it has loaded its modules."""
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            with suppress(OSError):
                if (entry / "cmdline").read_bytes().split(b"\0")[1:4:2] == [b"-m", os.fsencode(state)]:
                    yield int(entry.name)


def recent_logs(state: Path, *, systemd: bool, lines: int = 3) -> str:
    """Return the last lines that each daemon logged, indented and prefixed with its name."""
    return "\n".join(
        f"  {name}: {line}"
        for name in ("supervisor", *supervisor.MODULES)
        for line in log_tail(state, name, systemd=systemd, lines=lines)
    )


def log_tail(state: Path, name: str, *, systemd: bool, lines: int) -> Sequence[str]:
    """Return the last lines of one daemon's log: from the journal under systemd, otherwise from its log file."""
    if not systemd:
        return file_tail(state / "log" / f"{name}.log", lines)
    # Unlike --unit, this match leaves out systemd's own lines about restarts.
    unit = f"_SYSTEMD_UNIT=pyswarm-{name}.service"
    return _output("journalctl", "--boot", "--quiet", "--output=cat", f"--lines={lines}", unit).splitlines()


def file_tail(path: Path, lines: int) -> Sequence[str]:
    """Return the last lines of a file, or none if it cannot be read."""
    with suppress(OSError), path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _LOG_TAIL))
        return file.read().decode(errors="replace").strip().splitlines()[-lines:]
    return ()


def _output(*command: str) -> str:
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    except OSError:
        return ""
    return done.stdout.decode(errors="replace").strip()
