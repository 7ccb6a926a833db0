"""Packs a container's files into a tar archive, and extracts one, while the container may be changing them.

tarfile handles only the format here, because its `add` and `extract` open files by name. Paths are absolute, in the
root directory of the process; see `archive_helper`."""

import io
import os
import posixpath
import shutil
import stat
import tarfile
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, cast

from node_agent.archive.streams import CHUNK_SIZE
from node_agent.storage import confined

_ROOT = Path("/")
_KERNELS = ("dev", "proc", "sys")
"""Kernel file systems, whose contents are left out of an archive of `/`."""
_NODES = {tarfile.CHRTYPE: stat.S_IFCHR, tarfile.BLKTYPE: stat.S_IFBLK, tarfile.FIFOTYPE: stat.S_IFIFO}


class HelperError(Exception):
    """An error that the helper process reports to the agent.

    `name` is the name of the matching class in `pyswarm.errors`.
    """

    def __init__(self, name: str, text: str) -> None:
        super().__init__(text)
        self.name = name


def pack(tar: tarfile.TarFile, path: str, name: str) -> None:
    """Add a file or directory under `name`. A symlink is added itself, unless `path` ends with a slash."""
    parent, base = posixpath.split(path)
    if base in ("", ".", ".."):
        parent, base = path, "."
    with confined.path_in_root(_ROOT, parent, directory=True) as directory:
        _add(tar, f"{directory}/{base}", name)


def pack_root(tar: tarfile.TarFile, *, rooted: bool) -> None:
    """Add the root directory's content. With `rooted`, there is an entry for `/`, and names are absolute."""
    if rooted:
        _add(tar, "/", "/", recursive=False, rooted=True)
    for child in sorted(_ROOT.iterdir()):
        _add(tar, str(child), child.name, recursive=child.name not in _KERNELS, rooted=rooted)


def _add(tar: tarfile.TarFile, path: str, name: str, *, recursive: bool = True, rooted: bool = False) -> None:
    """Add a located path."""
    with _reported_as(name):
        member = cast("tarfile.TarInfo | None", tar.gettarinfo(path, name))  # None for a socket
    if member is None:
        return
    if rooted:
        member.name = f"/{member.name}"
        member.linkname = f"/{member.linkname}" if member.islnk() else member.linkname
    if member.isreg() and member.size:
        with _reported_as(name), confined.entry(path) as entry, confined.open_regular(entry) as file:
            tar.addfile(member, file)
        return
    tar.addfile(member, io.BytesIO())
    if member.isdir() and recursive:
        with confined.entry(path) as directory:
            with _reported_as(name):
                children = sorted(child.name for child in directory.iterdir())
            for child in children:
                _add(tar, f"{directory}/{child}", f"{name}/{child}", rooted=rooted)


def extract(tar: tarfile.TarFile, member: tarfile.TarInfo, destination: Path, *, any_kind: bool) -> None:
    """Extract a member below `destination`, which has no symlinks in it. Raises ExtractError if it lies outside.

    With `any_kind`, a directory may replace a non-directory, and vice versa."""
    # A symlink to a directory, like /bin, counts as a directory.
    follow = member.isdir() and (destination / member.name.lstrip("/")).is_dir()
    real = _resolve(destination, member.name, follow=follow)
    linked = _resolve(destination, member.linkname) if member.islnk() else None
    if real == destination and not member.isdir():
        raise tarfile.ExtractError(f"archive entry {member.name!r} would replace {destination}")
    if linked == real:
        return
    with _reported_as(str(real)):
        if not real.parent.exists():
            confined.make_directories(_ROOT, str(real.parent))
        with _locate(real) as path:
            if linked is not None:
                with _locate(linked) as original:
                    original.lstat()  # keep the existing file if the link cannot be made
                    _make_room(member, path, real, any_kind)
                    os.link(original, path, follow_symlinks=False)
            elif member.isreg() and os.path.lexists(path) and os.access(path.parent, os.W_OK):
                aside = path.with_name(f".pyswarm-{os.urandom(8).hex()}")
                with confined.create_file(aside) as (file, created), ExitStack() as cleanup:
                    cleanup.callback(aside.unlink, missing_ok=True)
                    _fill(tar, member, file, created)  # the old file stays until all of the new one is here
                    if _make_room(member, path, real, any_kind):
                        aside.rename(path)
                        return
                    with confined.entry(path) as kept:
                        with confined.open_regular(created) as new, confined.overwrite_regular(kept) as old:
                            shutil.copyfileobj(new, old)
                        _set_attributes(member, kept)
            else:
                _create(tar, member, path, is_free=_make_room(member, path, real, any_kind))


