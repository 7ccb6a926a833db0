"""Compresses bulk data with zstd, as strongly as the link leaves time for.

A transfer consists of named pieces. Each is compressed on its own, and then has `ZSTD` after its name,
because a relayed piece and the frame of a direct transfer hold only a name and data."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator
from compression import zstd
from contextlib import contextmanager, suppress

from pyswarm.errors import Invalid

Piece = tuple[str, bytes]

ZSTD = "+zstd"
MAX_PIECE = 4 * 1024 * 1024
"""The most bytes that a piece may unpack to."""
_MIN_PIECE = 1024
_PERIOD_SECONDS, _PERIOD_BYTES = 0.25, 8 * 1024 * 1024
"""The level is chosen again after this time, or after this many bytes on the link."""
_FAST_LINK = 50e6
"""Bytes per second above which nothing is compressed."""
_DEFAULT_LEVEL = 3
"""About as strong as gzip."""
_LEVELS = ((4e6, 9), (20e6, 6), (_FAST_LINK, _DEFAULT_LEVEL))
"""The level for a link below each rate. One core compresses fast enough at that level to fill the link."""


class Compressor:
    """Compresses one transfer, and judges its link by how long the sender waits for it."""

    def __init__(self, *, nearby: bool = False, now: Callable[[], float] = time.monotonic) -> None:
        """The link to a `nearby` receiver counts as fast until it proves slow. For others it is the reverse."""
        self._nearby = nearby
        self._now = now
        self.level = None if nearby else _DEFAULT_LEVEL
        self._since, self._sent, self._waited = now(), 0, 0.0

    def accepts(self, data: bytes) -> bool:
        return self.level is not None and _MIN_PIECE <= len(data) <= MAX_PIECE

    def pack(self, name: str, data: bytes) -> Piece:
        """Return the piece to send, which is never larger. This blocks if the compressor `accepts` the data."""
        packed = zstd.compress(data, self.level) if self.level and self.accepts(data) else data
        return (name + ZSTD, packed) if len(packed) < len(data) else (name, data)

    @contextmanager
    def sending(self, size: int) -> Generator[None]:
        """Enclose the wait for the link to take `size` bytes."""
        start = self._now()
        yield
        end = self._now()
        self._sent += size
        self._waited += end - start
        if end - self._since >= _PERIOD_SECONDS or self._sent >= _PERIOD_BYTES:
            self.level = self._choose_level(end - self._since)
            self._since, self._sent, self._waited = end, 0, 0.0

    def _choose_level(self, elapsed: float) -> int | None:
        for rate, level in _LEVELS:
            if self._sent < rate * self._waited:
                return level
        # A busy sender does not wait even for a slow link, so only bytes that were carried prove a fast one.
        return None if self._nearby or self._sent >= _FAST_LINK * elapsed else _DEFAULT_LEVEL


async def pack_pieces(pieces: AsyncIterator[Piece]) -> AsyncGenerator[Piece]:
    """Yield the pieces to send, compressed where that pays."""
    compressor = Compressor()
    async for name, data in pieces:
        if compressor.accepts(data):
            name, data = await asyncio.to_thread(compressor.pack, name, data)
        with compressor.sending(len(data)):
            yield name, data


def unpack(name: str, data: bytes) -> Piece:
    """Return a piece as it was before `Compressor.pack`. Takes a few milliseconds at most. Raises Invalid."""
    if not name.endswith(ZSTD):
        return name, data
    with suppress(zstd.ZstdError):
        if 0 < (zstd.get_frame_info(data).decompressed_size or 0) <= MAX_PIECE:
            frame = zstd.ZstdDecompressor()
            unpacked = frame.decompress(data, MAX_PIECE + 1)  # a frame may hold more than it declares
            if frame.eof and not frame.unused_data:
                return name.removesuffix(ZSTD), unpacked
    raise Invalid(f"a compressed piece of the transfer is damaged, or has more than {MAX_PIECE >> 20} MiB")
