"""Corrects stored timestamps that lie in the future (clock skew). They occur when the clock was set back, or when a
previous leader's clock was ahead.

Without this, restarts, updates, cron jobs and backups would wait until that future time, and an exited task would look
newer than its replacement. All future timestamps are moved back by the same amount, chosen so that the latest one
becomes the current time. Their order and intervals are kept.

A cron job's last run time is corrected only after `STABLE_AFTER` seconds, because the timestamp may be right and the
clock wrong. For example, a machine without a hardware clock boots with a time in the past. An immediate correction
would make the job run twice once the clock is set.

This reconciler runs when a leader starts, and when the controller sees the clock go back.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.objects import Cluster, Node, NodeDrain, Object, Service, Task, Volume

STABLE_AFTER = 600.0
"""Seconds after which the clock is assumed to be correct."""
_KEY: Key = ("clock", "")
_Shift = Callable[[float], float]


class ClockSkewReconciler:
    """Moves stored timestamps that lie in the future back to the current time."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        in_future = [
            obj for obj in view.objects() if obj.meta.updated_at > now and not isinstance(obj, Cluster)
        ]
        if in_future:
            skew = max(obj.meta.updated_at for obj in in_future) - now
            for obj in in_future:
                plan.put(shifted(obj, lambda time: time - skew if time > now else time))
        _let_jobs_run(view, {obj.id for obj in in_future}, plan, now)
        return plan


def _let_jobs_run(view: View, changed: Collection[str], plan: Plan, now: float) -> None:
    """Unblock cron jobs whose last run is recorded as being in the future, by setting that time to `now`. This happens
    only after the clock has been stable for `STABLE_AFTER` seconds."""
    for service in view.services():
        job = service.job_status
        if job is None or max(job.last_execution, job.scheduled_since) <= now:
            continue
        settled = (now if service.id in changed else service.meta.updated_at) + STABLE_AFTER
        if settled <= now:
            job = replace(
                job,
                last_execution=min(job.last_execution, now),
                scheduled_since=min(job.scheduled_since, now),
            )
            plan.put(replace(service, job_status=job))
        else:
            plan.wake_at(_KEY, settled)


def shifted(obj: Object, shift: _Shift) -> Object:
    """Return the object with each of its timestamps corrected by the function `shift`."""
    obj = replace(obj, meta=replace(obj.meta, created_at=shift(obj.meta.created_at)))
    match obj:
        case Node():
            reboot = obj.reboot and replace(obj.reboot, since=shift(obj.reboot.since), settled_at=0.0)
            status = replace(obj.status, since=shift(obj.status.since))
            return replace(obj, status=status, reboot=reboot, drain=obj.drain and _drain(obj.drain, shift))
        case Service():
            return _service(obj, shift)
        case Task():
            return _task(obj, shift)
        case Volume():
            return _volume(obj, shift)
        case _:
            return obj


def _drain(drain: NodeDrain, shift: _Shift) -> NodeDrain:
    replicas = (replace(replica, stalled_since=shift(replica.stalled_since)) for replica in drain.replicas)
    return replace(drain, since=shift(drain.since), replicas=tuple(replicas))


def _service(service: Service, shift: _Shift) -> Service:
    update, scale, job = service.update_status, service.autoscale_status, service.job_status
    if update is not None:
        update = replace(
            update,
            started_at=shift(update.started_at),
            completed_at=shift(update.completed_at),
            progressed_at=shift(update.progressed_at),
            next_at=shift(update.next_at),
        )
    if scale is not None:
        scale = replace(scale, at=tuple(map(shift, scale.at)))
    if job is not None:
        job = replace(job, ended_at=shift(job.ended_at), paused_at=shift(job.paused_at))
        job = replace(job, rehearsed_since=shift(job.rehearsed_since))
    if job is not None and job.failure is not None:
        job = replace(job, failure=replace(job.failure, since=shift(job.failure.since)))
    maintenance = service.maintenance and replace(service.maintenance, since=shift(service.maintenance.since))
    return replace(
        service, update_status=update, autoscale_status=scale, job_status=job, maintenance=maintenance
    )


def _task(task: Task, shift: _Shift) -> Task:
    """Return the task with its timestamps corrected by the function `shift`. This includes the end of its restart delay
    (`not_before`), so that the remaining delay is preserved."""
    status = replace(
        task.status,
        timestamp=shift(task.status.timestamp),
        started_at=shift(task.status.started_at),
        finished_at=shift(task.status.finished_at),
        running_since=shift(task.status.running_since),
    )
    return replace(
        task,
        status=status,
        failing_since=shift(task.failing_since),
        leaving_since=shift(task.leaving_since),
        trial=task.trial and replace(task.trial, failing_since=shift(task.trial.failing_since)),
        not_before=shift(task.not_before),
        window_start=shift(task.window_start),
    )


def _volume(volume: Volume, shift: _Shift) -> Volume:
    backups = replace(
        volume.backups,
        at=shift(volume.backups.at),
        asked=shift(volume.backups.asked),
        tried=shift(volume.backups.tried),
    )
    return replace(
        volume,
        move=replace(volume.move, since=shift(volume.move.since)) if volume.move is not None else None,
        copies=tuple(replace(copy, at=shift(copy.at)) for copy in volume.copies),
        started_from=shift(volume.started_from),
        backups=backups,
        verification=replace(
            volume.verification, at=shift(volume.verification.at), tried=shift(volume.verification.tried)
        ),
    )
