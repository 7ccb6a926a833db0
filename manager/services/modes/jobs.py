"""Jobs: tasks that run to completion. A replicated job (mode `replicated-job`) runs a given number of them, and a
global job (mode `global-job`) runs one on every node.

A job runs in iterations. A new iteration starts when the task spec changes, when a user forces an update, or on the
job's schedule (see `cron`). Slots are numbered from 1 to `total_completions`. A failed task is retried in its slot
according to the restart policy; if it fails permanently, the job stays incomplete."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import islice

from manager.services.modes.global_ import missing_slots
from manager.tasks.jobs_state import busy, due, free_slots, only_retrying
from manager.tasks.slots import (
    ServiceContext,
    Slot,
    completed,
    fill,
    group,
    settle,
    shut_down_exited,
)
from pyswarm.objects import JobStatus, Node, Service, Task, TaskState
from pyswarm.rules.services.jobs import with_outcome
from pyswarm.rules.tasks.constraints import keeps_tasks, takes_new_tasks
from pyswarm.rules.tasks.states import is_global, iteration_of
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, started


def reconcile(context: ServiceContext) -> None:
    tasks = context.view.tasks_of_service(context.service.id)
    iterations = by_iteration(tasks)
    if _outdated(context, iterations.get(iteration_of(context.service), [])):
        _next_iteration(context)
    current = iteration_of(context.service)
    for iteration in old_iterations_to_remove(context, iterations, current):
        for slot in group(iterations[iteration]).values():
            context.remove(slot)
    expired = {
        number
        for number in sorted({*iterations, current})
        if _enforce_timeout(context, number, iterations.get(number, []))
    }
    for iteration in sorted(iterations):
        if iteration == current and iteration not in expired:
            continue
        if (
            iteration not in expired
            and busy(iterations[iteration])
            and not _superseded(context, iterations[iteration])
        ):
            _run_iteration(context, iterations[iteration], new=False)
            continue
        for slot in group(_kept(context, iterations[iteration])).values():
            shut_down_exited(context, slot)  # the run is over, and its tasks get no successors
            context.shut_down(slot)
    if due(context.service) and current not in expired:
        run = iterations.get(current, [])
        _run_iteration(context, run, new=not _closed(context.service, run))
    _record_outcome(context, tasks)


def _closed(service: Service, run: Sequence[Task]) -> bool:
    """Return whether a cron job's latest run is over for good, because the schedule was paused or changed since.
    Otherwise a new node or a higher replica count adds tasks to it."""
    job = service.job_status
    if job is None or service.spec.cron is None or busy(run):
        return False
    rescheduled = job.scheduled_since > job.last_execution
    if not run:
        return rescheduled
    return job.ended_iteration == job.iteration and (rescheduled or service.schedule_paused)


def _record_outcome(context: ServiceContext, tasks: Sequence[Task]) -> None:
    """Store the outcome of a cron job's last run in its status, before that run's tasks are deleted."""
    service = context.service
    if service.job_status is None:
        return
    if service.spec.cron is None:
        job = replace(service.job_status, failure=None, ended_at=0.0, interrupted_slot="")
    else:
        planned = {task.id: task for task in tasks} | context.puts
        job = with_outcome(service, list(planned.values()), context.view.node, context.now)
    if job != service.job_status:
        context.change_service(replace(service, job_status=job))


def _enforce_timeout(context: ServiceContext, iteration: int, tasks: Sequence[Task]) -> bool:
    """Return whether a cron job's run has passed its timeout, and record that as a failure."""
    cron, job = context.service.spec.cron, context.service.job_status
    if cron is None or job is None:
        return False
    if 0 < iteration <= job.timed_out:
        return True
    if not cron.timeout or not busy(tasks):
        return False
    deadline = min(task.meta.created_at or context.now for task in tasks) + cron.timeout
    if context.now < deadline:
        context.wake_at(context.service_key, deadline)
        return False
    failure = reason(Code.LAST_RUN_FAILED, reason(Code.RUN_TIMED_OUT, seconds=f"{cron.timeout:g}"))
    job = replace(job, timed_out=iteration, failure=started(failure, job.failure, context.now))
    job = replace(job, ended_iteration=iteration, ended_at=context.now, interrupted_slot="")
    context.change_service(replace(context.service, job_status=job))
    return True


