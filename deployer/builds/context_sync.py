"""Sends only the changed files of a build context to the node, which keeps a copy of it (a mirror).

This is the client's side of the protocol in `pyswarm.images.context_listing`."""

import asyncio
import copy
import hashlib
import json
import os
import socket
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.host import durable, json_records, listed_files
from pyswarm.images.context_listing import (
    FRAME,
    MAIN,
    MAX_ENTRIES,
    PART_DIGEST_SIZE,
    Entry,
    Hasher,
    hash_file,
    part_digest,
    scan,
    split,
)
from pyswarm.images.dockerfiles import PACKED
from pyswarm.images.dockerignore import ignore_file_of, included_names
from pyswarm.remote.node_client import CHUNK

MIN_FILE_AGE_NS = 3_000_000_000
"""The digest of a file that changed more recently than this is not cached, because the file could change again and keep
its timestamp. The coarsest file systems have a timestamp resolution of two seconds."""
_MAX_CACHED_CONTEXTS = 100
"""The number of contexts whose digests are kept."""


class DigestCache:
    """The digests of one build context's files, kept in the user's cache directory so that unchanged files are not read
    again.

    A file counts as unchanged if it has the same inode, size, mtime and ctime. No program can set the ctime, so an edit
    is noticed even if the mtime was restored afterwards.
    """

    def __init__(self, name: str, hasher: Hasher) -> None:
        self._hasher = hasher
        cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")  # noqa: PTH111 - never raises
        self._file = Path(cache, "pyswarm", "contexts", name)
        self._stable_before = time.time_ns() - MIN_FILE_AGE_NS
        self._before = json_records.read(self._file, dict[str, str]) or {}
        self._now: dict[str, str] = {}

    def digest(self, path: str, status: os.stat_result) -> str:
        key = f"{path} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
        digest = self._before.get(key) or self._hasher(path, status)
        if max(status.st_ctime_ns, status.st_mtime_ns) < self._stable_before:
            self._now[key] = digest
        return digest

    def save(self) -> None:
        """Keep the digests for the next build. Without a writable cache directory, that build reads the files again."""
        if self._now == self._before:
            return
        directory = self._file.parent
        with suppress(OSError):
            directory.mkdir(parents=True, exist_ok=True, mode=0o700)
            durable.write(self._file, json.dumps(self._now).encode())
            for old in sorted(directory.iterdir(), key=os.path.getmtime)[:-_MAX_CACHED_CONTEXTS]:
                old.unlink()


