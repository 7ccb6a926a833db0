"""Warns about a project on a file system without Unix permissions, such as a Windows drive under WSL."""

import stat
from pathlib import Path

from deployer.events import Notice
from deployer.loading import Stack
from deployer.notes import lasting_notice
from pyswarm.status.note_codes import NoteCode


def check_modes(stack: Stack) -> Notice | None:
    """Return a warning if the project's Compose and env files all have mode 777. Blocking.

    These files reveal the file system, whereas a bound path may have that mode on purpose."""
    if stack.sources is None:
        return None
    paths = [Path(stack.sources.root, file.name) for file in stack.sources.files]
    modes = {stat.S_IMODE(path.stat().st_mode) for path in paths if path.is_file()}
    if modes != {0o777}:
        return None
    return lasting_notice(
        NoteCode.FILES_WORLD_WRITABLE,
        "the project's files have mode 777, as on a Windows drive, and keep it in binds and images. Programs such as "
        "MySQL ignore a configuration that everyone may write: use a Linux file system, and run `chmod go-w` on them",
    )
