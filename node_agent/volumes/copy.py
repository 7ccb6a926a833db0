"""A volume's content on its way to another node: in passes, by `tar`, `find`, `sort` and `comm`.

The first pass brings everything while the volume is in use, each further one what became different since. The last one
is made when nobody uses the volume any more; then both ends compare what they have.

What became different is told by two lists of all files, with their inodes and times, of which `comm` gives the
difference. A file that was written while the pass before went on may look the same (a mapped page that is dirty already
changes no time), so files whose inode changed since the start of that pass are sent again in any case; the start is
told by a file that is made then, since the kernel's clock and no other dates inodes.

While a volume is in use, a pass can be of one moment (`still`): nobody writes until what is to be sent has been put
aside, as clones where the file system shares blocks, and in an archive elsewhere. It is sent when they go on again.

Names are kept in files: there may be millions of them.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from node_agent.volumes.programs import Stream, ended, jailed, output, running, shell
from node_agent.volumes.store import empty_directory, remove_tree
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import Conflict, Invalid

Piece = tuple[str, bytes]
"""What it is part of (GONE or TAR), and the next bytes of it."""
GONE = "gone"
"""Names that are to be removed, each ended by a zero byte; they come first."""
TAR = "tar"
CHUNK = 256 * 1024
MOST_KNOWN = 8
"""Passes that an end remembers."""
Still = Callable[[], AbstractAsyncContextManager[None]]
"""Keeps everybody from writing to the volume for the time of the block."""

_SORT = "sort --zero-terminated --buffer-size=32M"
_FIND = r"""find "$1" -ignore_readdir_race -xdev ! -type s -printf '%i %y %m %U %G %s %T@ %C@ %P\0'"""
_LIST = rf"""
{_FIND} -fprintf "$3" './%P\0' | {_SORT} > "$2"
"""
"""The first pass, too, sends what is listed and no more: no list would tell that another file is gone."""
_CHANGES = rf"""
data=$1 notes=$2 new="$2/$3.list" old="$2/$4.list"
find "$data" -ignore_readdir_race -xdev ! -type s -printf '%i %y %m %U %G %s %T@ %C@ %P\0' \
    \( -cnewer "$notes/$4.start" -fprintf "$notes/touched" '%P\0' -o -true \) | {_SORT} > "$new"
kinds() {{ sed -zE 's/^[0-9]+ (.) ([^ ]+ ){{6}}(.*)$/\3\/\1/' | {_SORT}; }}
comm -z -23 "$old" "$new" | kinds > "$notes/former"
comm -z -13 "$old" "$new" | kinds > "$notes/present"
comm -z -23 "$notes/former" "$notes/present" | sed -z 's/..$//' > "$notes/gone"
{{ sed -z 's/..$//' "$notes/present"; cat "$notes/touched"; }} |
    sed -zE 'p; s/(^|\/)[^/]*$//' | {_SORT} --unique | sed -z 's/^$/./' > "$notes/$3.names"
rm "$notes/former" "$notes/present" "$notes/touched"
"""
"""With each name comes the directory that it is in, whose times would not be right otherwise; parents first."""
_DIGEST = rf"""
find "$1" -xdev ! -type s \( -type d -printf 'd %m %U %G %T@ %P\0' -o -printf '%y %m %U %G %s %T@ %n %l %P\0' \) |
    {_SORT} | sha256sum
"""
"""A directory's size is its file system's affair."""
_WITHOUT_INODES = rf"""sed -zE '
    s/^[0-9]+ d ([0-9]+ [0-9]+ [0-9]+) [0-9]+ ([^ ]+) [^ ]+ /d \1 \2 /; t
    s/^[0-9]+ (. [0-9]+ [0-9]+ [0-9]+ [0-9]+ [^ ]+) [^ ]+ /\1 /' | {_SORT} | sha256sum
"""
_DIGEST_OF_LIST = f"""
< "$1" {_WITHOUT_INODES}"""
_DIGEST_UNLINKED = f"""
{_FIND} | {_WITHOUT_INODES}"""
_TAR = ("tar", "--file=-", "--xattrs", "--xattrs-include=*", "--acls", "--numeric-owner")
_RECORDS = "--blocking-factor=512"
"""tar writes and reads 256 KiB at a time."""
_CREATE = (
    *(*_TAR, _RECORDS, "--create", "--format=posix", "--sparse", "--one-file-system"),
    "--ignore-failed-read",
)
_EXTRACT = (
    *(*_TAR, _RECORDS, "--extract", "--same-owner", "--preserve-permissions"),
    "--delay-directory-restore",
)
_UNREAD = re.compile(
    rb"tar: (.*): (?:File shrank by .*|Warning: (?:Read error|Cannot (?:open|readlink|savedir|seek|stat)).*: (.*))\n"
)
"""What tar says of a file of which it sends zeros, or nothing, in place of the data. Its name is escaped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pass:
    """What is to be sent."""

    source: Path
    """The volume, what was put aside of it, or an archive of that."""
    gone: Path | None = None
    """A file of the names that are not there any more, each ended by a zero byte; None for a whole pass."""
    names: Path
    """The same of those that are sent."""
    began: int | None = None
    """What has changed since this nanosecond is sent again by the next pass. None when nobody writes to the source."""


