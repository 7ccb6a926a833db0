"""The agent's periodic work that keeps logs, images, project files and restore points within their bounds."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node_agent.docker_socket import engine_socket
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.collection.collector import Collector
from node_agent.images.collection.disk_budget import DOWNLOAD, DiskBudget
from node_agent.interfaces import Paths, Spawn
from node_agent.logs.forwarding import Forwarder
from node_agent.logs.log_files import Logs
from node_agent.logs.rotation import limits
from node_agent.task_storage.storage import Storage
from node_agent.threads import in_thread
from node_agent.worker import Worker
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import Task
from pyswarm.plumbing.clock import in_step

log = logging.getLogger(__name__)

ROTATE_PERIOD = 1.0
"""Seconds between checks of the container logs' sizes."""
IDLE_PERIOD = 5.0
"""Seconds between log rotation checks on a node without tasks, instead of ROTATE_PERIOD."""
COLLECT_PERIOD = 300.0
SWEEP_PERIOD = 5.0
SYNC_DELAY = 30.0
"""Seconds until new build cache is synced. The kernel has then written most of it, and a short deploy is over."""


@dataclass(frozen=True)
class Housekeeping:
    """Each loop runs until it is cancelled."""

    paths: Paths
    worker: Worker
    image_collector: Collector
    disk_budget: DiskBudget
    storage: Storage
    logs: Logs
    forwarder: Forwarder
    build_cache: LayerCache

    async def sweep_restore_points(self, report: Callable[[], None]) -> None:
        """Let restore points give way on a filling disk, and `report` when the node has gained or lost one."""
        kept, reported = self.storage.uses.kept, set[str]()
        while True:
            await asyncio.sleep(in_step(SWEEP_PERIOD))
            try:
                await asyncio.to_thread(kept.sweep)
                if (names := await asyncio.to_thread(kept.names)) != reported:
                    reported = names
                    report()
            except (OSError, PyswarmError) as error:
                log.warning("cannot clean up the restore points: %s", error)

    async def sweep_kept_logs(self) -> None:
        """Apply the limits of the kept logs periodically, and give up their space before the disk is full."""
        while True:
            try:
                await asyncio.to_thread(self.storage.kept_logs.sweep)
                for _ in range(int(COLLECT_PERIOD / SWEEP_PERIOD)):
                    await asyncio.sleep(in_step(SWEEP_PERIOD))
                    await self.disk_budget.reclaim_logs(DOWNLOAD.floor)
            except OSError as error:
                log.warning("cannot clean up the kept logs: %s", error)
                await asyncio.sleep(SWEEP_PERIOD)

    async def record_log_owner(self, task: Task, spawn: Spawn) -> None:
        """Have a removed task's log kept even if its directory names no owner, as after a full disk or a power cut.

        This cannot be repaired when the agent starts: after a reboot, only the managers know the task's service."""
        del spawn
        await in_thread(self.storage.kept_logs.record_owner, task)

    async def collect_bundles(self) -> None:
        while True:
            await asyncio.sleep(COLLECT_PERIOD)
            try:
                await self.worker.bundles.collect(self.worker.bundles_in_use())
            except OSError as error:
                log.warning("cannot delete unused project files: %s", error)

    async def collect_images(self) -> None:
        """Remove what the previous agent left unfinished, and then collect images and build cache periodically."""
        await self.image_collector.remove_leftovers()
        while True:
            await asyncio.sleep(COLLECT_PERIOD)
            try:
                if gone := await self.image_collector.collect():
                    log.warning("the disk is nearly full: removed %d unused images and caches", len(gone))
                await self.disk_budget.make(DOWNLOAD)
            except (PyswarmError, OSError) as error:
                log.warning("cannot free disk space: %s", error)

    async def keep_build_cache_synced(self) -> None:
        while True:
            await self.sync_build_cache()  # at first, what the previous agent left
            await self.build_cache.grown.wait()
            await asyncio.sleep(SYNC_DELAY)

    async def sync_build_cache(self) -> None:
        try:
            await self.build_cache.sync()
        except OSError as error:
            log.warning("cannot write the build cache to the disk: %s", error)

    async def rotate_logs(self) -> None:
        """Periodically rotate container logs, start log forwarding, and refresh mounts of the Engine API socket."""
        async with asyncio.TaskGroup() as group:
            while True:
                tasks = self.worker.tasks()
                await self.forwarder.start_readers(tasks, group)
                if with_socket := [task for task in tasks.values() if engine_socket.mounted(task)]:
                    await asyncio.to_thread(engine_socket.renew, self.paths, with_socket)
                if tasks:
                    await in_thread(self._rotate_full_logs, tasks)
                await asyncio.sleep(ROTATE_PERIOD if tasks else in_step(IDLE_PERIOD))

    def _rotate_full_logs(self, tasks: Mapping[str, Task]) -> None:
        for task_id, task in tasks.items():
            with contextlib.suppress(Invalid, FileNotFoundError):  # the task may be removed meanwhile
                self.logs.rotate(task_id, limits(task.spec.log_driver))
