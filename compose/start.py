"""Finds a project's files, its directory, and the variables used for interpolation.

Variables have the same precedence as in Docker Compose, highest first: the process's environment, the `.env` in the
directory where the search for Compose files starts (it may set COMPOSE_FILE), and the `.env` next to the Compose files
that were found.
"""

from __future__ import annotations

import errno
import os
import re
import select
import stat
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, runtime_checkable

from compose import dotenv
from compose.budget import Budget
from compose.errors import NOWHERE, Position, Problem, Source, refusal
from compose.read import MAX_BYTES, decode, decode_yaml
from pyswarm.sops.keyring import Altered, Keyring, Locked

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_FILES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
MAX_ENV_BYTES = 512 * 1024
MAX_POINTER_SIZE = 1024
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:")
PIPE_TIMEOUT = 0.5
"""Seconds to wait for a process to open a named pipe for writing, or for data from a device."""


class Files(Protocol):
    """The interface through which the loader reads a project's files, from disk or from memory."""

    def read(self, path: str, most: int) -> bytes:
        """Read at most `most` bytes from the start of a file. Raises OSError or ValueError."""
        ...

    def has(self, path: str) -> bool:
        """Return whether the path exists."""
        ...

    def is_file(self, path: str) -> bool:
        """Return whether the path is a regular file."""
        ...


@runtime_checkable
class _HasKeyring(Protocol):
    keyring: Keyring | None


def keyring_of(disk: Files) -> Keyring | None:
    """Return the keys for a file source's env files and secret files. `Files.read` always returns the ciphertext."""
    return disk.keyring if isinstance(disk, _HasKeyring) else None


class Disk:
    """Reads a project's files from this machine's file system."""

    def __init__(self, keyring: Keyring | None = None) -> None:
        self.keyring = keyring

    def read(self, path: str, most: int) -> bytes:
        """Read at most `most` bytes from a file or pipe.

        A pipe is read for as long as a process has it open for writing, as in `-c <(command)`. Raises OSError if a
        named pipe has no writer or a device sends nothing, so that neither can block the caller.
        """
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
        with open(descriptor, "rb", buffering=0) as file:
            mode = os.fstat(descriptor).st_mode
            if stat.S_ISREG(mode):
                return file.read(most)
            data = bytearray()
            poll = select.poll()
            poll.register(descriptor, select.POLLIN | select.POLLHUP)
            while len(data) < most:
                ready = poll.poll(PIPE_TIMEOUT * 1000)
                chunk = file.read(min(most - len(data), 1 << 20))
                if chunk is None and stat.S_ISFIFO(mode):  # it would block, so the pipe has a writer
                    continue
                if not chunk and not ready:
                    raise OSError(errno.ETIMEDOUT, "timed out waiting for data from this pipe")
                if not chunk:
                    break
                data += chunk
            return bytes(data)

    def has(self, path: str) -> bool:
        return Path(path).exists()

    def is_file(self, path: str) -> bool:
        return Path(path).is_file()


DISK = Disk()


class MemoryDisk:
    """A set of uploaded files, by absolute path. No other file exists, so an uploaded Compose file cannot read anything
    from this machine."""

    def __init__(self, files: Mapping[str, bytes], keyring: Keyring | None = None) -> None:
        self.keyring = keyring
        self._files = files

    def read(self, path: str, most: int) -> bytes:
        if path not in self._files:
            raise FileNotFoundError(errno.ENOENT, "the file is not among the uploaded files")
        return self._files[path][:most]

    def has(self, path: str) -> bool:
        return path in self._files

    def is_file(self, path: str) -> bool:
        return path in self._files


@dataclass(frozen=True, slots=True)
class Start:
    """The inputs from which a project is loaded."""

    files: tuple[str, ...]
    directory: str
    """The absolute directory against which the files' relative paths are resolved."""
    environment: Mapping[str, str]


