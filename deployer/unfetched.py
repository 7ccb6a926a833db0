"""Refuses to send what git has not fetched: pointers in place of files in Git LFS, and empty submodules. Blocking."""

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from compose.builds import Build, in_order
from compose.files import MAX_POINTER_SIZE, is_lfs_pointer
from compose.paths import is_remote
from deployer.builds.context_reads import ContextReads, context_reads
from deployer.builds.secret_files import locate_secrets
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.host import listed_files
from pyswarm.images.dockerignore import dockerfile_text, excluded, ignore_file_of, included_names, patterns_in

_MAX_SETTINGS_SIZE = 1 << 20
_SUBMODULE_PATH = re.compile(r'^\s*path\s*=\s*"?(.*?)"?\s*$', re.MULTILINE)


def _read_start(path: Path, size: int) -> bytes:
    """Return the first bytes of a regular file, or b"". `path` has no symlink in it."""
    with suppress(OSError), listed_files.open_file(path) as file:
        return file.read(size)
    return b""


def _enables_lfs(directory: Path) -> bool:
    return b"filter=lfs" in _read_start(directory / ".gitattributes", _MAX_SETTINGS_SIZE)


def _list_submodules(directory: Path) -> list[Path]:
    text = os.fsdecode(_read_start(directory / ".gitmodules", _MAX_SETTINGS_SIZE))
    return [directory / name for name in _SUBMODULE_PATH.findall(text)]


def _is_empty_directory(path: Path) -> bool:
    with suppress(OSError, ValueError):
        return not any(path.iterdir())
    return False


def uses_lfs_or_submodules(directory: str) -> bool:
    """Return whether the directory or one above it declares either. A subdirectory may still do so."""
    top = Path(os.path.realpath(directory))
    return any(_enables_lfs(path) or _list_submodules(path) for path in (top, *top.parents))


@dataclass(frozen=True, slots=True)
class _Declared:
    """What the git settings of a directory and of those above it declare."""

    has_lfs: bool = False
    empty_submodules: tuple[Path, ...] = ()


class Unfetched:
    """Collects the pointers and empty submodules that one deploy would send."""

    def __init__(self, directory: str, *, is_local: bool) -> None:
        """`directory` is the project's. `is_local` says that the user can complete the checkout."""
        self._directory = os.path.realpath(directory)
        self._is_local = is_local
        self._pointers: set[Path] = set()
        self._submodules: set[Path] = set()
        self._declared = cache(self._read_settings)

    def _read_settings(self, directory: Path) -> _Declared:
        above = _Declared() if directory == directory.parent else self._declared(directory.parent)
        empty = filter(_is_empty_directory, _list_submodules(directory))
        return _Declared(above.has_lfs or _enables_lfs(directory), (*above.empty_submodules, *empty))

    def add_bind(self, source: str, entries: Mapping[str, Path | bytes | None]) -> None:
        """Check a bind's source, and the entries that are sent for it, by their names below that."""
        self._add_source(Path(os.path.realpath(source)))
        for name, entry in entries.items():
            if isinstance(entry, Path):
                self._add_entry(entry)
            elif entry is not None and is_lfs_pointer(entry):
                self._pointers.add(Path(source, name))

    def add_builds(self, builds: Sequence[Build]) -> None:
        """Check the parts of the local contexts that the Dockerfiles read."""
        for build in in_order(builds):
            if not is_remote(build.context):
                with suppress(OSError, Invalid):  # the build reports what it cannot read or parse
                    self._add_build(build)

    def _add_build(self, build: Build) -> None:
        context = Path(build.context).resolve()
        self._add_source(context)
        text = build.dockerfile_inline or dockerfile_text(context, build.dockerfile)
        for name, reads in context_reads(text, build.args, build.target).items():
            location = build.additional_contexts.get(name, "")
            if not name:
                self._add_context(context, build.dockerfile, reads, locate_secrets(build))
            elif location and Path(location).is_absolute():
                self._add_context(Path(location).resolve(), "", reads, locate_secrets(build))

    def _add_context(
        self, context: Path, dockerfile: str, reads: ContextReads, withheld: frozenset[Path]
    ) -> None:
        self._add_source(context)
        ignore_file = ignore_file_of(context, dockerfile)
        rules = patterns_in(ignore_file)
        for name in included_names(context, ignore_file, (), withheld):
            path = context / name
            if path in self._declared(path.parent).empty_submodules:
                # A rule such as `docs/*` leaves out all that the submodule could hold.
                if reads.enters(name) and not excluded(f"{name}/file", rules):
                    self._submodules.add(path)
            elif self._is_pointer(path) and reads.includes(name):
                self._pointers.add(path)

    def _add_source(self, path: Path) -> None:
        """Check a path that a Compose file names, and that may be missing because it lies in a submodule."""
        self._submodules.update(filter(path.is_relative_to, self._declared(path.parent).empty_submodules))

    def _add_entry(self, path: Path) -> None:
        if path in self._declared(path.parent).empty_submodules:
            self._submodules.add(path)
        elif self._is_pointer(path):
            self._pointers.add(path)

    def _is_pointer(self, path: Path) -> bool:
        with suppress(OSError):
            may_be_one = self._declared(path.parent).has_lfs and path.lstat().st_size < MAX_POINTER_SIZE
            return may_be_one and is_lfs_pointer(_read_start(path, MAX_POINTER_SIZE))
        return False

    def refuse(self) -> None:
        """Raise Invalid if anything was found."""
        if problems := list(self._describe()):
            raise Invalid("\n".join(problems))

    def _describe(self) -> Iterator[str]:
        in_git = "a deploy from git does not fetch {}, so commit the files themselves, or deploy from a clone"
        if self._pointers:
            remedy = "run `git lfs pull`" if self._is_local else in_git.format("from Git LFS")
            yield f"a build or mount would get a Git LFS pointer in place of {self._list(self._pointers)}: {remedy}"
        if self._submodules:
            update = "run `git submodule update --init --recursive`"
            remedy = update if self._is_local else in_git.format("submodules")
            yield f"a build or mount would get the empty submodule {self._list(self._submodules)}: {remedy}"
        if self._pointers or self._submodules:
            yield "Nothing was changed. If a build does not need these paths, add them to its .dockerignore"

    def _list(self, paths: Iterable[Path]) -> str:
        names = (os.fsencode(os.path.relpath(path, self._directory)) for path in paths)
        return human.list_first(sorted(name.decode(errors="replace") for name in names), 3)
