"""Decides whether a revision has succeeded or failed, by the same convergence rules as `stack deploy`. Does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from manager.state import View
from pyswarm.objects import Reason, Service, StackRevision
from pyswarm.status.codes import Code
from pyswarm.status.convergence.deadline import ProgressDeadline
from pyswarm.status.convergence.progress import Progress, assess, monitor
from pyswarm.status.reasons import reason
from pyswarm.status.up_to_date import Known


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a revision's rollout, or of one of its `pre_deploy` commands."""

    failure: Reason | None = None
    task: str = ""
    """The id of the task whose last log lines are stored with the revision."""


def decide(view: View, revision: StackRevision, now: float, deadline: ProgressDeadline) -> Outcome | None:
    """Return the outcome of the revision's `pre_deploy` command or rollout, or None while that is still running."""
    if revision.state == "pre_deploy":
        return _command_outcome(view, revision, now, deadline)
    services = _awaited(view, revision)
    return _rollout_outcome(view, revision, services, now, deadline)


def has_converged(view: View, revision: StackRevision, now: float) -> bool:
    """Return whether all of the revision's services are up to date and running, ignoring the monitor period."""
    return all(each.verdict == "stable" for each in _progress(view, revision, _awaited(view, revision), now))


def size(view: View, revision: StackRevision) -> int:
    """Return the number of tasks that must be examined to decide whether this stack revision has succeeded or
    failed."""
    return sum(len(view.tasks_of_service(each.id)) for each in _awaited(view, revision))


def _awaited(view: View, revision: StackRevision) -> list[Service]:
    found = map(view.service_named, revision.services)
    return [each for each in found if each is not None and not each.pending_delete]


def _command_outcome(
    view: View, revision: StackRevision, now: float, deadline: ProgressDeadline
) -> Outcome | None:
    service, job = revision.pre_deploy[0], view.get(Service, revision.job)
    if job is None or job.pending_delete:
        return Outcome(reason(Code.PRE_DEPLOY_FAILED, reason(Code.PRE_DEPLOY_CANCELLED), service=service))
    started = filter(None, (view.get(Service, id) for id in revision.started_early))
    outcome = _rollout_outcome(view, revision, [job, *started], now, deadline)
    if outcome is None:
        return None
    task = outcome.task or next((each.id for each in view.tasks_of_service(job.id)), "")
    failure = outcome.failure
    if failure is not None and failure.argument("service") == job.spec.name:  # leave out the job's name
        wrappers = (Code.SERVICE_FAILED, Code.NOT_RESTARTED)
        failure = next((each for each in failure.walk() if each.code not in wrappers), failure)
    return Outcome(failure and reason(Code.PRE_DEPLOY_FAILED, failure, service=service), task)


def _rollout_outcome(
    view: View, revision: StackRevision, services: Sequence[Service], now: float, deadline: ProgressDeadline
) -> Outcome | None:
    found = _progress(view, revision, services, now)
    if failed := [each for each in found if each.verdict == "failed"]:
        return _failure(failed[0], failed[0].failure or reason(Code.ERROR, detail=failed[0].why))
    in_progress = [each for each in found if each.verdict == "going"]
    given_up = deadline.over(found, services, now)
    if not in_progress:
        watched = any(_monitored(*each, now) for each in zip(found, services, strict=True))
        return None if watched else Outcome()
    if now < revision.started_at + revision.timeout or not (revision.timeout or given_up):
        return None
    worst = max(in_progress, key=_blame_rank)
    cause = next((lag.cause for lag in worst.lagging if lag.cause is not None), None)
    seconds = f"{revision.timeout:g}" if revision.timeout else ""
    return _failure(worst, reason(Code.NOT_CONVERGED, cause, seconds=seconds))


def _blame_rank(progress: Progress) -> tuple[bool, bool]:
    """Return a sort key for choosing which service to name as the cause of a failed rollout. A service that is itself
    failing ranks above a service that only waits for another one."""
    lagging = progress.lagging
    return any(lag.troubled for lag in lagging), any(lag.needs != "service" for lag in lagging)


def _failure(progress: Progress, cause: Reason) -> Outcome:
    return Outcome(reason(Code.SERVICE_FAILED, cause, service=progress.name), progress.failing_task)


def _monitored(progress: Progress, service: Service, now: float) -> bool:
    """Return whether the service's newest task is still within the update's `monitor` period, and so does not count as
    stable yet."""
    return progress.verb == "running" and bool(progress.since) and now < progress.since + monitor(service)


def _progress(view: View, revision: StackRevision, services: Sequence[Service], now: float) -> list[Progress]:
    needed = filter(None, (view.service_named(dep.service) for s in services for dep in s.spec.depends_on))
    known = Known({node.id: node for node in view.nodes()}, {each.id: each for each in needed})
    return [
        assess(
            each, view.tasks_of_service(each.id), now, known, rolling_back=not _rolled_back(each, revision)
        )
        for each in services
    ]


def _rolled_back(service: Service, revision: StackRevision) -> bool:
    """Return whether the service has rolled back by itself during this revision."""
    status = service.update_status
    if status is None or status.started_at < revision.started_at:
        return False
    return status.rollback_reason is None or status.rollback_reason.code != Code.ROLLBACK_REQUESTED
