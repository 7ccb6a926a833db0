"""Decide whether a service, task, node or volume is healthy. `pyswarm why`, the web UI and the metrics all use these
functions.

Health differs from convergence, which is what a deploy waits for. A cron job always counts as converged, but it is
unhealthy while its runs fail. A deploy whose update was rolled back has failed, but the service is healthy again once
its previous version runs."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from pyswarm.objects import Node, NodeState, Reason, Service, Task, TaskState, Volume, terminal
from pyswarm.rules.services import jobs
from pyswarm.rules.services.convergence.progress import Progress, assess
from pyswarm.rules.tasks import serving
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.rules.tasks.startup import runs_unhealthy
from pyswarm.rules.tasks.states import (
    PAUSED_UPDATE,
    WENT_WRONG,
    awaited_disk,
    by_slot,
    fits_nowhere,
    in_preflight,
    is_job,
    live,
    lost,
    running,
    updating,
)
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.volume_state import failures, late
from pyswarm.status.codes import Code
from pyswarm.status.reasons import node_status, reason, task_error, task_waiting, update_state

Level = Literal["healthy", "converging", "warning", "unhealthy"]
"""How healthy an object is. `converging` means that a service is starting or updating, and nothing has failed.
`warning` means that a node has a minor problem."""

_FAILED_STATES = tuple(state.name.lower() for state in WENT_WRONG)


@dataclass(frozen=True, slots=True)
class Health:
    level: Level
    reasons: tuple[Reason, ...] = ()
    """Why the object is not healthy, the most important reason first."""
    since: float = 0.0
    """When the object was last healthy; 0 if it is healthy now, or if that is unknown."""
    notice: Reason | None = None
    """Something that users should know, but that needs no action."""

    @property
    def healthy(self) -> bool:
        return self.level == "healthy"

    @property
    def outage(self) -> Reason | None:
        """Return how a service's running tasks fail their visitors, if they do."""
        return next((why for why in self.reasons if why.code == Code.REQUESTS_FAIL), None)

    def find(self, code: Code) -> Reason | None:
        """Return the first of the reasons or their causes that has this code."""
        return next(filter(None, (why.find(code) for why in self.reasons)), None)


def progress_of(service: Service, tasks: Iterable[Task], now: float, known: Known) -> Progress:
    """Return the service's progress towards its current spec, for judging its health.

    A deploy reports a completed rollback as a failure. This function does not, because the service is running again.
    Unlike a deploy, it also misses replicas that the autoscaler added and that fit on no node.
    """
    return assess(service, tasks, now, known, rolling_back=True, every_replica=True)


def of_service(service: Service, tasks: Sequence[Task], progress: Progress, known: Known) -> Health:
    """Return the health of a service, given its own tasks and its progress (see `progress_of`)."""
    if service.spec.cron is not None:
        return _of_scheduled_job(service, tasks, known)
    if obstacle := jobs.cannot_run(service, tasks, known):
        return Health("unhealthy", (obstacle,))
    may_be_lost = is_job(service) or progress.verdict == "going"
    if may_be_lost and (interrupted := jobs.interrupted_tasks(service, tasks)):
        task = interrupted[0]
        failure = reason(Code.LAST_RUN_FAILED, jobs.interruption(task, known.node(task.node_id)))
        return Health("unhealthy", (jobs.current_failure(failure, known),), task.meta.updated_at)
    notice = _automatic_rollback(service) or jobs.possible_overlap(service, tasks, known)
    outage = serving.find_outage([task for task in tasks if not lost(known.node(task.node_id))])
    if progress.verdict == "stable":
        if outage is not None:
            return Health("unhealthy", (outage,), outage.since, notice)
        if errors := tuple(filter(None, (task_error(task.status) for task in filter(runs_unhealthy, tasks)))):
            return Health("unhealthy", errors[:1], errors[0].since, notice)
        return Health("healthy", notice=notice)
    blocked = progress.verdict == "failed" or any(
        each.needs in ("place", "deploy") or each.state in _FAILED_STATES or each.troubled or each.held_down
        for each in progress.lagging
    )
    reasons = (
        outage,
        progress.failure,
        *(each.shown_cause for each in progress.lagging),
        update_wait(service),
    )
    level = "unhealthy" if blocked or outage else "converging"
    return Health(level, tuple(filter(None, reasons)), _down_since(tasks, known), notice)


def update_wait(service: Service) -> Reason | None:
    """Return the dependencies for which the service's update keeps the earlier version running, if any."""
    state = update_state(service.update_status) if service.update_status and updating(service) else None
    return state.find(Code.WAITING_FOR_DEPENDENCIES) if state else None


