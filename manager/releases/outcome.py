"""Decides whether a revision has succeeded or failed, by the same convergence rules as `stack deploy`. Does no I/O."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from manager.core.state import View
from manager.releases import scrubs
from manager.releases.domains import DomainCheck, list_serving_tasks
from manager.releases.scope import Health
from manager.releases.views import RevisionProgress, RevisionScope, views
from manager.tasks.unscrubbed import find_hold
from pyswarm.diagnosis.health import update_wait
from pyswarm.objects import Reason, Service, StackRevision, Task
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.services.convergence.progress import Progress, Verb, assess, batch_time, monitor
from pyswarm.rules.stacks.checkpoints import find_failure, is_at_checkpoint, will_migrate
from pyswarm.rules.tasks import serving, startup
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.rules.tasks.states import running, running_since
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import update_config
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

PHASE_LIMIT = 3600.0
"""The default number of seconds for a revision's `pre_deploy` commands, and again for its rollout."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a revision's rollout, or of one of its `pre_deploy` commands."""

    failure: Reason | None = None
    task: str = ""
    """The id of the task whose last log lines are stored with the revision."""


def decide(view: View, revision: StackRevision, now: float, deadline: ProgressDeadline) -> Outcome | None:
    """Return the outcome of the revision's `pre_deploy` command or rollout, or None while that is still running."""
    if is_at_checkpoint(revision):
        if will_migrate(revision) and 0 < revision.timeout <= now - revision.started_at:
            # A migration that began now would be stopped halfway.
            return Outcome(reason(Code.ERROR, detail=f"its checkpoint took more than {revision.timeout:g} s"))
        return None if revision.checkpoint is None else Outcome(find_failure(revision))
    if revision.state == "pre_deploy":
        return _command_outcome(view, revision, now, deadline)
    failure, task_id = scrubs.find_failure(view, revision.stack)
    if failure:
        return Outcome(failure, task_id)
    services = _awaited(view, revision)
    outcome = _rollout_outcome(view, revision, services, now, deadline)
    check = _find_domain_check(view, revision, now, deadline) if outcome == Outcome() else None
    if check is None:
        return outcome
    if not (check.is_over or _exceeded_limit(revision, services, now, deadline)):
        return None
    if (failure := check.failure) is None:
        return outcome
    cause = check.describe(failure, views(revision).guarded)
    suspect = _find_only_change(view, revision) or failure.task
    return Outcome(reason(Code.SERVICE_FAILED, cause, service=suspect.service_name), suspect.id)


def _find_only_change(view: View, revision: StackRevision) -> Task | None:
    """If the revision changes just one service, return a running task of it."""
    service = view.service_named(revision.changed[0]) if len(revision.changed) == 1 else None
    return next(iter(serving.list_serving(view.tasks_of_service(service.id))), None) if service else None


def list_tasks_to_ask(
    view: View, revision: StackRevision, now: float, deadline: ProgressDeadline
) -> list[Task]:
    """Return the tasks whose routes must be checked now, so that `decide` can come to an end."""
    check = _find_domain_check(view, revision, now, deadline)
    return check.list_tasks_to_ask() if check else []


def _find_domain_check(
    view: View, revision: StackRevision, now: float, deadline: ProgressDeadline
) -> DomainCheck | None:
    """Return None if no domain worked before the revision, or if its new versions do not all run yet."""
    if revision.state != "deploying" or not revision.working_routes:
        return None
    services = _awaited(view, revision)
    progress = _progress(view, revision, services, now)
    if any(state.lagging for state in progress):
        return None
    return DomainCheck.of(view, revision, list(zip(services, progress, strict=True)), deadline.began, now)


def health(view: View, services: Sequence[Service], now: float) -> Health:
    """Return the condition of a stack's services, which may be given as they were before a staged change."""
    known = _known(view, services)
    healthy, proven, failing, held = set[str](), set[str](), set[str](), set[str]()
    for service in services:
        tasks = list(view.tasks_of_service(service.id))
        progress = assess(service, tasks, now, known, rolling_back=True)
        between_crashes = any(
            task.backoff and running(task) and now < running_since(task) + STABLE for task in tasks
        )
        if between_crashes or progress.verdict == "failed" or any(lag.troubled for lag in progress.lagging):
            failing.add(progress.name)
        elif progress.verdict == "stable":
            healthy.add(progress.name)
            if not _monitored(progress, service, now):
                proven.add(progress.name)
        elif update_wait(service) or any(lag.needs == "service" for lag in progress.lagging):
            held.add(progress.name)
    routed = [task for service in services for task in list_serving_tasks(view, service)]
    routes = {address for task in routed for address in serving.list_answered_routes(task)}
    failing_routes = {failure.address for task in routed for failure in serving.list_route_failures(task)}
    stopped = {
        id
        for volume in view.volumes_being_replaced()
        if volume.replacement
        for id in volume.replacement.held_services
    }
    paused = {service.spec.name for service in services if service.id in stopped or find_hold(view, service)}
    return Health(healthy, proven, failing, held, routes - failing_routes, failing_routes, paused)


