"""Reports which of a task's volumes hold a database. See `pyswarm.risks.volume_writers`."""

from __future__ import annotations

import asyncio

from node_agent.interfaces import StoragePort
from node_agent.task.assigned import AssignedTask
from pyswarm.objects import volume_name

MIN_PAUSE, MAX_PAUSE = 1.0, 60.0


async def watch(assigned: AssignedTask, storage: StoragePort) -> None:
    """Check the task's writable named volumes, ever less often: most databases create their files at the start."""
    task, pause = assigned.task, MIN_PAUSE
    mounts = [m for m in task.spec.container.mounts if volume_name(task, m) and not m.read_only]
    while mounts := [mount for mount in mounts if mount.target not in assigned.status.database_paths]:
        for mount in mounts:
            if await storage.holds_database(volume_name(task, mount), mount.volume_subpath):
                paths = (*assigned.status.database_paths, mount.target)
                assigned.set_status(assigned.status.state, database_paths=paths)
        await asyncio.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE)
        if pause == MAX_PAUSE:  # a file server that stops answering would hold a thread for each task
            mounts = [mount for mount in mounts if not (mount.volume_driver and mount.volume_driver.options)]
