"""Copies a directory tree while containers may be changing its source or its target."""

from __future__ import annotations

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from node_agent.storage import confined

_CHUNK = 1 << 20


def copy_tree(source: Path, target: Path, *, overlay_attributes: bool = False) -> None:
    """Copy a directory's content and attributes into an existing directory. Blocks, and raises OSError.

    Symlinks and hard links are preserved, devices and pipes are recreated, and sockets are left out. So is a name that
    a container removes from the source, or takes in the target. overlayfs's own extended attributes are copied only
    with `overlay_attributes`."""
    _TreeCopy(source, target, overlay_attributes).run()


class _TreeCopy:
    def __init__(self, source: Path, target: Path, overlay_attributes: bool) -> None:
        self._source = source
        self._target = target
        self._overlay_attributes = overlay_attributes
        self._directories = ["."]
        self._first_names: dict[tuple[int, int], str] = {}
        """The name of the first copy of each file with several hard links, by device and inode."""

    def run(self) -> None:
        for name, _ in confined.walk(self._source):
            try:
                self._copy_name(name)
            except OSError as error:
                if not isinstance(error, FileExistsError) and error.errno not in confined.REPLACED:
                    raise OSError(error.errno, error.strerror, name) from error
        for name in reversed(
            self._directories
        ):  # last, because creating an entry changes its directory's times
            with (
                confined.pinned(self._source, f"{name}/.") as original,
                confined.pinned(self._target, f"{name}/.") as copy,
            ):
                if original is not None and copy is not None:
                    self._copy_attributes(original, original.stat(), copy)

    def _copy_name(self, name: str) -> None:
        with confined.located(self._source, name) as source, confined.located(self._target, name) as target:
            if source is not None and target is not None:
                with confined.entry(source) as original:
                    self._copy(name, original, target)

    def _copy(self, name: str, original: Path, target: Path) -> None:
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
            shutil.copyfileobj(content, file, _CHUNK)
            file.flush()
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
