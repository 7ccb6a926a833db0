"""Where a project begins: its files, its directory, and the variables that they are filled in from.

The order is docker compose's: the process's environment wins, then the `.env` of the directory where the search
starts (it may name the files, COMPOSE_FILE), then the `.env` beside the files that were found.
"""

from __future__ import annotations

import errno
import os
import select
import stat
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from compose import dotenv
from compose.errors import NOWHERE, Position, Source, refusal
from compose.read import MAX_BYTES, decode

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_FILES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
MAX_ENV_BYTES = 512 * 1024
PIPE_PATIENCE = 0.5
"""Seconds that a pipe in the place of a file may be silent."""


class Files(Protocol):
    """Where a project's files are read from."""

    def read(self, path: str, most: int) -> bytes:
        """A file's first bytes, at most so many. Raises OSError, ValueError."""
        ...

    def has(self, path: str) -> bool:
        """Whether there is anything of that name."""
        ...

    def is_file(self, path: str) -> bool:
        """Whether it is a regular file."""
        ...


class Disk:
    """This machine's file system."""

    def read(self, path: str, most: int) -> bytes:
        """Pipes are read as far as somebody writes: one that is silent for a while is an OSError, so that a FIFO in the
        place of a file holds nobody up."""
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
        with open(descriptor, "rb", buffering=0) as file:
            if stat.S_ISREG(os.fstat(descriptor).st_mode):
                return file.read(most)
            data = bytearray()
            poll = select.poll()
            poll.register(descriptor, select.POLLIN | select.POLLHUP)
            while len(data) < most:
                if not poll.poll(PIPE_PATIENCE * 1000):
                    raise OSError(errno.ETIMEDOUT, "nobody writes into this pipe")
                piece = os.read(descriptor, min(most - len(data), 1 << 20))
                if not piece:
                    break
                data += piece
            return bytes(data)

    def has(self, path: str) -> bool:
        return Path(path).exists()

    def is_file(self, path: str) -> bool:
        return Path(path).is_file()


DISK = Disk()


class MemoryDisk:
    """Files that somebody handed over, by absolute path; no others are there. So a Compose file from elsewhere names
    nothing of this machine."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = files

    def read(self, path: str, most: int) -> bytes:
        if path not in self._files:
            raise FileNotFoundError(errno.ENOENT, "it is not among the files that were given")
        return self._files[path][:most]

    def has(self, path: str) -> bool:
        return path in self._files

    def is_file(self, path: str) -> bool:
        return path in self._files


@dataclass(frozen=True, slots=True)
class Start:
    """What the loading of a project starts from."""

    files: tuple[str, ...]
    directory: str
    """Absolute: what relative paths of the files are resolved against."""
    environment: Mapping[str, str]


def begin(
    files: Sequence[Path | str],
    project_directory: Path | None,
    env_files: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files = DISK,
) -> Start:
    """The start of the project that `files` describe, or of the one that is found where none are named.

    Raises ComposeErrors when there is no file, or one of variables is missing or malformed.
    """
    said = [Path(path).absolute() for path in env_files]
    first = _directory(files, project_directory)
    environment = load_environment(first, said, environ, disk)
    if not files:
        named = environment.get("COMPOSE_FILE")
        files = find_files(Path.cwd() if named else first, environment)
    directory = _directory(files, project_directory)
    if directory != first and not said and not environ.get("COMPOSE_ENV_FILES"):
        environment = load_environment(directory, (), environment, disk)
    return Start(tuple(str(file) for file in files), directory, environment)


def _directory(files: Sequence[Path | str], said: Path | None) -> str:
    """The project's directory: as told, that of the first file, the working directory."""
    if said is not None:
        return str(said.absolute())
    for file in files:
        if str(file) != "-":
            return os.path.normpath(str(Path(file).absolute().parent))
    return str(Path.cwd())


def find_files(directory: Path | str, environ: Mapping[str, str]) -> tuple[Path, ...]:
    """The files to load when none were named: `COMPOSE_FILE`, or the default name and its override file in
    `directory` or the nearest directory above that has one. Raises ComposeErrors when there are none."""
    start = Path(directory).absolute()
    named = environ.get("COMPOSE_FILE", "")
    if named:
        separator = environ.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        return tuple(start / part if part != "-" else Path("-") for part in named.split(separator) if part)
    for place in (start, *start.parents):
        main = next((place / name for name in DEFAULT_FILES if (place / name).is_file()), None)
        if main is not None:
            override = next((place / name for name in OVERRIDE_FILES if (place / name).is_file()), None)
            return (main,) if override is None else (main, override)
    raise refusal(
        f"no Compose file in {start} or above it: name one (-f, for a stack -c), or create {DEFAULT_FILES[0]}"
    )


def load_environment(
    directory: Path | str, env_files: Sequence[Path | str], environ: Mapping[str, str], disk: Files = DISK
) -> dict[str, str]:
    """The variables that files are filled in from: `environ` on top of the environment files (those of
    `COMPOSE_ENV_FILES` when none are named, else `.env` in `directory`), and `PWD`.

    Raises ComposeErrors for files that are named and missing, or malformed.
    """
    paths = [str(Path(directory) / path) for path in env_files]
    if not paths:
        named = [part.strip() for part in environ.get("COMPOSE_ENV_FILES", "").split(",")]
        paths = [str(Path(part).absolute()) for part in named if part]
    if not paths and environ.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("1", "t", "true"):
        default = Path(directory) / ".env"
        paths = [str(default)] if disk.is_file(str(default)) else []
    found: dict[str, str] = {}
    for path in paths:
        if path != "/dev/null":
            found.update(dotenv.parse(read_env_file(path, None, disk), environ.get, found))
    return {**found, "PWD": str(Path.cwd()), **environ}


def read_file(path: str, asked_at: Position | None, disk: Files = DISK) -> Source:
    """A file's text. Raises ComposeErrors that point at whoever named the file."""
    return decode(read_bytes(path, asked_at, disk=disk), shown_path(path), str(Path(path).parent))


def read_env_file(path: str, asked_at: Position | None, disk: Files = DISK) -> Source:
    """The same for a file of variables, which is smaller."""
    data = read_bytes(path, asked_at, MAX_ENV_BYTES, disk)
    return decode(data, shown_path(path), str(Path(path).parent), errors="surrogateescape")


def read_bytes(path: str, asked_at: Position | None, limit: int = MAX_BYTES, disk: Files = DISK) -> bytes:
    """A file's bytes, at most `limit`. Raises ComposeErrors."""
    try:
        data = disk.read(path, limit + 1)
    except OSError as error:
        message = f"cannot read {path}: {(error.strerror or str(error)).lower()}"
        raise refusal(message, asked_at or NOWHERE) from None
    except ValueError:
        raise refusal(f"{path!r} is not a path", asked_at or Position(Source("-"))) from None
    if len(data) > limit:
        message = f"{path} is larger than {limit} bytes"
        raise refusal(message, asked_at or Position(Source(path)))
    return data


def shown_path(path: str) -> str:
    """A path as messages show it: relative when it lies below the working directory."""
    relative = os.path.relpath(path)
    return path if relative.startswith("..") else relative
