"""Bundles: the sets of a project's files that deploys ship to the nodes."""

from collections.abc import Mapping

from pyswarm.specs import Mount

CONTENT = "content"
"""The entry, at the top of a bundle or of a project path's volume, that holds the bound file or directory."""
PATH_LABEL = "pyswarm.bind.path"
"""The project path that a volume holds."""
FILE_LABEL = "pyswarm.bind.file"
"""Marks a volume that holds a single file."""
MAX_FILES = 100_000
"""The most files and directories that one stack can ship."""
MAX_STORED = 100 << 20
"""The most bytes that one stack can ship, after compression."""
MAX_SIZE = 1 << 30
"""The most bytes that one stack can ship, before compression."""
MAX_OWNERS = 200
"""The most entries in a mount's `owners`."""


def exceeded_limit(entries: int, size: int, stored: int = 0) -> str:
    """Describe the limit that these totals exceed, or return ""."""
    if entries > MAX_FILES:
        return f"{MAX_FILES:,} files and directories"
    if size > MAX_SIZE:
        return f"{MAX_SIZE >> 20} MiB before compression"
    return f"{MAX_STORED >> 20} MiB after compression" if stored > MAX_STORED else ""


def is_project_mount(mount: Mount) -> bool:
    """Return whether a mount is a bundle or a project path's volume."""
    return mount.type == "bundle" or (mount.type == "volume" and bool(mount.project_path or mount.bundle))


def stored_path(labels: Mapping[str, str], path: str) -> str:
    """Return where a volume with these labels stores `path`. Containers mount only the `CONTENT` of a project's."""
    return f"{CONTENT}/{path.lstrip('/')}" if PATH_LABEL in labels else path or "/"


def shown_path(labels: Mapping[str, str], stored: str) -> str:
    return stored.removeprefix(CONTENT).lstrip("/") if PATH_LABEL in labels else stored