def has_recovered(service: Service, tasks: Sequence[Task], progress: Progress, now: float) -> bool:
    """Return whether a failure has paused the service's update, but all replicas have run the new version since."""
    is_paused = service.update_status is not None and service.update_status.state in PAUSED_UPDATE
    all_run = progress.running >= progress.desired > 0 and not progress.lagging and any(map(running, tasks))
    return is_paused and all_run and now - progress.since >= STABLE


def _automatic_rollback(service: Service) -> Reason | None:
    status = service.update_status
    found = status.rollback_reason if status is not None and status.state == "rollback_completed" else None
    return found if found is not None and found.code == Code.UPDATE_ROLLED_BACK else None


def _down_since(tasks: Iterable[Task], known: Known) -> float:
    """Return the time since which the service has been missing a replica, or 0 if none is missing. A replica is missing
    from the time when its task stopped running or began to crash-loop. If several are missing, the earliest time is
    returned."""
    times: list[float] = []
    for slot in by_slot(tasks):
        nodes = [known.node(task.node_id) for task in slot if running(task)]
        if not all(each is not None and lost(each) for each in nodes):
            continue
        ends = [t.status.finished_at or t.status.timestamp for t in slot if t.status.running_since]
        ends += [each.status.since for each in nodes if each is not None]
        times.append(max(ends) if ends else min(task.meta.created_at for task in slot))
        if crash_loop := max(slot, key=lambda task: task.meta.created_at).failing_since:
            times.append(crash_loop)
    return min(times, default=0.0)


def _of_scheduled_job(service: Service, tasks: Sequence[Task], known: Known) -> Health:
    """Return the health of a cron job. It is unhealthy if it cannot run, has missed a run, or its last run failed."""
    failure = jobs.with_outcome(service, tasks, known.node).failure
    missed, notice = missed_runs(service), jobs.possible_overlap(service, tasks, known)
    if missed is not None and missed.code == Code.RUNS_SKIPPED:
        missed, notice = None, notice or missed
    unplaced = next((task_error(task.status) for task in tasks if fits_nowhere(task)), None)
    missing_disk = next(filter(None, map(awaited_disk, tasks)), None)
    obstacle = unplaced or missing_disk or jobs.cannot_run(service, tasks, known) or missed
    if reasons := tuple(filter(None, (obstacle, failure and jobs.current_failure(failure, known)))):
        return Health(
            "unhealthy", reasons, min((why.since for why in reasons if why.since), default=0.0), notice
        )
    if waiting := next(filter(None, map(task_waiting, filter(live, tasks))), None):
        return Health("converging", (waiting,), waiting.since, notice)
    return Health("healthy", notice=notice)


def missed_runs(service: Service) -> Reason | None:
    """Return why a cron job has missed runs, or None if it has not."""
    scheduled = service.spec.cron is not None and jobs.is_active(service)
    return service.job_status.missed if scheduled and service.job_status is not None else None


def of_task(task: Task, node: Node | None) -> Health:
    status = task.status
    if node is not None and node.status.state == NodeState.DOWN and not terminal(status.state):
        return Health("unhealthy", (reason(Code.NODE_DOWN),), node.status.since)
    if in_preflight(task):
        return Health("converging", since=status.timestamp)
    if found := task_waiting(task) or task_error(status):
        return Health("unhealthy", (found,), found.since or status.timestamp)
    if serving.list_failing([task]) and task.request_failure is not None:
        return Health("unhealthy", (task.request_failure,), task.request_failure.since)
    stopped = task.desired_state > TaskState.RUNNING and terminal(status.state)
    if stopped or (status.state in (TaskState.RUNNING, TaskState.COMPLETE) and status.health != "unhealthy"):
        return Health("healthy")
    return Health("converging" if status.state < TaskState.RUNNING else "unhealthy", since=status.timestamp)


def of_node(node: Node) -> Health:
    """Return a node's health. It is healthy if it is ready and its health checks found no problem, whatever its
    availability."""
    if node.status.state != NodeState.READY:
        return Health(
            "unhealthy", (node_status(node.status) or reason(Code.NODE_NOT_READY),), node.status.since
        )
    findings = sorted(node.description.findings, key=lambda each: not each.severe)
    reasons = [reason(Code.NODE_UNHEALTHY, check=each.check) for each in findings]
    if node.manager_status is not None and node.manager_status.reachability == "unreachable":
        reasons.append(reason(Code.MANAGER_UNREACHABLE))
    if not reasons:
        return Health("healthy")
    return Health("unhealthy" if any(each.severe for each in findings) else "warning", tuple(reasons))


def of_volume(volume: Volume, now: float = 0.0) -> Health:
    """Return a volume's health. It is unhealthy while its replications or backups fail or are late. The loss of its
    home node does not count here: that is reported in the health of the services that use the volume."""
    reasons = tuple({**late(volume, now), **failures(volume)}.values())
    if not reasons:
        return Health("healthy")
    return Health("unhealthy", reasons, min(each.since for each in reasons))
