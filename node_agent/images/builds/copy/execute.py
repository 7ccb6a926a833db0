"""Applies a COPY, ADD or WORKDIR to the mounted file system of a stage."""

import errno
import os
import posixpath
import stat
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Event

from node_agent.images.builds.copy import archives
from node_agent.images.builds.copy.downloads import Download
from node_agent.images.builds.copy.paths import file_type, reporting_paths_in, resolve
from node_agent.images.builds.copy.source_tree import Match, SourceFile, SourceTree
from node_agent.images.builds.copy.writer import ROOT, Metadata, Owner, Writer, set_time
from node_agent.images.builds.plan.steps import URL, Copy, InlineFile, MakeDirectory
from node_agent.images.store.image_files import file_contents
from node_agent.runtime import users
from pyswarm.errors import Invalid

_MAX_ID = 2**32 - 2


def copy_files(
    step: Copy, tree: SourceTree, root: Path, downloads: Mapping[str, Download], stop: Event | None = None
) -> None:
    """Copy a step's files from `tree`, and from `downloads` by URL, into `root`. Raises Invalid."""
    with reporting_paths_in(root, tree.root):
        destination = _Destination(root, step.destination, Writer(_owner(step.chown, root), step.chmod, stop))
        for source in step.sources:
            if URL.match(source):
                path = downloads[source].path
                destination.add(
                    SourceTree(path.parent), Match(path.name, str(path)), unpack=step.unpack_downloads
                )
            else:
                for match in tree.matches(source, step):
                    destination.add(tree, match, unpack=step.unpack_files)
        for file in step.inline_files:
            destination.add_inline(file)


def make_directory(step: MakeDirectory, root: Path) -> None:
    """Create a working directory in `root`, unless it exists. Raises Invalid."""
    with reporting_paths_in(root):
        Writer(_owner(step.chown, root)).make_directories(resolve(root, step.path))


def _owner(chown: str | None, root: Path) -> Owner | None:
    """Look up `USER[:GROUP]` as BuildKit does: a lone number is also the group, and an unknown name is ignored."""
    if not chown:
        return None
    user, _, group = chown.partition(":")
    uid = gid = 0
    if user.isdecimal():
        uid = gid = int(user)
    else:
        with suppress(Invalid):
            account = users.in_root(str(root), user)
            uid, gid = account.uid, account.gid
    if group.isdecimal():
        gid = int(group)
    elif group == "root":
        gid = 0
    elif group:
        with suppress(Invalid):
            gid = users.in_root(str(root), f"0:{group}").gid
    if max(uid, gid) > _MAX_ID:
        raise Invalid(f"the owner {chown} has an id above {_MAX_ID}")
    return Owner(uid, gid)


@dataclass(frozen=True, slots=True)
class _Destination:
    """A step's destination. It is resolved anew for each source, since the previous one may have changed links."""

    _root: Path
    _name: str
    _writer: Writer

    def add(self, tree: SourceTree, match: Match, *, unpack: bool) -> None:
        top = match.top()
        if stat.S_ISDIR(top.status.st_mode):
            self._copy_contents(tree, match)
        elif unpack and archives.is_archive(match.path):
            archives.unpack(match.path, resolve(self._root, self._name), replace(self._writer, chmod=None))
        else:
            self._copy_file(top, tree.metadata(top), self._free_path(posixpath.basename(match.name)))

    def add_inline(self, file: InlineFile) -> None:
        metadata = Metadata(stat.S_IFREG | 0o644, ROOT, time.time_ns(), {})
        self._writer.write_file(
            self._free_path(file.name), [file.text.encode(errors="surrogateescape")], metadata
        )

    def _free_path(self, file_name: str) -> str:
        """Make room for a source that is a single file, and return its path."""
        path = resolve(self._root, self._name)
        if self._name.endswith("/") or file_type(path) == stat.S_IFDIR:
            path = f"{path}/{file_name}"
        self._writer.make_directories(posixpath.dirname(path))
        _remove_file(path)
        return path

    def _copy_contents(self, tree: SourceTree, match: Match) -> None:
        top = resolve(self._root, self._name)
        may_replace_files = file_type(top) is not None
        self._writer.make_directories(top)
        directory_times = {top: match.top().status.st_mtime_ns}
        first_copies: dict[tuple[int, int], str] = {}  # of files with several hard links
        for file in match.contents():
            self._writer.check_stop()
            path, status = f"{top}/{file.name}", file.status
            if stat.S_ISDIR(status.st_mode):
                self._copy_directory(file, tree.metadata(file), path)
                directory_times[path] = status.st_mtime_ns
                continue
            if may_replace_files:
                _remove_file(path)
            inode = (status.st_dev, status.st_ino)
            if inode in first_copies:
                os.link(first_copies[inode], path, follow_symlinks=False)
                continue
            self._copy_file(file, tree.metadata(file), path)
            if stat.S_ISREG(status.st_mode) and status.st_nlink > 1:
                first_copies[inode] = path
        for path, mtime_ns in directory_times.items():  # last, since new entries change them
            set_time(path, mtime_ns)

    def _copy_directory(self, file: SourceFile, metadata: Metadata, path: str) -> None:
        existing = file_type(path)
        if existing is None:
            os.mkdir(path)
        elif existing != stat.S_IFDIR:  # the directory's contents would be written through a link
            raise OSError(errno.ENOTDIR, "cannot replace a file or link with a directory", path)
        if file.selected or existing is None:
            self._writer.set_metadata(path, metadata)
        else:  # in BuildKit, an existing parent keeps its owner, and ignores --chmod
            os.chmod(path, stat.S_IMODE(metadata.mode))

    def _copy_file(self, file: SourceFile, metadata: Metadata, path: str) -> None:
        if stat.S_ISREG(metadata.mode):
            self._writer.write_file(path, file_contents(file.path, file.status.st_size), metadata)
        elif stat.S_ISLNK(metadata.mode):
            self._writer.make_symlink(path, os.readlink(file.path), metadata)
        elif stat.S_ISSOCK(metadata.mode):  # a layer cannot hold sockets
            self._writer.write_file(path, [], metadata)
        else:
            self._writer.make_node(path, file.status.st_rdev, metadata)


def _remove_file(path: str) -> None:
    try:
        os.unlink(path)
    except FileNotFoundError:
        pass
    except IsADirectoryError:
        raise OSError(errno.EISDIR, "cannot replace a directory with a file", path) from None
