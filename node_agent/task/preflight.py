"""Preflight checks: tests whether a new task could start on this node, before the running task that it replaces is
stopped.

The managers request the check when the new task cannot be scheduled yet, because it needs the running task's host port,
reserved resources or IP address (`manager.services.rollouts.preflight`). The check itself uses none of these.
"""

import logging

from node_agent.task import disks, lifecycle, project_files
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from node_agent.task.lifecycle import pull_error
from node_agent.task.pre_start import pull_hook_images
from node_agent.task.preparation import Preparation
from node_agent.threads import in_thread
from pyswarm.errors import PyswarmError
from pyswarm.objects import PreflightResult, Reason, Task
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_log = logging.getLogger(__name__)


async def run(context: NodeContext, successor: Task, old: AssignedTask) -> None:
    """Pull the images of `successor`, check its settings and bind mounts, and report in the status of `old`."""
    try:
        async with run_concurrently(_check(context, successor, old)) as (check,):
            await old.report_transfer(check, context.images)
            error = await check
    except lifecycle.StepFailed as failure:
        error = failure.reason
    except PyswarmError as refusal:
        error = lifecycle.start_error(refusal)
    except Exception as crash:  # any error fails only this successor
        _log.exception("unexpected error while checking whether task %s can start", successor.id)
        error = reason(Code.AGENT_ERROR, step="preflight", detail=repr(crash))
    old.report_preflight(PreflightResult(task_id=successor.id, error=error))


async def _check(context: NodeContext, successor: Task, old: AssignedTask) -> Reason | None:
    preparation = Preparation(context)
    task, _ = preparation.expanded_task(successor)
    spec = task.spec.container
    try:
        image = await context.images.ensure(spec.image, task.spec.pull_policy, task.spec.registry_auth)
    except PyswarmError as error:
        return pull_error(error, spec.image)
    lifecycle.health_policy(spec.healthcheck, image.healthcheck, image.shell)
    task = await preparation.with_image_mounts(task, lambda _: None)
    await pull_hook_images(context, task)
    lower = await context.images.mount(image)
    await disks.wait_for_disks(
        context.storage.disks,
        await preparation.list_data_paths(successor, image),
        lambda missing: old.report_preflight(PreflightResult(task_id=successor.id, error=missing)),
    )
    await in_thread(context.storage.check_binds, task, image, lower)
    await context.storage.resolve_user(task, image, lower)
    await project_files.check(context, task, await project_files.fetch(context, task))
    return None
