"""Unpacks the archives of ADD. As in BuildKit, an archive's names and links resolve as if the destination were /."""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import posixpath
import stat
import tarfile
import zlib
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from io import BufferedIOBase, BufferedReader
from pathlib import Path
from typing import BinaryIO

import zstandard

from node_agent.images.builds.copy.paths import file_type, locate
from node_agent.images.builds.copy.writer import Metadata, Owner, Writer, is_kept_attribute, set_time
from node_agent.storage import confined
from pyswarm.errors import Invalid

_Stream = BufferedIOBase | BinaryIO
_CHUNK = 1 << 18
_ATTRIBUTE_HEADER = "SCHILY.xattr."
_NODES = {tarfile.CHRTYPE: stat.S_IFCHR, tarfile.BLKTYPE: stat.S_IFBLK, tarfile.FIFOTYPE: stat.S_IFIFO}
_MALFORMED = (
    tarfile.TarError,
    EOFError,
    zlib.error,
    lzma.LZMAError,
    zstandard.ZstdError,
    ValueError,
    OverflowError,
)


def is_archive(path: str) -> bool:
    """Return whether a file starts like a tar archive, which may be compressed. Its name does not count."""
    if file_type(path) != stat.S_IFREG:
        return False
    try:
        with _open(path) as (archive, _):
            return archive.next() is not None
    except (*_MALFORMED, OSError):  # gzip and bz2 raise OSError for bad data
        return False


def unpack(path: str, destination: str, writer: Writer) -> None:
    """Unpack an archive into a resolved path. Its entries replace existing files, but directories are merged."""
    writer.make_directories(destination)
    directory_times: dict[str, int] = {}
    try:
        with _open(path) as (archive, stream):
            for member in _members(archive, stream):
                writer.check_stop()
                _extract(archive, member, destination, writer)
                if member.isdir():
                    directory_times[member.name] = _metadata(member).mtime_ns
        for name, mtime_ns in directory_times.items():
            directory = locate(destination, name)  # again, since a later entry may have made a parent a link
            if file_type(directory) == stat.S_IFDIR:
                set_time(directory, mtime_ns)
    except _MALFORMED as error:
        raise Invalid(f"cannot unpack {posixpath.basename(path)}: {error}") from error


@contextmanager
def _open(path: str) -> Generator[tuple[tarfile.TarFile, _Stream]]:
    with (
        open(path, "rb") as file,
        _decompressed(file) as stream,
        tarfile.open(fileobj=stream, mode="r:") as archive,
    ):
        yield archive, stream


def _members(archive: tarfile.TarFile, stream: _Stream) -> Iterator[tarfile.TarInfo]:
    """Yield an archive's entries. The caller must read each file to its end.

    `TarFile.next` would keep all of them in memory, and the option `stream=True` needs Python 3.13."""
    member = archive.next()  # read when the archive was opened
    while member is not None:
        yield member
        member = _read_member(archive, stream)


def _read_member(archive: tarfile.TarFile, stream: _Stream) -> tarfile.TarInfo | None:
    padding = -stream.tell() % tarfile.BLOCKSIZE
    if len(stream.read(padding)) < padding:
        raise tarfile.ReadError("unexpected end of data")
    start = stream.tell()
    try:
        return tarfile.TarInfo.fromtarfile(archive)
    except tarfile.HeaderError:
        if stream.tell() > start + tarfile.BLOCKSIZE:  # an extended header lacks its entry
            raise
        return None  # a block that is not a header ends the archive


def _decompressed(file: BufferedReader) -> _Stream:
    start = file.peek()
    if start.startswith(b"\x1f\x8b\x08"):
        return gzip.open(file)
    if start.startswith(b"BZh"):
        return bz2.open(file)
    if start.startswith(b"\xfd7zXZ\x00"):
        return lzma.open(file)
    if start.startswith(zstandard.FRAME_HEADER):
        return zstandard.ZstdDecompressor().stream_reader(file, read_across_frames=True)
    return file


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, destination: str, writer: Writer) -> None:
    path = locate(destination, member.name)
    if path == destination:
        if not member.isdir():
            raise tarfile.ExtractError(f"the entry {member.name!r} would replace the destination")
        return  # the destination keeps its owner and mode
    metadata = _metadata(member)
    existing = file_type(path)
    if existing == stat.S_IFDIR and member.isdir():
        writer.set_metadata(path, metadata)
        return
    if existing is None:
        # In Docker, a directory that the archive does not list ignores --chown, and always has the mode 755.
        Writer().make_directories(posixpath.dirname(path), inherit_setgid=False)
    else:
        confined.remove(Path(path))

    if member.isdir():
        os.mkdir(path)
        writer.set_metadata(path, metadata)
    elif member.issym():
        writer.make_symlink(path, member.linkname, metadata)
    elif member.islnk():
        os.link(locate(destination, member.linkname), path, follow_symlinks=False)
    elif member.type in _NODES:
        writer.make_node(path, os.makedev(member.devmajor, member.devminor), metadata)
    else:
        writer.write_file(path, _chunks(archive, member), metadata)


def _chunks(archive: tarfile.TarFile, member: tarfile.TarInfo) -> Iterator[bytes]:
    content = archive.extractfile(member)
    assert content is not None
    with content:
        while chunk := content.read(_CHUNK):
            yield chunk


def _metadata(member: tarfile.TarInfo) -> Metadata:
    attributes: dict[str, bytes] = {}
    for header, value in member.pax_headers.items():
        name = header.removeprefix(_ATTRIBUTE_HEADER)
        if header.startswith(_ATTRIBUTE_HEADER) and is_kept_attribute(name):
            attributes[name] = value.encode(errors="surrogateescape")
    mode = _NODES.get(member.type, 0) | stat.S_IMODE(member.mode)
    return Metadata(mode, Owner(member.uid, member.gid), int(member.mtime * 10**9), attributes)
