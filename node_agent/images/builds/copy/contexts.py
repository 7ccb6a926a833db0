"""Turns a build context into a private directory of root's files, without those that `.dockerignore` excludes."""

import os
import stat
from pathlib import Path

from node_agent.images.builds.copy.paths import reporting_paths_in
from node_agent.storage import confined
from node_agent.storage.tree_copy import copy_tree
from pyswarm.images.dockerignore import included_names


def copy_context(source: Path, ignore_file: Path | None, target: Path) -> None:
    """Copy a directory of the node to the new directory `target`. Raises Invalid.

    If steps read the original, an edit between hashing and copying would be cached under the wrong key."""
    with reporting_paths_in():
        names = set(included_names(source, ignore_file))
        target.mkdir()
        copy_tree(source, target, only=names)
    adopt_context(target, None)


def normalize_root(root: Path) -> None:
    """Give a context's top directory the owner and mode that it has in BuildKit, whatever the client's are."""
    confined.set_owner_and_mode(root, 0, 0, 0o755)


def adopt_context(root: Path, ignore_file: Path | None) -> None:
    """Prepare an uploaded or fetched context in place, so that a mount shows the same files as COPY."""
    kept = set(included_names(root, ignore_file))
    normalize_root(root)
    for name, status in confined.walk(root):
        if name not in kept:
            confined.remove(root / name)
        elif status.st_uid or status.st_gid:
            os.lchown(root / name, 0, 0)
            if not stat.S_ISLNK(status.st_mode):
                os.chmod(root / name, stat.S_IMODE(status.st_mode))  # chown cleared set-user-ID
