"""Reports the layers that a running build has finished, so that the nodes can fetch them while later steps run."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from weakref import WeakSet

from node_agent.images.store.image_store import ImageStore
from node_agent.images.store.program import Progress
from pyswarm.errors import PyswarmError

PERIOD = 1.0
"""Seconds between two reports. A shorter build makes none."""


class FinishedLayers:
    def __init__(self, store: ImageStore, builds: WeakSet[FinishedLayers]) -> None:
        self._store, self._builds = store, builds
        builds.add(self)
        self.newest = ""
        """The start of the id of the newest image that the result builds on."""
        self.stage: object | None = None
        """Identifies the current stage if the result builds on it, and does not only copy files from it."""

    def note_step(self, image_id: str) -> None:
        """Also tell the builds that wait for the same stage, because their images may run on other nodes."""
        for build in self._builds:
            if self.stage is not None and build.stage == self.stage:
                build.newest = image_id

    async def report(self, on_layers: Progress) -> None:
        """Report new layers until cancelled."""
        reported = ""
        while True:
            await asyncio.sleep(PERIOD)
            with suppress(PyswarmError):
                await self._store.refresh()
                for image in self._store.images() if self.newest else ():
                    if image.id.startswith(self.newest) and image.layer not in ("", reported):
                        reported = image.layer
                        on_layers(f"sha256:{image.id}")
