"""Images kept by buildah in a store of the agent's own.

The agent and the command line open the same store (buildah's own locks make that safe), so an image that
`pyswarm image build` made here is found by a task here with no registry in between.
"""

from __future__ import annotations

import asyncio
import shutil
from contextlib import suppress

from node_agent.images.archive import Archives
from node_agent.images.builder import Builder
from node_agent.images.clean import Cleaner
from node_agent.images.copies import Copies
from node_agent.images.library import Library
from node_agent.images.listing import Listing
from node_agent.images.lookup import Lookups
from node_agent.images.mounts import Holders
from node_agent.images.pull import Fetch, Pulls
from node_agent.images.push import Pushes
from node_agent.interfaces import Paths
from node_agent.storage import mounts
from pyswarm.clock import Clock, SystemClock
from pyswarm.errors import PyswarmError
from pyswarm.images.access import RegistryAccess


class Images:
    """All that can be done with the images here, each in a room of its own; among it what `ImagePort` asks for."""

    def __init__(
        self, paths: Paths, *, access: RegistryAccess | None = None, clock: Clock | None = None
    ) -> None:
        library = self._library = Library(paths, access or RegistryAccess(), clock or SystemClock())
        self._holders, self._pulls = Holders(library), Pulls(library)
        self.ensure, self.pull = self._pulls.ensure, self._pulls.pull
        self.mount, self.release = self._holders.mount, self._holders.release
        lookups = Lookups(library)
        self.resolve, self.described, self.built_here = lookups.resolve, lookups.described, lookups.built_here
        self.pin, self.platforms = lookups.pin, lookups.platforms
        self.search, self.tags, self.check_login = lookups.search, lookups.tags, lookups.check_login
        listing = Listing(library, self._holders)
        self.list, self.inspect, self.history = listing.list, listing.inspect, listing.history
        self.tag, self.disk_use, self.manifest_size = library.tag, library.disk_use, library.manifest_size
        cleaner = Cleaner(library, self._holders, self._pulls)
        self.remove, self.prune, self.collect = cleaner.remove, cleaner.prune, cleaner.collect
        builder = Builder(library)
        self.build, self.commit, self.take = builder.build, builder.commit, builder.take
        archives = Archives(library)
        self.save, self.load = archives.save, archives.load
        self.push, self.export = Pushes(library).push, Copies(library).export

    def fetch_from(self, fetch: Fetch) -> None:
        """Have other nodes asked for what no registry gives."""
        self._pulls.fetch = fetch

    async def stop(self, *, remove: bool) -> None:
        """Unmount all images; with `remove`, delete the whole store."""
        await self._pulls.end()
        await self._holders.end()
        with suppress(PyswarmError):
            await self.release(())
        mounts.unmount_below(self._library.buildah.root)
        mounts.unmount_below(self._library.buildah.runroot)
        if remove:
            for directory in (
                self._library.buildah.root,
                self._library.buildah.runroot,
                self._library.buildah.conf,
                self._library.buildah.tmp,
                self._library.auth_dir,
            ):
                await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
