"""Fetches a task's bundles, and decides whether a conflict with a container's changes fails the task."""

from collections.abc import Mapping

from node_agent.bundles.cache import UnpackedBundle
from node_agent.task.context import NodeContext
from pyswarm.errors import Invalid, Unavailable
from pyswarm.objects import Task
from pyswarm.plumbing.retrying import retry

_ATTEMPTS = 60
"""How often a download is tried while no manager answers, so that a leader election fails no update."""


async def fetch(context: NodeContext, task: Task) -> Mapping[str, UnpackedBundle]:
    """Return the task's bundles by id."""
    ids = sorted({mount.bundle for mount in task.spec.container.mounts if mount.bundle})
    return {bundle_id: await _fetch_one(context, task.id, bundle_id) for bundle_id in ids}


async def _fetch_one(context: NodeContext, task_id: str, bundle_id: str) -> UnpackedBundle:
    pause = context.options.resource_retry_delay
    return await retry(
        lambda: context.bundles.get(task_id, bundle_id), Unavailable, pause=pause, attempts=_ATTEMPTS
    )


async def check(context: NodeContext, task: Task, bundles: Mapping[str, UnpackedBundle]) -> None:
    """Raise ProjectFileConflict for a conflict, but only while an update's previous task still runs.

    Any other task starts with the container's version, because refusing it would leave the service down."""
    if bundles and task.rollout in ("replacing", "failed") and _service_runs(context, task):
        await context.storage.check_project_files(task, bundles)


def _service_runs(context: NodeContext, task: Task) -> bool:
    try:
        context.dependencies.owner(f"service:{task.service_name}")
    except Invalid:
        return False
    return True
