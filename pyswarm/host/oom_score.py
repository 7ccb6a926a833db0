"""Reads and writes `oom_score_adj`, which decides the process that the kernel kills when memory runs out."""

from contextlib import suppress
from pathlib import Path

BUILD = COPY = 1000


def read(pid: int) -> int:
    """Return a process's value, or 0 if it has exited."""
    try:
        return int(Path(f"/proc/{pid}/oom_score_adj").read_text())
    except OSError:
        return 0


def write(pid: int, score: int) -> None:
    with suppress(OSError):  # it has exited
        Path(f"/proc/{pid}/oom_score_adj").write_text(str(score))


def unprotect(pid: int) -> None:
    """Take away the protection that a child process has inherited from a daemon."""
    if read(pid) < 0:
        write(pid, 0)