def begin(
    files: Sequence[Path | str],
    project_directory: Path | None,
    env_files: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files = DISK,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> Start:
    """Determine a project's Compose files, directory and variables. If `files` is empty, search for the Compose files.

    Raises ComposeErrors if there is no Compose file, or an env file is missing or malformed.
    """
    given = [Path(path).absolute() for path in env_files]
    first = _directory(files, project_directory)
    environment = load_environment(first, given, environ, disk, budget, advice)
    if not files:
        named = environment.get("COMPOSE_FILE")
        files = find_files(Path.cwd() if named else first, environment)
    directory = _directory(files, project_directory)
    if directory != first and not given and not environ.get("COMPOSE_ENV_FILES"):
        environment = load_environment(directory, (), environment, disk, budget, advice)
    return Start(tuple(str(file) for file in files), directory, environment)


def _directory(files: Sequence[Path | str], given: Path | None) -> str:
    """Return the project's directory: the given one, else that of the first file, else the working directory."""
    if given is not None:
        return str(given.absolute())
    for file in files:
        if str(file) != "-":
            return os.path.normpath(str(Path(file).absolute().parent))
    return str(Path.cwd())


def find_files(directory: Path | str, environ: Mapping[str, str]) -> tuple[Path, ...]:
    """Find the files to load when none were given: `COMPOSE_FILE`, or the default file and its override file in
    `directory` or the nearest parent that has one. Raises ComposeErrors if there are none."""
    start = Path(directory).absolute()
    named = environ.get("COMPOSE_FILE", "")
    if named:
        separator = environ.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        return tuple(start / part if part != "-" else Path("-") for part in named.split(separator) if part)
    for candidate in (start, *start.parents):
        main = next((candidate / name for name in DEFAULT_FILES if (candidate / name).is_file()), None)
        if main is not None:
            override = next(
                (candidate / name for name in OVERRIDE_FILES if (candidate / name).is_file()), None
            )
            return (main,) if override is None else (main, override)
    raise refusal(
        f"no Compose file in {start} or its parents: specify one (-f, or -c for a stack), or create "
        f"{DEFAULT_FILES[0]}"
    )


def load_environment(
    directory: Path | str,
    env_files: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files = DISK,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Return the variables for interpolation: those from the env files, overridden by `PWD` and `environ`.

    If `env_files` is empty, the files named in `COMPOSE_ENV_FILES` are read, or else `.env` in `directory`. Raises
    ComposeErrors if a specified file is missing or a file is malformed.
    """
    paths = find_env_files(directory, env_files, environ, disk)
    return {**read_variables(paths, environ, disk, budget, advice), "PWD": str(Path.cwd()), **environ}


def find_env_files(
    directory: Path | str, env_files: Sequence[Path | str], environ: Mapping[str, str], disk: Files
) -> list[str]:
    """Return the paths of the env files that `load_environment` reads."""
    paths = [str(Path(directory) / path) for path in env_files]
    if not paths:
        named = [part.strip() for part in environ.get("COMPOSE_ENV_FILES", "").split(",")]
        paths = [str(Path(part).absolute()) for part in named if part]
    if not paths and environ.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("1", "t", "true"):
        default = Path(directory) / ".env"
        paths = [str(default)] if disk.is_file(str(default)) else []
    return paths


def read_variables(
    paths: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Return the variables that env files set. Their values can refer to `environ` and to earlier files."""
    variables: dict[str, str] = {}
    budget = budget or Budget()
    for path in map(str, paths):
        if path != "/dev/null":
            variables |= dotenv.parse_for_interpolation(
                read_env_file(path, None, disk, budget), environ.get, variables, budget, advice
            )
    return variables


def read_file(
    path: str, asked_at: Position | None, disk: Files = DISK, budget: Budget | None = None
) -> Source:
    """Read a YAML file's text. Raises ComposeErrors that point to where the file was referenced."""
    return decode_yaml(
        read_bytes(path, asked_at, disk=disk, budget=budget), shown_path(path), str(Path(path).parent)
    )


def read_env_file(
    path: str, asked_at: Position | None, disk: Files = DISK, budget: Budget | None = None
) -> Source:
    """Read and decrypt an env file, with a lower size limit than for Compose files.

    Raises ComposeErrors that point to where the file was referenced.
    """
    data = read_bytes(path, asked_at, MAX_ENV_BYTES, disk, budget, kind="env file")
    source = decode(data, shown_path(path), str(Path(path).parent))
    name, keyring = source.name, keyring_of(disk)
    try:
        plaintext = keyring.decrypt(name, data) if keyring else None
    except Locked as reason:
        return dotenv.LockedSource(name, source.text, error=reason.error(name))
    except Altered as error:
        raise refusal(str(error), asked_at or NOWHERE) from None
    if keyring is None or plaintext is None:
        return source
    if plaintext.is_nested:
        message = f"{name} has nested values, so it cannot be an env file: use it as a secret's file"
        raise refusal(message, asked_at or NOWHERE)
    if plaintext.entries is not None:
        return dotenv.DecryptedSource(
            name, dotenv.render(plaintext.entries), values=keyring.env_values, is_rendered=True
        )
    text = decode(plaintext.data, f"the decrypted {name}").text
    return dotenv.DecryptedSource(name, text, values=keyring.env_values)


def decrypt_secret(path: str, data: bytes, disk: Files) -> bytes:
    """Return the content of a secret's file. Raises ComposeErrors if it was altered, or misses its stack's key.

    In a stack without a key, a locked file stays encrypted, because its service may decrypt it."""
    if (keyring := keyring_of(disk)) is None:
        return data
    try:
        plaintext = keyring.decrypt(shown_path(path), data)
    except Locked as reason:
        if not keyring.has_stack_key:
            return data
        message = reason.error(shown_path(path))
        raise refusal(f"{message}. If its service decrypts it, make it a config") from None
    except Altered as error:
        raise refusal(str(error)) from None
    return plaintext.data if plaintext else data


def read_bytes(
    path: str,
    asked_at: Position | None,
    limit: int = MAX_BYTES,
    disk: Files = DISK,
    budget: Budget | None = None,
    kind: str | None = None,
) -> bytes:
    """Read a whole file. Raises ComposeErrors if it cannot be read, or is larger than `limit` bytes or `budget`.

    `kind` says what the file is for, in the error for a missing one."""
    try:
        data = disk.read(path, limit + 1)
    except OSError as error:
        is_missing = isinstance(error, FileNotFoundError)
        problem = f"{kind} {path} not found" if kind and is_missing else f"cannot read {path}"
        message = f"{problem}: {(error.strerror or str(error)).lower()}"
        raise refusal(message, asked_at or NOWHERE) from None
    except ValueError:
        raise refusal(f"{path!r} is not a valid file path", asked_at or Position(Source("-"))) from None
    if budget is not None:
        budget.spend(asked_at or Position(Source(path)), size=len(data))
    if len(data) > limit:
        message = f"{path} is larger than {limit} bytes"
        raise refusal(message, asked_at or Position(Source(path)))
    if is_lfs_pointer(data):
        message = (
            f"{path} is only a Git LFS pointer: run `git lfs pull` in a clone, or commit the file itself"
        )
        raise refusal(message, asked_at or Position(Source(path)))
    return data


def is_lfs_pointer(data: bytes) -> bool:
    """Return whether a file holds what a checkout has in place of a file that was not fetched from Git LFS."""
    return len(data) < MAX_POINTER_SIZE and _LFS_POINTER.match(data) is not None


def shown_path(path: str) -> str:
    """Format a path for messages: relative if it is below the working directory."""
    relative = os.path.relpath(path)
    return path if relative.startswith("..") else relative
