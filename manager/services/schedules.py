"""Pauses and resumes scheduled jobs, and warns a deploy about those that will not run. Does no I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.services.jobs import cannot_run
from pyswarm.rules.services.schedule_summary import resume_command
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.wording import advice


def set_paused(tx: Transaction, service: Service, paused: bool) -> Service:
    """Pause or resume a job's schedule. The runs that fell into a pause are neither caught up nor reported."""
    job = service.job_status
    if service.spec.cron is None or job is None:
        raise Invalid(
            f"service {service.spec.name} has no schedule: only scheduled jobs can be paused and resumed"
        )
    if job.rehearsed_since and not (paused or job.paused_at):
        raise Conflict(
            t"job {service.spec.name} is paused while its stack is closed: run `{resume_command(service)}`"
        )
    if paused != bool(job.paused_at):
        job = replace(job, paused_at=tx.now if paused else 0.0, scheduled_since=tx.now, missed=None)
        service = replace(service, job_status=job)
        tx.put(service)
    return service


def ended_pauses(tx: Transaction, stack: str) -> Iterator[str]:
    """Yield a warning for each paused job of the stack that the staged changes remove."""
    for before, after in (change.of(Service) for change in tx.changes):
        if before is None or before.pending_delete or recorded_stack(before.spec) != stack:
            continue
        if before.job_status and before.job_status.paused_at and (after is None or after.pending_delete):
            yield (
                f"job {before.spec.name} is removed, and its pause ends: a job that takes its place runs on "
                "schedule, unless you pause it with `pyswarm service pause`"
            )


def schedule_warnings(view: View, services: Iterable[Service]) -> Iterator[str]:
    """Yield a deploy's warning for each scheduled job that will not run."""
    for service in (service for service in services if service.spec.cron is not None):
        name = service.spec.name
        known = Known({node.id: node for node in view.nodes()}, {s.id: s for s in view.services()})
        if service.schedule_paused or view.stack(stack_of(service)).closure:
            yield f"job {name} stays paused: resume it with `{resume_command(service)}`"
        elif cause := cannot_run(service, (), known):
            yield f"job {name}: {cause}. {advice(cause, name=name)}".removesuffix(".")