class VolumeSender:
    """The end that has the volume."""

    def __init__(self, data: Path, notes: Path) -> None:
        """`data` is what the volume holds, `notes` a directory for what was sent when, on the same file system."""
        self._data = data
        self._notes = notes

    def knows(self, number: str) -> bool:
        """Whether a pass may bring what became different since this one."""
        return bool(number) and (self._notes / f"{number}.list").exists()

    async def send(
        self, number: str, since: str = "", still: Still | None = None, *, in_use: bool = True
    ) -> AsyncGenerator[Piece]:
        """The pass `number`, in pieces; see `making`."""
        async with self.making(number, since, still, in_use=in_use) as made:
            if made.gone is not None:
                async for data in _read(made.gone):
                    yield GONE, data
            if made.source.is_file():
                async for data in _read(made.source):
                    yield TAR, data
                return
            async with self._packing(made) as tar:
                assert tar.stdout is not None, "it has a pipe"
                while data := await tar.stdout.read(CHUNK):
                    yield TAR, data

    @asynccontextmanager
    async def making(
        self, number: str, since: str = "", still: Still | None = None, *, in_use: bool = True
    ) -> AsyncGenerator[Pass]:
        """The pass `number`: everything, or what became different since the start of the pass `since`; as it is at one
        moment with `still`. Raises Conflict when nothing is known of that, Invalid with the program's reason when
        something cannot be read. It has been sent when the block is left. `in_use`: somebody may write meanwhile."""
        if since and not self.knows(since):
            raise Conflict(f"nothing is known of the pass {since!r}: begin anew")
        self._notes.mkdir(mode=0o700, exist_ok=True)
        self._tidy()
        (self._notes / f"{number}.start").touch()
        if in_use:
            await flush(self._data)
        clones = still is not None and await self._clones()
        aside: Path | None = None
        try:
            async with still() if still is not None else nullcontext():
                began = None if still is not None else (self._notes / f"{number}.start").stat().st_mtime_ns
                made = await self._different(number, since, began)
                if still is not None:
                    aside = await (self._cloned() if clones else self._packed(made))
            yield made if aside is None else Pass(source=aside, gone=made.gone, names=made.names)
            self._drop(since)  # the other end has a later one
        finally:
            if aside is not None:
                await asyncio.to_thread(remove_tree, aside)

    async def write(self, made: Pass, to: Stream) -> None:
        """Write the pass' archive to a pipe or a file."""
        if made.source.is_file():
            async with running(("cat", str(made.source)), asyncio.subprocess.DEVNULL, to) as copying:
                await ended(copying)
            return
        async with self._packing(made, to):
            pass

    async def clone(self, target: Path, still: Still) -> bool:
        """Make `target` the volume as it is at one moment, if the file system lets them share their blocks."""
        self._notes.mkdir(mode=0o700, exist_ok=True)
        if not await self._clones():
            return False
        await flush(self._data)
        async with still():
            await _clone(self._data, target)
        return True

    async def _different(self, number: str, since: str, began: int | None) -> Pass:
        gone, names = self._notes / "gone", self._notes / f"{number}.names"
        if not since:
            await shell(_LIST, self._data, self.list_of(number), names)
            return Pass(source=self._data, names=names, began=began)
        await shell(_CHANGES, self._data, self._notes, number, since)
        return Pass(source=self._data, gone=gone, names=names, began=began)

    def _drop(self, number: str) -> None:
        for name in (f"{number}.start", f"{number}.list", f"{number}.names"):
            (self._notes / name).unlink(missing_ok=True)

    def _tidy(self) -> None:
        """Forget the oldest passes: of ends that never asked for another one."""
        known = sorted(self._notes.glob("*.start"), key=lambda path: path.stat().st_mtime)
        for path in known[:-MOST_KNOWN]:
            self._drop(path.stem)

    def list_of(self, number: str) -> Path:
        """All files as they were when the pass began."""
        return self._notes / f"{number}.list"

    async def _clones(self) -> bool:
        """Whether the file system lets two files share their blocks."""
        one, other = self._notes / "one", self._notes / "other"
        one.write_bytes(b"x")
        with suppress(Invalid):
            await output("cp", "--reflink=always", str(one), str(other))
            return True
        return False

    async def _cloned(self) -> Path:
        """The volume as it is now, of the same blocks."""
        aside = self._notes / "still"
        await asyncio.to_thread(remove_tree, aside)
        await _clone(self._data, aside)
        return aside

    async def _packed(self, made: Pass) -> Path:
        """An archive of the files as they are now."""
        aside = self._notes / "still.tar"
        with aside.open("wb") as file:
            await self.write(made, file)
        return aside

    def forget(self) -> None:
        """Remove what is known of all passes."""
        remove_tree(self._notes)

    @asynccontextmanager
    async def _packing(
        self, made: Pass, to: Stream | None = None
    ) -> AsyncGenerator[asyncio.subprocess.Process]:
        """tar, to its end. Files that change meanwhile are no failure; those that cannot be read are."""
        chosen = ("--no-recursion", "--null", "--verbatim-files-from", "--files-from=-")
        with made.names.open("rb") as names:
            async with (
                jailed(made.source, self._notes, *_CREATE, *chosen, stdin=names, stdout=to) as tar,
                run_concurrently(ended(tar, (0, 1), partial(_unread, made))) as (end,),
            ):
                yield tar
                await end


