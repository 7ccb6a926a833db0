"""Creates the components that work on a node's images, in one group for each package.

buildah's locks make it safe for several processes to open the store. An image that was built on this node is in the
same store, so the node's tasks can use it without a registry.
"""

import asyncio
import logging
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.builder import Builder
from node_agent.images.builds.commits import Commits
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.tagged_builds import TaggedBuilds
from node_agent.images.builds.mirrors import Mirrors
from node_agent.images.builds.run.runner import StepRunner
from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.collection.cached_layers import CachedLayers
from node_agent.images.collection.clean import Cleaner
from node_agent.images.collection.collector import Collector, ImageUsers
from node_agent.images.collection.disk_budget import DiskBudget, FreeLogs
from node_agent.images.collection.repair import repair
from node_agent.images.store.library import Library
from node_agent.images.store.listing import Listing
from node_agent.images.store.mounts import Holders
from node_agent.images.transfer.archive import Archives
from node_agent.images.transfer.copies import Copies
from node_agent.images.transfer.lookup import Lookups
from node_agent.images.transfer.pull import Fetch, Pulls
from node_agent.images.transfer.push import Pushes
from node_agent.interfaces import ImageConfig, Paths
from node_agent.storage import mounts
from node_agent.threads import in_thread
from pyswarm.errors import PyswarmError
from pyswarm.images.access import RegistryAccess
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)


def _free_nothing(size: int) -> None:
    """A sandbox's store has no logs beside it."""


class Store:
    def __init__(self, paths: Paths, access: RegistryAccess, clock: Clock) -> None:
        self.library = Library(paths, access, clock)
        self.holders = Holders(self.library)
        self.listing = Listing(self.library, self.holders)


class Builds:
    def __init__(self, paths: Paths, library: Library, node: BuildNode) -> None:
        self.node = node
        self.cache = LayerCache(paths.state / "build-cache", library.buildah.tmp, library.clock)
        self.tagged = TaggedBuilds(library.buildah.conf / "tagged-builds.json", library.store)
        self.runner = StepRunner(node, library.buildah, self.cache)
        self.builder = Builder(library, node, self.cache, self.tagged, self.runner)
        self.mirrors = Mirrors(paths.state / "build-contexts", library.clock)
        self.commits = Commits(library, self.builder)


class GarbageCollection:
    def __init__(
        self,
        paths: Paths,
        store: Store,
        builds: Builds,
        users: ImageUsers,
        free_logs: FreeLogs = _free_nothing,
    ) -> None:
        self.users = users
        self.directories = CacheDirectories(
            store.library, builds.mirrors, builds.cache.cache_mounts.directory, paths.state / "sandboxes"
        )
        self.layers = CachedLayers(builds.cache, builds.tagged, store.library.ownership)
        self.cleaner = Cleaner(store.library, store.holders, self.directories, self.layers)
        self.collector = Collector(
            store.library, store.holders, self.cleaner, self.directories, self.layers, users
        )
        self.budget = DiskBudget(store.library, self.collector, free_logs)


class Transfer:
    def __init__(self, library: Library, budget: DiskBudget, fetch: Fetch) -> None:
        self.lookups = Lookups(library)
        self.pulls = Pulls(library, budget, fetch)
        self.pushes = Pushes(library)
        self.archives = Archives(library)
        self.copies = Copies(library)


class TaskImages:
    """Implements `ImagePort`, which is all that tasks may do with images."""

    def __init__(self, pulls: Pulls, holders: Holders) -> None:
        self._pulls = pulls
        self._holders = holders

    def count_arriving_bytes(self) -> int:
        return sum(download.size for download in self._pulls.downloads)

    async def ensure(self, reference: str, policy: str, auth: str) -> ImageConfig:
        return await self._pulls.ensure(reference, policy, auth)

    async def mount(self, image: ImageConfig) -> Path:
        return await self._holders.mount(image)

    async def release(self, in_use: Sequence[str]) -> None:
        await self._holders.release(in_use)


class Images:
    """All image components of an agent. Only wiring code holds this object; it passes each user the parts it needs."""

    def __init__(
        self,
        paths: Paths,
        *,
        access: RegistryAccess,
        clock: Clock,
        users: ImageUsers,
        fetch: Fetch,
        build_node: BuildNode,
        free_logs: FreeLogs = _free_nothing,
    ) -> None:
        self.store = Store(paths, access, clock)
        self.builds = Builds(paths, self.store.library, build_node)
        self.collection = GarbageCollection(paths, self.store, self.builds, users, free_logs)
        self.transfer = Transfer(self.store.library, self.collection.budget, fetch)
        self.for_tasks = TaskImages(self.transfer.pulls, self.store.holders)

    async def repair(self) -> None:
        """Remove damaged images. Call this before anything else uses the store."""
        library = self.store.library
        try:
            await asyncio.to_thread(repair, library.buildah.root, library.clock)
        except Exception:  # the intact images can still run
            log.exception("cannot check the image store")

    async def start(self) -> None:
        """Read the store's indexes into memory, so that lookups do not block on the disk."""
        await self.store.library.store.keep_in_memory()

    async def stop(self, *, remove: bool) -> None:
        """Unmount all images. With `remove`, also delete the whole store."""
        holders, library = self.store.holders, self.store.library
        buildah = library.buildah
        await self.transfer.pulls.end()
        await holders.end()
        with suppress(PyswarmError):
            await holders.release(())
        for directory in (buildah.tmp, buildah.root, buildah.runroot):
            await in_thread(mounts.unmount_below, directory)
        if remove:
            for directory in (
                buildah.root,
                buildah.runroot,
                buildah.conf,
                buildah.tmp,
                library.auth_dir,
                self.builds.mirrors.directory,
                self.builds.cache.directory,
            ):
                await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