def _superseded(context: ServiceContext, tasks: Sequence[Task]) -> bool:
    """Return whether these tasks, of an earlier run of a cron job with `concurrency: forbid`, are only waiting for a
    retry. Such a run is abandoned in favor of the current run."""
    cron = context.service.spec.cron
    return cron is not None and cron.concurrency == "forbid" and only_retrying(tasks)


def _kept(context: ServiceContext, tasks: Sequence[Task]) -> list[Task]:
    return [task for task in tasks if context.puts.get(task.id, task).desired_state != TaskState.REMOVE]


def by_iteration(tasks: Sequence[Task]) -> dict[int, list[Task]]:
    iterations: dict[int, list[Task]] = defaultdict(list)
    for task in tasks:
        if task.desired_state != TaskState.REMOVE:
            iterations[task.job_iteration or 0].append(task)
    return iterations


def _outdated(context: ServiceContext, tasks: Sequence[Task]) -> bool:
    """Return whether the job must run again, because its spec has changed since these tasks were created. Always False
    for a cron job, which uses the new spec at its next scheduled run."""
    return context.service.spec.cron is None and any(not context.clean(task) for task in tasks)


def _next_iteration(context: ServiceContext) -> None:
    status = JobStatus(iteration=iteration_of(context.service) + 1, last_execution=context.now)
    context.change_service(replace(context.service, job_status=status))


def old_iterations_to_remove(
    context: ServiceContext, iterations: Mapping[int, Sequence[Task]], current: int
) -> list[int]:
    """Return the job's earlier runs (iterations) whose tasks should be removed.

    A job without a cron schedule keeps no earlier runs. A cron job keeps finished runs up to its history limit. It also
    keeps runs that are still active, unless its concurrency policy is `replace`."""
    cron = context.service.spec.cron
    earlier = sorted((i for i in iterations if i != current), reverse=True)
    if cron is None:
        return earlier
    kept = 0
    remove: list[int] = []
    for iteration in earlier:
        if busy(iterations[iteration]):
            if cron.concurrency == "replace":
                remove.append(iteration)
            continue
        kept += 1
        if kept > max(0, cron.history - 1):
            remove.append(iteration)
    return remove


def _run_iteration(context: ServiceContext, tasks: Sequence[Task], new: bool) -> None:
    slots = group(_kept(context, tasks))
    if is_global(context.service):
        _global(context, slots, new)
    else:
        _replicated(context, slots, new)


def _replicated(context: ServiceContext, slots: dict[str, Slot], new: bool) -> None:
    mode = context.service.spec.mode
    for slot in slots.values():
        if slot.number > mode.total_completions and slot.live:
            context.remove(slot)
        elif completed(slot):
            context.shut_down(slot)  # a lost node has returned and completed this slot
        else:
            settle(context, slot)
    if not new:
        return
    free = free_slots(context.service, (task for slot in slots.values() for task in slot.tasks), context.now)
    numbered = (Slot.empty(context.service, number) for number in range(1, mode.total_completions + 1))
    for slot in islice((each for each in numbered if each.key not in slots), free):
        fill(context, slot)


def _global(context: ServiceContext, slots: dict[str, Slot], new: bool) -> None:
    for slot in slots.values():
        node = context.view.get(Node, slot.node_id)
        if node is None:
            context.remove(slot)
        elif not keeps_tasks(node, context.service) or completed(slot):
            context.shut_down(slot)
        elif takes_new_tasks(node, context.service):
            settle(context, slot)
    for slot in missing_slots(context, slots) if new else ():
        fill(context, slot)
