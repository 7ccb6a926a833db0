"""Decides which files belong to a project, and so start a round of `deploy --watch`."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from compose.builds import Build, in_order
from compose.start import DEFAULT_FILES, OVERRIDE_FILES
from deployer.binds.declared import project_path
from deployer.file_watch import is_temporary, is_within
from deployer.loading import PREVIEW_FILES, Stack
from pyswarm.errors import Invalid
from pyswarm.host import user_files
from pyswarm.images import dockerfiles
from pyswarm.images.dockerignore import Pattern, excluded, ignore_file_names, ignore_file_of, ignored_by


@dataclass(frozen=True, slots=True)
class Folder:
    """A build context, or the source of a bind."""

    path: str
    ignore_file: str = ""
    """The text of its `.dockerignore`."""
    patterns: Sequence[tuple[Pattern, bool]] = field(default=(), compare=False)

    def has(self, path: str) -> bool:
        return is_within(path, self.path) and not excluded(path[len(self.path) + 1 :], self.patterns)

    def may_hold_files(self, directory: str) -> bool:
        has_exceptions = any(is_exception for _, is_exception in self.patterns)
        return self.has(directory) or (has_exceptions and is_within(directory, self.path))


@dataclass(frozen=True, slots=True)
class WatchedPaths:
    files: frozenset[str] = frozenset()
    """The files that the project is loaded from, or would be if they existed."""
    folders: frozenset[Folder] = frozenset()

    @property
    def roots(self) -> set[str]:
        return {*self.files, *(folder.path for folder in self.folders)}

    def wants(self, path: str) -> bool:
        return path in self.files or (
            not is_unwatched(path) and any(folder.has(path) for folder in self.folders)
        )

    def enters(self, directory: str) -> bool:
        return any(folder.may_hold_files(directory) for folder in self.folders)


def is_unwatched(path: str) -> bool:
    return is_temporary(path) or path.rpartition("/")[2] == ".git"


def of_files(paths: Iterable[str | Path]) -> frozenset[str]:
    """Return these files with the targets of links. A directory stands for the files that Compose looks for in it."""
    found: set[str] = set()
    for path in map(Path, paths):
        names = (*DEFAULT_FILES, *OVERRIDE_FILES, *PREVIEW_FILES, ".env") if path.is_dir() else ("",)
        found.update(os.path.normpath(path.absolute() / name) for name in names)
    return frozenset((*found, *map(os.path.realpath, found)))


def of_stack(stack: Stack, unshipped: Collection[str]) -> WatchedPaths:
    """`unshipped` are the binds whose content a deploy does not send, such as `./data`."""
    project, sources = stack.project, stack.sources
    assert project is not None and sources is not None
    files = [Path(project.directory), *(Path(sources.root, file.name) for file in sources.files)]
    files += map(Path, stack.absent_files)
    binds = [path for path in project.relative_binds if project_path(project, path) not in ("", *unshipped)]
    folders = [Folder(os.path.realpath(path)) for path in binds]
    for build in in_order(stack.specs.builds):
        for context, dockerfile in _contexts(build):
            files += (context / name for name in (dockerfile, *ignore_file_names(dockerfile)) if name)
            folders.append(_context_folder(context, dockerfile))
    links = (
        path for path in (*binds, *(build.context for build in stack.specs.builds)) if Path(path).is_symlink()
    )
    return WatchedPaths(of_files(files).union(links), frozenset(folders))


def _contexts(build: Build) -> Iterator[tuple[Path, str]]:
    """Yield the build's local contexts, each with its Dockerfile's name."""
    contexts = (
        (build.context, build.dockerfile),
        *((path, "") for path in build.additional_contexts.values()),
    )
    return ((Path(path).resolve(), dockerfile) for path, dockerfile in contexts if path.startswith("/"))


def _context_folder(context: Path, dockerfile: str) -> Folder:
    with suppress(OSError, Invalid):  # the build reports it
        if file := ignore_file_of(context, dockerfile):
            text = dockerfiles.decode(user_files.read(file), file.name)
            return Folder(str(context), text, ignored_by(text.split("\n")))
    return Folder(str(context))
