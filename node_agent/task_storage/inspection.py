"""Looks into a mount's source: whether it has content, and whether that is a database. Blocking.

It lists a few directories, reads the first bytes of a few files, and writes nothing."""

import heapq
import os
import posixpath
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from node_agent.interfaces import Finding
from node_agent.storage import confined
from pyswarm.host import presence
from pyswarm.host.descriptors import closing_fd
from pyswarm.host.path_status import PLACEHOLDERS
from pyswarm.objects import DatabaseFiles
from pyswarm.rules.data import engines
from pyswarm.rules.data.engines import Engine, VersionMark

MAX_SERVER_DEPTH = 2
"""The image of PostgreSQL 18 keeps its files in `18/docker`. Deeper ones are more likely backups."""
MAX_DIRECTORIES, MAX_NAMES, MAX_HEADERS = 128, 2000, 16
"""Limits that keep the search cheap in a large directory of uploads. The last two are for each directory."""
_NO_DATABASES = ("thumbs.db", ".rdb", ".aof")
"""Windows leaves the first among pictures. Redis's files count only where its server keeps them."""
_HEAD_SIZE = 16 * 1024
_SQLITE_VERSION = slice(96, 100)
"""Where the header has the number of the library that wrote last: 3040001 for 3.40.1."""
_NO_CONTENT = PLACEHOLDERS | {"lost+found"}
_EMPTY_DEPTH, _EMPTY_WIDTH = 3, 8
"""A larger tree of empty directories counts as content."""


def inspect(source: Path, subpath: str = "") -> Finding:
    """Return what a file or directory holds, or the `subpath` of a directory. Raises OSError if it cannot be read."""
    with confined.holding(os.open(source, os.O_PATH)) as root:
        if not subpath:
            return _inspect_pinned(root)
        with confined.path_in_root(root, subpath) as part:
            return _inspect_pinned(part)


def _inspect_pinned(root: Path) -> Finding:
    if presence.is_file(root):
        with confined.open_regular(root) as file:
            head = file.read(_HEAD_SIZE)
        return Finding(bool(head), _recognize_file(root.readlink().name, head))
    if not presence.is_directory(root) or not holds_files(root):
        return Finding()
    # After an upgrade in place, the older version's files lie beside those in use.
    return Finding(True, max((files for files, _ in _find_databases(root)), key=_precedence, default=None))


def list_sqlite_files(root: Path) -> list[str]:
    """Return the SQLite databases below a pinned path, or "" for the path itself."""
    if presence.is_file(root):
        database = _inspect_pinned(root).database
        return [""] if database and database.engine == engines.SQLITE.name else []
    return [file for files, file in _find_databases(root) if files.engine == engines.SQLITE.name]


def holds_files(directory: Path) -> bool:
    """Return whether a directory has content. Empty directories are none: mounts and servers make them unasked."""
    return _holds_files(f"{directory}/.", None, _EMPTY_DEPTH)


def _holds_files(name: str, parent: int | None, depth: int) -> bool:
    """Search through descriptors and without following links, because a container controls the names."""
    flags, subdirectories = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, list[str]()
    with closing_fd(os.open(name, flags, dir_fd=parent)) as directory:
        with os.scandir(directory) as entries:
            for entry in (entry for entry in entries if entry.name not in _NO_CONTENT):
                is_too_large = depth == 0 or len(subdirectories) == _EMPTY_WIDTH
                if is_too_large or not entry.is_dir(follow_symlinks=False):
                    return True
                subdirectories.append(entry.name)
        try:
            return any(_holds_files(subdirectory, directory, depth - 1) for subdirectory in subdirectories)
        except FileNotFoundError, NotADirectoryError:  # a task is changing the tree, so that is in use
            return True


def _precedence(database: DatabaseFiles) -> tuple[bool, tuple[int, ...]]:
    return engines.is_server(database), engines.version_numbers(database.version)


