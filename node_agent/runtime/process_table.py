"""Describes the machine's processes as `ps -ef` does. It reads /proc, because a node need not have `ps`."""

import os
import pwd
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from pyswarm.plumbing.clock import SystemClock

_PTS_MAJOR = 136


def process_rows(pids: Iterable[int]) -> list[list[str]]:
    """Return UID, PID, PPID, C, STIME, TTY, TIME and CMD for each of these processes that still exists."""
    rows: list[list[str]] = []
    for pid in sorted(pids):
        with suppress(OSError, IndexError):
            rows.append(_row(Path(f"/proc/{pid}")))
    return rows


def _row(directory: Path) -> list[str]:
    name, _, rest = (directory / "stat").read_text(errors="replace").rpartition(") ")
    fields, ticks = rest.split(), os.sysconf("SC_CLK_TCK")
    command = (directory / "cmdline").read_text(errors="replace").replace("\0", " ").strip()
    terminal, used = int(fields[4]), (int(fields[11]) + int(fields[12])) / ticks
    age = time.clock_gettime(time.CLOCK_BOOTTIME) - int(fields[19]) / ticks
    minutes, seconds = divmod(int(used), 60)
    return [
        _user_name(directory.stat().st_uid),
        directory.name,
        fields[1],
        str(min(99, int(100 * used / max(age, 1)))),
        time.strftime("%H:%M" if age < 86400 else "%b%d", time.localtime(SystemClock().now() - age)),
        f"pts/{os.minor(terminal)}" if os.major(terminal) == _PTS_MAJOR else "?",
        f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}",
        command or f"[{name.partition('(')[2]}]",
    ]


def _user_name(uid: int) -> str:
    with suppress(KeyError):
        return pwd.getpwuid(uid).pw_name
    return str(uid)
