"""Reports what a running task's writable mounts hold. See `pyswarm.rules.data`."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from node_agent.interfaces import ImageConfig, StoragePort
from node_agent.runtime import open_files
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from pyswarm.errors import NotFound
from pyswarm.objects import MountContent
from pyswarm.objects.anonymous_volumes import clean_path, mount_at
from pyswarm.rules.containers.templating import expand_container
from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.data.engines import SAVING_AT_EXIT
from pyswarm.rules.data.mounts import inspected_mounts
from pyswarm.rules.databases.sort_order import with_c_library
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import Mount, TaskSpec

MIN_PAUSE, MAX_PAUSE = 0.5, 600.0
MAX_PAUSE_WHILE_EMPTY = 10.0
"""Looking into an empty mount costs little, and its first content makes it worth protecting."""
HOLD_TIME = 1.0
REMOTE_PAUSE = 60.0
"""The pause from which on volumes on other machines are left alone: a file server that stops answering would hold a
thread for each task."""


async def watch(assigned: AssignedTask, image: ImageConfig | None, context: NodeContext) -> None:
    """Inspect the task's mounts, ever less often: most databases create their files at the start."""
    declared = expand_container(assigned.with_status(), context.node).mounts
    mounts = inspected_mounts(declared, assigned.status.image_volumes)
    # The spec may lack the image's variables, as it does if the managers have not looked the image up.
    spec = replace(assigned.task.spec, image_env=image.env) if image else assigned.task.spec
    report = partial(_report, assigned, context.storage, spec)
    pause = MIN_PAUSE
    while mounts:
        await report(mounts)
        await _wait(assigned, report, mounts, pause)
        pause = min(2 * pause, MAX_PAUSE)
        if pause >= REMOTE_PAUSE:
            mounts = [mount for mount in mounts if not _is_remote(mount)]


async def look_for_database(
    assigned: AssignedTask, image: ImageConfig, context: NodeContext
) -> tuple[bool | None, str]:
    """Return `TaskStatus.found_database` and `held_file` for a prepared task."""
    if assigned.task.rollout not in ("replacing", "failed"):
        return None, ""
    task = replace(assigned.task, status=replace(assigned.status, image_volumes=tuple(image.volumes)))
    declared = expand_container(task, context.node).mounts
    mounts = inspected_mounts(declared, image.volumes)
    findings = [await context.storage.inspect(task, mount) for mount in mounts]
    if any(finding and finding.database for finding in findings):
        return True, ""
    for old in context.assigned_tasks() if mounts else ():
        if old.id != task.id and (old.service_id, old.slot) == (task.service_id, task.slot):
            with suppress(NotFound):
                pids = context.runtime.processes(old.id)
                if pids and await asyncio.to_thread(open_files.select_programs, pids, SAVING_AT_EXIT):
                    return True, ""
                if pids and (held := await _find_held_file(pids, old.spec.container.mounts, image.volumes)):
                    return True, held
    return (None if None in findings else False), ""


async def _find_held_file(
    pids: Sequence[int], declared: Sequence[Mount], volumes: Sequence[str]
) -> str | None:
    """Return a file in the writable mounts that the processes hold for longer than a request would."""
    mounts = inspected_mounts(declared, volumes)
    held = await asyncio.to_thread(open_files.list_held_files, pids)
    if held := {path for path in held if mount_at([*declared, *mounts], path) in mounts}:
        await asyncio.sleep(HOLD_TIME)
        held &= await asyncio.to_thread(open_files.list_held_files, pids)
    return min(held, default=None)


async def _wait(
    assigned: AssignedTask,
    report: Callable[[Iterable[Mount]], Awaitable[None]],
    mounts: Iterable[Mount],
    pause: float,
) -> None:
    """Sleep for `pause` seconds, and meanwhile keep looking into the empty mounts."""
    targets = {content.target for content in assigned.status.contents if not content.has_content}
    empty = [mount for mount in mounts if clean_path(mount.target) in targets]
    while empty and pause > MAX_PAUSE_WHILE_EMPTY:
        await asyncio.sleep(MAX_PAUSE_WHILE_EMPTY)
        await report(empty)
        pause -= MAX_PAUSE_WHILE_EMPTY
    await asyncio.sleep(pause)


async def _report(
    assigned: AssignedTask, storage: StoragePort, spec: TaskSpec, mounts: Iterable[Mount]
) -> None:
    """Update the status. A mount that cannot be read keeps its last report, and never counts as empty."""
    by_target: dict[str, MountContent] = {content.target: content for content in assigned.status.contents}
    for mount in mounts:
        if found := await storage.inspect(assigned.task, mount):
            place = declared_place(assigned.task.spec.container.mounts, clean_path(mount.target))
            content = replace(
                place,
                has_content=found.has_content,
                database=found.database,
                is_on_own_disk=found.is_on_own_disk,
            )
            by_target[place.target] = with_c_library(content, spec)
    contents = tuple(by_target[target] for target in sorted(by_target))
    if contents != assigned.status.contents:
        assigned.note(contents=contents)


def _is_remote(mount: Mount) -> bool:
    return bool(mount.volume_driver and mount.volume_driver.options) and not bound_device(mount.volume_driver)
