"""Selects and copies the source files of a COPY or ADD, by the rules of BuildKit's fsutil/copy. All calls block."""

from __future__ import annotations

import hashlib
import os
import posixpath
import re
import shutil
import stat
import tarfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath

from node_agent.images.builds.dockerfile.inputs import WILDCARD, CopyOptions
from node_agent.images.builds.dockerfile.modes import apply_mode
from node_agent.storage.confined import path_in_root
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import Pattern, excluded, ignored_by
from pyswarm.objects.anonymous_volumes import clean_path

Layout = Mapping[PurePosixPath, Path]
"""Source files by their path in the copy. A directory comes before its contents."""
_DIRECTORY = PurePosixPath("directory")


@dataclass(frozen=True, slots=True)
class SourceTree:
    """A build context or a mounted image. Neither `..` nor a symbolic link leads out of it.

    No container can write to the tree, so the real paths that it returns stay valid."""

    root: Path
    keep_owners: bool = False
    visible: Collection[Path] | None = None
    """The files that `.dockerignore` leaves, if the others are still there."""

    def find(self, name: str) -> Path | None:
        """Return a file's real path, following symbolic links; None if it does not exist."""
        try:
            with path_in_root(self.root, name) as handle:
                path = handle.readlink()
        except (FileNotFoundError, NotADirectoryError):
            return None
        return path if self._is_visible(path) else None

    def first_file(self, names: Sequence[str]) -> Path | None:
        """Return the real path of the first of the names that leads to a regular file."""
        for name in names:
            with suppress(OSError):  # a loop of links
                if (path := self.find(name)) and path.is_file():
                    return path
        return None

    def get(self, name: str) -> Path:
        if (path := self.find(name)) is None:
            raise _not_found(name)
        return path

    def glob(self, source: str) -> Sequence[str]:
        """Return the names that a source matches. A source without wildcards matches itself, even if it is missing."""
        if not WILDCARD.search(source):
            return [clean_path(source)]
        self.get(posixpath.dirname(WILDCARD.split(clean_path(source))[0]))  # this much must exist
        names = [""]
        for part in clean_path(source).split("/")[1:]:
            pattern = re.sub(r"\\(.)", r"[\1]", part).replace("[^", "[!")
            names = [
                f"{name}/{child.name}"
                for name in names
                for child in self._children(self.find(name))
                if fnmatchcase(child.name, pattern)
            ]
        return names

    def archives(self, sources: Sequence[str]) -> Sequence[str]:
        """Return the names of the matching files that ADD unpacks."""
        paths = {name: self.get(name) for source in sources for name in self.glob(source)}
        return [name for name, path in paths.items() if path.is_file() and _is_archive(path)]

    def select(self, sources: Sequence[str], options: CopyOptions, skip: Collection[str] = ()) -> Layout:
        """Lay out the files to copy as one file or one directory. The layout is empty if no source matches."""
        layout: dict[PurePosixPath, Path] = {}
        top, exclude = None, ignored_by(options.exclude)
        for source in sources:
            if not WILDCARD.search(source) and not self._exists(clean_path(source)):
                raise _not_found(source)
            base, include = _split_pivot(source) if options.parents else (source, "")
            for name in (name for name in self.glob(base) if name not in skip):
                path = self.get(name)
                if path.is_dir():
                    top = top or path
                    layout.update(self._walk(path, include, exclude))
                else:
                    layout[PurePosixPath(posixpath.basename(name))] = path
        if top is None and len(layout) <= 1:
            return layout
        for name in layout:
            if name.parent in layout and not _is_directory(layout[name.parent]):
                raise Invalid(f"{name.parent} is a directory in one source, but not in another")
        return in_directory(top or self.root, layout)

    def digest(self, layout: Layout, mode: str) -> str:
        """Return a digest of what `copy` would write, apart from the times."""
        total = hashlib.sha256()
        for name, path in layout.items():
            status = path.lstat()
            content = str(path.readlink() if stat.S_ISLNK(status.st_mode) else status.st_rdev)
            if stat.S_ISREG(status.st_mode):
                content = file_digest(path, "sha256")
            attributes = [
                (key, os.getxattr(path, key, follow_symlinks=False))
                for key in sorted(os.listxattr(path, follow_symlinks=False))
            ]
            total.update(
                ascii((str(name), status.st_mode, mode, self._owner(status), content, attributes)).encode()
            )
        return total.hexdigest()

    def copy(self, layout: Layout, mode: str, target: Path) -> None:
        """Write the files into the new directory `target`, and apply the symbolic `mode` to them."""
        target.mkdir()
        inodes: dict[tuple[int, int], Path] = {}
        for name, path in layout.items():
            status, copy = path.lstat(), target / name
            if stat.S_ISDIR(status.st_mode):
                copy.mkdir()
            elif (
                status.st_nlink > 1
                and (first := inodes.setdefault((status.st_dev, status.st_ino), copy)) != copy
            ):
                os.link(first, copy, follow_symlinks=False)
            elif stat.S_ISLNK(status.st_mode):
                copy.symlink_to(os.readlink(path))  # noqa: PTH115  Path would normalize the link's text
            elif stat.S_ISREG(status.st_mode):
                shutil.copyfile(path, copy)
            else:
                os.mknod(copy, status.st_mode, status.st_rdev)
        for name, path in layout.items():
            status, copy = path.lstat(), target / name
            os.lchown(copy, *self._owner(status))
            shutil.copystat(path, copy, follow_symlinks=False)
            if mode and not stat.S_ISLNK(status.st_mode):
                copy.chmod(apply_mode(mode, status.st_mode))

    def _owner(self, status: os.stat_result) -> tuple[int, int]:
        return (status.st_uid, status.st_gid) if self.keep_owners else (0, 0)

    def _is_visible(self, path: Path) -> bool:
        return self.visible is None or path == self.root or path in self.visible

    def _exists(self, name: str) -> bool:
        """Return whether a file exists, even as a dangling link."""
        directory, base = posixpath.split(name)
        return not base or any(child.name == base for child in self._children(self.find(directory)))

    def _children(self, path: Path | None) -> Sequence[Path]:
        return sorted(filter(self._is_visible, path.iterdir())) if path and _is_directory(path) else ()

    def _walk(
        self, top: Path, include: str, exclude: Sequence[tuple[Pattern, bool]]
    ) -> Iterator[tuple[PurePosixPath, Path]]:
        """Yield the files below `top` that match `include` (if any) but not `exclude`, after their parents."""
        wanted = ignored_by([f"/{include}"])
        prefix = WILDCARD.split(include)[0]
        has_exceptions = any(exception for _, exception in exclude)
        pending = [(child.name, child) for child in self._children(top)]
        seen = {PurePosixPath()}
        while pending:
            name, path = pending.pop()
            is_excluded = excluded(name, exclude)
            if not is_excluded and all(pattern.match(name) for pattern, _ in wanted):
                relative = PurePosixPath(name)
                for entry in (*reversed(relative.parents), relative):
                    if entry not in seen:
                        seen.add(entry)
                        yield entry, top / entry
            if (has_exceptions or not is_excluded) and (name.startswith(prefix) or prefix.startswith(name)):
                pending += [(f"{name}/{child.name}", child) for child in self._children(path)]


def in_directory(top: Path, layout: Layout) -> Layout:
    return {_DIRECTORY: top} | {_DIRECTORY / name: path for name, path in layout.items()}


def file_digest(path: Path, algorithm: str) -> str:
    with path.open("rb") as file:
        return f"{algorithm}:{hashlib.file_digest(file, algorithm).hexdigest()}"


def _not_found(name: str) -> Invalid:
    return Invalid(f"{clean_path(name)} does not exist, or is excluded by .dockerignore")


def _is_directory(path: Path) -> bool:
    return stat.S_ISDIR(path.lstat().st_mode)


def _is_archive(path: Path) -> bool:
    try:
        with tarfile.open(path) as archive:
            return archive.next() is not None
    except (tarfile.TarError, EOFError):
        return False


def _split_pivot(source: str) -> tuple[str, str]:
    """Split a source of `COPY --parents` at `/./`, into the directory to copy from and the pattern to keep."""
    base, pivot, pattern = source.partition("/./")
    return (base, clean_path(pattern)[1:]) if pivot else ("/", clean_path(source)[1:])
