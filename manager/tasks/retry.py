"""Retries a service's failed tasks when the service is deployed again with an unchanged spec. Does no I/O.

For example, someone reruns a CI pipeline after a database migration has failed. They expect another attempt, because
the cause may be gone by now. Only slots (replicas) that have failed, or that a Docker client has stopped, get a new
task. Running and completed tasks are left alone.
"""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.tasks.jobs_state import free_slots
from manager.tasks.records import paused
from manager.tasks.slots import ServiceContext, Slot, completed, create, group, release
from pyswarm.objects import Service, Task, TaskState, UpdateStatus
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.states import (
    WENT_WRONG,
    fits_nowhere,
    held_up,
    is_global,
    is_job,
    of_service,
    updating,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_update_reason


def retry_failed(tx: Transaction, service: Service) -> bool:
    """Give each failed slot (replica) a new task with fresh restart counters, and resume an update that a failure has
    paused.

    Returns whether there was anything to retry. A cron job is never retried; it waits for its next scheduled run.
    """
    if service.spec.cron is not None or service.spec.stopped or updating(service) or held_up(service):
        return False
    context = ServiceContext(tx.view, service, tx.now)
    tasks = of_service(service, tx.view.tasks_of_service(service.id))
    failed = [slot for slot in group(tasks).values() if _has_failed(context, slot)]
    resumes = paused(service)
    for slot in failed[: free_slots(service, tasks, tx.now, exclude={slot.key for slot in failed})]:
        for waiting in filter(context.clean, slot.live):
            context.set_desired_state(slot, waiting, TaskState.SHUTDOWN)
        create(context, slot, "replacing" if slot.runs else "filling" if resumes else "")
        release(context, slot)
    for task in context.puts.values():
        tx.put(task)
    if resumes:
        tx.put(replace(service, update_status=_restarted(service, tx.now)))
    return resumes or bool(context.puts)


def _has_failed(context: ServiceContext, slot: Slot) -> bool:
    """Return whether the slot (replica) needs a retry: its last task with the current spec has failed or is held.

    No retry is needed if the slot already has a replacement task, unless that task cannot start yet (see `_held_back`)
    or would pull its image with an earlier login.
    """
    service = context.service
    if is_job(service) and completed(slot):
        return False
    node = context.view.node(slot.node_id)
    if is_global(service) and (node is None or not takes_new_tasks(node, service)):
        return False
    if current := [task for task in slot.live if context.clean(task)]:
        if all(_pulls_with_old_login(task, service) for task in current):
            return True
        return all(task.backoff and _held_back(task, context.now) for task in current)
    newest = slot.newest
    failed = (*WENT_WRONG, TaskState.SHUTDOWN) if is_job(service) else WENT_WRONG
    return newest is not None and context.clean(newest) and (slot.held or newest.status.state in failed)


def _pulls_with_old_login(task: Task, service: Service) -> bool:
    lacks_image = task.status.state < TaskState.READY
    return lacks_image and task.spec.registry_auth != service.spec.task.registry_auth


def _held_back(retry: Task, now: float) -> bool:
    """Return whether `retry`, the replacement for a failed task, cannot start yet.

    There are two cases:
    - Its restart delay is not over.
    - It belongs to a failed update and fits on no node, because the task from before the update still runs and holds
      the resources."""
    return retry.not_before > now or (retry.rollout == "failed" and fits_nowhere(retry))


def _restarted(service: Service, now: float) -> UpdateStatus:
    """Return a new status for the service's paused update, as if the update had just started. Earlier failures then no
    longer count against the update."""
    assert service.update_status is not None
    rolling_back = service.update_status.state == "rollback_paused"
    status = replace(
        service.update_status,
        state="rollback_started" if rolling_back else "updating",
        started_at=now,
        progressed_at=now,
    )
    return with_update_reason(status, reason(Code.ROLLING_BACK if rolling_back else Code.UPDATING), None, now)
