"""Telling resource exhaustion from other errors, and raising resource limits."""

import errno
from pathlib import Path

import pytest

from pyswarm.host.limits import INOTIFY_INSTANCES, lacking, raise_inotify_limit


@pytest.mark.parametrize(
    ("error", "lacks"),
    [
        (OSError(errno.EMFILE, "Too many open files"), True),
        (BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable"), True),
        (OSError(errno.ENOSPC, "No space left on device"), True),
        (OSError(errno.EROFS, "Read-only file system"), True),
        (RuntimeError("can't start new thread"), True),
        (MemoryError(), True),
        (FileNotFoundError(errno.ENOENT, "No such file"), False),
        (PermissionError(errno.EPERM, "Operation not permitted"), False),
        (RuntimeError("a fault of ours"), False),
    ],
)
def test_exhausted_resources_are_recognized_from_errors(error: Exception, lacks: bool) -> None:
    assert lacking(error) == lacks


@pytest.mark.parametrize(("before", "after"), [(128, INOTIFY_INSTANCES), (100_000, 100_000)])
def test_inotify_instances_are_raised_and_never_lowered(tmp_path: Path, before: int, after: int) -> None:
    setting = tmp_path / "max_user_instances"
    setting.write_text(f"{before}\n")
    raise_inotify_limit(setting)
    assert int(setting.read_text()) == after


def test_a_limit_that_cannot_be_changed_is_ignored(tmp_path: Path) -> None:
    raise_inotify_limit(tmp_path / "missing")
