"""Copies a directory tree while containers may be changing its source or its target."""

import errno
import fcntl
import os
import posixpath
import shutil
import stat
from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from typing import BinaryIO, override

from node_agent.storage import confined

_CHUNK = 1 << 20
_FICLONE = 0x40049409
"""See ioctl_ficlone(2)."""
_TICK = 1.0
"""Seconds within which a file's times may not tell two writes apart."""


def copy_tree(
    source: Path, target: Path, *, overlay_attributes: bool = False, only: Container[str] | None = None
) -> None:
    """Copy a directory's content and attributes into an existing directory. Blocks, and raises OSError.

    Symlinks, hard links and holes are preserved, devices and pipes are recreated, and sockets are left out. So is a
    name that a container removes from the source, or takes in the target. overlayfs's own extended attributes are
    copied only with `overlay_attributes`. `only` limits the copy to these relative paths."""
    _TreeCopy(source, target, overlay_attributes=overlay_attributes, only=only).run()


def copy_into(source: Path, root: Path, name: str) -> None:
    """Like `copy_tree`, but copy the pinned file or directory `source` to `name` in `root`, and create its parents."""
    is_directory, (parent, base) = source.is_dir(), posixpath.split(name)
    directory = name if is_directory else parent
    confined.make_directories(root, directory)
    with confined.path_in_root(root, directory, directory=True) as target:
        copying = _TreeCopy(source, target, overlay_attributes=True)
        if is_directory:
            copying.run()
        else:
            (target / base).unlink(missing_ok=True)
            copying.copy(base, source, target / base)


def overwrite_file(source: Path, target: Path) -> None:
    """Give a pinned file the content, owner and times of another. A mount of it would not follow a rename."""
    with confined.open_regular(source) as content, confined.overwrite_regular(target) as file:
        shutil.copyfileobj(content, file)
    status = source.stat()
    confined.set_owner_and_mode(target, status.st_uid, status.st_gid, status.st_mode)
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


def link_tree(source: Path, target: Path) -> None:
    """Like `copy_tree`, but make a hard link to everything that is not a directory."""
    _TreeCopy(source, target, overlay_attributes=True, link=True).run()


def add_missing(source: Path, target: Path, *, link: bool = False) -> None:
    """Like `copy_tree`, or with `link` like `link_tree`, but what the target already has stays as it is."""
    _TreeMerge(source, target, link=link).run()


def update_tree(source: Path, target: Path) -> None:
    """Bring a copy of `source` up to date, but remove nothing that only the copy has. No container may write to it."""
    _TreeUpdate(source, target, overlay_attributes=True).run()


