"""Transfer only the changed blocks of large files. This runs as a subprocess, so hashing never stalls the agent.

    blocks.py pack  SOURCE WORK MANIFESTS COMMAND...        write records to stdout, then exec COMMAND
    blocks.py apply TARGET RESERVE COMMAND...               apply records from stdin, then exec COMMAND
    blocks.py clone SOURCE NAMES TARGET                     reflink files into another tree

A volume transfer is one stream: first these records, which hold the changed blocks, then a tar archive of the other
files. COMMAND is the tar command that writes or reads that archive. For each large file the sender keeps a manifest,
which lists the hash of every block sent (zeros for holes). The receiver checks a patched file against a checksum of the
whole file, so a wrong manifest or a damaged replica cannot go unnoticed.

Containers can replace a directory with a symlink at any time, so no path below a volume is opened through a symlink.
This file is run by its path and imports nothing from pyswarm, to start quickly: containers may be paused while it runs.
"""

import errno
import fcntl
import hashlib
import json
import os
import signal
import stat
import struct
import sys
import zlib
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, BinaryIO

lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

BLOCK = 4096
FAILED, DIVERGED = 2, 3
"""The program's exit codes. DIVERGED means that the receiver does not have the version of a file on which the changed
blocks are based.
"""
FICLONE = 0x40049409
"""The ioctl request that makes one file share another's blocks (a reflink). See ioctl_ficlone(2)."""

_CHUNK = 256 * BLOCK
_HASH = 16
_HEADER, _OFFSET = struct.Struct("!cI"), struct.Struct("!Q")
_DIRECTORY, _OPEN, _DATA, _CLOSE, _END = (bytes([kind]) for kind in b"ROBCE")
_GONE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)

Attributes = dict[str, Any]  # Any: JSON


class Diverged(Exception):
    """The receiver's copy of a file is not the version that the sender's block hashes describe."""


# ------------------------------------------------------------------------------------------------ the sender


def pack(source: Path, work: Path, manifests: Path, out: BinaryIO) -> None:
    """Write the changed blocks of a volume's large files to `out`. The file `large` in the directory `work` lists these
    files.

    Changes are detected with each file's block hashes, which are stored in the directory `manifests`. This function
    also updates those hashes.
    """
    manifests.mkdir(exist_ok=True)
    if known := {entry.name for entry in manifests.iterdir()}:
        for replaced in (work / "gone", work / "names"):  # the receiver removes these, or tar replaces them
            for key in known.intersection(map(_key, read_names(replaced))):
                (manifests / key).unlink(missing_ok=True)
    for name in read_names(work / "directories"):
        _write_record(out, _DIRECTORY, name)
    for name in read_names(work / "large"):
        with _naming_file(name, "read"), _open_regular(source, name) as file:
            if file is not None:
                _pack_file(file, name, manifests / _key(name), out)
    _write_record(out, _END, b"")
    out.flush()


def _pack_file(file: int, name: bytes, manifest: Path, out: BinaryIO) -> None:
    size, attributes, patch = os.fstat(file).st_size, _attributes(file), manifest.exists()
    _write_record(out, _OPEN, json.dumps({"name": name.hex(), "size": size, "patch": patch}).encode())
    checksum = 0
    with _closing(os.open(manifest, os.O_RDWR | os.O_CREAT, 0o600)) as hashes:
        os.ftruncate(hashes, _blocks_in(size) * _HASH)
        for start, end, is_data in _chunks(file, size):
            hash_offset = start // BLOCK * _HASH
            old = os.pread(hashes, _blocks_in(end - start) * _HASH, hash_offset)
            if not is_data and old == bytes(len(old)):
                continue
            data = _read_blocks(file, start, end)
            new = _hashes(data)
            checksum = _add_to_checksum(checksum, start, new)
            if (joined := b"".join(new)) != old:
                for first, last in _changed_runs(old, new):
                    changed = data[first * BLOCK : min(last * BLOCK, end - start)]
                    _write_record(out, _DATA, _OFFSET.pack(start + first * BLOCK) + changed)
                os.pwrite(hashes, joined, hash_offset)
    _write_record(out, _CLOSE, json.dumps({**attributes, "checksum": checksum}).encode())


def _changed_runs(old: bytes, new: Sequence[bytes]) -> Iterator[tuple[int, int]]:
    """Yield the ranges of consecutive blocks whose hash differs."""
    first = None
    for index, digest in enumerate(new):
        same = old.startswith(digest, index * _HASH)
        if first is None and not same:
            first = index
        elif first is not None and same:
            yield first, index
            first = None
    if first is not None:
        yield first, len(new)


def _write_record(out: BinaryIO, kind: bytes, payload: bytes) -> None:
    out.write(_HEADER.pack(kind, len(payload)))
    out.write(payload)


