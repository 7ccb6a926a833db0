"""Finishes a committed replacement of files that a node cannot swap, as in a bind mount. A job copies them instead.

The replacement's only volume is new, and the job keeps the old files in it. The job starts once the service has
stopped, and is repeated until it succeeds. Only removing the job or its node gives it up."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import Plan, View
from manager.data.restore_points.replaced import make_commands_due
from manager.mounts import one_offs
from manager.mounts.volume_generations import without_move
from manager.services.desired import create_service, with_one_off_login
from pyswarm.errors import Invalid
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.objects import Service, TaskState, Volume
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.tasks.states import age_order, is_job
from pyswarm.specs import ServiceSpec


def create_job(tx: Transaction, service: Service, spec: ServiceSpec) -> Service:
    if spec.labels.get(ONE_OFF_LABEL) == service.spec.name:
        job = create_service(tx, one_offs.with_inherited_volumes(tx.view, with_one_off_login(tx.view, spec)))
        if is_job(job):
            return job
    raise Invalid(f"only a one-off job of {service.spec.name} can copy its new files")


def advance(view: View, volume: Volume, plan: Plan, now: float, *, has_stopped: bool) -> None:
    """Start the job, record its failures, or end the replacement. `has_stopped` is about the replaced service."""
    move, replacement = volume.move, volume.replacement
    assert move is not None and replacement is not None, "it is being replaced"
    job = view.get(Service, replacement.job_id)
    tasks = sorted(view.tasks_of_service(replacement.job_id), key=age_order)
    failures = [task.status for task in tasks if task.status.state in (TaskState.FAILED, TaskState.REJECTED)]
    is_complete = any(task.status.state == TaskState.COMPLETE for task in tasks)
    if is_complete or job is None or job.pending_delete or view.node(move.to) is None:
        if job is not None and not job.pending_delete:
            plan.put(replace(job, pending_delete=True))
        # Only a success sets `kept_at`, by which the client tells the two ends apart.
        plan.put(replace(without_move(volume), kept_at=move.since if is_complete else 0.0))
        plan.puts.extend(make_commands_due(view, volume, now) if is_complete else ())
        service = view.get(Service, replacement.service_id)
        # It must not start on a part of its files. One that cannot be paused was stopped for the copy.
        if service and not (is_complete and can_pause(service.spec)):
            plan.put(replace(service, spec=replace(service.spec, stopped=not is_complete)))
    elif job.id in replacement.paused:
        if has_stopped and view.is_ready(move.to):
            paused = tuple(id for id in replacement.paused if id != job.id)
            plan.put(replace(volume, move=replace(move, replacement=replace(replacement, paused=paused))))
    elif failures and not move.error:
        plan.put(replace(volume, move=replace(move, error=failures[-1].err or "the copy has failed")))
