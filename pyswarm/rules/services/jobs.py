"""Decides how a job's runs have ended, and whether it can run at all. Managers and clients share these rules."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.objects import JobStatus, Node, Reason, Service, Task, TaskState, alive
from pyswarm.rules.tasks.constraints import meets_placement, takes_new_tasks
from pyswarm.rules.tasks.pending_reasons import end_reason
from pyswarm.rules.tasks.restarts import followed
from pyswarm.rules.tasks.states import (
    SELF_ENDED,
    age_order,
    by_slot,
    ended_at,
    holds_resources,
    is_global,
    is_job,
    live,
    lost,
    may_be_cut_off,
    of_service,
    running_since,
    slot_key,
    wanted,
)
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

NodeLookup = Callable[[str], Node | None]


def is_active(service: Service) -> bool:
    """Return whether the service is meant to start tasks by itself."""
    return not (service.spec.stopped or service.pending_delete or service.schedule_paused)


def has_replicas(service: Service) -> bool:
    return is_global(service) or service.spec.mode.total_completions > 0


def schedule_start(service: Service, now: float) -> float:
    """Return the time after which the job's scheduled runs are still to start."""
    job = service.job_status or JobStatus()
    return max(job.last_execution, job.scheduled_since) or service.meta.created_at or now


# ---------------------------------------------------------------------------------------------- outcomes


def _completion(slot: Sequence[Task]) -> Task | None:
    return next((task for task in slot if task.status.state == TaskState.COMPLETE), None)


def _interrupted(service: Service, slot: Sequence[Task]) -> Task | None:
    """Return the slot's last task if it was stopped or lost before it had finished, and no other has taken over."""
    task = max(slot, key=age_order)
    if service.spec.stopped or task.status.state in SELF_ENDED or any(map(live, slot)):
        return None
    if is_job(service):
        scaled_away = task.slot > service.spec.mode.total_completions
        return None if scaled_away or _completion(slot) else task
    gone = task.evicted or not alive(task.status.state)
    return task if gone and not (task.held or is_global(service) or followed(task, service)) else None


