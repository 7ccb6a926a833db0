"""Unpacks an archive from a container, which may be hostile, on this machine."""

from __future__ import annotations

import os
import shutil
import stat
import tarfile
from pathlib import Path, PurePosixPath

from cli.app import warn
from pyswarm.errors import Invalid, NoSuchObject


def extract(tar: tarfile.TarFile, name: str, destination: Path, *, keep: bool = False) -> None:
    """Unpack the archive's file or directory `name` as `destination`, with the archive's owners if `keep` is set.

    Symbolic links may point anywhere, which tarfile's filters do not allow, but nothing is written through one. Raises
    NotFound if the destination's parent is missing, and Invalid if the archive is rejected."""
    if not destination.parent.is_dir():
        raise NoSuchObject("directory", str(destination.parent))
    root = destination.parent.resolve() / destination.name
    directories: list[tuple[tarfile.TarInfo, Path]] = []
    for member in tar:
        path = _place(member.name, name, root)
        if member.isdev():
            warn(f"Skipping {member.name}, which is a device or a pipe")
            continue
        _make_room(member, path)
        if member.isdir():
            if not path.exists():
                path.mkdir(0o700)
                directories.append((member, path))
        elif member.issym():
            path.symlink_to(member.linkname)
        elif member.islnk():
            os.link(_place(member.linkname, name, root), path, follow_symlinks=False)
        elif content := tar.extractfile(member):
            path.touch(0o600, exist_ok=False)
            with path.open("wb") as file:
                shutil.copyfileobj(content, file)
            _set_attributes(member, path, keep)
    for member, path in reversed(directories):  # last, because a directory may be read-only
        _set_attributes(member, path, keep)


def _place(entry: str, name: str, root: Path) -> Path:
    """Return the local path of an archive entry. Raises Invalid unless it is reached from `root` without links."""
    inside, top = PurePosixPath("/", entry), PurePosixPath("/", name)
    if inside.is_relative_to(top) and ".." not in inside.parts:
        path = root / inside.relative_to(top)
        if path.parent.resolve() == path.parent:
            return path
    raise Invalid(f"rejected the archive from the container: {entry!r} could be written outside of {root}")


def _make_room(member: tarfile.TarInfo, path: Path) -> None:
    """Remove the file or link that the member replaces. Raises Invalid if something of another kind is there."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if not os.path.lexists(path):
        return
    if member.isdir():
        if path.is_symlink() or not path.is_dir():
            raise Invalid(f"cannot copy the directory {member.name} to the file {path}")
    elif path.is_symlink() or path.is_file():
        path.unlink()
    else:
        raise Invalid(f"cannot overwrite {path} with the file {member.name}: it is not a regular file")


def _set_attributes(member: tarfile.TarInfo, path: Path, keep: bool) -> None:
    if keep and os.geteuid() == 0:
        os.chown(path, member.uid, member.gid)
    # A setuid or setgid program from a container would give its privileges to every user of this machine.
    dropped = 0 if member.isdir() else member.mode & (stat.S_ISUID | stat.S_ISGID)
    if dropped:
        warn(f"Not copying the setuid and setgid bits of {member.name}")
    path.chmod(stat.S_IMODE(member.mode) & ~dropped)
    os.utime(path, (member.mtime, member.mtime))
