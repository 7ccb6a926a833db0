"""Installed as `sitecustomize`: records where an agent uses its state directory from the thread of its event loop."""

import asyncio
import os
import sys
import traceback
from contextlib import suppress

UNAUDITED = ("stat", "lstat", "statvfs", "fsync", "pread", "write", "mknod")
"""Functions of `os` that raise no audit event of their own."""


def _install(state: str, report: int) -> None:
    def audit(event: str, arguments: tuple) -> None:
        if not arguments or not event.startswith(("open", "os.", "shutil.", "tempfile.")):
            return
        path = arguments[0]
        with suppress(RuntimeError, TypeError, OSError):  # outside the loop, or not a path
            asyncio.get_running_loop()
            path = os.readlink(f"/proc/self/fd/{path}") if isinstance(path, int) else os.fsdecode(path)  # noqa: PTH115
            if path.startswith(state):
                callers = [
                    f"{frame.f_globals['__name__']}:{line}"
                    for frame, line in traceback.walk_stack(sys._getframe())
                    if "/node_agent/" in frame.f_code.co_filename
                ]
                os.write(report, f"{event} at {' < '.join(callers[:5])}\n".encode())

    def audited(function):
        def call(*arguments, **options):
            audit(f"os.{function.__name__}", arguments)
            return function(*arguments, **options)

        for supported in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            if function in supported:
                supported.add(call)
        return call

    sys.addaudithook(audit)
    for name in UNAUDITED:
        setattr(os, name, audited(getattr(os, name)))


if sys.orig_argv[1:3] == ["-m", "node_agent.main"]:
    _install(sys.orig_argv[3], os.open(os.environ["DISK_AUDIT"], os.O_WRONLY | os.O_CREAT | os.O_APPEND))
