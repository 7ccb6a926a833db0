"""Asks git about a project's directory: its commit, and the files that are tracked or ignored."""

import subprocess
from dataclasses import replace
from pathlib import Path

from pyswarm.api import StackSources

TIMEOUT = 2.0
"""The timeout of a git command, in seconds. After a timeout, the deploy records no commit."""
LISTING_TIMEOUT = 120.0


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
    except OSError, subprocess.SubprocessError:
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
    except OSError, subprocess.SubprocessError:
        return False


def tracked_paths(directory: Path) -> frozenset[str]:
    """Return the absolute paths that the directory's repository tracks; none outside a repository."""
    return _listed(directory, "--cached")


def committed_paths(directory: Path) -> frozenset[str]:
    """Return the tracked paths whose files have not been edited since."""
    return tracked_paths(directory) - _listed(directory, "--modified")


def mark_committed_configs(sources: StackSources) -> StackSources:
    """Return the sources with `SourceFile.is_committed` set."""
    if not any(file.kind == "config" for file in sources.files):
        return sources
    root = Path(sources.root).resolve()
    paths = committed_paths(root / sources.directory)
    files = (
        replace(f, is_committed=f.kind == "config" and str(root / f.name) in paths) for f in sources.files
    )
    return replace(sources, files=tuple(files))


def ignored_paths(directory: Path) -> frozenset[str]:
    """Return the absolute paths that the directory's repository ignores. A directory stands for all its content.
    There are none if it ignores the directory itself, which is then not in that repository."""
    paths = _listed(directory, "--others", "--ignored", "--exclude-standard", "--directory")
    return frozenset() if any(str(path) in paths for path in (directory, *directory.parents)) else paths


def _listed(directory: Path, *selection: str) -> frozenset[str]:
    top = next((path for path in (directory, *directory.parents) if (path / ".git").exists()), None)
    try:
        names = "" if top is None else _git(top, "ls-files", "-z", *selection, timeout=LISTING_TIMEOUT)
    except OSError, subprocess.SubprocessError:
        return frozenset()
    return frozenset(f"{top}/{name.rstrip('/')}" for name in names.split("\0") if name)


def _git(directory: Path, *arguments: str, timeout: float = TIMEOUT) -> str:
    command = ["git", "--no-optional-locks", "-c", "core.fsmonitor=false", "-C", str(directory), *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=True)
    return done.stdout.decode(errors="replace").strip()
