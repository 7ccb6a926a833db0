"""Copies a volume's content to another node in several transfers (passes), using `tar`, `find`, `sort` and `comm`.

The first pass sends everything while the volume is in use; each later pass sends the changes since the previous one.
The last pass runs when the volume is no longer in use, and then both nodes compare their content.

Each pass lists all files with their inodes and times, and finds the changes by comparing that list with the previous
one (`comm`). This can miss a file that was being written during the previous pass, because only the first write to a
memory-mapped page updates the file's times, until the page is flushed. So every file whose ctime is later than the
start of the previous pass is sent again, even if it looks unchanged. The start time is the timestamp of a marker file,
so that it comes from the same kernel clock as the files' times.

With the `blocks` option, only the changed blocks of large files are sent (`node_agent.volumes.blocks`), and tar sends
the rest.

A volume in use can also be sent as a consistent snapshot (see `snapshot`). Its containers are paused while the changes
are copied to a staging area on the local disk. The containers then resume, and the staged changes are sent. Changed
large files are staged as reflinks if the file system supports them; otherwise they are read and their changed blocks
are stored. Changed small files are always staged as a tar archive.

The lists of file names are kept on disk, not in memory, because there may be millions of names.
"""

import asyncio
import os
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from node_agent.storage import confined
from node_agent.storage.tree_copy import link_tree
from node_agent.threads import entered, in_thread
from node_agent.volumes import disk
from node_agent.volumes.blocks import DIVERGED
from node_agent.volumes.programs import (
    Stream,
    block_program,
    jailed,
    output,
    running,
    shell,
    wait_for_success,
)
from node_agent.volumes.store import empty_directory, remove_tree
from pyswarm.errors import Conflict, Invalid
from pyswarm.plumbing.concurrency import run_concurrently, unbroken
from pyswarm.restic.meter import Meter

Piece = tuple[str, bytes]
"""A chunk of a volume transfer: the name of the part that it belongs to (GONE or TAR), and its bytes."""
GONE = "gone"
"""The name of the transfer's first part, which lists the NUL-terminated names of the files to remove."""
TAR = "tar"
CHUNK = 256 * 1024
MAX_KEPT_PASSES = 8
"""Number of past transfers (passes) whose file lists the sender keeps, as a base for incremental transfers."""
SMALL_STAGE = 1 << 20
"""Bytes of temporary disk space that a volume snapshot may use even if the disk is nearly full. This keeps small
changes replicating to other nodes, which matters most when the local disk is running out of space.
"""
Freeze = Callable[[], AbstractAsyncContextManager[float | None]]
"""A function that returns a context manager, which prevents all writes to the volume for the duration of the block.
It yields the time of the data if that is earlier, as after a save by Redis."""