def _key(name: bytes) -> str:
    return hashlib.sha256(name).hexdigest()


def clone(source: Path, names: Path, target: Path) -> None:
    """Reflink the named files into `target`, with their attributes."""
    for name in read_names(names):
        with _naming_file(name, "cloned"), _open_regular(source, name) as file:
            if file is not None:
                with _create_file(target, name) as copy:
                    fcntl.ioctl(copy, FICLONE, file)
                    _set_attributes(copy, _attributes(file))


# ------------------------------------------------------------------------------------------------ the receiver


def apply(target: Path, reserve: int, stream: int) -> None:
    """Patch the files below `target` with the changed blocks that `pack` wrote to `stream`, leaving `reserve`
    bytes free on the disk. Nothing after the last block record is read.
    """
    require_space = partial(_require_space, target, reserve)
    while (record := _get(stream))[0] != _END:
        kind, payload = record
        if kind == _DIRECTORY:
            _reset_directory(target, payload)
        else:
            header = json.loads(payload)
            name = bytes.fromhex(header["name"])
            opened = (
                _open_unshared(target, name, require_space) if header["patch"] else _create_file(target, name)
            )
            with _naming_file(name, "written"), opened as file:
                closing = _apply_blocks(file, header["size"], stream, require_space)
                if header["patch"] and _checksum(file) != closing["checksum"]:
                    raise Diverged(f"the replica of {os.fsdecode(name)} differs from the original")
                _set_attributes(file, closing)


def _reset_directory(root: Path, name: bytes) -> None:
    """Remove a directory's extended attributes, because tar sets them but never removes one."""
    with suppress(FileNotFoundError, NotADirectoryError), _directory(root, name) as directory:
        _clear_xattrs(directory)


def _apply_blocks(file: int, size: int, stream: int, require_space: Callable[[int], None]) -> Attributes:
    os.ftruncate(file, size)
    while (record := _get(stream))[0] == _DATA:
        (offset,), data = _OFFSET.unpack_from(record[1]), memoryview(record[1])[_OFFSET.size :]
        require_space(len(data))
        _write(file, data, offset)
    return json.loads(record[1])


@contextmanager
def _open_unshared(root: Path, name: bytes, require_space: Callable[[int], None]) -> Generator[int]:
    """Open a file of a volume replica, in order to write changed blocks into it.

    The file may be a hard link that is shared with the previous version of the replica. In that case it is first
    replaced with a copy, so that the previous version stays intact.
    """
    with _open_regular(root, name, os.O_RDWR) as old:
        if old is None:
            raise Diverged(f"the replica has no file {os.fsdecode(name)}")
        status = os.fstat(old)
        if status.st_nlink == 1:
            yield old
            return
        with _create_file(root, name) as new:
            try:
                fcntl.ioctl(new, FICLONE, old)
            except OSError:  # no reflinks on this file system
                require_space(status.st_blocks * 512)
                for start, end, is_data in _chunks(old, status.st_size):
                    if is_data:
                        _write(new, memoryview(os.pread(old, end - start, start)), start)
            yield new


def _require_space(directory: Path, reserve: int, need: int) -> None:
    disk = os.statvfs(directory)
    free = disk.f_bavail * disk.f_frsize
    if need and need > free - reserve:
        raise OSError(
            errno.ENOSPC,
            f"No space left on the receiving disk: {need / 1e6:.1f}MB needed, {free / 1e6:.1f}MB free, "
            f"{reserve / 1e6:.1f}MB of that reserved for services",
        )


def _get(stream: int) -> tuple[bytes, bytes]:
    kind, length = _HEADER.unpack(_read_exactly(stream, _HEADER.size))
    return kind, _read_exactly(stream, length)


def _read_exactly(stream: int, count: int) -> bytes:
    parts: list[bytes] = []
    while count:
        if not (part := os.read(stream, count)):
            raise OSError(errno.EPIPE, "the volume transfer ended before all data had arrived")
        parts.append(part)
        count -= len(part)
    return b"".join(parts)


def _write(file: int, data: memoryview, offset: int) -> None:
    while data:
        count = os.pwrite(file, data, offset)
        data, offset = data[count:], offset + count


# ------------------------------------------------------------------------------------------------ local copies


def copy_locally(
    source: Path, work: Path, target: Path, reserve: int, is_stopped: Callable[[], bool]
) -> None:
    """Do what `pack` and `apply` do together, for a `target` on this machine that nothing else uses.

    It hashes nothing, so the agent calls it in a thread. Raises OSError, also once `is_stopped` returns true."""

    def before_chunk(need: int) -> None:
        if is_stopped():
            raise InterruptedError
        _require_space(target, reserve, need)

    for name in read_names(work / "directories"):
        _reset_directory(target, name)
    for name in read_names(work / "large"):
        with _naming_file(name, "copied"), _open_regular(source, name) as file:
            if file is not None:
                with _open_or_create(target, name) as copy:
                    _make_equal(file, copy, before_chunk)
                    _set_attributes(copy, _attributes(file))


