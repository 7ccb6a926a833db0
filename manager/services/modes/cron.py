"""Scheduled jobs (cron jobs): starts a job's next run (iteration) on its schedule.

Late starts follow Kubernetes' CronJob. Of all missed runs only the latest is caught up, and only if it is not older
than `starting_deadline`. With `concurrency: forbid`, a run that is due waits until the previous run has finished, and
is skipped if that takes longer than `starting_deadline`. If the previous run has failed and is only waiting for a
retry, it is abandoned and the new run starts. A run on a node that is down may still be working, so it is waited for
too, but only for `LOST_RUN_WAIT`."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.tasks.jobs_state import only_retrying
from pyswarm.errors import Invalid
from pyswarm.objects import JobStatus, Node, Reason, Service, Task
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.services.jobs import is_active, may_still_work, schedule_start
from pyswarm.rules.services.schedules import parse
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.states import (
    age_order,
    by_slot,
    is_global,
    is_job,
    iteration_of,
    last_made,
    live,
    lost,
    may_be_cut_off,
    of_service,
)
from pyswarm.specs import CronSchedule
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_waiting

LATE_AFTER = 300.0
"""Seconds after which a run that waits for the previous one counts as missed, unless the next is due earlier."""
LOST_RUN_WAIT = 900.0
"""Seconds after its node went down for which a run holds back the next one."""
MIN_GAP = 60.0
"""Runs that were skipped for fewer seconds, as during a leader election, are not reported."""
REPORT_FOR = 600.0
"""The least number of seconds for which skipped runs are reported."""


class CronOrchestrator:
    """The reconciler that starts each cron job's next run (iteration) when it is due."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Service):
            return (("service", obj.id),) if obj.spec.cron is not None else ()
        if isinstance(obj, Task):
            service = view.get(Service, obj.service_id)
            if service is not None and service.spec.cron is not None:
                return (("service", service.id),)
        if isinstance(obj, Node) and any(map(lost, change.of(Node))):
            return self.everything(view)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services() if service.spec.cron is not None]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            service = view.get(Service, key[1])
            if service is None or service.spec.cron is None or not is_job(service):
                continue
            if is_active(service):
                _schedule(view, service, key, plan, now)
        return plan


def _schedule(view: View, service: Service, key: Key, plan: Plan, now: float) -> None:
    cron = service.spec.cron
    if cron is None:
        return
    try:
        schedule = parse(cron.schedule, cron.time_zone)
    except Invalid:
        return  # the control API refuses an invalid schedule; one that is stored anyway never runs
    job = service.job_status or JobStatus()
    last = schedule_start(service, now)
    due = schedule.latest_until(last, now)
    first = schedule.next_after(last)
    status = replace(job, missed=_still_reported(job.missed, now))
    if due is not None and first is not None:
        obstacle = _obstacle(view, service, cron, due, now)
        if obstacle is None:
            missed = _missed_at_start(view, service, first, due, now) or _still_reported(
                job.missed, now, starting=True
            )
            status = replace(
                job,
                iteration=iteration_of(service) + 1,
                last_execution=due,
                scheduled_since=0.0,
                missed=missed,
            )
        elif obstacle == Code.RUN_BLOCKED and (
            node := next(filter(lost, _awaited_nodes(view, service, now)), None)
        ):
            until = node.status.since + LOST_RUN_WAIT
            waiting = reason(Code.RUN_AWAITS_NODE, node=node.hostname_or_id, until=utc(until))
            status = replace(job, missed=replace(waiting, since=first))
            plan.wake_at(key, until)
        elif obstacle == Code.RUN_TOO_LATE or due > first or now >= first + LATE_AFTER:
            status = replace(job, missed=_missed(obstacle, first, since=first))
        else:
            plan.wake_at(key, first + LATE_AFTER)
    if stalled := _stalled_run(view, service):
        if now >= stalled.since + LATE_AFTER or (status.missed and status.missed.code == Code.RUN_BLOCKED):
            status = replace(status, missed=stalled)
        else:
            plan.wake_at(key, stalled.since + LATE_AFTER)
    if status != job:
        plan.put(replace(service, job_status=status))
    following = schedule.next_after(max(last, due or last) if schedule.every else max(last, now))
    if following is not None:
        plan.wake_at(key, following)


def _obstacle(view: View, service: Service, cron: CronSchedule, due: float, now: float) -> Code | None:
    """Return why the run that is due cannot start, or None if it can."""
    if cron.concurrency == "forbid":
        tasks = view.tasks_of_service(service.id)
        if not only_retrying(tasks) or _awaited_nodes(view, service, now):
            return Code.RUN_BLOCKED
    return Code.RUN_TOO_LATE if cron.is_too_late(due, now) else None


def _awaited_nodes(view: View, service: Service, now: float) -> list[Node]:
    """Return the nodes that have yet to confirm that the latest run has stopped.

    A global job's tasks work side by side anyway, so a lost node does not hold back the others."""
    newest = map(last_made, by_slot(of_service(service, view.tasks_of_service(service.id))))
    node_ids = sorted(task.node_id for task in newest if task and may_still_work(task))
    return [
        node
        for node in filter(None, map(view.node, node_ids))
        if not lost(node)
        or (may_be_cut_off(node) and not is_global(service) and now < node.status.since + LOST_RUN_WAIT)
    ]


def _stalled_run(view: View, service: Service) -> Reason | None:
    """Return the reason of the oldest run that waits for its dependencies, if one does."""
    waiting = (task for task in view.tasks_of_service(service.id) if live(task) and task.waiting_for)
    if (task := min(waiting, key=age_order, default=None)) is None:
        return None
    due = task.meta.created_at
    return replace(reason(Code.RUN_NOT_STARTED, task_waiting(task), due=utc(due)), since=due)


def _missed_at_start(view: View, service: Service, first: float, due: float, now: float) -> Reason | None:
    """Return what is missed although the run of `due` starts. `first` is the first time after the previous run."""
    if is_global(service) and not any(takes_new_tasks(node, service) for node in view.nodes()):
        return _missed(Code.RUN_WITHOUT_NODE, due, since=due)
    reported = service.job_status is not None and service.job_status.missed is not None
    if due - first >= MIN_GAP and not reported:
        return _missed(Code.RUNS_SKIPPED, first, since=now)
    return None


def _still_reported(missed: Reason | None, now: float, *, starting: bool = False) -> Reason | None:
    """Return `missed` if it describes a past miss that users should still see."""
    if missed is not None and missed.code == Code.RUNS_SKIPPED:
        return missed if now - missed.since < REPORT_FOR else None
    return missed if missed is not None and missed.code == Code.RUN_WITHOUT_NODE and not starting else None


def _missed(code: Code, due: float, *, since: float) -> Reason:
    return replace(reason(code, due=utc(due)), since=since)
