"""Reads a dump as a stream: unpacks it, adapts it, and raises at its end unless it is whole."""

import codecs
import zlib
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.rules.databases.dumps.framing import MAGIC, Checksum
from pyswarm.rules.databases.dumps.loading import Edit
from pyswarm.rules.databases.dumps.recognition import HEAD_SIZE, TAIL_SIZE, Dump, recognize

CHUNK = 512 * 1024
LONGEST_EDITED_LINE = 64 * 1024
_GZIP = b"\x1f\x8b"
_CUT_OFF = "the dump is cut off: its end is missing"


@dataclass(frozen=True, slots=True)
class DumpReader:
    dump: Dump
    _head: bytes
    _rest: AsyncIterator[bytes]

    async def body(self) -> AsyncGenerator[bytes]:
        """Yield the output of the engine's tool, once. Instead of ending, raises Invalid unless the dump is whole."""
        dump, checksum = self.dump, Checksum()
        checksum.add(self._head[: dump.start])
        tail = b""
        async for chunk in _prepend(self._head[dump.start :], self._rest):
            data = tail + chunk
            data, tail = data[:-TAIL_SIZE], data[-TAIL_SIZE:]
            checksum.add(data)
            yield data
        end = max(len(tail) - dump.trailer_size, 0)
        checksum.add(tail[:end])
        if dump.is_framed and tail[end:] != checksum.trailer():
            is_cut = not tail[end:].startswith(b"\n" + MAGIC)
            raise Invalid(_CUT_OFF if is_cut else "the dump is damaged: it does not match its checksum")
        if dump.last_comment not in tail:
            raise Invalid(_CUT_OFF)
        yield tail[:end]


async def open_dump(chunks: AsyncIterator[bytes]) -> DumpReader:
    """Read the start of a dump, which may be compressed with gzip. Raises Invalid if it is no known dump."""
    head = await _read_head(chunks)
    if head.startswith(_GZIP):
        chunks = _gunzip(_prepend(head, chunks))
        head = await _read_head(chunks)
    head = head.removeprefix(codecs.BOM_UTF8)  # from an editor
    return DumpReader(recognize(head), head, chunks)


async def check_dump(chunks: AsyncIterator[bytes]) -> None:
    """Read a whole dump. Raises Invalid if it is unknown, cut off or damaged."""
    async for _ in (await open_dump(chunks)).body():
        pass


async def edited(chunks: AsyncIterator[bytes], edit: Edit) -> AsyncGenerator[bytes]:
    """Pass a script through an edit, in the parts that `Edit` describes."""
    rest = b"\n"
    async for chunk in chunks:
        data = rest + chunk
        end = data.rfind(b"\n")
        if end < 0 or len(data) - end > LONGEST_EDITED_LINE:
            end = len(data)
        rest = data[end:]
        yield edit(data[:end])
    yield edit(rest)


async def _read_head(chunks: AsyncIterator[bytes]) -> bytes:
    head = b""
    while len(head) < HEAD_SIZE and (chunk := await anext(chunks, None)) is not None:
        head += chunk
    return head


async def _prepend(first: bytes, rest: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
    yield first
    async for chunk in rest:
        yield chunk


async def _gunzip(chunks: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
    """Unpack all members of a gzip file, in chunks of a bounded size."""
    unpacker = zlib.decompressobj(wbits=31)
    async for chunk in chunks:
        data = chunk
        while data:
            if unpacker.eof:
                unpacker = zlib.decompressobj(wbits=31)
            try:
                unpacked = unpacker.decompress(data, CHUNK)
            except zlib.error:
                raise Invalid("the dump is damaged: gzip cannot unpack it") from None
            yield unpacked
            data = unpacker.unused_data if unpacker.eof else unpacker.unconsumed_tail
    if not unpacker.eof:
        raise Invalid(_CUT_OFF)
