"""The entry point to the node's image store.

buildah's locks make it safe for several processes to open the store. An image that was built on this node is in the
same store, so the node's tasks can use it without a registry.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
from contextlib import suppress

from node_agent.images.builds.builder import Builder
from node_agent.images.builds.mirrors import Mirrors
from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.collection.clean import Cleaner
from node_agent.images.collection.collector import Collector
from node_agent.images.collection.disk_budget import DiskBudget
from node_agent.images.collection.repair import repair
from node_agent.images.store.library import Library
from node_agent.images.store.listing import Listing
from node_agent.images.store.mounts import Holders
from node_agent.images.transfer.archive import Archives
from node_agent.images.transfer.copies import Copies
from node_agent.images.transfer.lookup import Lookups
from node_agent.images.transfer.pull import Fetch, Pulls
from node_agent.images.transfer.push import Pushes
from node_agent.interfaces import Paths
from node_agent.storage import mounts
from node_agent.threads import in_thread
from pyswarm.clock import Clock, SystemClock
from pyswarm.errors import PyswarmError
from pyswarm.images.access import RegistryAccess

log = logging.getLogger(__name__)


class Images:
    """Provides all operations on the node's images (the `ImagePort` interface), by delegating to the other modules of
    this package."""

    def __init__(
        self, paths: Paths, *, access: RegistryAccess | None = None, clock: Clock | None = None
    ) -> None:
        library = self._library = Library(paths, access or RegistryAccess(), clock or SystemClock())
        self.access = library.access
        self._holders = Holders(library)
        self.mirrors = Mirrors(paths.state / "build-contexts", library.clock)
        self.cache_directories = CacheDirectories(library, self.mirrors, paths.state / "sandboxes")
        cleaner = Cleaner(library, self._holders, self.cache_directories)
        self.collector = Collector(library, self._holders, cleaner, self.cache_directories)
        self.room = DiskBudget(library, self.collector)
        self._pulls = Pulls(library, self.room)
        self.ensure, self.pull, self.arrival = self._pulls.ensure, self._pulls.pull, self._pulls.arrival
        self.mount, self.release = self._holders.mount, self._holders.release
        lookups = Lookups(library)
        self.resolve, self.described, self.built_here = lookups.resolve, lookups.described, lookups.built_here
        self.digests_of, self.locate = lookups.digests_of, lookups.locate
        self.pin, self.platforms = lookups.pin, lookups.platforms
        self.search, self.tags, self.check_login = lookups.search, lookups.tags, lookups.check_login
        listing = Listing(library, self._holders)
        self.list, self.inspect, self.history = listing.list, listing.inspect, listing.history
        self.tag, self.disk_use, self.manifest_size = library.tag, library.disk_use, library.manifest_size
        self.find, self.keep_in_memory = library.store.find, library.store.keep_in_memory
        self.remove, self.prune, self.ownership = cleaner.remove, cleaner.prune, library.ownership
        self.images_size, self.cache_size = cleaner.images_size, cleaner.cache_size
        builder = Builder(library)
        self.build, self.commit, self.take = builder.build, builder.commit, builder.take
        self.limit_builds = builder.limit_memory
        archives = Archives(library)
        self.save, self.load = archives.save, archives.load
        copies = Copies(library)
        self.push, self.export, self.export_size = Pushes(library).push, copies.export, copies.size

    async def repair(self) -> None:
        """Remove damaged images. Call this before any other method."""
        try:
            await asyncio.to_thread(repair, self._library.buildah.root, self._library.clock)
        except Exception:  # the intact images can still run
            log.exception("cannot check the image store")

    def fetch_from(self, fetch: Fetch) -> None:
        """Set the function that fetches images from other nodes."""
        self._pulls.fetch = fetch

    async def stop(self, *, remove: bool) -> None:
        """Unmount all images. With `remove`, also delete the whole store."""
        await self._pulls.end()
        await self._holders.end()
        with suppress(PyswarmError):
            await self.release(())
        await in_thread(mounts.unmount_below, self._library.buildah.root)
        await in_thread(mounts.unmount_below, self._library.buildah.runroot)
        if remove:
            for directory in (
                self._library.buildah.root,
                self._library.buildah.runroot,
                self._library.buildah.conf,
                self._library.buildah.tmp,
                self._library.auth_dir,
                self.mirrors.directory,
            ):
                await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
