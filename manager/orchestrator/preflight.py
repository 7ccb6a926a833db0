"""Checks that a replacement task could start (a preflight check), in the case where it cannot be scheduled until the
old task has stopped. Does no I/O.

An update normally prepares the replacement on its node before it stops the old task. But a replacement that needs the
old task's host port, reserved resources or IP address has no node yet. For such a task, the update sets `preflight_for`
on the old task. The old task's node then pulls the replacement's images, checks its bind mounts, and reports the result
in the old task's status. The old task is stopped only if the check passes."""

from __future__ import annotations

from dataclasses import replace

from manager.orchestrator.slots import ServiceContext, Slot
from pyswarm.objects import Reason, Task, TaskState
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error, with_waiting
from pyswarm.status.tasks import in_preflight


def passed(context: ServiceContext, slot: Slot, old: Task, successor: Task) -> bool:
    """Return whether the preflight check for the replacement task has passed on the old task's node. If not, request
    the check, or reject the replacement task if the check has failed."""
    node = context.view.node(old.node_id)
    if node is None or not node.description.preflight:
        return True
    name, result = context.view.hostname(node.id), old.status.preflight
    if result is None or result.task_id != successor.id:
        if old.preflight_for != successor.id:
            context.put(slot, replace(old, preflight_for=successor.id))
        if not in_preflight(successor):
            context.put(slot, with_waiting(successor, reason(Code.PREFLIGHT, node=name), context.now))
        return False
    if result.error is not None:
        _reject(context, slot, successor, reason(Code.PREFLIGHT_FAILED, result.error, node=name))
    return result.error is None


def suspend(context: ServiceContext, slot: Slot, successor: Task) -> None:
    """Stop showing the replacement task `successor` as waiting for its preflight check, which is the check that must
    pass before the old task is stopped to make room for it. An update calls this when stopping the old task would not
    currently help `successor` to get a node, so that the check is not what it waits for."""
    if in_preflight(successor):
        context.put(slot, with_waiting(successor, None))


def failed(task: Task) -> bool:
    """Return whether the task was rejected by its preflight check. The old task was then never stopped, so there was no
    downtime."""
    return task.status.reason is not None and task.status.reason.code == Code.PREFLIGHT_FAILED


def _reject(context: ServiceContext, slot: Slot, successor: Task, why: Reason) -> None:
    status = replace(successor.status, state=TaskState.REJECTED, timestamp=context.now, message="preflight")
    context.put(slot, replace(with_waiting(successor, None), status=with_error(status, why, context.now)))
