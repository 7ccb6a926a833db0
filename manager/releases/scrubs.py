"""Runs the `x-pyswarm.scrub` commands on a stack's copied data, and releases it once all have succeeded. Does no I/O.

They follow the migrations, since a scrub comes with the code whose schema those make. A job stays until the end, as the
record of its outcome. It is repeated if the data or its service changes, and after a failure by any deploy."""

import hashlib
from collections.abc import Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import Plan, View
from manager.releases import pre_deploy
from manager.tasks.depends import completed
from manager.tasks.unscrubbed import JOB_SUFFIX
from pyswarm.identity.one_off import suffixed_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import DueScrub, Reason, Service, Task, Volume
from pyswarm.rules.tasks.pending_reasons import end_reason
from pyswarm.rules.tasks.states import age_order, live
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.specs import with_container
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def advance(view: View, stack: str, plan: Plan, now: float, *, may_start: bool) -> None:
    """Remove the outdated jobs, and start the next one. `may_start` says that the data is migrated and served."""
    volumes = view.unscrubbed_volumes(stack)
    # A scrub must not run on into the data that an undo brings back.
    is_switching = any(map(_is_switching, view.stack(stack).members(Volume)))
    services = [] if is_switching else _list_services(view, stack)
    wanted = {_name_job(view, service) for service in services}
    outdated = [job for job in list_jobs(view, stack) if job.spec.name not in wanted or job.pending_delete]
    plan.puts.extend(replace(job, pending_delete=True) for job in outdated if not job.pending_delete)
    if is_switching or not volumes:
        return
    failure, _ = find_failure(view, stack)
    service = next((service for service in services if not _has_succeeded(view, service)), None)
    job = service and _find_job(view, service)
    if service and not job and may_start and not (outdated or failure):
        specs = [member.spec for member in view.stack(stack).members(Service)]
        spec = pre_deploy.describe_job(view, service.spec, specs, _suffix(view, service), service.spec.scrub)
        job = pre_deploy.new_job(view, service, with_container(spec, stop_signal="SIGKILL"), now)
        plan.put(job)
    for volume in volumes:
        scrub = volume.scrub and replace(volume.scrub, job=job.spec.name if job else "", failure=failure)
        if service is None and failure is None:
            plan.put(replace(volume, scrub=None))
        elif scrub != volume.scrub:
            plan.put(replace(volume, scrub=scrub))


def find_failure(view: View, stack: str) -> tuple[Reason | None, str]:
    """Return why the stack's data stays unscrubbed until a user acts, if so, and the id of the task that has failed."""
    for name, cause, task_id in _list_obstacles(view, stack):
        return reason(Code.SCRUB_FAILED, cause, service=name, stack=stack), task_id
    return None, ""


def _list_obstacles(view: View, stack: str) -> Iterator[tuple[str, Reason, str]]:
    services = _list_services(view, stack)
    due = {
        name for volume in view.unscrubbed_volumes(stack) for name in (volume.scrub or DueScrub()).services
    }
    # Otherwise a rollback to a release without the scrub would start on the original's data.
    for name in sorted(due - {service.spec.name for service in services}):
        yield name, reason(Code.ERROR, detail="the stack no longer has that scrub"), ""
    for service in services:
        if task := _find_failed_task(view, _find_job(view, service)):
            yield service.spec.name, end_reason(task), task.id
    for member in view.stack(stack).members(Service) if services else ():
        if task := _find_failed_task(view, view.service_named(member.pre_deploy_job)):
            cause = reason(Code.PRE_DEPLOY_FAILED, end_reason(task), service=member.spec.name)
            yield services[0].spec.name, cause, task.id


def retry(tx: Transaction, stack: str) -> None:
    """Have the stack's failed scrub run again."""
    pre_deploy.remove(tx, [job.id for job in list_jobs(tx.view, stack) if _find_failed_task(tx.view, job)])


def list_jobs(view: View, stack: str) -> list[Service]:
    members = view.stack(stack).members(Service)
    return [job for job in members if workload_of(job.spec) is ONE_OFF and job.spec.name.endswith(JOB_SUFFIX)]


def _list_services(view: View, stack: str) -> list[Service]:
    """Return the services whose scrubs are due, dependencies first."""
    members = view.stack(stack).members(Service) if view.unscrubbed_volumes(stack) else ()
    by_name = {service.spec.name: service for service in members if not service.pending_delete}
    names = (name for name, service in by_name.items() if service.spec.scrub)
    return [by_name[name] for name in pre_deploy.in_order(names, [s.spec for s in by_name.values()])]


def _suffix(view: View, service: Service) -> str:
    """Return the end of a job's name, which differs for other data and for another version of the service."""
    data = sorted(generation_of(volume).id for volume in view.unscrubbed_volumes(stack_of(service)))
    return hashlib.sha256(f"{service.id} {service.spec_version} {data}".encode()).hexdigest()[:8] + JOB_SUFFIX


def _name_job(view: View, service: Service) -> str:
    return suffixed_name(service.spec.name, _suffix(view, service))


def _find_job(view: View, service: Service) -> Service | None:
    job = view.service_named(_name_job(view, service))
    return None if job is None or job.pending_delete else job


def _has_succeeded(view: View, service: Service) -> bool:
    job = _find_job(view, service)
    return job is not None and completed(view, job)


def _find_failed_task(view: View, job: Service | None) -> Task | None:
    if job is None or job.pending_delete or completed(view, job):
        return None
    tasks = view.tasks_of_service(job.id)
    return None if any(map(live, tasks)) else max(tasks, key=age_order, default=None)


def _is_switching(volume: Volume) -> bool:
    return volume.replacement is not None and volume.replacement.state not in ("filling", "abandoned")
