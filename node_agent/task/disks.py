"""Holds a task back while a disk of its mounts is missing, and has the node record the disks that the task uses."""

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path

from node_agent.interfaces import DiskPort
from pyswarm.objects import Reason
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.status.codes import Code, DiskProblem
from pyswarm.status.reasons import reason

POLL_PERIOD = 2.0
ANSWER_TIME = 5.0
"""Seconds after which a mount that has not answered counts as hung."""
MIN_PAUSE, MAX_PAUSE = 1.0, 60.0


async def wait_for_disks(disks: DiskPort, paths: Sequence[Path], show: Callable[[Reason], None]) -> None:
    """Return once no disk of the paths is missing. Meanwhile `show` gets each new reason."""
    shown: Reason | None = None
    while missing := await find_missing_disk(disks, paths):
        if missing != shown:
            show(missing)
            shown = missing
        await asyncio.sleep(POLL_PERIOD)


async def find_missing_disk(disks: DiskPort, paths: Sequence[Path]) -> Reason | None:
    """Return why a task cannot mount the paths now, without waiting for a mount that hangs."""
    if not paths:
        return None
    async with run_concurrently(disks.find_missing(paths)) as (check,):
        await until_first(check, timeout=ANSWER_TIME)
        if check.done():
            return check.result()
    return reason(Code.WAITING_FOR_DISK, problem=DiskProblem.HUNG, source=" or ".join(map(str, paths)))


async def watch_for_data(disks: DiskPort, paths: Sequence[Path]) -> None:
    """Look at a running task's paths, ever less often, until each has had data."""
    pause = MIN_PAUSE
    while paths := await disks.record_run(paths):
        await asyncio.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE)
