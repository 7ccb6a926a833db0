"""Stores and reports the layers that a running build has finished, so that nodes fetch them while later steps run."""

import asyncio
from collections.abc import AsyncGenerator, Generator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress

from node_agent.images.builds.export.exporter import Exporter
from node_agent.images.builds.layers.snapshot import Layer
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.program import Progress
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import run_concurrently, within

PERIOD = 0.5
"""Seconds between two checks for new layers. A shorter build reports none."""


class EarlyLayers:
    """Belongs to one build."""

    def __init__(self, exporter: Exporter, on_layers: Progress | None) -> None:
        """`on_layers` gets the ids of images that have the finished layers."""
        self._exporter = exporter
        self._on_layers = on_layers
        self._base: StoredImage | None = None
        self._layers: Sequence[Layer] = ()
        self._ended = asyncio.Event()

    def note(self, base: StoredImage | None, layers: Sequence[Layer]) -> None:
        """Take the base of the build's result, and all of its layers that are finished so far."""
        self._base, self._layers = base, layers

    @contextmanager
    def reporting_offers(self) -> Generator[None]:
        """During the block, report each large layer as soon as it is packed."""

        def report(layer: Layer, image_id: str) -> None:
            if self._on_layers and layer in self._layers:
                self._on_layers(image_id)

        with self._exporter.listening(report):
            yield

    @asynccontextmanager
    async def storing(self) -> AsyncGenerator[None]:
        """While the block runs steps, import the finished layers and report them."""
        if self._on_layers is None:
            yield
            return
        async with run_concurrently(self._report(self._on_layers)) as (reporting,):
            yield
            self._ended.set()
            await reporting  # the export would have to repeat an interrupted import

    async def _report(self, on_layers: Progress) -> None:
        seen: Sequence[Layer] = ()
        settled: Sequence[Layer] = ()
        handled, reported = None, None
        while not await within(PERIOD, self._ended.wait()):
            # An import costs more than a short step, so layers wait for a step that takes a whole period.
            if self._layers == seen:
                settled = seen
            seen = self._layers
            if (self._base, settled) == handled:
                continue
            handled = (self._base, settled)
            with suppress(PyswarmError):  # the export tries again, and reports the error
                image_id = await self._exporter.hold(self._base, settled)
                if image_id not in (None, reported):
                    reported = image_id
                    on_layers(f"sha256:{image_id}")
