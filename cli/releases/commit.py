"""Finds the git commit that a project's directory is checked out at."""

from __future__ import annotations

import subprocess
from pathlib import Path

TIMEOUT = 2.0
"""The timeout of a git command, in seconds. After a timeout, the deploy records no commit."""


def checked_out(directory: Path) -> tuple[str, str]:
    """Return the commit and its subject, or two empty strings outside a repository. The commit ends in `-dirty` if
    tracked files in the directory have uncommitted changes; the subject is then left out."""
    if not any((each / ".git").exists() for each in (directory, *directory.parents)):
        return "", ""
    try:
        commit, _, subject = _git(directory, "log", "-1", "--no-show-signature", "--format=%H %s").partition(
            " "
        )
        dirty = _git(directory, "status", "--porcelain", "--untracked-files=no", "--", ".")
    except (OSError, subprocess.SubprocessError):
        return "", ""
    return (f"{commit}-dirty", "") if dirty else (commit, subject)


def _git(directory: Path, *arguments: str) -> str:
    command = ["git", "--no-optional-locks", "-c", "core.fsmonitor=false", "-C", str(directory), *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT, check=True)
    return done.stdout.decode(errors="replace").strip()
