"""Computes the checksum of a backup's content, and remembers each file's hash so that only changed files are read.

The checksum covers all names, types, owners, modes, link targets and file contents. A file counts as unchanged by the
rule of `node_agent.volumes.copy`: its inode, size and times are the same, and its ctime was earlier than the flush that
preceded its hashing. Any later write changes the ctime, also one through mmap."""

import hashlib
import os
import shutil
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node_agent.storage import confined
from node_agent.threads import in_stoppable_thread
from node_agent.volumes.blocks import read_names
from node_agent.volumes.programs import shell
from pyswarm.errors import Invalid
from pyswarm.host import durable

_SORT = "sort --zero-terminated --buffer-size=32M"
_METADATA = (
    rf"""cd "$1" && find . -ignore_readdir_race -xdev ! -type s -printf '%y %m %U %G %l %p\0' | {_SORT}"""
)
_CONTENT = rf"""
{{ {_METADATA}; find . -type f -print0 | {_SORT} | xargs -0 -r b2sum -z; }} | b2sum --length=128
"""
_LIST = rf"""
set -e
{_METADATA} > "$2/metadata"
sed -zn '/^[0-9]* f /p' "$3" | {_SORT} --field-separator=' ' --key=9 > "$2/files"
cut -z -d' ' -f1,6 "$2/files" | {_SORT} --unique | tr '\0' '\n' | awk '{{ size += $2 }} END {{ printf "%.0f", size }}'
"""
"""A script that writes the first part of the checksum's input, sorts a sender's regular files by name, and prints their
size. Hard links count once."""
_CHUNK = 1 << 20


async def compute_checksum(tree: Path) -> str:
    """Return the checksum of a tree that nothing writes to. Every file is read."""
    return (await shell(_CONTENT, tree)).split()[0].decode()


class _File(NamedTuple):
    stamp: bytes
    """The inode, size and times with which the file is known to have this hash, or `-` if there are none."""
    version: bytes
    """The size and mtime, by which restic tells whether it must read the file."""
    hash: bytes
    name: bytes


@dataclass(frozen=True, slots=True)
class Content:
    checksum: str
    size: int
    has_hidden_change: bool
    """Whether a file has new content, but the size and mtime that it had before."""


class FileHashes:
    """The hashes of a volume's files, in a file that is sorted by name, because there may be millions."""

    def __init__(self, work: Path) -> None:
        """`work` is a directory for temporary files."""
        self._work = work
        self._file = work / "hashes"

    def load(self, record: Path) -> str | None:
        """Begin with the hashes that `save` has stored, and return the id of their backup. Blocks."""
        with self._file.open("wb") as file:
            if not record.exists():
                return None
            with record.open("rb") as stored:
                snapshot = stored.readline().decode().strip()
                shutil.copyfileobj(stored, file)
        return snapshot

    def save(self, record: Path, snapshot: str) -> None:
        """Store the hashes as those of a backup. Blocks."""
        record.parent.mkdir(0o700, exist_ok=True)
        with durable.replacing(record) as new, new.open("wb") as stored, self._file.open("rb") as file:
            stored.write(f"{snapshot}\n".encode())
            shutil.copyfileobj(file, stored)

    async def update(self, tree: Path, listing: Path, began: int, *, read_all: bool = False) -> Content:
        """Hash the changed files of `tree`, which is a volume or its copy. Raises Invalid if one cannot be read.

        `listing` is a sender's list of the volume's files, and `began` is `Pass.began` of its last flush."""
        size = int(await shell(_LIST, tree, self._work, listing))
        try:
            return await in_stoppable_thread(partial(self._update, tree, size, began, read_all))
        except OSError as error:
            raise Invalid(f"cannot compute the backup's checksum: {error}") from None

    def _update(self, tree: Path, size: int, began: int, read_all: bool, stop: threading.Event) -> Content:
        with (self._work / "metadata").open("rb") as metadata:
            checksum = hashlib.file_digest(metadata, lambda: hashlib.blake2b(digest_size=16))
        has_hidden_change, updated = False, self._work / "hashes.new"
        with updated.open("wb") as output:
            for name, stamp, old in self._pair_with_old(began):
                if old and old.stamp == stamp != b"-" and not read_all:
                    file = old
                elif not (file := _hash_file(tree, name, stamp, stop)):
                    continue
                has_hidden_change |= old is not None and old.version == file.version and old.hash != file.hash
                checksum.update(b"%s  ./%s\0" % (file.hash, name))  # as b2sum prints it
                output.write(b" ".join(file) + b"\0")
        updated.replace(self._file)
        return Content(checksum.hexdigest(), size, has_hidden_change)

    def _pair_with_old(self, began: int) -> Iterator[tuple[bytes, bytes, _File | None]]:
        """Yield the name and the stamp of each listed file, with what was known about that name."""
        known = (_File(*entry.split(b" ", 3)) for entry in read_names(self._file))
        old = next(known, None)
        for entry in read_names(self._work / "files"):
            inode, _, _, _, _, size, mtime, ctime, name = entry.split(b" ", 8)
            is_settled = Decimal(ctime.decode()) * 10**9 < began
            while old and old.name < name:
                old = next(known, None)
            stamp = b",".join((inode, size, mtime, ctime)) if is_settled else b"-"
            yield name, stamp, old if old and old.name == name else None


def _hash_file(tree: Path, name: bytes, stamp: bytes, stop: threading.Event) -> _File | None:
    """Return None if the file is gone or has been replaced with another kind."""
    if stop.is_set():
        raise InterruptedError
    with confined.pinned(tree, os.fsdecode(name)) as path:
        if path is None or not path.is_file():
            return None
        with confined.open_regular(path) as file:
            status, digest = os.fstat(file.fileno()), hashlib.blake2b()
            while not stop.is_set() and (chunk := file.read(min(_CHUNK, status.st_size + 1))):
                digest.update(chunk)
    return _File(stamp, b"%d,%d" % (status.st_size, status.st_mtime_ns), digest.hexdigest().encode(), name)