@contextmanager
def _open_or_create(root: Path, name: bytes) -> Generator[int]:
    """Open a file for changes. One with several names is replaced, because the others must keep their content."""
    with _open_regular(root, name, os.O_RDWR) as old:
        if old is not None and os.fstat(old).st_nlink == 1:
            yield old
            return
    with _create_file(root, name) as new:
        yield new


def _make_equal(file: int, copy: int, before_chunk: Callable[[int], None]) -> None:
    """Reflink a file, or else write the chunks that the copy lacks or that differ. Comparing is faster than writing.

    `before_chunk` gets the disk space that each step takes."""
    before_chunk(0)
    size = os.fstat(file).st_size
    os.ftruncate(copy, size)
    with suppress(OSError):  # no reflinks on this file system
        fcntl.ioctl(copy, FICLONE, file)
        return
    for start, end, is_data in _chunks(file, size):
        if _seek(copy, start, os.SEEK_DATA, size) < end:
            before_chunk(0)
            if (data := os.pread(file, end - start, start)) != os.pread(copy, end - start, start):
                _write(copy, memoryview(data), start)
        elif is_data:
            before_chunk(end - start)
            offset = os.lseek(copy, start, os.SEEK_SET)
            # Unlike copy_file_range, sendfile also works between file systems. It returns 0 if the file has shrunk.
            while offset < end and (count := os.sendfile(copy, file, offset, end - offset)):
                offset += count


# ------------------------------------------------------------------------------------------------ hashing


@cache
def _hasher() -> Callable[[bytes | memoryview], bytes]:
    """Return the function that hashes a block: GMAC with a fixed key, used as a 128-bit checksum.

    It is about ten times as fast as SHA-256 on processors without SHA instructions. Speed matters for volume snapshots:
    if the file system cannot clone files (reflinks), the live files are hashed, and their containers stay paused until
    that is done.
    """
    return partial(AESGCM(b"pyswarm blocks 1").encrypt, bytes(12), b"")


@cache
def _hash_of_zeros() -> bytes:
    return _hasher()(bytes(BLOCK))


def _hashes(data: memoryview) -> list[bytes]:
    hasher = _hasher()
    return [hasher(data[start : start + BLOCK]) for start in range(0, len(data), BLOCK)]