_SORT = "sort --zero-terminated --buffer-size=32M"
_FIND = r"""find "$1" -ignore_readdir_race -xdev ! -type s -printf '%i %y %m %U %G %s %T@ %C@ %P\0'"""
_SCAN = rf"""
set -e
data=$1 work=$2 new=$3 old=$4 start=$5 blocks=$6
cd "$work"
sorted() {{ {_SORT} --unique "$@"; }}
touched=(); [ -z "$old" ] || touched=(, -cnewer "$start" -fprintf touched '%P\0')
{_FIND} \( -type d -fprintf all-directories '%P\0' -o -links +1 -fprintf linked '%i %P\0' \
    -o -type f -size +127k -fprintf all-large '%P\0' , -fprintf present '%P\0' "${{touched[@]}}" \) | {_SORT} > "$new"
: > gone; : > large; : > directories
if [ -z "$old" ]; then
    sed -z 's/^$/./' present | sorted > names
else
    kinds() {{ sed -zE 's/^[0-9]+ (.) ([^ ]+ ){{6}}(.*)$/\3\/\1/' | {_SORT}; }}
    comm -z -13 "$old" "$new" > changed
    kinds < changed > present
    comm -z -23 "$old" "$new" | kinds | comm -z -23 - present | sed -z 's/..$//' > gone
    {{
        sed -z 's/..$//' present
        cat touched
        [ ! -s linked ] || cut -z -d' ' -f1 changed | uniq -z | join -z -t' ' - <(sorted linked) | cut -z -d' ' -f2-
    }} | sed -zE 'p; s/(^|\/)[^/]*$//' | sed -z 's/^$/./' | sorted > names
    [ -z "$blocks" ] || sed -z 's/^$/./' all-directories | sorted | comm -z -12 - names > directories
fi
if [ -n "$blocks" ] && [ -s all-large ]; then
    sorted all-large | comm -z -12 - names > large
    comm -z -23 names large > small
    mv small names
fi
"""
"""A script that lists all files of a volume, and works out which ones a transfer (`Pass`) must send and which ones the
receiver must delete.

Only listed files are sent. Deletions are found by comparing two listings, so the receiver would never be told to delete
a file that was sent without being listed. Each file is sent together with its directory, to keep the directory's times
correct, and with its other hard links, which tar would otherwise split into separate files.
"""
_DIGEST = rf"""
find "$1" -xdev ! -type s \( -type d -printf 'd %m %U %G %T@ %P\0' -o -printf '%y %m %U %G %s %T@ %n %l %P\0' \) |
    {_SORT} | sha256sum
"""
"""A script that prints a digest of all file metadata in a directory. Directory sizes are left out, because
they depend on the file system.
"""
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
_UNREADABLE_FILE = re.compile(
    rb"tar: (.*): (?:File shrank by .*|Warning: (?:Read error|Cannot (?:open|readlink|savedir|seek|stat)).*: (.*))\n"
)
"""Matches tar's warning for a file that it could not read, and replaced with zeros or skipped. The name is escaped."""
_REPLACED = (b"Too many levels of symbolic links", b"Not a directory")
"""The reasons in such a warning which show that the file, or a directory on the way to it, was replaced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pass:
    """One transfer of a volume to another node: all files the first time, and afterwards the changes since
    the previous pass.
    """

    source: Path
    """The directory to read: the volume itself, or a snapshot's reflinked copy of it."""
    work: Path
    """The directory with this transfer's lists of NUL-terminated file names. The list `gone` has the files to remove,
    `names` those to send with tar, and `large` those to send as blocks. `directories` has the directories whose
    extended attributes the receiver clears before tar sets them again.
    """
    whole: bool
    manifests: Path | None = None
    """The directory with the block hashes of the receiver's large files. If None, the transfer is only a tar
    archive.
    """
    staged: Path | None = None
    """If this transfer is a snapshot, the temporary file to which its data was written while the volume's containers
    were paused.

    Large files that could be cloned (reflinked) are not in this file. Their changed blocks are read from the clones and
    sent first.
    """
    began: int | None = None
    """The time at which this transfer started, in nanoseconds. Files changed after it are sent again by the next
    transfer. None for a snapshot, whose files cannot change.
    """

    @property
    def gone(self) -> Path | None:
        return None if self.whole else self.work / "gone"


@dataclass(frozen=True, slots=True, kw_only=True)
class PassRequest:
    """The request to transfer one volume as part of a snapshot of several volumes."""

    sender: VolumeSender
    number: str
    since: str = ""


@asynccontextmanager
async def snapshot(requests: Sequence[PassRequest], freeze: Freeze) -> AsyncGenerator[Sequence[Pass]]:
    """Take one consistent snapshot of several volumes, and yield a prepared transfer for each volume.

    The containers that use the volumes are paused once. During the pause, the files that changed since each volume's
    previous transfer are copied to a staging area on the local disk. The staged data is deleted when the `async with`
    block ends.
    """
    async with AsyncExitStack() as stack:
        passes = [
            await stack.enter_async_context(each.sender.begin(each.number, each.since)) for each in requests
        ]
        reflinks = [await asyncio.to_thread(disk.has_reflinks, prepared.work) for prepared in passes]
        staged: list[Pass] = []
        async with freeze():
            for request, prepared, clones in zip(requests, passes, reflinks, strict=True):
                await request.sender.scan(prepared, request.number, request.since)
                staged.append(await request.sender.stage(prepared, reflinks=clones))
        yield staged


