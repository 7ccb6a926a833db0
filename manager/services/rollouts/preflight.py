"""Checks that a replacement task could start, before a rolling update stops the old task to make room for it. This is
called a preflight check. Does no I/O.

An update normally prepares the replacement on its node while the old task still runs. That is impossible if the
replacement needs the old task's host port, reserved resources or IP address, because it cannot be scheduled yet. In
that case the update requests a check by setting `preflight_for` on the old task. The old task's node pulls the
replacement's images, checks its bind mounts, and reports the result in the old task's status. The old task is stopped
only if the check passes.
"""

from dataclasses import replace

from manager.tasks.slots import ServiceContext, Slot
from pyswarm.objects import Reason, Task, TaskState
from pyswarm.rules.tasks.states import awaited_disk, in_preflight
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, same, with_error, with_waiting


def passed(context: ServiceContext, slot: Slot, old: Task, successor: Task) -> bool:
    """Return whether the node of the task `old` has confirmed that its replacement, `successor`, could start.

    If the node has reported no result yet, this requests the check. If the check has failed, this rejects `successor`.
    """
    node = context.view.node(old.node_id)
    if node is None:
        return True
    name, result = context.view.hostname(node.id), old.status.preflight
    if result is None or result.task_id != successor.id:
        if old.preflight_for != successor.id:
            context.put(slot, replace(old, preflight_for=successor.id))
        if not in_preflight(successor):
            context.put(slot, with_waiting(successor, reason(Code.PREFLIGHT, node=name), context.now))
        return False
    if result.error is not None and result.error.code == Code.WAITING_FOR_DISK:
        # The node reports again once the disk is there. Until then the old task keeps serving.
        if not same(awaited_disk(successor), result.error):
            waiting = reason(Code.PREFLIGHT, result.error, node=name)
            context.put(slot, with_waiting(successor, waiting, context.now))
    elif result.error is not None:
        _reject(context, slot, successor, reason(Code.PREFLIGHT_FAILED, result.error, node=name))
    return result.error is None


def suspend(context: ServiceContext, slot: Slot, successor: Task) -> None:
    """Clear the status that shows the replacement task `successor` as waiting for its preflight check.

    The check is needed only before the old task is stopped to make room for `successor`. An update calls this function
    when stopping the old task would not help `successor` to get a node.
    """
    if in_preflight(successor):
        context.put(slot, with_waiting(successor, None))


def failed(task: Task) -> bool:
    """Return whether this replacement task was rejected by its preflight check. Such a failure causes no downtime,
    because the task that it was meant to replace is never stopped."""
    return task.status.reason is not None and task.status.reason.code == Code.PREFLIGHT_FAILED


def _reject(context: ServiceContext, slot: Slot, successor: Task, why: Reason) -> None:
    status = replace(successor.status, state=TaskState.REJECTED, timestamp=context.now, message="preflight")
    context.put(slot, replace(with_waiting(successor, None), status=with_error(status, why, context.now)))
