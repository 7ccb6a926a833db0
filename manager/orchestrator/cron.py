"""Scheduled jobs (cron jobs): starts a job's next run (iteration) on its schedule.

Late starts follow Kubernetes' CronJob. Of all missed runs only the latest is caught up, and only if it is not older
than `starting_deadline`. With `concurrency: forbid`, a run that is due waits until the previous run has finished, and
is skipped if that takes longer than `starting_deadline`. If the previous run has failed and is only waiting for a
retry, it is abandoned and the new run starts."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.orchestrator.jobs_state import only_retrying
from manager.state import Changed, Key, Plan, View
from pyswarm.errors import Invalid
from pyswarm.objects import JobStatus, Service, Task
from pyswarm.specs import CronSchedule
from pyswarm.status.tasks import is_job, iteration_of
from pyswarm.validation.schedules import parse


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
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services() if service.spec.cron is not None]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            service = view.get(Service, key[1])
            if service is not None and not service.pending_delete and is_job(service):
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
    last = max(job.last_execution, job.scheduled_since) or service.meta.created_at or now
    due = schedule.latest_until(last, now)
    if due is not None and _may_start(view, service, cron, due, now):
        status = JobStatus(iteration=iteration_of(service) + 1, last_execution=due, failure=job.failure)
        plan.put(replace(service, job_status=status))
    following = schedule.next_after(max(last, due or last) if schedule.every else max(last, now))
    if following is not None:
        plan.wake_at(key, following)


def _may_start(view: View, service: Service, cron: CronSchedule, due: float, now: float) -> bool:
    if cron.starting_deadline is not None and now - due > cron.starting_deadline:
        return False
    return cron.concurrency != "forbid" or only_retrying(view.tasks_of_service(service.id))
