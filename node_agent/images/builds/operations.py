"""Connects the operations of a plan to real files: hashes what they read, and applies them to snapshots."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.images.builds.build_log import StepOutput
from node_agent.images.builds.copy.digests import copy_digest, mount_digest
from node_agent.images.builds.copy.downloads import Download, fetch
from node_agent.images.builds.copy.execute import copy_files, make_directory
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.builds.plan.steps import (
    URL,
    BindMount,
    CacheMount,
    Copy,
    MakeDirectory,
    Operation,
    Origin,
    Run,
    step_key,
)
from node_agent.images.builds.run.networks import StepNetworks
from node_agent.images.builds.run.options import RunOptions
from node_agent.images.builds.run.runner import StepRunner
from node_agent.threads import in_stoppable_thread, in_thread
from pyswarm.images.access import RegistryAccess

Source = Snapshot | SourceTree
"""The files of a stage or an image, or those of a context."""
Sources = Mapping[Origin, Source]
_KEPT_DIGESTS = 4096


class SourceReader:
    """Opens and hashes sources for all builds of a node. A snapshot never changes, so its digests are remembered."""

    def __init__(self, cache: LayerCache) -> None:
        self._cache = cache
        self._digests: dict[tuple[str, str], str] = {}
        self._locks = WeakValueDictionary[tuple[str, str], asyncio.Lock]()

    @asynccontextmanager
    async def open(self, source: Source) -> AsyncGenerator[SourceTree]:
        if isinstance(source, SourceTree):
            yield source
        else:
            async with self._cache.mounted(source) as root:
                yield SourceTree(root, keep_owners=True, identity=source.identity)

    async def hash_copied(self, source: Source, copy: Copy) -> str:
        return await self._hash(source, step_key("", copy), partial(copy_digest, copy))

    async def hash_mounted(self, source: Source, path: str) -> str:
        return await self._hash(source, path, partial(mount_digest, path=path))

    async def _hash(self, source: Source, selection: str, compute: Callable[[SourceTree], str]) -> str:
        if isinstance(source, SourceTree):
            return await in_thread(compute, source)
        key = (source.identity, selection)
        async with self._locks.setdefault(key, asyncio.Lock()):  # services that share a stage arrive together
            digest = self._digests.pop(key, None)
            if digest is None:
                async with self.open(source) as tree:
                    digest = await in_thread(compute, tree)
            self._digests[key] = digest
        if len(self._digests) > _KEPT_DIGESTS:
            least_recently_used = next(iter(self._digests))
            del self._digests[least_recently_used]
        return digest


@dataclass(eq=False, repr=False)
class Downloads:
    """The URLs that one build adds. Each has one content for the whole build, so a key matches the copied file."""

    _directory: Path
    _access: RegistryAccess
    _fetched: dict[tuple[str, str | None], Download] = field(
        default_factory=dict[tuple[str, str | None], Download]
    )

    async def get(self, copy: Copy) -> Mapping[str, Download]:
        return {url: await self._get(url, copy.checksum) for url in copy.sources if URL.match(url)}

    async def _get(self, url: str, checksum: str | None) -> Download:
        if (url, checksum) not in self._fetched:
            download = await in_stoppable_thread(partial(fetch, url, checksum, self._directory, self._access))
            self._fetched.setdefault((url, checksum), download)  # another stage may have been faster
        return self._fetched[url, checksum]


@dataclass(eq=False, repr=False)
class Operations:
    """Belongs to one build."""

    _cache: LayerCache
    _reader: SourceReader
    _downloads: Downloads
    _runner: StepRunner
    _options: RunOptions
    _networks: StepNetworks | None

    async def hash_inputs(self, operation: Operation, sources: Sources) -> Sequence[str]:
        """Return the digests of the files that an operation reads from outside its stage."""
        match operation:
            case Run():
                return [
                    await self._reader.hash_mounted(sources[mount.origin], mount.source)
                    for mount in operation.mounts
                    if isinstance(mount, BindMount | CacheMount) and mount.origin is not None
                ]
            case Copy():
                digests = [await self._reader.hash_copied(sources[operation.origin], operation)]
                if operation.checksum is None:  # otherwise a cached step needs no download
                    downloads = await self._downloads.get(operation)
                    digests += [download.digest for download in downloads.values()]
                return digests
            case MakeDirectory():
                return []

    async def apply(
        self, operation: Operation, parent: Snapshot, sources: Sources, output: StepOutput, upper: Path
    ) -> None:
        """Execute an operation on `parent`, and leave its changes in `upper`."""
        async with AsyncExitStack() as mounts:
            trees = {
                origin: await mounts.enter_async_context(self._reader.open(source))
                for origin, source in sources.items()
            }
            match operation:
                case Run():
                    await self._runner.run(
                        operation, parent, upper, self._options, trees, output, self._networks
                    )
                case Copy(origin=origin):
                    downloads = await self._downloads.get(operation)
                    async with self._cache.mounted(parent, upper) as root:
                        await in_stoppable_thread(
                            partial(copy_files, operation, trees[origin], root, downloads)
                        )
                case MakeDirectory():
                    async with self._cache.mounted(parent, upper) as root:
                        await in_thread(make_directory, operation, root)
