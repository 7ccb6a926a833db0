"""Notices when a task writes to an anonymous volume or a shipped file that its replica keeps.

See `pyswarm.objects.anonymous_volumes` and `pyswarm.rules.volumes.changed_files`."""

import asyncio

from node_agent.interfaces import StoragePort
from node_agent.task import cleanup
from node_agent.task.assigned import AssignedTask
from pyswarm.identity.workloads import successor_of
from pyswarm.objects.anonymous_volumes import shares_volumes, unwritten_paths
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.volumes.changed_files import unchanged_volumes

MIN_PAUSE = 2.0
"""Seconds between two checks of small volumes."""
PAUSE_FACTOR = 100
"""A check walks the volumes' files, so the pause after it is this many times as long."""
MAX_PAUSE = 60.0


async def watch(assigned: AssignedTask, storage: StoragePort) -> None:
    """Check a running task's anonymous volumes and shipped files until it has written to all of them.

    The managers let a replica leave a failed node unless they know of a write, so the first one is reported at once.
    Periodic checks find the writes that `wait_for_write` misses."""
    loop, pause, checking = asyncio.get_running_loop(), MIN_PAUSE, asyncio.Lock()

    async def check_after_write(path: str) -> None:
        await cleanup.attempt(
            f"watch its volume at {path}", assigned.id, storage.wait_for_write(assigned.task, path)
        )
        async with checking:
            await check(assigned, storage)

    if shares_volumes(assigned.task):
        await check(assigned, storage)
    async with run_concurrently(*map(check_after_write, _candidates(assigned))):
        while _candidates(assigned) or _file_candidates(assigned):
            await asyncio.sleep(pause)
            async with checking:
                began = loop.time()
                await check(assigned, storage)
            pause = min(max(MIN_PAUSE, PAUSE_FACTOR * (loop.time() - began)), MAX_PAUSE)


async def check(assigned: AssignedTask, storage: StoragePort) -> None:
    """Keep the anonymous volumes that the task has written to, and add them and its changed files to its status."""

    async def keep(path: str) -> None:
        if await storage.keep_if_written(assigned.task, path):
            written = (*assigned.status.written_volumes, path)
            assigned.set_status(assigned.status.state, written_volumes=written)

    async def note(volume: str) -> None:
        if await storage.has_changed_file(volume):
            assigned.set_status(assigned.status.state, changed_files=(*assigned.status.changed_files, volume))

    for path in _candidates(assigned):
        await cleanup.attempt(f"check its volume at {path}", assigned.id, keep(path))
    for volume in _file_candidates(assigned):
        await cleanup.attempt(f"check its volume {volume}", assigned.id, note(volume))


def _file_candidates(assigned: AssignedTask) -> list[str]:
    if assigned.reported or not assigned.status.started_at:
        return []
    return unchanged_volumes(assigned.with_status())


def _candidates(assigned: AssignedTask) -> list[str]:
    if assigned.reported or not assigned.status.started_at or successor_of(assigned.task) is None:
        return []
    return unwritten_paths(assigned.with_status())