class VolumeSender:
    """The sending end of a volume transfer."""

    def __init__(self, data: Path, notes: Path, *, blocks: bool = False) -> None:
        """Create the sender. `data` is the directory with the volume's content.

        `notes` is a directory for records of past transfers. For snapshots, it must be on the same file system.
        """
        self._data = data
        self._notes = notes
        self._blocks = blocks

    def has_pass(self, number: str) -> bool:
        """Return whether the sender still has the file list of the transfer `number`, so that an incremental
        transfer can be based on it.
        """
        return bool(number) and self.list_of(number).exists()

    async def send(self, number: str, since: str = "", *, in_use: bool = True) -> AsyncGenerator[Piece]:
        """Prepare the transfer `number` and yield its data in chunks. See `prepare_pass` for the arguments."""
        async with (
            self.prepare_pass(number, since, in_use=in_use) as prepared,
            aclosing(self.pieces(prepared)) as pieces,
        ):
            async for piece in pieces:
                yield piece

    @asynccontextmanager
    async def prepare_pass(
        self, number: str, since: str = "", *, in_use: bool = True
    ) -> AsyncGenerator[Pass]:
        """Prepare the transfer with the id `number`, which the caller then sends inside the `async with` block.

        The transfer contains all files or, if `since` is the id of an earlier transfer, only the changes since that one
        started. `in_use` means that a container may write to the volume during the transfer. Raises Conflict when
        `since` is unknown, and Invalid when a file cannot be read.
        """
        async with self.begin(number, since, in_use=in_use) as prepared:
            await self.scan(prepared, number, since)
            yield replace(
                prepared, began=(await in_thread((self._notes / f"{number}.start").stat)).st_mtime_ns
            )

    @asynccontextmanager
    async def begin(self, number: str, since: str, *, in_use: bool = True) -> AsyncGenerator[Pass]:
        """Set up the transfer with the id `number`, and clean up when the `async with` block ends.

        This does only the preparation that is possible while the volume's containers are still running.
        """
        if since and not await in_thread(self.has_pass, since):
            raise Conflict(f"the previous transfer {since!r} is unknown on this node: a full copy is needed")
        await in_thread(self._notes.mkdir, mode=0o700, exist_ok=True)
        work, manifests = self._notes / f"{number}.work", self._notes / f"{number}.blocks"
        await asyncio.to_thread(self._remove_old_passes, number)
        obsolete = number
        try:
            await in_thread(work.mkdir)
            await in_thread((self._notes / f"{number}.start").touch)
            if in_use:
                await flush(self._data)
            if self._blocks and since:
                with suppress(FileNotFoundError):  # without manifests, large files are sent in full
                    await in_thread((self._notes / f"{since}.blocks").rename, manifests)
            yield Pass(
                source=self._data, work=work, whole=not since, manifests=manifests if self._blocks else None
            )
            obsolete = since  # the receiver now has a later pass
        finally:
            await asyncio.to_thread(self._drop, obsolete, work)

    async def scan(self, prepared: Pass, number: str, since: str) -> None:
        """List all files in the volume, and find those that must be sent. Their names are saved in `prepared.work`."""
        old, start = self.list_of(since) if since else "", self._notes / f"{since}.start"
        await shell(
            _SCAN, self._data, prepared.work, self.list_of(number), old, start, "1" if self._blocks else ""
        )

    async def stage(self, prepared: Pass, *, reflinks: bool) -> Pass:
        """Copy a transfer's files to a staging area on the local disk.

        The volume's containers are paused during this copy, and can then resume while the staged files are sent. Raises
        Invalid if the copy would fill the disk.
        """
        staged, clones = prepared.work / "staged", prepared.work / "clones"
        cloned = reflinks and prepared.manifests is not None
        if cloned:
            await _clone_large_files(prepared, clones)
        async with aclosing(
            self._stream(replace(prepared, manifests=None) if cloned else prepared)
        ) as stream:
            async with entered(lambda: staged.open("wb")) as file:
                async for data in stream:
                    if file.tell() >= SMALL_STAGE:
                        await in_thread(
                            disk.require_space,
                            prepared.work,
                            len(data),
                            "the volume's snapshot on its home node",
                        )
                    await asyncio.to_thread(file.write, data)
        return replace(
            prepared, source=clones, staged=staged, manifests=prepared.manifests if cloned else None
        )

    async def pieces(self, prepared: Pass) -> AsyncGenerator[Piece]:
        """Yield the data of a prepared transfer in chunks."""
        if prepared.gone is not None:
            async for data in _read(prepared.gone):
                yield GONE, data
        async with aclosing(self._stream(prepared)) as stream:
            async for data in stream:
                yield TAR, data

    async def _stream(self, prepared: Pass) -> AsyncGenerator[bytes]:
        async with self._packing(prepared) as process:
            assert process.stdout is not None, "stdout is a pipe"
            while data := await process.stdout.read(CHUNK):
                yield data

    async def write(self, prepared: Pass, to: Stream) -> None:
        """Write the transfer's stream to a pipe or a file."""
        async with self._packing(prepared, to):
            pass

    def _drop(self, number: str, *others: Path) -> None:
        pass_files = [
            self._notes / f"{number}.{kind}"
            for kind in ("start", "list", "names", "blocks", "work")
            if number
        ]
        for path in (*pass_files, *others):
            if path.is_dir():
                remove_tree(path)
            else:
                path.unlink(missing_ok=True)

    def _remove_old_passes(self, number: str) -> None:
        """Delete the file lists and other records of old transfers, keeping those of the newest MAX_KEPT_PASSES.

        Records from an earlier attempt at the transfer `number` are deleted too. A transfer's records are normally
        deleted when the next incremental transfer succeeds, so they pile up when transfers fail.
        """
        known = sorted(self._notes.glob("*.start"), key=lambda path: path.stat().st_mtime)
        for old_number in (number, *(path.stem for path in known[:-MAX_KEPT_PASSES])):
            self._drop(old_number)

    def list_of(self, number: str) -> Path:
        """Return the path of the file that lists the volume's files at the start of the transfer `number`."""
        return self._notes / f"{number}.list"

    @asynccontextmanager
    async def _packing(
        self, prepared: Pass, to: Stream | None = None
    ) -> AsyncGenerator[asyncio.subprocess.Process]:
        """Run the subprocesses that write a transfer's stream.

        A file that changes meanwhile is not an error, but an unreadable file is.
        """
        blocks = (
            block_program("pack", prepared.source, prepared.work, prepared.manifests)
            if prepared.manifests
            else ()
        )
        if prepared.staged is not None:
            async with running((*blocks, "cat", str(prepared.staged)), asyncio.subprocess.DEVNULL, to) as cat:
                yield cat
                await wait_for_success(cat)
            return
        chosen = ("--no-recursion", "--null", "--verbatim-files-from", "--files-from=-")
        async with entered(lambda: (prepared.work / "names").open("rb")) as names:
            async with (
                jailed(
                    prepared.source, self._notes, *_CREATE, *chosen, stdin=names, stdout=to, after=blocks
                ) as tar,
                run_concurrently(wait_for_success(tar, (0, 1), partial(_unreadable_error, prepared))) as (
                    end,
                ),
            ):
                yield tar
                await end


