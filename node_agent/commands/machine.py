"""Node commands for the machine as a whole: disk usage, kept logs and health checks."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.collection.clean import Cleaner
from node_agent.images.collection.collector import Collector
from node_agent.images.store.library import Library
from node_agent.images.store.listing import Listing
from node_agent.task_storage.storage import Storage
from node_agent.volumes import disk
from pyswarm.api import node_commands as ask


@dataclass(eq=False, repr=False)
class MachineCommands:
    _library: Library
    _listing: Listing
    _cleaner: Cleaner
    _collector: Collector
    _storage: Storage
    _run_checks: Callable[[ask.Examine], Sequence[Mapping[str, Any]]]
    """Checks the machine's health (see `node_agent.health`)."""

    def handlers(self) -> Handlers:
        return {
            **on(ask.DiskUse, self._disk_use),
            **on(ask.Examine, self._examine),
            **on(ask.ForgetLogs, self._forget_logs),
        }

    async def _forget_logs(self, request: ask.ForgetLogs, exchange: Exchange) -> list[str]:
        await asyncio.to_thread(self._storage.kept_logs.forget, request.services)
        return await asyncio.to_thread(self._storage.kept_logs.services)

    async def _examine(self, request: ask.Examine, exchange: Exchange) -> list[ask.Struct]:
        return [dict(each) for each in await asyncio.to_thread(self._run_checks, request)]

    async def _disk_use(self, request: ask.DiskUse, exchange: Exchange) -> dict[str, ask.Struct]:
        images = await self._listing.list()
        unknown = ask.ImageHold(cause="unknown", stack="", images=[f"sha256:{image.id}" for image in images])
        held, holds = await self._collector.find_kept([unknown] if request.holds is None else request.holds)
        image_usage = self._cleaner.images_size()
        cache_entries, cache_size = await self._cleaner.cache_size()
        uses = await asyncio.to_thread(self._storage.uses.list)
        volumes = [use for use in uses if not use.volume.is_kept]
        kept = [await disk.usage(Path(use.mountpoint)) for use in uses if use.volume.is_kept]
        unfinished = [
            await disk.usage(path) for path in await asyncio.to_thread(self._storage.uses.list_arriving)
        ]
        sizes = await asyncio.to_thread(lambda: [self._storage.uses.size(v.volume.name) for v in volumes])
        layers = (await asyncio.to_thread(self._storage.layers)).values()
        return {
            "restore_points": {"total": len(kept), "active": 0, "size": sum(kept), "reclaimable": sum(kept)},
            "unfinished": {"size": sum(unfinished)},
            "logs": {"size": await asyncio.to_thread(self._storage.kept_logs.size)},
            "images": {
                "total": len(images),
                "active": sum(1 for image in images if image.containers),
                "size": image_usage,
                "reclaimable": max(0, image_usage - self._library.disk_use(held)),
                "kept": holds,
            },
            "build_cache": {
                "total": cache_entries,
                "active": 0,
                "size": cache_size,
                "reclaimable": cache_size,
            },
            "volumes": {
                "total": len(volumes),
                "active": sum(1 for volume in volumes if volume.tasks),
                "size": sum(sizes),
                "reclaimable": sum(
                    size for size, volume in zip(sizes, volumes, strict=True) if not volume.tasks
                ),
                "sizes": {v.volume.name: size for v, size in zip(volumes, sizes, strict=True)},
            },
            "containers": {
                "total": len(layers),
                "active": sum(1 for _, live in layers if live),
                "size": sum(size for size, _ in layers),
                "reclaimable": sum(size for size, live in layers if not live),
            },
        }
