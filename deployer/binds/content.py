"""Looks at what a project path holds where the project was loaded: on a disk, or among uploaded files. Blocking."""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Literal, Protocol

from deployer import git_queries
from deployer.binds.bundles import Source
from deployer.binds.declared import Bind
from deployer.checkout import Checkout
from pyswarm.api import KEPT_SECRET
from pyswarm.errors import Invalid
from pyswarm.host import listed_files, presence
from pyswarm.host.path_status import PLACEHOLDERS
from pyswarm.rules.bundles.names import MAX_FILES
from pyswarm.rules.data.engines import DATABASE_SUFFIXES, SERVER_FILES


@dataclass(frozen=True, slots=True)
class Content:
    kind: Literal["missing", "file", "directory", "special"] = "missing"
    entries: Mapping[str, Source] = field(default_factory=dict[str, Source])
    """What a deploy would send, by name below the path; "" is the path itself. Empty if there is nothing to send."""
    ignored: str = ""
    """The first name that is left out because git ignores it."""
    obstacle: str = ""
    """Why it is not sent unless the user chooses to, such as "holds a database (PG_VERSION)"."""
    committed: bool = False
    """Whether git tracks all the files in `entries`."""


class Reader(Protocol):
    @property
    def is_local(self) -> bool:
        """Whether the project is on its user's own machine, so that a node may have the same paths."""
        ...

    def read(self, bind: Bind, *, may_be_data: bool, without: Collection[str], deployed: bool) -> Content:
        """Describe a bind's content, apart from the directories `without`.

        `may_be_data` says that a local run may have written there. `deployed` says that the cluster has a version."""
        ...


class DiskReader:
    """Reads a project on this machine. With `checkout`, it is a commit's files, and nothing outside them is read."""

    def __init__(self, directory: Path, checkout: Checkout | None = None) -> None:
        self._directory = Path(os.path.realpath(directory))
        self._checkout = checkout
        self._root = Path(os.path.realpath(checkout.root)) if checkout else self._directory
        self.is_local = checkout is None

    def read(self, bind: Bind, *, may_be_data: bool, without: Collection[str], deployed: bool) -> Content:
        top = Path(os.path.realpath(bind.source))
        if self._checkout is not None:
            if bind.path.startswith("~"):
                return Content()
            if not self._checkout.contains(top):
                raise Invalid(f"the bind mount {bind.path} leads out of the repository")
            if (supplied := self._checkout.stand_in(bind.source)) is not None:
                return Content("file", {"": supplied})
        kind: Literal["file", "directory"] = "directory"
        try:
            if not presence.exists(top):
                return Content()
            if not top.is_dir() and not top.is_file():
                return Content("special")
            kind = "directory" if top.is_dir() else "file"
            linked = bind.path.startswith("./") and not top.is_relative_to(self._root)
            if linked and bind.mode != "files":
                return Content(kind, obstacle=f"is a link to {top}, outside the project")
            return self._content(
                kind, top, set(map(os.path.realpath, without)), may_be_data, bind.mode == "files"
            )
        except OSError as error:
            return Content(kind, obstacle=f"cannot be read ({error.filename}: {error.strerror})")

    def _content(
        self,
        kind: Literal["file", "directory"],
        top: Path,
        without: set[str],
        may_be_data: bool,
        chosen: bool,
    ) -> Content:
        ignores = self._ignored if kind == "directory" and may_be_data and not chosen else frozenset[str]()
        if any(str(path) in ignores for path in (top, *top.parents)):
            return Content(kind, ignored="." if any(top.iterdir()) else "")
        entries: dict[str, Source] = {}
        ignored, committed, has_files = "", True, kind == "file"
        for path, is_directory in _walk(str(top), without, ignores):
            name, base = path[len(str(top)) + 1 :], path.rpartition("/")[2]
            if path in ignores:
                ignored = ignored or name
                continue
            tracked = self._checkout is not None or path in self._tracked
            if not (chosen or tracked) and _is_database(base, may_be_data) and not _is_empty_file(path):
                return Content(kind, obstacle=f"holds a database ({name or base})")
            if len(entries) >= MAX_FILES:
                return Content(kind, obstacle=f"has more than the {MAX_FILES:,} files that a stack can ship")
            entries[name] = Path(path)
            if not is_directory and base not in PLACEHOLDERS:
                has_files, committed = True, committed and tracked
        # Empty subdirectories are content too: an application may expect them.
        has_content = has_files or any(
            name and "/" not in name and name not in PLACEHOLDERS for name in entries
        )
        return Content(kind, entries if has_content else {}, ignored, committed=committed and has_files)

    @cached_property
    def _ignored(self) -> frozenset[str]:
        return git_queries.ignored_paths(self._directory) if self.is_local else frozenset()

    @cached_property
    def _tracked(self) -> frozenset[str]:
        return git_queries.tracked_paths(self._directory)


def _walk(top: str, without: Collection[str], closed: Collection[str]) -> Iterator[tuple[str, bool]]:
    """Yield (path, is a directory) for `top` and all below it. Links are not followed, nor `closed` directories
    entered. Sockets, pipes, devices and `.git` are left out."""
    pending = [(top, Path(top).is_dir())]
    while pending:
        yield (current := pending.pop())
        if current[1] and current[0] not in closed:
            with listed_files.scandir(current[0]) as entries:
                for entry in sorted(entries, key=lambda entry: entry.name, reverse=True):
                    is_directory = entry.is_dir(follow_symlinks=False)
                    regular = is_directory or entry.is_symlink() or entry.is_file()
                    path = f"{current[0].rstrip('/')}/{entry.name}"
                    if regular and entry.name != ".git" and not (is_directory and path in without):
                        pending.append((path, is_directory))


def _is_database(name: str, may_be_data: bool) -> bool:
    """A single database file that services only read, such as a lookup table, is an ordinary file."""
    is_file = name.lower().endswith(DATABASE_SUFFIXES) and name not in PLACEHOLDERS
    return name in SERVER_FILES or (may_be_data and is_file)


def _is_empty_file(path: str) -> bool:
    """Projects ask their users to create an empty database file, so that it can be bound."""
    return path.lower().endswith(DATABASE_SUFFIXES) and os.lstat(path).st_size == 0


@dataclass(frozen=True, slots=True)
class UploadReader:
    """Reads the files that a browser has uploaded, by absolute path."""

    files: Mapping[str, bytes]
    whole_directories: Collection[str] = ()
    is_local: bool = False

    def read(self, bind: Bind, *, may_be_data: bool, without: Collection[str], deployed: bool) -> Content:
        files = {path: data for path, data in self.files.items() if not data.startswith(KEPT_SECRET)}
        names = (
            Path(path).name for path, data in files.items() if data and Path(path).is_relative_to(bind.source)
        )
        databases = [name for name in names if _is_database(name, may_be_data)]
        if databases and bind.mode != "files":
            return Content(
                "file" if bind.source in files else "directory", obstacle=f"holds a database ({databases[0]})"
            )
        if bind.source in files:
            return Content("file", {"": files[bind.source]})
        prefix = f"{bind.source}/"
        inside = {path.removeprefix(prefix): data for path, data in files.items() if path.startswith(prefix)}
        # An upload may hold only a part of a directory, which must not replace the whole.
        whole = any(Path(bind.source).is_relative_to(directory) for directory in self.whole_directories)
        return Content("directory", inside) if inside and (whole or not deployed) else Content()
