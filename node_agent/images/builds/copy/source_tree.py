"""Finds the source files of a step in a build context, a stage or an image."""

import errno
import hashlib
import os
import posixpath
import re
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.copy.paths import file_type, locate, reporting_paths_in, resolve
from node_agent.images.builds.copy.writer import ROOT, Metadata, Owner, is_kept_attribute
from node_agent.images.builds.plan.steps import Copy
from node_agent.images.builds.step_errors import SourceMissing
from node_agent.images.store.image_files import file_contents
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import Pattern, excluded, ignored_by, name_pattern
from pyswarm.objects.anonymous_volumes import clean_path

_WILDCARD = re.compile(r"[*?\[]")
_PATTERN_SYNTAX = re.compile(r"[*?\[\\]")


class SourceFile(NamedTuple):
    name: str
    """The path relative to the directory that is copied."""
    path: str
    status: os.stat_result
    selected: bool = True
    """False for a directory that is copied only because something in it is."""


@dataclass(frozen=True, slots=True)
class Match:
    """A file or directory that a source names."""

    name: str
    path: str
    """The path after following links."""
    include: str | None = None
    exclude: Sequence[str] = ()

    def top(self) -> SourceFile:
        return SourceFile("", self.path, os.lstat(self.path))

    def contents(self) -> Iterator[SourceFile]:
        """Yield the files below a directory that `include` and `exclude` leave: sorted, and after their parents."""
        include = Pattern(self.include) if self.include else None
        prefix = _PATTERN_SYNTAX.split(self.include or "")[0]
        exclude = ignored_by(self.exclude)
        has_exceptions = any(is_exception for _, is_exception in exclude)
        pending = _names_in(self.path)[::-1]
        unselected_parents: list[SourceFile] = []
        while pending:
            name = pending.pop()
            is_excluded = excluded(name, exclude)
            may_be_included = name.startswith(prefix) or prefix.startswith(name)
            if not may_be_included or (is_excluded and not has_exceptions):
                continue
            while unselected_parents and not name.startswith(f"{unselected_parents[-1].name}/"):
                unselected_parents.pop()
            path = f"{self.path}/{name}"
            selected = not is_excluded and (include is None or include.match(name))
            file = SourceFile(name, path, os.lstat(path), selected)
            if selected:
                yield from unselected_parents
                unselected_parents.clear()
                yield file
            if stat.S_ISDIR(file.status.st_mode):
                pending += [f"{name}/{child}" for child in reversed(_names_in(path))]
                if not selected:
                    unselected_parents.append(file)


@dataclass(frozen=True, slots=True)
class SourceTree:
    """A private build context without its ignored files, or a mounted snapshot. No name leads out of it."""

    root: Path
    keep_owners: bool = False
    """False for a context, whose files count as root's, and as having no extended attributes."""
    files: ContextFiles | None = None
    """The mirror that holds the tree. Its listing spares hashing the files."""
    identity: str | None = None
    """The snapshot's identity. A context has none."""

    def get(self, name: str) -> Path:
        """Return a file's path after following links. Raises Invalid."""
        with reporting_paths_in(self.root):
            path = resolve(self.root, name)
        if file_type(path) is None:
            raise self._not_found(name)
        return Path(path)

    def first_file(self, names: Sequence[str]) -> Path | None:
        """Return the path of the first of the names that leads to a regular file."""
        for name in names:
            with suppress(Invalid):
                if (path := self.get(name)).is_file():
                    return path
        return None

    def matches(self, source: str, step: Copy) -> Iterator[Match]:
        """Yield the matches of one of a step's sources. Only a pattern may have none."""
        include = None
        if step.parents:
            if not _WILDCARD.search(source) and file_type(locate(self.root, source)) is None:
                raise self._not_found(source)
            source, include = _split_pivot(source)
        # BuildKit always requires a pattern's directory, but `COPY file missing/* /` has always built here.
        is_only_source = len(step.sources) + len(step.inline_files) == 1
        for name in self._glob(clean_path(source), require_directory=is_only_source):
            yield Match(name, str(self.get(name)), include, step.exclude)

    def metadata(self, file: SourceFile) -> Metadata:
        status = file.status
        if not self.keep_owners:
            return Metadata(status.st_mode, ROOT, status.st_mtime_ns, {})
        owner = Owner(status.st_uid, status.st_gid)
        return Metadata(status.st_mode, owner, status.st_mtime_ns, _extended_attributes(file.path))

    def content_digest(self, file: SourceFile) -> str:
        """Return the SHA-256 of a regular file."""
        if self.files and (listed := self.files.content_digest(file.path)):
            return listed
        digest = hashlib.sha256()
        for chunk in file_contents(file.path, file.status.st_size):
            digest.update(chunk)
        return digest.hexdigest()

    def _glob(self, source: str, *, require_directory: bool) -> Sequence[str]:
        wildcard = _WILDCARD.search(source)
        if wildcard is None:
            return [source]
        directory = posixpath.dirname(source[: wildcard.start()])
        top = self.get(directory) if require_directory else resolve(self.root, directory)
        names = [""]
        for part in source.removeprefix(directory).lstrip("/").split("/"):
            pattern = name_pattern(part)
            names = [
                f"{name}/{child}"
                for name in names
                for child in _names_in(f"{top}{name}")
                if pattern.match(child)
            ]
        return [clean_path(directory + name) for name in names]

    def _not_found(self, name: str) -> Invalid:
        if self.keep_owners:
            return Invalid(f"{clean_path(name)} does not exist")
        return SourceMissing(clean_path(name).removeprefix("/"))


def _names_in(path: str) -> list[str]:
    return sorted(os.listdir(path)) if file_type(path) == stat.S_IFDIR else []


def _extended_attributes(path: str) -> Mapping[str, bytes]:
    try:
        names = sorted(os.listxattr(path, follow_symlinks=False))
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return {}
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in names if is_kept_attribute(name)}


def _split_pivot(source: str) -> tuple[str, str]:
    """Split a source of `COPY --parents` at `/./`, into the directory to copy from and the pattern to keep."""
    directory, pivot, pattern = source.partition("/./")
    return (directory, clean_path(pattern)[1:]) if pivot else ("/", clean_path(source)[1:])
