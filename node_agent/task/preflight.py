"""Checks that a running task's successor could start on this node, without taking anything that the running task holds.

The managers request this for a successor that fits only in its predecessor's place (`manager.orchestrator.preflight`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from node_agent.task import lifecycle
from node_agent.task.context import NodeContext
from node_agent.task.preparation import Preparation
from pyswarm.errors import PyswarmError
from pyswarm.objects import PreflightResult, Reason, Task
from pyswarm.status import external
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_log = logging.getLogger(__name__)


async def run(context: NodeContext, successor: Task, report: Callable[[PreflightResult], None]) -> None:
    """Pull the successor's images, check its settings and bind mounts, and report the result."""
    try:
        error = await _check(context, successor)
    except PyswarmError as refusal:
        error = reason(external.start_error(str(refusal)), detail=refusal)
    except Exception as crash:  # any error fails only this successor
        _log.exception("task %s: preflight failed", successor.id)
        error = reason(Code.AGENT_ERROR, step="preflight", detail=repr(crash))
    report(PreflightResult(task_id=successor.id, error=error))


async def _check(context: NodeContext, successor: Task) -> Reason | None:
    preparation = Preparation(context)
    task, _ = preparation.asked(successor)
    spec = task.spec.container
    try:
        image = await context.images.ensure(spec.image, task.spec.pull_policy, task.spec.registry_auth)
    except PyswarmError as error:
        return reason(external.pull_error(str(error)), detail=error)
    lifecycle.health_policy(spec.healthcheck, image.healthcheck, image.shell)
    task = await preparation.with_image_mounts(task, lambda _: None)
    lower = await context.images.mount(image)
    context.storage.check_binds(task, image, lower)
    await context.storage.resolve_user(task, image, lower)
    return None
