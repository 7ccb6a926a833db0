"""Opens a tar archive that may be compressed, and notices damage that `tarfile` would take for the archive's end."""

import bz2
import gzip
import lzma
import zlib
from collections.abc import Generator
from contextlib import contextmanager
from io import BufferedIOBase, BufferedReader
from pathlib import Path
from tarfile import BLOCKSIZE, HeaderError, ReadError, TarError, TarFile, TarInfo
from typing import BinaryIO, Self

import zstandard

Stream = BufferedIOBase | BinaryIO
MALFORMED = (
    TarError,
    EOFError,
    gzip.BadGzipFile,
    zlib.error,
    lzma.LZMAError,
    zstandard.ZstdError,
    ValueError,
    OverflowError,
)
"""The errors that a damaged archive raises. bz2 raises a plain OSError."""
_CHUNK = 1 << 18
_ZSTD_CHUNK = 1 << 10
"""This much input cannot expand to more than 32 MiB."""
_SKIPPABLE_ZSTD_FRAME = b"\x2a\x4d\x18"
"""The magic number of a frame with metadata, after its first byte."""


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
        with _open(path) as (archive, _):
            return archive.next() is not None
    except (*MALFORMED, OSError):
        return False


@contextmanager
def read_archive(path: str | Path) -> Generator[tuple[TarFile, Stream]]:
    """Yield an archive and its decompressed stream. After the block, check the compression's checksum and end."""
    with _open(path) as (archive, stream):
        yield archive, stream
        if isinstance(stream, zstandard.ZstdDecompressionReader):
            _check_zstd_frames(path)
        elif not isinstance(stream, BufferedReader):
            _read_to_end(stream)


@contextmanager
def _open(path: str | Path) -> Generator[tuple[TarFile, Stream]]:
    with (
        Path(path).open("rb") as file,
        _decompressed(file) as stream,
        TarFile.open(fileobj=stream, mode="r:", tarinfo=_CheckedHeader) as archive,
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
    if start.startswith(zstandard.FRAME_HEADER):
        return zstandard.ZstdDecompressor().stream_reader(file, read_across_frames=True)
    return file


def _read_to_end(stream: Stream) -> None:
    try:
        while stream.read(_CHUNK):
            pass
    except gzip.BadGzipFile as error:
        # Other data may follow a complete stream, such as a signature. Only the message tells that case apart.
        if not str(error).startswith("Not a gzipped file"):
            raise


def _check_zstd_frames(path: str | Path) -> None:
    """Decompress a file again, because zstandard's reader takes the end of the file for the end of a frame."""
    with Path(path).open("rb") as file:
        while _starts_zstd_frame(file):
            frame = zstandard.ZstdDecompressor().decompressobj()
            while not frame.eof:
                if not (chunk := file.read(_ZSTD_CHUNK)):
                    raise EOFError("unexpected end of data")
                frame.decompress(chunk)
            file.seek(file.tell() - len(frame.unused_data))


def _starts_zstd_frame(file: BufferedReader) -> bool:
    start = file.read(4)
    file.seek(file.tell() - len(start))
    return start == zstandard.FRAME_HEADER or start[1:] == _SKIPPABLE_ZSTD_FRAME
