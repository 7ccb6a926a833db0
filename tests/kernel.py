"""Detects the behavior of this machine's kernel, where kernels differ."""

import os
from pathlib import Path


def soft_limit(asked: int) -> int:
    """Return the value that cgroup v1 shows for this soft memory limit. Some kernels accept the limit but do not store
    it."""
    group = Path(f"/sys/fs/cgroup/memory/soft-limit-{os.getpid()}")
    if not group.parent.is_dir():
        return asked
    group.mkdir()
    try:
        (group / "memory.soft_limit_in_bytes").write_text(str(asked))
        return int((group / "memory.soft_limit_in_bytes").read_text())
    finally:
        group.rmdir()
