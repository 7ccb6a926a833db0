"""Keeps concurrent transfers from bringing the same layers to a node, as the images of one project usually would."""

import asyncio
from collections.abc import Container, Generator, Mapping
from contextlib import contextmanager

from pyswarm.plumbing.concurrency import within

MIN_SHARED_SIZE = 512 * 1024
"""Receiving fewer bytes than this a second time is faster than waiting for another transfer."""
MAX_ANNOUNCEMENT_WAIT = 0.5
"""Seconds that a request waits to learn the layers of an earlier one, whose sender may be busy."""


class AlreadyIncoming(Exception):
    """The sender is about to send layers that another transfer brings. Request the image again without them."""


class Transfer:
    """Receives its own layers at once, and then waits for the transfers that bring the others."""

    def __init__(self, running: list[Transfer]) -> None:
        self._running = running
        self._sizes: Mapping[str, int] = {}
        """The layers that it brings."""
        self._suppliers: list[Transfer] | None = None
        """Chosen once, among transfers that have already chosen theirs, so no two wait for each other."""
        self._others: list[Transfer] = []
        self._skipped: set[str] = set()
        self.announced, self.ended = asyncio.Event(), asyncio.Event()

    async def list_layers_to_skip(self) -> list[str]:
        """Return the layers to leave out of a request. The first request has to guess which ones the image needs."""
        if self._suppliers is None:
            first = next(transfer for transfer in self._running if not transfer.announced.is_set())
            if first is not self:
                await within(MAX_ANNOUNCEMENT_WAIT, first.announced.wait())
            self._others = list(self._running)
            self._skipped = {
                layer for other in self._others for layer in other._sizes if other._is_worth_waiting({layer})
            }
        return sorted(self._skipped)

    def announce(self, sizes: Mapping[str, int]) -> None:
        """Take the sizes of the image's missing layers, by digest. May raise AlreadyIncoming, but only once."""
        self.announced.set()
        if self._suppliers is not None:
            return
        # A transfer that has failed since the request counts too, because the sender skips its layers.
        others = dict.fromkeys((*self._others, *self._running))
        self._suppliers = [other for other in others if other._is_worth_waiting(sizes)]
        supplied = {layer for other in self._suppliers for layer in other._sizes if layer in sizes}
        self._sizes = {layer: size for layer, size in sizes.items() if layer not in supplied}
        duplicated = sum(sizes[layer] for layer in supplied - self._skipped)
        self._skipped, self._others = supplied, []
        if duplicated >= MIN_SHARED_SIZE:
            raise AlreadyIncoming

    async def wait_for_suppliers(self) -> set[str]:
        """Return the layers that were left to other transfers, once those have ended. Later requests skip nothing."""
        for supplier in self._suppliers or ():
            await supplier.ended.wait()
        supplied, self._skipped = self._skipped, set()
        return supplied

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
