"""Recognizes a database server's data directory by the names of its files."""

from __future__ import annotations

import os
from itertools import islice
from pathlib import Path

from node_agent.storage import confined
from pyswarm.host.path_status import SERVER_FILES

MAX_DEPTH = 2
"""The image of PostgreSQL 18 keeps its files in `18/docker`."""
MAX_DIRECTORIES, MAX_NAMES = 32, 2000
"""Limits that keep the search cheap in a large directory of uploads."""
_REDIS_FILES = ("dump.rdb", "appendonly.aof")
"""They count only at the top: further down, they are more likely backups."""


def holds_database(root: Path, subpath: str) -> bool:
    """Return whether a volume has a known database's files at `subpath`, or just below it. Blocks."""
    pending = [(subpath, 0)]
    for path, depth in islice(pending, MAX_DIRECTORIES):
        with confined.pinned(root, f"{path}/.") as directory:
            if directory is None:
                continue
            if any(
                os.path.lexists(directory / name)
                for name in SERVER_FILES.union(() if depth else _REDIS_FILES)
            ):
                return True
            with os.scandir(directory) as entries:
                children = islice(entries, MAX_NAMES if depth < MAX_DEPTH else 0)
                pending += [
                    (f"{path}/{c.name}", depth + 1) for c in children if c.is_dir(follow_symlinks=False)
                ]
    return False
