"""The node command that deletes what a removed preview has left on this node."""

import asyncio
from dataclasses import dataclass
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.store.library import Library
from node_agent.task_storage.storage import Storage
from node_agent.volumes.store import remove_tree
from node_agent.worker import Worker
from pyswarm.api import node_commands as ask
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.references import HUB_DOMAIN
from pyswarm.objects import PREVIEW_SEPARATOR
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.stacks.previews import image_prefix


@dataclass(frozen=True, slots=True)
class PreviewCommands:
    worker: Worker
    storage: Storage
    library: Library
    caches: CacheDirectories
    sandboxes: Path

    def handlers(self) -> Handlers:
        return on(ask.ForgetPreview, self._forget)

    async def _forget(self, request: ask.ForgetPreview, exchange: Exchange) -> ask.Nothing:
        if not request.stack or not f"{request.sandbox}0".isalnum():
            raise Invalid(f"stack {request.stack} is not a preview")
        # The request can overtake the assignments that take the preview's tasks away.
        if any(stack_of(task) == request.stack for task in self.worker.tasks().values()):
            raise Conflict("its tasks are still being removed")
        await asyncio.to_thread(self._delete_volumes, request)
        await self.worker.bundles.forget(request.stack, self.worker.bundles_in_use())
        if (
            PREVIEW_SEPARATOR in request.stack
        ):  # a temporary copy has no images, and others' may begin like it
            await self._release_images(request.stack)
        if request.sandbox:
            sandbox = self.sandboxes / request.sandbox
            async with self.caches.lock(sandbox):
                await unbroken(asyncio.to_thread(remove_tree, sandbox))
        return {}

    def _delete_volumes(self, request: ask.ForgetPreview) -> None:
        for use in self.storage.uses.list():
            names = {use.volume.name, use.volume.labels.get(KEPT_OF)}
            is_own = stack_of(use.volume) == request.stack or not names.isdisjoint(request.volumes)
            if is_own and names.isdisjoint(request.keep):
                self.storage.uses.delete(use.volume.name)

    async def _release_images(self, stack: str) -> None:
        """Take the preview's names from the images. One that production runs too, having the same layers, stays."""
        ownership = self.library.ownership
        # A name without a registry is recorded in either spelling.
        prefixes = tuple(f"{home}/{image_prefix(stack)}" for home in ("localhost", f"{HUB_DOMAIN}/library"))
        await ownership.release(prefixes)
        images = (image for image in self.library.store.images() if ownership.is_from_deploy(image.id))
        if names := [name for image in images for name in image.names if name.startswith(prefixes)]:
            await self.library.names.take_away(names)
