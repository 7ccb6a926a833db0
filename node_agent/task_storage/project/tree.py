"""Names, compares and creates the entries of a project volume, which containers may be changing at the same time."""

import hashlib
import os
import posixpath
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.storage import confined
from pyswarm.rules.bundles.bundle_format import Entry
from pyswarm.specs import Mount

Owner = tuple[int, int]
"""A uid and a gid."""
ROOT: Owner = (0, 0)
DIRECTORY = "directory:"
EMPTY_FILE = f"file:{hashlib.sha256().hexdigest()}"


def lineage(name: str) -> Iterator[str]:
    """Yield a relative path and then its parents, innermost first."""
    while name:
        yield name
        name = name.rpartition("/")[0]


def owners_of(mount: Mount) -> dict[str, Owner]:
    """Return the owners that the user gave to a mount's files, by name in its volume or bundle."""
    return {f"{mount.volume_subpath}/{o.name}".rstrip("/"): (o.uid, o.gid) for o in mount.owners}


def given_owner(owners: Mapping[str, Owner], name: str) -> Owner:
    """Return the owner that a name has or inherits according to `owners_of`."""
    return next((owners[parent] for parent in lineage(name) if parent in owners), ROOT)


def entry_fingerprint(entry: Entry) -> str:
    """Return a text that identifies the kind and content of a bundle's entry."""
    return f"{entry.kind}:{entry.digest or entry.target}"


def fingerprint(path: Path | None) -> str | None:
    """Return the equivalent of `entry_fingerprint` for a located path, or None if nothing is there."""
    if path is None:
        return None
    with suppress(FileNotFoundError), confined.entry(path) as entry:
        mode = entry.stat().st_mode
        if stat.S_ISLNK(mode):
            return f"symlink:{confined.link_target(entry)}"
        if not stat.S_ISREG(mode):
            return DIRECTORY if stat.S_ISDIR(mode) else "special:"
        with confined.open_regular(entry) as file:
            return f"file:{hashlib.file_digest(file, 'sha256').hexdigest()}"
    return None


def missing(root: Path, name: str) -> list[str]:
    """Return those of `name` and its parents that do not exist, outermost first. Symlinks resolve within `root`."""
    names: list[str] = []
    for candidate in lineage(name):
        with suppress(FileNotFoundError), confined.path_in_root(root, candidate):
            break
        names.append(candidate)
    return names[::-1]


def create(root: Path, name: str, owner: Owner, *, directory: bool = True) -> None:
    """Create an empty directory or file, unless the name is taken. Symlinks resolve within `root`."""
    parent_name, base = posixpath.split(name)
    with confined.path_in_root(root, parent_name, directory=True) as parent, suppress(FileExistsError):
        if directory:
            (parent / base).mkdir()
        else:
            (parent / base).touch(exist_ok=False)
        os.lchown(parent / base, *owner)
        set_mode(parent / base, 0o755 if directory else 0o644)


def set_mode(path: Path, mode: int) -> None:
    """Change the mode of a located path, unless it is a symlink."""
    with confined.pinned(path.parent, path.name) as entry:
        if entry is not None:
            entry.chmod(mode)
