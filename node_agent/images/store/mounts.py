"""Mount images for the node's tasks. Each mount is held by a buildah working container, which outlives the agent."""

import asyncio
import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.images.store.image_store import HOLDER
from node_agent.images.store.library import Library
from node_agent.images.store.stripping import stripped
from node_agent.interfaces import ImageConfig
from node_agent.storage import mounts
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.plumbing.concurrency import SingleFlight

_ID_LENGTH = 40


class Holders:
    """Mounts and unmounts images, and tracks which are in use."""

    def __init__(self, library: Library) -> None:
        self._library = library
        self._mounted: dict[str, Path] = {}
        self._mounting = SingleFlight[str, Path]()
        self._releasing = asyncio.Lock()
        """Makes calls of `release` run one at a time, because buildah fails when asked to remove a working container
        that is already gone.
        """
        self._kept: dict[object, set[str]] = {}
        """For each call of `release` in progress, the ids of the images that it must leave mounted."""
        self._last_kept: set[str] | None = None
        """The images that the last release left mounted. None if others may be mounted, also by an earlier agent."""
        self.released: dict[str, float] = {}
        """When each image was last used by a task, since this agent started."""

    async def used(self) -> Collection[str]:
        """Return the ids of the images that are mounted or being mounted."""
        return {*(await self._holders()).values(), *self._mounting.keys}

    async def end(self) -> None:
        await self._mounting.end()

    async def mount(self, image: ImageConfig) -> Path:
        """Mount an image read-only and return the path. The mount belongs to a buildah working container, which
        outlives this agent and keeps the image from being removed."""
        for kept in self._kept.values():
            kept.add(image.id)
        known = self._mounted.get(image.id)
        if known is not None and await in_thread(mounts.is_mount, known) and image.id in self._mounted:
            return known
        return await self._mounting.do(image.id, lambda: self._mount(image.id))

    async def _mount(self, image_id: str) -> Path:
        name = HOLDER + image_id[:_ID_LENGTH]
        async with self._releasing:  # a release may be removing this image's container
            self._last_kept = None
        try:
            path = await self._hold_and_mount(name, image_id)
        except Invalid:
            with suppress(PyswarmError):
                await self._library.buildah.run("rm", name)
            path = await self._hold_and_mount(name, image_id)
        await in_thread(mounts.mount, "", path, "", mounts.MS_REMOUNT | mounts.MS_BIND | mounts.MS_RDONLY)
        self._mounted[image_id] = path
        return path

    async def _hold_and_mount(self, name: str, image_id: str) -> Path:
        base = await stripped(self._library, image_id)
        try:
            await self._library.buildah.run("from", "--pull=never", "--name", name, base)
        except Invalid as error:
            if "already in use" not in str(error):
                raise
        return Path((await self._library.buildah.run("mount", name)).strip())

    async def release(self, in_use: Sequence[str]) -> None:
        """Unmount all images except those whose ids are in `in_use`. An image that another caller mounts while this
        runs stays mounted too. buildah is not run if nothing has changed since the last call."""
        call = object()
        self._kept[call] = {*in_use, *self._mounting.keys}
        try:
            async with self._releasing:
                if (keep := self._kept[call]) != self._last_kept:
                    self._last_kept = None
                    await self._release(keep)
                    self._last_kept = keep
        finally:
            del self._kept[call]

    async def _release(self, keep: set[str]) -> None:
        gone = [name for name, image_id in sorted((await self._holders()).items()) if image_id not in keep]
        for image_id in sorted(set(self._mounted) - keep):
            del self._mounted[image_id]
            self.released[image_id] = self._library.clock.now()
        self.released = {id: time for id, time in self.released.items() if self._library.store.has(id)}
        if gone:
            await self._library.buildah.run("rm", *gone)

    async def _holders(self) -> Mapping[str, str]:
        """Return the buildah working containers that keep images mounted for tasks, as container name -> image id."""
        if self._library.store.stamp() is None:
            return {}
        found = json.loads(await self._library.buildah.run("containers", "--json") or "[]") or []
        # Identify the image by the container's name: the container may be based on a variant (see `stripping`).
        ids = {HOLDER + image.id[:_ID_LENGTH]: image.id for image in self._library.store.images()}
        return {
            str(entry["containername"]): ids.get(entry["containername"], str(entry["imageid"]))
            for entry in found
            if str(entry["containername"]).startswith(HOLDER)
        }