def _add_to_checksum(checksum: int, start: int, hashes: Sequence[bytes]) -> int:
    """Add block hashes to a file's checksum, and return the new checksum.

    All-zero blocks are skipped, because the sender or the receiver may store them as holes in a sparse file.
    """
    zeros = _hash_of_zeros()
    numbered = enumerate(hashes, start // BLOCK)
    return zlib.crc32(b"".join(_OFFSET.pack(n) + each for n, each in numbered if each != zeros), checksum)


def _checksum(file: int) -> int:
    checksum = 0
    for start, end, is_data in _chunks(file, os.fstat(file).st_size):
        if is_data:
            checksum = _add_to_checksum(checksum, start, _hashes(_read_blocks(file, start, end)))
    return checksum


def _read_blocks(file: int, start: int, end: int) -> memoryview:
    """Read a range and pad it with zeros to whole blocks, even if the file has shrunk in the meantime."""
    return memoryview(os.pread(file, end - start, start).ljust(_blocks_in(end - start) * BLOCK, b"\0"))


def _blocks_in(size: int) -> int:
    return -(-size // BLOCK)


def _chunks(file: int, size: int) -> Iterator[tuple[int, int, bool]]:
    """Split a sparse file into block-aligned ranges, and yield each range's start, end, and whether it has
    data or is a hole.
    """
    start = 0
    while start < size:
        end = _seek(file, start, os.SEEK_DATA, size) // BLOCK * BLOCK
        is_data = end <= start
        if is_data:
            end = max(_blocks_in(_seek(file, start, os.SEEK_HOLE, size)) * BLOCK, start + BLOCK)
        end = min(end, size)
        for offset in range(start, end, _CHUNK):
            yield offset, min(offset + _CHUNK, end), is_data
        start = end


def _seek(file: int, start: int, whence: int, size: int) -> int:
    try:
        return os.lseek(file, start, whence)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return _blocks_in(size) * BLOCK


# ------------------------------------------------------------------------------------------------ files


def read_names(file: Path) -> Iterator[bytes]:
    """Yield the NUL-terminated names in a file."""
    with file.open("rb") as names:
        rest = b""
        while data := names.read(_CHUNK):
            *complete, rest = (rest + data).split(b"\0")
            yield from complete


@contextmanager
def _closing(descriptor: int) -> Generator[int]:
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _open_directory(root: Path, name: bytes, *, create: bool = False) -> int:
    current = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
    for part in filter(None, name.split(b"/")):
        with _closing(current) as parent:
            if part == b"..":
                raise OSError(errno.EINVAL, "the path points outside the volume")
            if create:
                with suppress(FileExistsError):
                    os.mkdir(part, 0o700, dir_fd=parent)  # tar sets its owner and mode later
            current = os.open(part, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
    return current


@contextmanager
def _directory(root: Path, name: bytes, *, create: bool = False) -> Generator[int]:
    with _closing(_open_directory(root, name, create=create)) as directory:
        yield directory


@contextmanager
def _open_regular(root: Path, name: bytes, flags: int = os.O_RDONLY) -> Generator[int | None]:
    """Open a regular file below `root`.

    Returns None if it no longer exists or is no longer a regular file. O_PATH is used first, so that a device
    is never opened.
    """
    parent, _, base = name.rpartition(b"/")
    try:
        with _directory(root, parent) as directory:
            found = os.open(base, os.O_PATH | os.O_NOFOLLOW, dir_fd=directory)
    except OSError as error:
        if error.errno not in _GONE:
            raise
        found = None
    if found is None:
        yield None
        return
    with _closing(found):
        if not stat.S_ISREG(os.fstat(found).st_mode):
            yield None
            return
        with _closing(os.open(f"/proc/self/fd/{found}", flags)) as file:
            yield file


@contextmanager
def _create_file(root: Path, name: bytes) -> Generator[int]:
    """Create an empty file in place of any existing one."""
    parent, _, base = name.rpartition(b"/")
    with _directory(root, parent, create=True) as directory:
        with suppress(FileNotFoundError):
            os.unlink(base, dir_fd=directory)
        with _closing(os.open(base, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=directory)) as file:
            yield file


def _attributes(file: int) -> Attributes:
    """Return owner, mode, times and extended attributes, which include ACLs and capabilities."""
    status, xattrs = os.fstat(file), dict[str, str]()
    for name in _xattr_names(file):
        with suppress(OSError):  # removed meanwhile
            xattrs[os.fsencode(name).hex()] = os.getxattr(file, name).hex()
    return {
        "owner": (status.st_uid, status.st_gid),
        "mode": stat.S_IMODE(status.st_mode),
        "times": (status.st_atime_ns, status.st_mtime_ns),
        "xattrs": xattrs,
    }


def _set_attributes(file: int, attributes: Attributes) -> None:
    """Apply a file's attributes. The owner is set first, because chown clears set-user-ID bits and capabilities."""
    _clear_xattrs(file)
    os.fchown(file, *attributes["owner"])
    os.fchmod(file, attributes["mode"])
    for name, value in attributes["xattrs"].items():
        try:
            os.setxattr(file, bytes.fromhex(name), bytes.fromhex(value))
        except OSError as error:
            if error.errno != errno.ENOTSUP:
                raise
    os.utime(file, ns=tuple(attributes["times"]))


def _xattr_names(file: int) -> list[str]:
    try:
        return os.listxattr(file)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []


def _clear_xattrs(file: int) -> None:
    for name in _xattr_names(file):
        with suppress(PermissionError):  # SELinux does not let its label be removed
            os.removexattr(file, name)


@contextmanager
def _naming_file(name: bytes, action: str) -> Generator[None]:
    """Add the file's name to an I/O error."""
    try:
        yield
    except OSError as error:
        raise OSError(error.errno, f"{os.fsdecode(name)} cannot be {action}: {error.strerror}") from None


def main(arguments: Sequence[str]) -> int:
    try:
        match arguments:
            case ["pack", source, work, manifests, *command]:
                with open(1, "wb", buffering=_CHUNK, closefd=False) as out:
                    pack(Path(source), Path(work), Path(manifests), out)
            case ["apply", target, reserve, *command]:
                apply(Path(target), int(reserve), 0)
            case ["clone", source, names, target]:
                clone(Path(source), Path(names), Path(target))
                return 0
            case _:
                raise ValueError(f"unknown arguments: {arguments}")
        # Python ignores SIGPIPE, and the command would inherit that.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os.execvp(command[0], command)
    except Exception as error:  # a traceback would exit with 1, which the caller accepts as success from tar
        sys.stderr.write(f"{error.strerror if isinstance(error, OSError) else error}\n")
        return DIVERGED if isinstance(error, Diverged) else FAILED


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
