"""Opens a tar archive that may be compressed, and notices damage that `tarfile` would take for the archive's end."""

import bz2
import gzip
import lzma
import zlib
from collections.abc import Generator
from compression import zstd
from contextlib import contextmanager
from io import BufferedIOBase, BufferedReader
from pathlib import Path
from tarfile import BLOCKSIZE, HeaderError, ReadError, TarError, TarFile, TarInfo
from typing import BinaryIO, Self

Stream = BufferedIOBase | BinaryIO
MALFORMED = (
    TarError,
    EOFError,
    gzip.BadGzipFile,
    zlib.error,
    lzma.LZMAError,
    zstd.ZstdError,
    ValueError,
    OverflowError,
)
"""The errors that a damaged archive raises. bz2 raises a plain OSError."""
_CHUNK = 1 << 18


class _CheckedHeader(TarInfo):
    @classmethod
    def fromtarfile(cls, tarfile: TarFile) -> Self:
        """Read the next header. Raises HeaderError only at the archive's end, and ReadError for damage."""
        stream = tarfile.fileobj
        start = stream.tell()
        try:
            return super().fromtarfile(tarfile)
        except HeaderError as error:
            # As in Go's archive/tar, one or both of the two closing blocks of zeros may be missing.
            is_end = stream.tell() == start or (
                type(error).__name__ == "EOFHeaderError" and stream.read(BLOCKSIZE) in (b"", bytes(BLOCKSIZE))
            )
            if is_end:
                raise
            raise ReadError(f"the entry at byte {start} is damaged or cut off") from error


def starts_like_archive(path: str | Path) -> bool:
    """Return whether a file's first entry is readable. Its name does not count."""
    try:
        with _open(path, keep_members=False) as (archive, _):
            return archive.next() is not None
    except (*MALFORMED, OSError):
        return False


@contextmanager
def read_archive(path: str | Path, *, keep_members: bool) -> Generator[TarFile]:
    """Yield an archive. After the block, check the compression's checksum and end.

    Without `keep_members`, the entries do not pile up in memory, and only `TarFile.next` can read them."""
    with _open(path, keep_members=keep_members) as (archive, stream):
        yield archive
        if not isinstance(stream, BufferedReader):
            _read_to_end(stream)


@contextmanager
def _open(path: str | Path, *, keep_members: bool) -> Generator[tuple[TarFile, Stream]]:
    with (
        Path(path).open("rb") as file,
        _decompressed(file) as stream,
        TarFile(fileobj=stream, tarinfo=_CheckedHeader, stream=not keep_members) as archive,
    ):
        yield archive, stream


def _decompressed(file: BufferedReader) -> Stream:
    start = file.peek()
    if start.startswith(b"\x1f\x8b\x08"):
        return gzip.open(file)
    if start.startswith(b"BZh"):
        return bz2.open(file)
    if start.startswith(b"\xfd7zXZ\x00"):
        return lzma.open(file, format=lzma.FORMAT_XZ)
    if start.startswith(b"\x28\xb5\x2f\xfd"):
        return zstd.open(file)
    return file


def _read_to_end(stream: Stream) -> None:
    try:
        while stream.read(_CHUNK):
            pass
    except (gzip.BadGzipFile, zstd.ZstdError) as error:
        # Other data may follow a complete stream, such as a signature. Only the message tells that case apart.
        if not any(text in str(error) for text in ("Not a gzipped file", "Unknown frame descriptor")):
            raise
