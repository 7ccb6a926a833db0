"""Unpacks an archive from a container, which may be hostile, on this machine. A container may also mount the
destination, so everything is written through descriptors."""

import os
import shutil
import stat
import tarfile
from contextlib import ExitStack
from pathlib import Path, PurePosixPath

from cli.app import warn
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.host import listed_files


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
        _make_directories(path.parent)
        with listed_files.directory(path.parent) as parent:
            if not _make_room(member, path, parent):
                continue
            if member.isdir():
                os.mkdir(path.name, 0o700, dir_fd=parent)
                directories.append((member, path))
            elif member.issym():
                os.symlink(member.linkname, path.name, dir_fd=parent)
            elif member.islnk():
                original = _place(member.linkname, name, root)
                with listed_files.directory(original.parent) as source:
                    os.link(
                        original.name, path.name, src_dir_fd=source, dst_dir_fd=parent, follow_symlinks=False
                    )
            elif content := tar.extractfile(member):
                aside = f".pyswarm-{os.urandom(8).hex()}"
                descriptor = os.open(aside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent)
                with open(descriptor, "wb") as file, ExitStack() as on_failure:
                    on_failure.callback(os.unlink, aside, dir_fd=parent)
                    shutil.copyfileobj(content, file)
                    file.flush()
                    _set_attributes(member, descriptor, keep)
                    os.rename(aside, path.name, src_dir_fd=parent, dst_dir_fd=parent)
                    on_failure.pop_all()
    for member, path in reversed(directories):  # last, because a directory may be read-only
        with listed_files.directory(path) as descriptor:
            _set_attributes(member, descriptor, keep)


def _place(entry: str, name: str, root: Path) -> Path:
    """Return the local path of an archive entry. Raises Invalid unless it is reached from `root` without links."""
    inside, top = PurePosixPath("/", entry), PurePosixPath("/", name)
    if inside.is_relative_to(top) and ".." not in inside.parts:
        path = root / inside.relative_to(top)
        if path.parent.resolve() == path.parent:
            return path
    raise Invalid(f"rejected the archive from the container: {entry!r} could be written outside of {root}")


def _make_directories(path: Path) -> None:
    if not os.path.lexists(path):
        _make_directories(path.parent)
        with listed_files.directory(path.parent) as parent:
            os.mkdir(path.name, dir_fd=parent)


def _make_room(member: tarfile.TarInfo, path: Path, parent: int) -> bool:
    """Remove what a link replaces, and return whether the member may take the name: a directory stays.

    `parent` is a descriptor of the path's directory. Raises Invalid if something of another kind is there."""
    try:
        kind = stat.S_IFMT(os.lstat(path.name or ".", dir_fd=parent).st_mode)
    except FileNotFoundError:
        return True
    if member.isdir():
        if kind != stat.S_IFDIR:
            raise Invalid(f"cannot copy the directory {member.name} to the file {path}")
        return False
    if kind not in (stat.S_IFLNK, stat.S_IFREG):
        raise Invalid(f"cannot overwrite {path} with the file {member.name}: it is not a regular file")
    if member.issym() or member.islnk():  # a file takes the name only once it is complete
        os.unlink(path.name, dir_fd=parent)
    return True


def _set_attributes(member: tarfile.TarInfo, descriptor: int, keep: bool) -> None:
    if keep and os.geteuid() == 0:
        os.fchown(descriptor, member.uid, member.gid)
    # A setuid or setgid program from a container would give its privileges to every user of this machine.
    dropped = 0 if member.isdir() else member.mode & (stat.S_ISUID | stat.S_ISGID)
    if dropped:
        warn(f"Not copying the setuid and setgid bits of {member.name}")
    os.fchmod(descriptor, stat.S_IMODE(member.mode) & ~dropped)
    os.utime(descriptor, (member.mtime, member.mtime))
