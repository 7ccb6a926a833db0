"""Keeps concurrent transfers from bringing the same layers to a node, as the images of one project usually would."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from functools import partial

MIN_SHARED_SIZE = 8 * 1024 * 1024
"""Receiving fewer bytes than this a second time is faster than waiting for another transfer."""

Announce = Callable[[Mapping[str, int]], None]
"""Takes the sizes of the layers that a transfer is about to bring, by digest. May raise AlreadyIncoming."""


class AlreadyIncoming(Exception):
    """Another transfer brings these layers. Wait until it has `ended`, and request the image again."""

    def __init__(self, ended: asyncio.Event) -> None:
        super().__init__()
        self.ended = ended


class IncomingLayers:
    def __init__(self) -> None:
        self._transfers: dict[asyncio.Event, Mapping[str, int]] = {}
        """The layers of each transfer, by the event that is set when it ends. These transfers wait for no other."""

    @contextmanager
    def transfer(self) -> Generator[Announce]:
        """Enclose the transfer and the import of one image."""
        ended = asyncio.Event()
        try:
            yield partial(self._announce, ended)
        finally:
            self._transfers.pop(ended, None)
            ended.set()

    def _announce(self, ended: asyncio.Event, sizes: Mapping[str, int]) -> None:
        if ended in self._transfers:
            return
        for other, theirs in self._transfers.items():
            shared = sum(size for digest, size in theirs.items() if digest in sizes)
            # A small image must not wait for a large one on the same base.
            if shared >= max(MIN_SHARED_SIZE, sum(theirs.values()) / 2):
                raise AlreadyIncoming(other)
        self._transfers[ended] = sizes