def size(view: View, revision: StackRevision) -> int:
    """Return the number of tasks that must be examined to decide whether this stack revision has succeeded or
    failed."""
    return sum(len(view.tasks_of_service(each.id)) for each in _awaited(view, revision))


def rollback_blocker(view: View, names: Collection[str]) -> Reason | None:
    """Return why these services must not be rolled back automatically: one of them may be working on its data."""
    for service in filter(None, map(view.service_named, sorted(names))):
        if any(map(startup.blocks_rollback, view.tasks_of_service(service.id))):
            return reason(Code.STARTING_WITH_DATA, service=service.spec.name)
    return None


def _awaited(view: View, revision: StackRevision) -> list[Service]:
    found = map(view.service_named, revision.services)
    return [each for each in found if each is not None and not each.pending_delete]


def _command_outcome(
    view: View, revision: StackRevision, now: float, deadline: ProgressDeadline
) -> Outcome | None:
    progress = RevisionProgress.of(revision)
    service, job = progress.commands[0], view.get(Service, progress.job)
    if job is None or job.pending_delete:
        return Outcome(reason(Code.PRE_DEPLOY_FAILED, reason(Code.PRE_DEPLOY_CANCELLED), service=service))
    started = filter(None, (view.get(Service, id) for id in progress.started_early))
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
    progress = _progress(view, revision, services, now)
    stalled = deadline.over(progress, services, now)
    unsettled = [
        state
        for state, service in zip(progress, services, strict=True)
        if state.verdict != "stable" or _monitored(state, service, now)
    ]
    if not unsettled:
        return Outcome()
    # An inherited atomic change is judged first, so that another service's failure cannot leave it unjudged.
    inherited = RevisionScope.of(revision).inherited
    unsettled = [state for state in unsettled if state.name in inherited] or unsettled
    lagging = [state for state in unsettled if state.verdict == "going"]
    limit = _exceeded_limit(revision, services, now, deadline)
    gives_up = stalled and not revision.timeout and now >= revision.started_at + revision.min_wait
    if failed := next((state for state in unsettled if state.verdict == "failed"), None):
        # The rollback has to wait for the other services' tasks that are starting with data.
        undone = views(revision).guarded & {state.name for state in lagging}
        if not (limit or gives_up) and rollback_blocker(view, undone):
            return None
        return _failure(failed, failed.failure or reason(Code.ERROR, detail=failed.why))
    if not lagging or not (limit or gives_up):
        return None
    worst = max(lagging, key=_blame_rank)
    cause = next((lag.cause for lag in worst.lagging if lag.cause is not None), None)
    return _failure(worst, reason(Code.NOT_CONVERGED, cause, seconds=f"{limit:g}" if limit else ""))


def _exceeded_limit(
    revision: StackRevision, services: Sequence[Service], now: float, deadline: ProgressDeadline
) -> float:
    """Return the time limit in seconds that the revision has exceeded, or 0."""
    began, limit = revision.started_at, revision.timeout
    if not limit:
        # `deadline.began` is later if the cluster had no leader for a while, as after a power cut.
        began = max(revision.applied_at or revision.started_at, deadline.excused_at, deadline.began)
        planned = sum(map(_planned_time, services)) if revision.applied_at else 0.0
        limit = max(PHASE_LIMIT + planned, revision.min_wait)
    return limit if now >= began + limit else 0.0


def _planned_time(service: Service) -> float:
    """Return the seconds that the service's own settings allow its update to wait."""
    config, canary = update_config(service.spec.update), service.spec.canary
    slots = max(service.replicas, service.update_status.total if service.update_status else 1)
    per_slot = batch_time(service) + (config.progress_deadline or 0.0)
    return slots * per_slot + (canary.duration if canary else 0.0)


def _known(view: View, services: Sequence[Service]) -> Known:
    needed = filter(None, (view.service_named(dep.service) for s in services for dep in s.spec.depends_on))
    dependents = (other for service in services for other in view.services_depending_on(service.spec.name))
    related = (*needed, *dependents, *services)
    return Known({node.id: node for node in view.nodes()}, {service.id: service for service in related})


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
    return progress.verb == Verb.RUNNING and bool(progress.since) and now < progress.since + monitor(service)


def _progress(view: View, revision: StackRevision, services: Sequence[Service], now: float) -> list[Progress]:
    known = _known(view, services)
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