async def _clone_large_files(prepared: Pass, target: Path) -> None:
    """Reflink a transfer's large files into the directory `target`, which must be on the same file system as the
    volume."""
    await in_thread(target.mkdir, mode=0o700, exist_ok=True)
    if (await in_thread((prepared.work / "large").stat)).st_size:
        await output(*block_program("clone", prepared.source, prepared.work / "large", target))


def _unreadable_error(prepared: Pass, line: bytes) -> str:
    """Return an error message if this line of tar's output reports an unreadable file, and "" otherwise. A file that
    was changed or removed during the transfer is not an error, because the next transfer handles it.
    """
    if not (found := _UNREADABLE_FILE.fullmatch(line)):
        return ""
    name, reason = ((part or b"").decode("unicode_escape").encode("latin-1") for part in found.groups())
    if prepared.began is not None:
        if reason in _REPLACED:
            return ""
        try:
            with confined.located(prepared.source, os.fsdecode(name)) as path:
                if path is None or path.lstat().st_ctime_ns > prepared.began:
                    return ""
        except FileNotFoundError:
            return ""
        except OSError:
            pass
    detail = f": {reason.decode()}" if reason else " to its end"
    return f"{os.fsdecode(os.path.normpath(name))} cannot be read{detail}"


class VolumeReceiver:
    """The receiving end of a volume transfer."""

    def __init__(self, data: Path, notes: Path, *, blocks: bool = False, meter: Meter | None = None) -> None:
        """Create the receiver. `data` is the directory that receives the copy.

        `blocks` enables block-level transfer of large files, and must match the sender's setting.
        """
        self._data = data
        self._blocks = blocks
        self._notes = notes
        self._meter = meter or Meter()
        self.gone = notes / "gone"
        """The file that lists the names deleted on the sender."""

    async def receive(self, pieces: AsyncIterator[Piece], *, whole: bool) -> None:
        """Apply an incoming transfer to the data directory.

        A full transfer (`whole`) empties the directory first. Raises Invalid with tar's error, such as a full
        disk, after which a full transfer is needed.
        """
        await self.prepare(whole=whole)
        async with await self._extracting() as tar, entered(lambda: self.gone.open("wb")) as names:
            assert tar.stdin is not None, "stdin is a pipe"
            # Tar has failed; `wait_for_success` raises its error
            with suppress(ConnectionError):
                async for kind, data in pieces:
                    if kind == GONE:
                        await in_thread(names.write, data)
                        continue
                    if not names.closed:
                        await in_thread(names.close)
                        await self.remove()
                    await in_thread(self.require_space, len(data))
                    tar.stdin.write(data)
                    await tar.stdin.drain()
                tar.stdin.close()
            await wait_for_success(tar, conflict=DIVERGED)
        await flush(self._data)

    def require_space(self, need: int) -> None:
        """Count that many more bytes as received. Raise Invalid if they would take space that services need."""
        disk.require_space(self._data, need, "the copy on the receiving disk")
        self._meter.done += need

    async def _extracting(
        self, stdin: Stream | None = None
    ) -> AbstractAsyncContextManager[asyncio.subprocess.Process]:
        blocks = (
            block_program("apply", self._data, await in_thread(disk.reserve, self._data))
            if self._blocks
            else ()
        )
        return jailed(self._data, self._notes, *_EXTRACT, stdin=stdin, after=blocks)

    async def prepare(self, *, whole: bool) -> None:
        """Create the receiver's directories. For a full transfer (`whole`), also empty the data directory."""
        await in_thread(self._notes.mkdir, mode=0o700, exist_ok=True)
        await in_thread(self._data.mkdir, mode=0o700, exist_ok=True)
        if whole:
            await asyncio.to_thread(empty_directory, self._data)

    async def extract(self, archive: Stream) -> None:
        """Extract a transfer's tar archive from a pipe, and sync it to the disk. Raises Invalid with tar's error."""
        await self.unpack(archive)
        await flush(self._data)

    async def unpack(self, archive: Stream) -> None:
        """Like `extract`, without the sync."""
        async with await self._extracting(archive) as tar:
            await wait_for_success(tar, conflict=DIVERGED)

    async def remove(self) -> None:
        """Delete the files that the sender has listed as removed."""
        if (await in_thread(self.gone.stat)).st_size:
            async with entered(lambda: self.gone.open("rb")) as file:
                remove = ("xargs", "--null", "rm", "-rf", "--")
                async with jailed(self._data, self._notes, *remove, stdin=file) as removing:
                    await wait_for_success(removing)


