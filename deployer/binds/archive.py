"""Streams local files as a tar archive, with their owners and modes. Blocking."""

import io
import os
import tarfile
from collections.abc import Generator, Iterator, Mapping
from pathlib import Path

from pyswarm.errors import Conflict, Invalid
from pyswarm.host import listed_files
from pyswarm.remote.node_client import CHUNK


def archive(sources: Mapping[str, str]) -> Generator[bytes]:
    """Yield an archive with each source path under the name that is its key. Links below a source are not followed.

    Raises Invalid if a file cannot be read, and Conflict if one changes before the archive is complete."""
    buffer, versions = bytearray(), dict[str, int]()
    try:
        # This archive stays empty. It builds the headers, and remembers inodes to detect hard links.
        with tarfile.open(fileobj=io.BytesIO(), mode="w") as headers:
            for name, source in sources.items():
                for data in _entries(headers, Path(source).resolve(), name, versions):
                    buffer += data
                    if len(buffer) >= CHUNK:
                        yield bytes(buffer)
                        buffer.clear()
        for path, version in versions.items():
            if os.lstat(path).st_ctime_ns != version:
                raise _changed(path)
    except OSError as error:
        raise Invalid(f"cannot copy {error.filename}: {error.strerror}") from None
    yield bytes(buffer) + bytes(2 * tarfile.BLOCKSIZE)


def _entries(headers: tarfile.TarFile, path: Path, name: str, versions: dict[str, int]) -> Iterator[bytes]:
    versions[str(path)] = path.lstat().st_ctime_ns
    if not (path.is_symlink() or path.is_dir() or path.is_file()):
        return
    header = headers.gettarinfo(path, name)
    yield header.tobuf(tarfile.PAX_FORMAT)
    if header.isdir():
        for child in listed_files.names_in(path):
            yield from _entries(headers, path / child, f"{name}/{child}", versions)
    elif header.isreg():
        with listed_files.open_file(path) as file:
            while remaining := header.size - file.tell():
                if not (data := file.read(min(remaining, CHUNK))):
                    raise _changed(str(path))
                yield data
        yield bytes(-header.size % tarfile.BLOCKSIZE)


def _changed(path: str) -> Conflict:
    return Conflict(f"{path} changed during the copy: stop the program that writes to it")
