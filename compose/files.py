"""Reads and decrypts a project's files, from the disk or from an upload, within size limits."""

import errno
import os
import re
import select
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol, runtime_checkable

from compose import dotenv
from compose.budget import Budget
from compose.errors import NOWHERE, Position, Source, refusal
from compose.read import MAX_BYTES, decode, decode_yaml
from pyswarm.sops.keyring import Altered, Keyring, Locked

MAX_ENV_BYTES = 512 * 1024
MAX_POINTER_SIZE = 1024
"""Git LFS pointers are smaller than this many bytes."""
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:")
PIPE_TIMEOUT = 0.5
"""Seconds to wait for a process to open a named pipe for writing, or for data from a device."""


class Files(Protocol):
    """The interface through which the loader reads a project's files, from disk or from memory."""

    def read(self, path: str, limit: int) -> bytes:
        """Read at most `limit` bytes from the start of a file. Raises OSError or ValueError."""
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

    def read(self, path: str, limit: int) -> bytes:
        """Read at most `limit` bytes from a file or pipe.

        A pipe is read for as long as a process has it open for writing, as in `-c <(command)`. Raises OSError if a
        named pipe has no writer or a device sends nothing, so that neither can block the caller.
        """
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
        with open(descriptor, "rb", buffering=0) as file:
            mode = os.fstat(descriptor).st_mode
            if stat.S_ISREG(mode):
                return file.read(limit)
            data = bytearray()
            poll = select.poll()
            poll.register(descriptor, select.POLLIN | select.POLLHUP)
            while len(data) < limit:
                is_readable = bool(poll.poll(PIPE_TIMEOUT * 1000))
                chunk = file.read(min(limit - len(data), 1 << 20))
                if chunk:
                    data += chunk
                elif chunk is None and stat.S_ISFIFO(mode):
                    continue  # the read would block, so the pipe has a writer
                elif is_readable:
                    break  # the end of the file
                else:
                    raise OSError(errno.ETIMEDOUT, "timed out waiting for data from this pipe")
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

    def read(self, path: str, limit: int) -> bytes:
        if path not in self._files:
            raise FileNotFoundError(errno.ENOENT, "the file is not among the uploaded files")
        return self._files[path][:limit]

    def has(self, path: str) -> bool:
        return path in self._files

    def is_file(self, path: str) -> bool:
        return path in self._files


def read_file(
    path: str, referenced_at: Position | None, disk: Files = DISK, budget: Budget | None = None
) -> Source:
    """Read a YAML file's text. Raises ComposeErrors that point to where the file was referenced."""
    return decode_yaml(
        read_bytes(path, referenced_at, disk=disk, budget=budget), shown_path(path), str(Path(path).parent)
    )


def read_env_file(
    path: str, referenced_at: Position | None, disk: Files = DISK, budget: Budget | None = None
) -> Source:
    """Read and decrypt an env file, with a lower size limit than for Compose files.

    Raises ComposeErrors that point to where the file was referenced.
    """
    data = read_bytes(path, referenced_at, MAX_ENV_BYTES, disk, budget, kind="env file")
    source = decode(data, shown_path(path), str(Path(path).parent))
    name, keyring = source.name, keyring_of(disk)
    try:
        plaintext = keyring.decrypt(name, data) if keyring else None
    except Locked as reason:
        return dotenv.LockedSource(name, source.text, error=reason.error(name))
    except Altered as error:
        raise refusal(str(error), referenced_at or NOWHERE) from None
    if keyring is None or plaintext is None:
        return source
    if plaintext.is_nested:
        message = f"{name} has nested values, so it cannot be an env file: use it as a secret's file"
        raise refusal(message, referenced_at or NOWHERE)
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
    referenced_at: Position | None,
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
        raise refusal(message, referenced_at or NOWHERE) from None
    except ValueError:
        raise refusal(f"{path!r} is not a valid file path", referenced_at or Position(Source("-"))) from None
    if budget is not None:
        budget.spend(referenced_at or Position(Source(path)), size=len(data))
    if len(data) > limit:
        message = f"{path} is larger than {limit} bytes"
        raise refusal(message, referenced_at or Position(Source(path)))
    if is_lfs_pointer(data):
        message = (
            f"{path} is only a Git LFS pointer: run `git lfs pull` in a clone, or commit the file itself"
        )
        raise refusal(message, referenced_at or Position(Source(path)))
    return data


def is_lfs_pointer(data: bytes) -> bool:
    """Return whether a file holds what a checkout has in place of a file that was not fetched from Git LFS."""
    return len(data) < MAX_POINTER_SIZE and _LFS_POINTER.match(data) is not None


def shown_path(path: str) -> str:
    """Format a path for messages: relative if it is below the working directory."""
    relative = os.path.relpath(path)
    return path if relative.startswith("..") else relative
