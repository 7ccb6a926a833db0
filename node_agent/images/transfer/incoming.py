"""Keeps concurrent transfers from bringing the same layers to a node, as the images of one project usually would."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Generator, Mapping
from contextlib import contextmanager

from pyswarm.concurrency import within

MIN_SHARED_SIZE = 512 * 1024
"""Receiving fewer bytes than this a second time is faster than waiting for another transfer."""
MAX_ANNOUNCEMENT_WAIT = 0.5
"""Seconds that a request waits to learn the layers of an earlier one, whose sender may be busy."""


class AlreadyIncoming(Exception):
    """Another transfer brings these layers. Wait until it has `ended`, and request the image again."""

    def __init__(self, ended: asyncio.Event) -> None:
        super().__init__()
        self.ended = ended


class Transfer:
    def __init__(self, running: list[Transfer]) -> None:
        self._running = running
        self._sizes: Mapping[str, int] = {}
        """The layers that it brings. Once it has any it waits for no other, so no two wait for each other."""
        self._others: list[Transfer] = []
        self.announced, self.ended = asyncio.Event(), asyncio.Event()

    async def list_layers_to_skip(self) -> list[str]:
        """Return the layers for which `announce` would raise. By then, the sender would have sent megabytes of them."""
        if self._sizes:
            return []
        self.announced.clear()
        first = next(transfer for transfer in self._running if not transfer.announced.is_set())
        if first is not self:
            await within(MAX_ANNOUNCEMENT_WAIT, first.announced.wait())
        self._others = list(self._running)
        return [layer for other in self._others for layer in other._sizes if other._is_worth_waiting({layer})]

    def announce(self, sizes: Mapping[str, int]) -> None:
        """Take the sizes of the image's missing layers, by digest. May raise AlreadyIncoming."""
        self.announced.set()
        if self._sizes:
            return
        # A transfer that has failed since the request counts too, because the sender skips its layers.
        for other in (*self._others, *self._running):
            if other._is_worth_waiting(sizes):
                raise AlreadyIncoming(other.ended)
        self._sizes, self._others = sizes, []

    def _is_worth_waiting(self, needed: Container[str]) -> bool:
        shared = sum(size for digest, size in self._sizes.items() if digest in needed)
        # A small image must not wait for a large one on the same base.
        return shared >= max(MIN_SHARED_SIZE, sum(self._sizes.values()) / 2)


@contextmanager
def track_transfer(running: list[Transfer]) -> Generator[Transfer]:
    """Enclose the transfer and the import of one image. `running` has the node's transfers."""
    running.append(transfer := Transfer(running))
    try:
        yield transfer
    finally:
        running.remove(transfer)
        transfer.announced.set()
        transfer.ended.set()