class _TreeCopy:
    def __init__(
        self,
        source: Path,
        target: Path,
        *,
        overlay_attributes: bool,
        link: bool = False,
        only: Container[str] | None = None,
    ) -> None:
        self._source = source
        self._target = target
        self._overlay_attributes = overlay_attributes
        self._link = link
        self._only = only
        self._directories = ["."]
        self._first_names: dict[tuple[int, int], str] = {}
        """The name of the first copy of each file with several hard links, by device and inode."""

    def run(self) -> None:
        for name, original, copy in self._pin_directories(self._directories):  # the list grows meanwhile
            with os.scandir(original) as children:
                for child in children:
                    child_name = f"{name}/{child.name}"
                    if self._only is None or child_name.removeprefix("./") in self._only:
                        self._copy_child(child_name, child, copy)
        # Last, because creating an entry changes its directory's times.
        for _, original, copy in self._pin_directories(reversed(self._list_copied_directories())):
            self._copy_attributes(original, original.stat(), copy)

    def _list_copied_directories(self) -> list[str]:
        return self._directories

    def _pin_directories(self, names: Iterable[str]) -> Iterator[tuple[str, Path, Path]]:
        for name in names:
            with (
                confined.pinned(self._source, f"{name}/.") as original,
                confined.pinned(self._target, f"{name}/.") as copy,
            ):
                if original is not None and copy is not None:
                    yield name, original, copy

    def _copy_child(self, name: str, child: os.DirEntry[str], directory: Path) -> None:
        try:
            if self._link and not child.is_dir(follow_symlinks=False):
                os.link(child.path, f"{directory}/{child.name}", follow_symlinks=False)
                return
            with confined.entry(child.path) as original:
                self.copy(name, original, directory / child.name)
        except OSError as error:
            if not isinstance(error, FileExistsError) and error.errno not in confined.REPLACED:
                raise OSError(error.errno, error.strerror, name) from error

    def copy(self, name: str, original: Path, target: Path) -> None:
        status = original.stat()
        inode = (status.st_dev, status.st_ino)
        if stat.S_ISDIR(status.st_mode):
            target.mkdir(0o700)
            self._directories.append(name)
        elif status.st_nlink > 1 and inode in self._first_names:
            with confined.located(self._target, self._first_names[inode]) as first:
                if first is not None:
                    os.link(first, target, follow_symlinks=False)
        elif not stat.S_ISSOCK(status.st_mode):
            (self._copy_file if stat.S_ISREG(status.st_mode) else self._recreate)(original, status, target)
            if status.st_nlink > 1:
                self._first_names[inode] = name

    def _copy_file(self, original: Path, status: os.stat_result, target: Path) -> None:
        with confined.open_regular(original) as content, confined.create_file(target) as (file, copy):
            _copy_content(content, file, status.st_size)
            self._copy_attributes(original, status, copy)

    def _recreate(self, original: Path, status: os.stat_result, target: Path) -> None:
        if stat.S_ISLNK(status.st_mode):
            target.symlink_to(confined.link_target(original))
        else:
            os.mknod(target, status.st_mode, status.st_rdev)
        with confined.entry(target) as copy:
            if stat.S_IFMT(copy.stat().st_mode) == stat.S_IFMT(status.st_mode):
                self._copy_attributes(original, status, copy)

    def _copy_attributes(self, original: Path, status: os.stat_result, copy: Path) -> None:
        confined.set_owner_and_mode(copy, status.st_uid, status.st_gid, status.st_mode)
        for name in os.listxattr(original):
            if self._overlay_attributes or not name.startswith("trusted.overlay."):
                with suppress(OSError):
                    os.setxattr(copy, name, os.getxattr(original, name))
        os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))


class _TreeMerge(_TreeCopy):
    def __init__(self, source: Path, target: Path, *, link: bool) -> None:
        super().__init__(source, target, overlay_attributes=True, link=link)
        self._shared = {"."}
        """The directories that the target already had."""

    @override
    def _list_copied_directories(self) -> list[str]:
        return [name for name in self._directories if name not in self._shared]

    @override
    def _copy_child(self, name: str, child: os.DirEntry[str], directory: Path) -> None:
        if _are_directories(child, directory / child.name):
            self._directories.append(name)
            self._shared.add(name)
        else:
            super()._copy_child(name, child, directory)


class _TreeUpdate(_TreeCopy):
    @override
    def _copy_child(self, name: str, child: os.DirEntry[str], directory: Path) -> None:
        copy = directory / child.name
        if _are_directories(child, copy):
            self._directories.append(name)
            return
        with suppress(FileNotFoundError):
            if _is_current(copy.lstat(), child.stat(follow_symlinks=False)):
                return
            confined.remove(copy)
        super()._copy_child(name, child, directory)


def _are_directories(original: os.DirEntry[str], copy: Path) -> bool:
    return original.is_dir(follow_symlinks=False) and copy.is_dir(follow_symlinks=False)


def _is_current(copy: os.stat_result, original: os.stat_result) -> bool:
    """A program can set a file's modification time back, but not its change time."""
    describe = attrgetter("st_mode", "st_uid", "st_gid", "st_size", "st_mtime_ns")
    return describe(copy) == describe(original) and original.st_ctime < copy.st_ctime - _TICK


def _copy_content(source: BinaryIO, target: BinaryIO, size: int) -> None:
    """Reflink a file into an empty one, or else copy the data in its first `size` bytes without filling its holes."""
    with suppress(OSError):
        fcntl.ioctl(target, _FICLONE, source.fileno())
        return
    offset = 0
    while (offset := _seek(source, offset, os.SEEK_DATA, size)) < size:
        end = min(_seek(source, offset, os.SEEK_HOLE, size), size)
        target.seek(offset)
        for start in range(offset, end, _CHUNK):
            target.write(os.pread(source.fileno(), min(_CHUNK, end - start), start))
        offset = max(end, offset + 1)
    target.truncate(size)  # also flushes


def _seek(file: BinaryIO, offset: int, whence: int, size: int) -> int:
    try:
        return os.lseek(file.fileno(), offset, whence)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return size