def _find_databases(root: Path) -> Iterator[tuple[DatabaseFiles, str]]:
    """Yield each database with its file, or a server's with its directory.

    Directories with few siblings on their way come first, so a wide tree of uploads does not hide a deep database."""
    pending = [(1, 0, "")]
    for _ in range(MAX_DIRECTORIES):
        if not pending:
            return
        breadth, depth, path = heapq.heappop(pending)
        if depth <= MAX_SERVER_DEPTH and (server := _recognize_server(root, path)):
            yield server, path
            continue
        entries = sorted(_list(root, path))
        for name in _likely_databases([entry.name for entry in entries if not entry.is_directory]):
            file = posixpath.join(path, name)
            if database := _recognize_file(name, _read_head(root, file, _SQLITE_VERSION.stop)):
                yield replace(database, path=path), file
        directories = [posixpath.join(path, entry.name) for entry in entries if entry.is_directory]
        for directory in directories[:MAX_DIRECTORIES]:
            heapq.heappush(pending, (breadth * len(directories), depth + 1, directory))


def _likely_databases(names: list[str]) -> list[str]:
    """Return the files whose headers are worth reading: those named like databases, then those of the rarest types."""
    types = Counter(posixpath.splitext(name)[1] for name in names)
    ranked = sorted(names, key=lambda name: (not _is_database_name(name), types[posixpath.splitext(name)[1]]))
    return ranked[:MAX_HEADERS]


def _is_database_name(name: str) -> bool:
    return name.lower().endswith(engines.DATABASE_SUFFIXES) and not name.lower().endswith(_NO_DATABASES)


def _recognize_server(root: Path, path: str) -> DatabaseFiles | None:
    with confined.pinned(root, f"{path}/.") as directory:
        if directory is None:
            return None
        candidates = [
            DatabaseFiles(engine=engine.name, version=_read_version(directory, engine), path=path)
            for engine in engines.ENGINES
            if any(
                os.path.lexists(directory / name)
                for name in engine.files + (() if path else engine.top_files)
            )
        ]
    with_version = [candidate for candidate in candidates if candidate.version]
    return next(iter(with_version or candidates), None)


def _read_version(directory: Path, engine: Engine) -> str:
    versions = [version for mark in engine.marks for version in _read_mark(directory, mark)]
    return max(versions, key=engines.version_numbers, default="")


def _read_mark(directory: Path, mark: VersionMark) -> list[str]:
    parent, name = posixpath.split(mark.file)
    if "*" in name:
        name = max(
            (entry.name for entry in _list(directory, parent) if fnmatchcase(entry.name, name)), default=""
        )
    return mark.read(_read_head(directory, posixpath.join(parent, name)))


def _recognize_file(name: str, head: bytes) -> DatabaseFiles | None:
    if not head.startswith(engines.SQLITE_MAGIC):
        return DatabaseFiles(engine=engines.EMBEDDED.name) if head and _is_database_name(name) else None
    number = int.from_bytes(head[_SQLITE_VERSION])
    version = f"{number // 1_000_000}.{number // 1000 % 1000}.{number % 1000}"
    return DatabaseFiles(engine=engines.SQLITE.name, version=version)


class _Entry(NamedTuple):
    name: str
    is_directory: bool


def _list(root: Path, path: str) -> list[_Entry]:
    """Return a directory's first entries. One that has vanished, or has become a link, has none."""
    with confined.pinned(root, f"{path}/.") as directory:
        if directory is None:
            return []
        with os.scandir(directory) as entries:
            return [
                _Entry(entry.name, entry.is_dir(follow_symlinks=False))
                for entry in islice(entries, MAX_NAMES)
            ]


def _read_head(root: Path, path: str, size: int = _HEAD_SIZE) -> bytes:
    """Return the first bytes of a regular file, and none for anything else."""
    with suppress(OSError), confined.pinned(root, path) as pinned:
        if pinned is not None:
            with confined.open_regular(pinned) as file:
                return file.read(size)
    return b""