def _resolve(destination: Path, name: str, *, follow: bool = False) -> Path:
    """Return the path of an archive's name, without symlinks before its last part, or with `follow` anywhere."""
    path = destination / name.lstrip("/")
    follow = follow or path.name == ".."
    real = Path(os.path.realpath(path)) if follow else Path(os.path.realpath(path.parent), path.name)
    if not real.is_relative_to(destination):
        raise tarfile.ExtractError(f"archive entry {name!r} would be extracted outside of {destination}")
    return real


@contextmanager
def _locate(real: Path) -> Generator[Path]:
    """Locate a path from `_resolve`. Fails if a symlink has appeared in it since."""
    with confined.path_in_root(_ROOT, str(real.parent), directory=True, symlinks=False) as parent:
        yield parent / real.name if real.name else _ROOT


def _make_room(member: tarfile.TarInfo, path: Path, real: Path, any_kind: bool) -> bool:
    """Remove the file at a member's located path, and return whether the name is free.

    Writing into the old file would change its other links, and fail for a running executable. Only a directory that the
    member repeats stays, and a file that cannot be removed, such as a mount point."""
    try:
        is_directory = stat.S_ISDIR(path.lstat().st_mode)
    except FileNotFoundError:
        return True
    if is_directory and member.isdir():
        return False
    if is_directory != member.isdir() and not any_kind:
        was, new = ("directory", "non-directory") if is_directory else ("non-directory", "directory")
        raise HelperError("Invalid", f'cannot overwrite {was} "{real}" with a {new}')
    if is_directory and any(os.path.ismount(directory) for directory, _, _ in os.walk(real)):
        raise HelperError("Invalid", f'cannot overwrite directory "{real}": it is or contains a mount point')
    try:
        confined.remove(path)
    except OSError:
        if is_directory or not member.isreg():
            raise
        return False
    return True


def _create(tar: tarfile.TarFile, member: tarfile.TarInfo, path: Path, *, is_free: bool) -> None:
    if member.isdir():
        kind = stat.S_IFDIR
        if is_free:
            path.mkdir(0o700)
    elif member.issym():
        kind = stat.S_IFLNK
        path.symlink_to(member.linkname)
    elif kind := _NODES.get(member.type):
        os.mknod(path, kind | 0o600, os.makedev(member.devmajor, member.devminor))
    elif is_free:
        with confined.create_file(path) as (file, created):
            _fill(tar, member, file, created)
        return
    else:
        with confined.entry(path) as existing, confined.overwrite_regular(existing) as file:
            _fill(tar, member, file, existing)
        return
    with confined.entry(path) as created:
        if stat.S_IFMT(created.stat().st_mode) == kind:
            _set_attributes(member, created)


def _fill(tar: tarfile.TarFile, member: tarfile.TarInfo, file: BinaryIO, path: Path) -> None:
    """Write a member's content and attributes to an empty file, whose pinned path is `path`."""
    source = cast("BinaryIO", tar.fileobj)  # read directly, since `extractfile` copies each chunk twice
    source.seek(member.offset_data)
    extents = cast("list[tuple[int, int]] | None", member.sparse)  # the type stubs say bytes
    for offset, size in [(0, member.size)] if extents is None else extents:
        file.seek(offset)
        while (remaining := offset + size - file.tell()) > 0:
            if not file.write(source.read(min(remaining, CHUNK_SIZE))):
                raise tarfile.ReadError("unexpected end of data")
    if extents is not None:
        file.truncate(member.size)
    file.flush()
    _set_attributes(member, path)


def _set_attributes(member: tarfile.TarInfo, path: Path) -> None:
    """Set what the file system allows: a network share may refuse a change of owner."""
    try:
        confined.set_owner_and_mode(path, member.uid, member.gid, member.mode)
    except OSError:
        with suppress(OSError):
            confined.set_owner_and_mode(path, -1, -1, member.mode & 0o777)
    with suppress(OSError):
        os.utime(path, (member.mtime, member.mtime))


@contextmanager
def _reported_as(name: str) -> Generator[None]:
    """Put `name` into an OSError, in place of a pinned path, which means nothing to a user."""
    try:
        yield
    except OSError as error:
        if error.errno is None:
            raise
        raise OSError(error.errno, error.strerror, name) from error
