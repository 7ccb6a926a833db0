"""The listing of a build context: every file's type, mode, modification time and content digest.

A client and a node compare their listings to find the files that must be sent, and the node derives its build cache
keys from the listing. A listing is split into parts that are compared by digest, so that a small change costs little
traffic in a context of any size.

The node keeps a copy of the context, called its mirror. The mirror is updated in four steps. In each step, one side
sends a series of messages followed by an empty message:

    node:    the digest of each part of its mirror's listing
    client:  each part that differs, as JSON `[number, {path: entry}]`
    node:    the paths of the files whose content it lacks, as JSON lists
    client:  those files, in order, as chunks that each start with their length (`FRAME`); length 0 ends a file

If no part differs, the node lacks nothing, and the client ends the last step without waiting for the third.
"""

import hashlib
import json
import os
import stat
import struct
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import Literal, NamedTuple

from pyswarm.host import listed_files

PARTS = 256
PART_DIGEST_SIZE = 16
MAX_ENTRIES = 200_000
"""The maximum number of files in a build context that is synchronized incrementally. It is limited because the node
keeps the listing in memory."""
FRAME = struct.Struct("!I")
MAIN = "context"
"""The directory, within a node's cached copy (mirror) of a build's files, that holds the main build context."""
_READ = 1024 * 1024


class Entry(NamedTuple):
    """One file, directory or link in the listing of a build context. It has no owner, because a build sees every file
    of its context as root's."""

    kind: Literal["directory", "file", "hardlink", "symlink", "special"]
    mode: int
    mtime_ns: int
    digest: str = ""
    """The SHA-256 of a file's content."""
    link: str = ""
    """The target of a symbolic link, or the listed file that a hard link shares its content with."""


Listing = Mapping[str, Entry]
Hasher = Callable[[str, os.stat_result], str]
"""Returns the digest of the file at a path."""


def hash_file(path: str, status: os.stat_result) -> str:
    """Return the digest of a file's content."""
    digest = hashlib.sha256()
    with listed_files.open_file(path) as file:
        while data := file.read(min(status.st_size + 1, _READ)):
            digest.update(data)
    return digest.hexdigest()


def scan(files: Iterable[tuple[str, str]], hasher: Hasher = hash_file) -> dict[str, Entry]:
    """Build a build context's listing: the type, mode, modification time and content digest of each file.

    `files` gives each file as (name in the context, absolute path whose parents are no symlinks). Sockets are skipped.
    This call blocks, and may raise OSError.
    """
    listing: dict[str, Entry] = {}
    linked: dict[tuple[int, int], str] = {}
    for name, path in files:
        status = os.lstat(path)
        mode, mtime = stat.S_IMODE(status.st_mode), status.st_mtime_ns
        if stat.S_ISREG(status.st_mode):
            first = linked.setdefault((status.st_dev, status.st_ino), name) if status.st_nlink > 1 else name
            listing[name] = (
                Entry("file", mode, mtime, hasher(path, status))
                if first == name
                else listing[first]._replace(kind="hardlink", link=first)
            )
        elif stat.S_ISDIR(status.st_mode):
            listing[name] = Entry("directory", mode, mtime)
        elif stat.S_ISLNK(status.st_mode):
            listing[name] = Entry("symlink", 0o777, mtime, link=os.readlink(path))  # noqa: PTH115 - Path would normalise it
        elif not stat.S_ISSOCK(status.st_mode):
            listing[name] = Entry("special", status.st_mode, mtime, link=str(status.st_rdev))
    return listing


def part_of(path: str) -> int:
    return zlib.crc32(path.encode(errors="surrogateescape")) % PARTS


def split(listing: Listing) -> list[dict[str, Entry]]:
    """Split a listing into parts, which the client and the node compare separately."""
    parts: list[dict[str, Entry]] = [{} for _ in range(PARTS)]
    for path, entry in listing.items():
        parts[part_of(path)][path] = entry
    return parts


def part_digest(part: Listing) -> bytes:
    return hashlib.sha256(json.dumps(part, sort_keys=True).encode()).digest()[:PART_DIGEST_SIZE]