def _unread(made: Pass, line: bytes) -> str:
    """What is wrong by a line of tar's: a file that cannot be read, and will not be sent again for having changed."""
    if not (found := _UNREAD.fullmatch(line)):
        return ""
    name, why = ((part or b"").decode("unicode_escape").encode("latin-1") for part in found.groups())
    if made.began is not None:
        try:
            if (made.source / os.fsdecode(name)).lstat().st_ctime_ns > made.began:
                return ""
        except (FileNotFoundError, NotADirectoryError):
            return ""
        except OSError:
            pass
    how = f": {why.decode()}" if why else " to its end"
    return f"{os.fsdecode(os.path.normpath(name))} cannot be read{how}"


class VolumeReceiver:
    """The end that gets it."""

    def __init__(self, data: Path, notes: Path) -> None:
        """`data` is where the copy grows."""
        self._data = data
        self._notes = notes
        self.gone = notes / "gone"
        """A file for the names that are not there any more."""

    async def receive(self, pieces: AsyncIterator[Piece], *, whole: bool) -> None:
        """Take a pass over: a `whole` one into an emptied directory. Raises Invalid with tar's reason, such as a full
        disk; then a whole pass has to begin anew."""
        await self.prepare(whole=whole)
        async with jailed(self._data, self._notes, *_EXTRACT) as tar:
            assert tar.stdin is not None, "it has a pipe"
            with suppress(ConnectionError), self.gone.open("wb") as names:  # it has given up, and says why
                async for kind, data in pieces:
                    if kind == GONE:
                        names.write(data)
                        continue
                    if not names.closed:
                        names.close()
                        await self.remove()
                    tar.stdin.write(data)
                    await tar.stdin.drain()
                tar.stdin.close()
            await ended(tar)
        await flush(self._data)

    async def prepare(self, *, whole: bool) -> None:
        """Have the directory, emptied for a whole pass."""
        self._notes.mkdir(mode=0o700, exist_ok=True)
        self._data.mkdir(mode=0o700, exist_ok=True)
        if whole:
            await asyncio.to_thread(empty_directory, self._data)

    async def extract(self, archive: Stream) -> None:
        """Take a pass' archive over from a pipe. Raises Invalid with tar's reason."""
        async with jailed(self._data, self._notes, *_EXTRACT, stdin=archive) as tar:
            await ended(tar)
        await flush(self._data)

    async def remove(self) -> None:
        """Remove what is `gone`."""
        if self.gone.stat().st_size:
            with self.gone.open("rb") as file:
                remove = ("xargs", "--null", "rm", "-rf", "--")
                async with jailed(self._data, self._notes, *remove, stdin=file) as removing:
                    await ended(removing)


async def _read(file: Path) -> AsyncGenerator[bytes]:
    with file.open("rb") as data:
        while piece := await asyncio.to_thread(data.read, CHUNK):
            yield piece


async def clone_links(source: Path, target: Path) -> None:
    """Another tree of the same files. A pass that comes in replaces files and never changes one, so that the first
    stays as it is."""
    await asyncio.to_thread(remove_tree, target)
    await output("cp", "--archive", "--link", "--no-target-directory", str(source), str(target))


async def _clone(source: Path, target: Path) -> None:
    await output("cp", "--archive", "--reflink=always", "--no-target-directory", str(source), str(target))


async def flush(directory: Path) -> None:
    """Have all that was written to the directory's file system on its disk."""
    await output("sync", "--file-system", str(directory))


async def digest(data: Path, *, links: bool = True) -> str:
    """Of the names, kinds, owners, modes, times, sizes and links of all files: two copies have the same. Without
    `links`, of what a pass's list tells: see `digest_of_list`."""
    return (await shell(_DIGEST if links else _DIGEST_UNLINKED, data)).split()[0].decode()


async def digest_of_list(entries: Path) -> str:
    """Of the files as they were when a pass began."""
    return (await shell(_DIGEST_OF_LIST, entries)).split()[0].decode()
