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


def is_clone(directory: Path, other: str, commit: str) -> bool:
    """Return whether `directory` is the same project as the directory `other`, which was checked out at `commit`: its
    repository has that commit, and both have the same path within the repository."""
    commit = commit.removesuffix("-dirty")
    if not commit.isalnum():
        return False
    try:
        _git(directory, "cat-file", "-e", f"{commit}^{{commit}}")
        return f"{other}/".endswith("/" + _git(directory, "rev-parse", "--show-prefix"))
    except (OSError, subprocess.SubprocessError):
        return False


def _git(directory: Path, *arguments: str) -> str:
    command = ["git", "--no-optional-locks", "-c", "core.fsmonitor=false", "-C", str(directory), *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT, check=True)
    return done.stdout.decode(errors="replace").strip()