class LocalContext:
    """A build context on this machine, with its additional contexts."""

    def __init__(
        self,
        context: Path,
        dockerfile: str,
        extra_contexts: Sequence[tuple[str, Path]] = (),
        withheld: Collection[Path] = (),
    ) -> None:
        """List and hash the files of the build context. This blocks, and raises Invalid if a file cannot be read.

        `extra_contexts` lists the additional build contexts as (folder, local path). The node that builds the image
        keeps a copy of each one in that folder. No context gets the `withheld` paths."""
        folders = [(MAIN, context.resolve(), ignore_file_of(context.resolve(), dockerfile))]
        folders += [
            (folder, source.resolve(), ignore_file_of(source, "")) for folder, source in extra_contexts
        ]
        self.name = hashlib.sha256(ascii((socket.gethostname(), folders)).encode()).hexdigest()[:32]
        """Identifies the mirror on the node."""
        self.accepted = False
        """Whether the node has answered, which shows that the leader allows this build a mirror."""
        self._has_links = False
        """Whether a file has a second name, through which it can change unnoticed."""
        self._roots = {folder: str(source) for folder, source, _ in folders}
        self._paths = {PACKED: str(folders[0][1])} if extra_contexts else {}
        known = DigestCache(self.name, hash_file)
        try:
            for folder, source, ignore_file in folders:
                root = self._paths[folder] = str(source)
                names = included_names(source, ignore_file, (), withheld)
                self._paths |= {f"{folder}/{name}": f"{root}/{name}" for name in names}
            self._listing = scan(self._paths.items(), partial(self._digest, known.digest))
        except OSError as error:
            raise _unreadable(error) from error
        known.save()

    def list_folder(self, folder: str) -> dict[str, Entry]:
        """Return the entries of the main or an additional context, by their paths in it."""
        prefix = f"{folder}/"
        return {
            name.removeprefix(prefix): entry
            for name, entry in self._listing.items()
            if name.startswith(prefix)
        }

    def paths_named(self, selects: Callable[[str], bool]) -> set[str]:
        """Return the listed paths whose last component `selects` accepts."""
        return {path for name, path in self._paths.items() if selects(name.rpartition("/")[2])}

    def updated(self, changed: Collection[str]) -> LocalContext | None:
        """Return a copy with these paths read again, or None if more than the content or mode of files may have
        changed. This blocks."""
        files = {
            f"{folder}{path.removeprefix(root)}": path
            for folder, root in self._roots.items()
            for path in changed
            if f"{path}/".startswith(f"{root}/")
        }
        directories = {name: entry for name, entry in self._listing.items() if entry.kind == "directory"}
        newer = copy.copy(self)
        try:
            if self._has_links or scan((name, self._paths[name]) for name in directories) != directories:
                return None
            entries = scan(files.items(), partial(newer._digest, hash_file))
        except OSError:
            return None
        if any(
            name not in each or each[name].kind != "file"
            for each in (self._listing, entries)
            for name in files
        ):
            return None
        newer._listing, newer.accepted = self._listing | entries, False
        return newer

    def _digest(self, hasher: Hasher, path: str, status: os.stat_result) -> str:
        self._has_links |= status.st_nlink > 1
        return hasher(path, status)

    @property
    def can_be_mirrored(self) -> bool:
        """Whether the context can be synchronised: it has no devices or named pipes, and not too many files."""
        entries = self._listing.values()
        return len(entries) <= MAX_ENTRIES and all(entry.kind != "special" for entry in entries)

    async def dialogue(self, receive: Callable[[], Awaitable[bytes]]) -> AsyncGenerator[bytes]:
        """Yield the messages that update the node's copy of this build context. `receive` returns the node's next
        message."""
        remote = await receive()
        self.accepted = True
        differs = False
        for number, part in enumerate(split(self._listing)):
            if part_digest(part) != remote[number * PART_DIGEST_SIZE :][:PART_DIGEST_SIZE]:
                differs = True
                yield json.dumps([number, part], separators=(",", ":")).encode()
        yield b""
        if not differs:
            # The node will want no files. Waiting to hear that would hold up the other builds of this context too.
            yield b""
            return
        wanted: list[str] = []
        while message := await receive():
            wanted += json.loads(message)
        messages = self._contents(wanted)
        try:
            while message := await asyncio.to_thread(next, messages, b""):
                yield message
        except OSError as error:
            raise _unreadable(error) from error
        yield b""

    def _contents(self, wanted: Sequence[str]) -> Iterator[bytes]:
        """Yield the contents of the wanted files as length-prefixed frames, in messages of about CHUNK bytes."""
        message = bytearray()
        for name in wanted:
            if name not in self._listing or self._listing[name].kind != "file":
                raise Invalid(f"the node asked for {name!r}, which is not a file of the build context")
            with listed_files.open_file(self._paths[name]) as file:
                while data := file.read(CHUNK):
                    message += FRAME.pack(len(data))
                    message += data
                    if len(message) >= CHUNK:
                        yield bytes(message)
                        message.clear()
            message += FRAME.pack(0)
        yield bytes(message)


def _unreadable(error: OSError) -> Invalid:
    return Invalid(
        f"cannot read {error.filename} of the build context: {error.strerror}. If the build does not need it, "
        "add it to .dockerignore"
    )
