"""The format in which bundles are sent and stored. Does no I/O.

A bundle is a sequence of *parts*, sorted by name: directories, symbolic links, and the blocks of files. It is cut into
*chunks*. A chunk is a deflated JSON line that lists its parts with their digests, followed by their data. Its id is the
digest of that line, so a client with cached digests knows the id without reading the files. A bundle's *manifest* is
the list of its chunks' ids."""

import hashlib
import json
import re
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from pyswarm.errors import Invalid

BLOCK = 512 << 10
"""The most bytes of a file in one part."""
MAX_CHUNK = 2 << 20
"""The most bytes in a chunk, compressed or not."""
MAX_CHUNKS = 10_000
"""The most chunks in a manifest."""
FETCH_BATCH = 8
"""The most chunks that an agent can fetch with one request."""
DIGEST = re.compile(r"[0-9a-f]{64}")
_AVERAGE_CHUNK = 256 << 10
_MAX_PATH, _MAX_NAME, _MAX_DEPTH = 3072, 255, 200

EntryKind = Literal["file", "directory", "symlink"]


@dataclass(frozen=True, slots=True)
class Entry:
    """A file, directory or symbolic link of an unpacked bundle."""

    name: str
    kind: EntryKind
    mode: int
    size: int = 0
    digest: str = ""
    """The SHA-256 of a file's content."""
    target: str = ""


class Part(NamedTuple):
    """A directory, a symbolic link, or one block of a file. Bytes that are not UTF-8 are surrogate escapes."""

    name: str
    kind: EntryKind
    mode: int
    offset: int = 0
    size: int = 0
    digest: str = ""
    target: str = ""


def digest_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def bundle_id(stack: str, manifest: Sequence[str]) -> str:
    return digest_of(json.dumps([stack, manifest]).encode())


def chunk_id(parts: Sequence[Part]) -> str:
    return digest_of(_header(parts))


def split(parts: Iterable[Part]) -> Iterator[list[Part]]:
    """Group parts into chunks. Each part decides by itself whether it ends a chunk, with a probability in proportion to
    its size, so that adding or changing a file leaves the other chunks as they are."""
    chunk: list[Part] = []
    total = 0
    for part in parts:
        label = json.dumps(f"{part.name} {part.offset} {part.target}").encode()
        weight = part.size + len(label) + 128  # at least its length in the chunk
        chunk.append(part)
        total += weight
        if zlib.crc32(label) % _AVERAGE_CHUNK < weight or total >= MAX_CHUNK // 2:
            yield chunk
            chunk, total = [], 0
    if chunk:
        yield chunk


def encode(parts: Sequence[Part], blocks: Iterable[bytes]) -> bytes:
    return zlib.compress(b"".join((_header(parts), b"\n", *blocks)), 3)


def decode(id: str, chunk: bytes) -> list[tuple[Part, bytes]]:
    """Return a chunk's parts with their data. Raises Invalid unless it is well-formed and matches its id."""
    damaged = Invalid(f"chunk {id[:12]} of the project's files is damaged")
    inflater = zlib.decompressobj()
    try:
        header, _, data = inflater.decompress(chunk, MAX_CHUNK).partition(b"\n")
        parts = [Part(*row) for row in json.loads(header)]
    except zlib.error, ValueError, TypeError, RecursionError:
        raise damaged from None
    if len(chunk) > MAX_CHUNK or not inflater.eof or digest_of(header) != id:
        raise damaged
    decoded: list[tuple[Part, bytes]] = []
    position = 0
    for part in parts:
        if not _is_well_formed(part):
            raise damaged
        check_name(part.name)
        block = data[position : position + part.size]
        position += part.size
        if part.kind == "file" and digest_of(block) != part.digest:
            raise damaged
        decoded.append((part, block))
    if position != len(data):
        raise damaged
    return decoded


def check_name(name: str) -> None:
    """Raise Invalid unless a node can create this name below a bundle's root."""
    components = _path_bytes(name).split(b"/")
    if not {b"", b".", b".."}.isdisjoint(components):
        raise Invalid(f"cannot ship {name!r}: use a relative path without `..`, of at most {_MAX_PATH} bytes")
    if len(components) > _MAX_DEPTH or max(map(len, components)) > _MAX_NAME:
        raise Invalid(f"cannot ship {name!r}: use at most {_MAX_DEPTH} levels of {_MAX_NAME} bytes each")


def _path_bytes(path: str) -> bytes:
    """Encode a path, or return nothing if a file system would refuse it."""
    try:
        encoded = path.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        return b""
    return b"" if b"\0" in encoded or len(encoded) > _MAX_PATH else encoded


def _is_well_formed(part: Part) -> bool:
    if [type(value) for value in part] != [str, str, int, int, int, str, str] or part.mode & ~0o777:
        return False
    if part.kind == "file":
        return part.offset >= 0 and (part.size > 0 or part.size == part.offset == 0)
    if part.offset or part.size:
        return False
    return part.kind == "directory" or (part.kind == "symlink" and bool(_path_bytes(part.target)))


def _header(parts: Sequence[Part]) -> bytes:
    return json.dumps(parts, separators=(",", ":")).encode()