def interrupted_tasks(service: Service, tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks whose work stays undone, of a job without a schedule or a service that is not restarted."""
    kept = (task for task in of_service(service, tasks) if task.desired_state != TaskState.REMOVE)
    slots = by_slot(kept) if is_active(service) else ()
    return [task for slot in slots if (task := _interrupted(service, slot))]


def interruption(task: Task, node: Node | None) -> Reason:
    """Return why a task did not get to finish."""
    hostname = node.hostname_or_id if node else ""
    if task.evicted or (task.node_id and lost(node)):
        return reason(Code.RUN_LOST, node=hostname)
    if task.desired_state == TaskState.REMOVE:
        return reason(Code.RUN_REPLACED)
    drained = node is not None and node.spec.availability == "drain"
    return reason(Code.RUN_DRAINED if drained else Code.RUN_INTERRUPTED, node=hostname)


def _deciding_task(service: Service, slot: Sequence[Task]) -> Task | None:
    """Return the task that gives one slot of a run its outcome so far. A retry that never ran changes nothing."""
    exited = max((task for task in slot if task.status.state in SELF_ENDED), key=ended_at, default=None)
    task = _interrupted(service, slot)
    return task if task and (running_since(task) or not task.backoff) else _completion(slot) or exited


def with_outcome(service: Service, tasks: Sequence[Task], node_of: NodeLookup, now: float = 0.0) -> JobStatus:
    """Return a scheduled job's status with the outcome of its last run.

    A run has failed as soon as one of its slots has, and has succeeded once all have completed. The recorded outcome
    stands if the tasks have nothing newer to say, because those of old runs and removed nodes are deleted."""
    job = service.job_status or JobStatus()
    for iteration in sorted({task.job_iteration or 0 for task in tasks}, reverse=True):
        if iteration < job.ended_iteration or max(iteration, 1) <= job.timed_out:
            break
        run = [task for task in tasks if (task.job_iteration or 0) == iteration]
        if iteration == job.ended_iteration and job.interrupted_slot:
            slot = [task for task in run if slot_key(task) == job.interrupted_slot]
            if not _completion(slot) and not any(map(live, slot)):
                break
            # The node has returned, and the run goes on after all.
            job = replace(job, failure=None, ended_iteration=0, ended_at=0.0, interrupted_slot="")
        deciding = [task for slot in by_slot(run) if (task := _deciding_task(service, slot))]
        ended = replace(job, ended_iteration=iteration, interrupted_slot="")
        if failed := [task for task in deciding if task.status.state != TaskState.COMPLETE]:
            last = max(failed, key=lambda task: (ended_at(task), task.id))
            return _with_failure(ended, last, tasks, node_of(last.node_id), now)
        if deciding and not any(map(live, run)):
            return replace(ended, failure=None, ended_at=max(map(ended_at, deciding)))
    return job


def _with_failure(
    job: JobStatus, task: Task, tasks: Sequence[Task], node: Node | None, now: float
) -> JobStatus:
    if task.status.state in SELF_ENDED:
        cause, job = end_reason(task), replace(job, ended_at=ended_at(task))
    else:
        cause = interruption(task, node)
        job = replace(job, ended_at=now or task.meta.updated_at, interrupted_slot=slot_key(task))
    since = job.failure.since if job.failure else min((job.ended_at, *_failure_times(tasks)))
    return replace(job, failure=replace(reason(Code.LAST_RUN_FAILED, cause), since=since))


def _failure_times(tasks: Sequence[Task]) -> list[float]:
    """Return when the failures since the last success began."""
    exited = [task for task in tasks if task.status.state in SELF_ENDED]
    success = max((ended_at(task) for task in exited if task.status.state == TaskState.COMPLETE), default=0.0)
    return [task.failing_since or ended_at(task) for task in exited if ended_at(task) > success]


def may_still_work(task: Task) -> bool:
    """Return whether the task was told to stop, and its node has not confirmed that it did."""
    return not wanted(task) and holds_resources(task)


def cut_off_runs(tasks: Iterable[Task], node_of: NodeLookup) -> list[tuple[Task, Node]]:
    """Return the tasks of jobs and one-off commands that may still be working on an unreachable node, with the node."""
    runs = (task for task in tasks if task.job_iteration is not None and may_still_work(task))
    return [(task, node) for task in runs if (node := node_of(task.node_id)) and may_be_cut_off(node)]


def overlap_warnings(
    tasks: Iterable[Task], nodes: Iterable[Node], names: Collection[str] | None = None
) -> list[str]:
    """Return a warning for each of the `cut_off_runs`, or for those that ran with the named services' settings."""
    return sorted(
        f"{task.service_name} may still be working on {node.hostname_or_id}, which is unreachable, so a new run may "
        "overlap with it. Make sure that the machine is off"
        for task, node in cut_off_runs(tasks, {node.id: node for node in nodes}.get)
        if names is None or task.service_labels.get(ONE_OFF_LABEL, task.service_name) in names
    )


def current_failure(failure: Reason, known: Known) -> Reason:
    """Return a run's failure as it stands now: a lost run may still be working for as long as its node is down."""
    loss = failure.find(Code.RUN_LOST)
    down = (node.hostname_or_id for node in known.nodes.values() if may_be_cut_off(node))
    if loss is None or loss.argument("node") not in down:
        return failure
    cause = reason(Code.RUN_UNREACHABLE, node=loss.argument("node"))
    return cause if loss is failure else replace(reason(Code.LAST_RUN_FAILED, cause), since=failure.since)


def possible_overlap(service: Service, tasks: Sequence[Task], known: Known) -> Reason | None:
    """Return a notice if a job that must not overlap has gone on without a task whose node is down."""
    if (service.spec.cron and service.spec.cron.concurrency == "allow") or is_global(service):
        return None
    for task, node in cut_off_runs(tasks, known.node):
        later = (other for other in tasks if other.meta.created_at > task.meta.created_at)
        if lost(node) and any(other.slot == task.slot and other.node_id for other in later):
            return reason(Code.RUN_MAY_OVERLAP, node=node.hostname_or_id)
    return None


# ---------------------------------------------------------------------------------------------- jobs that cannot run


def cannot_run(service: Service, tasks: Sequence[Task], known: Known) -> Reason | None:
    """Return why a job will not run until somebody acts, in the cases in which it may have no task that says so."""
    spec, nodes = service.spec, known.nodes.values()
    if not is_job(service) or not is_active(service):
        return None
    if spec.cron is None:
        unplaced = is_global(service) and not of_service(service, tasks)
        stuck = unplaced and not any(takes_new_tasks(node, service) for node in nodes)
        return reason(Code.JOB_WITHOUT_NODE) if stuck else None
    if not has_replicas(service):
        return reason(Code.JOB_WITHOUT_REPLICAS)
    if nodes and not any(_could_host(node, service) for node in nodes):
        return reason(Code.JOB_WITHOUT_NODE)
    for dependency in spec.depends_on:
        if dependency.required and all(s.spec.name != dependency.service for s in known.services.values()):
            return reason(Code.JOB_WITHOUT_DEPENDENCY, service=dependency.service)
    return None


def _could_host(node: Node, service: Service) -> bool:
    """Return whether the node could run the job if it were available and empty, as it may be at the next run."""
    template, capacity = service.spec.task, node.description.resources
    reserved = template.resources.reservations
    fits = reserved.nano_cpus <= capacity.nano_cpus and reserved.memory <= capacity.memory
    return fits and meets_placement(template.placement, node)