async def _read(file: Path) -> AsyncGenerator[bytes]:
    async with entered(lambda: file.open("rb")) as data:
        while piece := await asyncio.to_thread(data.read, CHUNK):
            yield piece


async def clone_links(source: Path, target: Path) -> None:
    """Copy the directory tree `source` to `target` using hard links.

    It is safe to apply an incoming volume transfer to `target` afterwards. A transfer replaces files instead of
    modifying them in place, so the linked files in `source` never change.
    """
    await asyncio.to_thread(remove_tree, target)
    try:
        await in_thread(target.mkdir, mode=0o700)
        await unbroken(asyncio.to_thread(link_tree, source, target))
    except OSError as error:
        raise Invalid(f"cannot link the files of the volume's previous copy: {error}") from error


async def flush(directory: Path) -> None:
    """Sync the directory's file system to disk."""
    await output("sync", "--file-system", str(directory))


async def digest(data: Path, *, links: bool = True) -> str:
    """Return a digest of the metadata of all files in `data`, for comparing copies of a volume.

    The digest covers names, types, owners, modes, times, sizes and links. If `links` is false, it covers only the
    fields in the file list that a sender writes for each transfer. It can then be compared with the result of
    `digest_of_list`.
    """
    return (await shell(_DIGEST if links else _DIGEST_UNLINKED, data)).split()[0].decode()


async def digest_of_list(entries: Path) -> str:
    """Return a digest of the file metadata in `entries`, the file list that the sender wrote at the start of a
    transfer."""
    return (await shell(_DIGEST_OF_LIST, entries)).split()[0].decode()
