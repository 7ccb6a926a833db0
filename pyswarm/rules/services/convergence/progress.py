"""Decide whether a service has converged, and which of its slots (replicas) have not.

`assess` looks at one service and its tasks at one moment. It uses the managers' own rules for which tasks are up to
date and which will be replaced.

A service has converged when no update is running, and every slot either runs an up-to-date task or has completed a task
that runs only once. A job or awaited step must have completed. Three things do not delay convergence: a stopping task
on a node that is down, an outdated task of a global service on a paused node, and a replica that the autoscaler added
and that fits on no node.

The verdict is `failed` if the service's update was rolled back, if a task has stopped and will not be restarted, if
the program of its health check is missing, if it listens in the wrong place, or if the registry has refused its
image to every replica."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal

from pyswarm.objects import Reason, Service, Task, TaskState, UpdateStatus, alive
from pyswarm.rules.services import jobs
from pyswarm.rules.services.convergence.causes import Cause
from pyswarm.rules.services.rollouts import rollback_command, rollout_config
from pyswarm.rules.services.steps import find_completion, find_steps
from pyswarm.rules.tasks import serving, startup
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.constraints import keeps_tasks, meets_placement, takes_new_tasks
from pyswarm.rules.tasks.pending_reasons import end_reason, pending_reason, restart_delay
from pyswarm.rules.tasks.restarts import STABLE, fails_each_time, followed, is_overcome, is_step
from pyswarm.rules.tasks.states import (
    PAUSED_UPDATE,
    SELF_ENDED,
    age_order,
    awaited_disk,
    awaits_data,
    by_slot,
    ended_at,
    fits_nowhere,
    holds_resources,
    in_preflight,
    is_global,
    is_job,
    live,
    lost,
    of_service,
    ran_for,
    running,
    running_since,
    slot_key,
    updating,
    wanted,
)
from pyswarm.rules.tasks.stopping import describe_finishing
from pyswarm.rules.tasks.up_to_date import Known, Matcher
from pyswarm.specs import update_config
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_error, task_waiting, update_state

Verdict = Literal["going", "stable", "failed"]
Needs = Literal["", "turn", "service", "deploy", "place", "repair"]
"""What a slot (replica) is waiting for. "": nothing. `turn`: its turn in the update. `service`: a service that it
depends on. `deploy`: a service that it depends on but that is not deployed. `place`: a suitable node. `repair`: a fix
for a task that fails on every start."""
_SLOW_START = 120.0
"""Seconds for which a starting task's closed port does not make its service unhealthy."""
DEADLINE = 600.0
"""The default `progress_deadline`, in seconds."""


class Verb(StrEnum):
    """What a service's converged slots do."""

    RUNNING = "running"
    COMPLETED = "completed"
    """For jobs, and for services whose tasks run only once and have finished."""
    SCHEDULED = "running, scheduled"
    """For cron jobs."""


@dataclass(frozen=True, slots=True)
class Lagging:
    """A slot (replica) of a service that is not yet running the current spec."""

    name: str
    """The slot's name, such as `web.2`."""
    state: str
    """The state of the slot's task, such as `starting` or `pending`."""
    reason: str = ""
    task_id: str = ""
    needs: Needs = ""
    troubled: bool = False
    """Whether the slot's task has an error, or replaces a task that failed."""
    cause: Reason | None = None
    """Why the slot has not converged; `reason` is its text."""
    held_down: bool = False
    """Whether another service keeps the slot down: it has run before, or has waited past its progress deadline."""
    task_state: TaskState = TaskState.NEW
    """The state of the slot's task; `state` is its text."""
    receives_image: bool = False
    port_wait: Reason | None = None
    """Set if `cause` is a closed port that the task may be about to open."""

    @property
    def shown_cause(self) -> Reason | None:
        """Return what to show while the wait goes on. A wait that gives up reports `cause`."""
        return self.port_wait or self.cause

    @property
    def awaits_stop(self) -> bool:
        return self.cause is not None and self.cause.find(Code.FINISHING) is not None

    @property
    def keeps_completing(self) -> bool:
        return self.cause is not None and self.cause.code == Code.KEEPS_COMPLETING


@dataclass(frozen=True, slots=True)
class Progress:
    """How far one service has converged to its spec, at one point in time."""

    name: str
    running: int
    """The number of slots (replicas) that are done: running the current spec, or completed."""
    desired: int
    verdict: Verdict
    why: str = ""
    """The reason as text, if the service has failed."""
    lagging: tuple[Lagging, ...] = ()
    since: float = 0.0
    """When the service's newest task started running. The service counts as stable once the update's `monitor` period
    has passed since then."""
    failing_task: str = ""
    """Id of a task whose log explains the failure; "" if there is none."""
    verb: Verb = Verb.RUNNING
    """The word that is shown next to the number of converged slots."""
    notes: tuple[str, ...] = ()
    """Notes on what the deploy skipped: a node (`w2 is down: ...`), or the test of a canary."""
    failure: Reason | None = None
    """Why the verdict is `failed`."""
    phase: str = ""
    """While the service's update is in its canary phase: a description of that phase, which explains why some slots
    (replicas) have not been updated yet. Otherwise ""."""
    held_file: Reason | None = None
    """Why a running start-first update stops first, if no plan could foresee that."""
    restart_loop: Reason | None = None
    """Set if a task keeps exiting with 0 and being restarted, but no lagging slot says so: it may be running now."""
    outdated: int = 0
    """The number of slots that run only a task with an earlier spec."""
    causes: tuple[Cause, ...] = ()
    """The failures that a wait has found so far, oldest first. `assess` leaves this empty."""
    excused: int = 0
    """The number of desired slots that are not awaited, and not `lagging` (see `excused_slots`)."""
    awaits_data: bool = False
    """Whether a task waits for a move, copy or restore of its volume."""
    before_failure: str = ""
    after_failure: str = ""
    """The words of `why` before and after the text of `failure`, for a caller that shortens that text."""
    warnings: tuple[str, ...] = ()
    """What speaks against new tasks that count as running, such as a port that they did not open in time."""
    awaits_disk: bool = False
    """Whether a task waits for a disk that is missing on its node."""
    waits_as_configured: bool = False
    """Whether a task is stopping, or is in its restart delay or start period. See `rules.tasks.configured_waits`."""
    kill: Reason | None = None
    """Set if a wait has seen a task killed at its stop. `assess` leaves this empty."""
    route_failures: tuple[serving.RouteFailure, ...] = ()
    """How the converged tasks fail their domains. Only a revision waits for that to end."""

    @property
    def works(self) -> bool:
        """Return whether the service is a job or step with a task that is still running. CLI commands do not time out
        while they wait for it."""
        return self.verb == Verb.COMPLETED and any(
            lag.task_state == TaskState.RUNNING for lag in self.lagging
        )


def monitor(service: Service) -> float:
    """Return the seconds that a task must run before it counts as stable: the `monitor` setting of the service's update
    config, or Swarm's default of 5."""
    configured = update_config(service.spec.update).monitor
    return 5.0 if configured is None else configured


def batch_time(service: Service) -> float:
    """Return the `delay` plus the `monitor` period of the service's update, or of its rollback if one has begun."""
    config = rollout_config(service)
    return config.delay + max(monitor(service), config.monitor or 0.0)


def progress_deadline(service: Service) -> float:
    """Return the seconds for which the service may make no progress; 0 means no limit."""
    configured = update_config(service.spec.update).progress_deadline
    return DEADLINE if configured is None else configured


def start_is_overdue(service: Service, task: Task, tasks: Iterable[Task], now: float) -> bool:
    """Return whether a task that is meant to run has been at one step of its start for the progress deadline. `tasks`
    are those of its service."""
    if not live(task) or running(task) or awaits_data(task):
        return False
    since = task.status.started_at or task.status.timestamp
    slot = (other for other in tasks if slot_key(other) == slot_key(task))
    return since > 0 and 0 < progress_deadline(service) < now - max(since, waits_end(slot))


def assess(
    service: Service,
    tasks: Iterable[Task],
    now: float,
    known: Known,
    *,
    rolling_back: bool = False,
    every_replica: bool = False,
) -> Progress:
    """Return how far the service has converged to its spec.

    A service whose update was rolled back normally counts as `failed`. A caller that is waiting for the rollback itself
    sets `rolling_back`, so that a completed rollback is not a failure. With `every_replica`, no slot is excused."""
    if service.spec.cron is not None:
        return _scheduled(service, [task for task in tasks if task.service_id == service.id])
    tasks = of_service(service, tasks)
    snapshot = _Snapshot(service, now, known, tasks)
    progress = _with_verdict(snapshot, _progress(snapshot, every_replica), rolling_back)
    awaits_nothing = progress.verdict == "going" and not progress.lagging and is_job(service)
    if awaits_nothing and (interrupted := jobs.interrupted_tasks(service, tasks)):
        failure = jobs.interruption(interrupted[0], known.node(interrupted[0].node_id))
        failure = jobs.current_failure(failure, known)
        return _failed(progress, failure)
    return progress


def _scheduled(service: Service, tasks: Sequence[Task]) -> Progress:
    """Return the progress of a cron job. It has converged as soon as it exists, because its next run may be a month
    away."""
    up = sum(running(task) and wanted(task) for task in tasks)
    return Progress(name=service.spec.name, running=up, desired=up, verdict="stable", verb=Verb.SCHEDULED)


class _Snapshot:
    """A snapshot of one service and its tasks, grouped by slot (replica) with the newest task first."""

    def __init__(self, service: Service, now: float, known: Known, tasks: Sequence[Task]) -> None:
        self.service = service
        self.now = now
        self.known = known
        self.tasks = [task for task in tasks if not self._unconfirmed(task)]
        self.started_slots = {task.slot or task.node_id for task in tasks if task.status.running_since}
        self._matcher = Matcher(known, service)
        self._is_awaited = service.spec.name in find_steps(other.spec for other in known.services.values())
        in_order = sorted(self.tasks, key=lambda task: (task.slot, task.node_id if not task.slot else ""))
        self.slots = [sorted(slot, key=age_order, reverse=True) for slot in by_slot(in_order)]

    def _unconfirmed(self, task: Task) -> bool:
        """Return whether the task was told to stop, but its node is down and cannot confirm it."""
        return jobs.may_still_work(task) and lost(self.known.node(task.node_id))

    def is_step(self, task: Task) -> bool:
        """Return whether the task has to complete, whatever its restart policy."""
        return self._is_awaited or is_step(task)

    def desired(self) -> int:
        """Return the desired number of slots."""
        if self.service.spec.stopped or self.service.pending_delete:
            return 0
        if not is_global(self.service):
            job = is_job(self.service)
            return self.service.spec.mode.total_completions if job else self.service.replicas
        eligible = {node.id for node in self.known.nodes.values() if takes_new_tasks(node, self.service)}
        return len(eligible | {slot[0].node_id for slot in self.slots if self._stays_on_paused_node(slot[0])})

    def _stays_on_paused_node(self, task: Task) -> bool:
        """Return whether this is a global service's task on a node that keeps its tasks but takes no new ones."""
        node = self.known.node(task.node_id)
        if node is None or not is_global(self.service) or takes_new_tasks(node, self.service):
            return False
        if not running(task) and not self._matcher.clean(task):
            return False  # it cannot be replaced on that node, so it need not start
        return keeps_tasks(node, self.service) and live(task) and holds_resources(task)

    def done(self, slot: Sequence[Task]) -> Task | None:
        """Return the task that makes this slot (replica) count as converged: a task that runs the current spec, or has
        completed. Returns None if there is none."""
        if is_job(self.service):
            return next((task for task in slot if task.status.state == TaskState.COMPLETE), None)
        if self._is_awaited:
            return find_completion(slot, self._matcher.clean)
        for task in slot:
            if (
                live(task)
                and running(task)
                and not is_step(task)
                and (self._matcher.clean(task) or self._stays_on_paused_node(task))
            ):
                return task
        newest = slot[0]
        completed = (
            newest.status.state == TaskState.COMPLETE
            and not newest.route_ports
            and not newest.held
            and not followed(newest, self.service)
        )
        return newest if completed and self._matcher.clean(newest) else None

    def up_to_date(self, task: Task) -> bool:
        return self._matcher.clean(task)

    def runs_outdated(self, slot: Sequence[Task]) -> bool:
        return any(running(task) and not self._matcher.clean(task) for task in slot)

    def left(self, slot: Sequence[Task]) -> bool:
        """Return whether a slot (replica) that has not converged yet can still converge."""
        newest = slot[0]
        if any(holds_resources(task) for task in slot if not wanted(task)):
            return True
        node = self.known.node(newest.node_id)
        if is_global(self.service) and (node is None or not takes_new_tasks(node, self.service)):
            return self._stays_on_paused_node(newest)
        return live(newest) or (newest.desired_state != TaskState.REMOVE and followed(newest, self.service))

    def keeps_completing(self, slot: Sequence[Task], within: float) -> bool:
        """Return whether the slot's last two runs exited with 0 within so many seconds, and were restarted."""
        newest = slot[0]
        if newest.restarts < 2 or (running(newest) and self.now - running_since(newest) > within):
            return False
        ended = [task for task in slot if not alive(task.status.state)][:2]
        return bool(ended) and all(
            task.status.state == TaskState.COMPLETE
            and (ran_for(task) or 0.0) <= within
            and followed(task, self.service)
            for task in ended
        )

    def given_up(self, slot: Sequence[Task]) -> bool:
        """Return whether the slot's newest task has stopped and will not be replaced."""
        newest = slot[0]
        if alive(newest.status.state) or newest.desired_state == TaskState.REMOVE:
            return False
        return self._matcher.clean(newest) and not followed(newest, self.service)


def excused_slots(service: Service, slots: Sequence[list[Task]]) -> list[list[Task]]:
    """Return the slots that fit on no node, up to the number that the autoscaler has added. No command asked for them,
    so none waits for them. A slot that still has a task on a node is never excused."""
    if service.spec.autoscale is None:
        return []
    added = service.replicas - max(1, service.spec.autoscale.min, service.manual_replicas or 0)
    unplaced = [slot for slot in slots if fits_nowhere(slot[0]) and not any(map(holds_resources, slot))]
    return unplaced[-added:] if added > 0 else []


def _progress(snapshot: _Snapshot, every_replica: bool) -> Progress:
    """Count the service's converged slots (replicas) and list the others, without deciding whether it has converged or
    failed."""
    found = [(slot, snapshot.done(slot)) for slot in snapshot.slots]
    done = [task for _, task in found if task is not None]
    rest = [slot for slot, task in found if task is None and snapshot.left(slot)]
    excused = set[str]() if every_replica else {slot[0].id for slot in excused_slots(snapshot.service, rest)}
    rest = [slot for slot in rest if slot[0].id not in excused]
    desired = snapshot.desired()
    completed = len(done) >= desired > 0 and not rest and not any(map(running, done))
    has_to_complete = is_job(snapshot.service) or any(
        snapshot.is_step(slot[0]) and running(slot[0]) for slot in rest
    )
    failed = [task for task in snapshot.tasks if task.status.state in (TaskState.FAILED, TaskState.REJECTED)]
    lagging = tuple(_lagging(snapshot, slot) for slot in rest)
    loops = not any(lag.keeps_completing for lag in lagging) and any(
        snapshot.keeps_completing(slot, STABLE) for slot in snapshot.slots
    )
    return Progress(
        name=snapshot.service.spec.name,
        running=min(len(done), desired),
        desired=desired,
        verdict="going",
        lagging=lagging,
        since=max((running_since(task) for task in done if running(task)), default=0.0),
        failing_task=max(failed, key=lambda t: (t.status.timestamp, t.id)).id if failed else "",
        verb=Verb.COMPLETED if has_to_complete or completed else Verb.RUNNING,
        notes=(*_notes(snapshot), *autoscaling_notes(snapshot.service, len(excused))),
        warnings=tuple(serving.list_start_warnings(snapshot.service.spec, done, snapshot.now)),
        route_failures=tuple(failure for task in done for failure in serving.list_route_failures(task)),
        excused=len(excused),
        awaits_data=any(map(awaits_data, snapshot.tasks)),
        awaits_disk=any(map(awaited_disk, snapshot.tasks)),
        waits_as_configured=waits_end(snapshot.tasks) > snapshot.now
        or any(map(_awaits_renamed_task, lagging)),
        outdated=sum(map(snapshot.runs_outdated, rest)),
        phase=_phase(snapshot.service),
        held_file=_find_held_file(snapshot.service.update_status),
        restart_loop=reason(Code.KEEPS_COMPLETING) if loops else None,
    )


def _awaits_renamed_task(lag: Lagging) -> bool:
    """Return whether the slot waits for the stop of a task that its service had under an earlier name."""
    return (
        lag.needs == "service" and lag.cause is not None and lag.cause.code == Code.WAITING_FOR_PREVIOUS_TASK
    )


def _phase(service: Service) -> str:
    current = (
        service.update_status.reason if service.update_status is not None and service.in_canary else None
    )
    found = current.find(Code.CANARY) if current is not None else None
    return found.text if found is not None else ""


def _find_held_file(status: UpdateStatus | None) -> Reason | None:
    note = status.stop_first if status is not None and status.state == "updating" else None
    return note.find(Code.VOLUME_FILE_HELD) if note else None


def _failed(base: Progress, failure: Reason | None, before: str = "", after: str = "") -> Progress:
    why = f"{before}{failure.text if failure else ''}{after}"
    return replace(
        base, verdict="failed", why=why, failure=failure, before_failure=before, after_failure=after
    )


def _failed_update(base: Progress, service: Service, status: UpdateStatus) -> Progress:
    """Return the verdict on an update that is paused or was rolled back."""
    rolled_back = status.state == "rollback_completed"
    outcome = "rolled back" if rolled_back else status.state.replace("_", " ")
    before = f"service {outcome}: " if status.message else f"service {outcome}"
    if rolled_back and status.rollback_reason:
        return _failed(base, status.rollback_reason, f"{before}{status.message} (", ")")
    after = note.text if (note := status.stop_first) else ""
    if status.state == "paused" and service.previous_spec is not None:
        after += f". `{rollback_command(service)}` restores the previous version"
    return _failed(base, update_state(status), before, after)


def _with_verdict(snapshot: _Snapshot, base: Progress, rolling_back: bool) -> Progress:
    if (status := snapshot.service.update_status) is not None:
        undone = status.state == "rollback_completed" and not rolling_back
        if undone or status.state in PAUSED_UPDATE:
            return _failed_update(base, snapshot.service, status)
    dead = next(
        (slot[0] for slot in snapshot.slots if snapshot.done(slot) is None and snapshot.given_up(slot)), None
    )
    if dead is not None and base.running < base.desired:
        cause = end_reason(dead) if dead.status.state in SELF_ENDED else reason(Code.EVICTED)
        if dead.held:
            cause = reason(Code.HELD, user=dead.held_by, container=dead.name)
        failure = reason(Code.NOT_RESTARTED, cause, task=serving.replica_name(dead))
        return _failed(replace(base, failing_task=dead.id), failure)
    for task in snapshot.tasks:
        if (failure := startup.missing_check(task)) and snapshot.up_to_date(task):
            return _failed(base, failure)
        # An update applies its `failure_action` first, unless it has to postpone that.
        is_left_to_update = updating(snapshot.service) and not startup.blocks_rollback(task)
        if (failure := startup.find_mistake(task)) and snapshot.up_to_date(task) and not is_left_to_update:
            return _failed(replace(base, failing_task=task.id), failure)
    for task in serving.list_serving(snapshot.tasks):
        if (failure := serving.find_wrong_port(snapshot.service, task)) and snapshot.up_to_date(task):
            return _failed(replace(base, failing_task=task.id, warnings=()), failure)
    if not updating(snapshot.service) and (failure := _refused_image(snapshot, base)):
        return _failed(base, failure)
    if updating(snapshot.service) or base.running + base.excused < base.desired or base.lagging:
        return base
    return replace(base, verdict="stable")


def refused_for_good(task: Task) -> bool:
    """Return whether the task ended with an answer of its registry that another attempt would get as well."""
    error = task_error(task.status)
    return error is not None and bool(error.argument("final"))


def _refused_image(snapshot: _Snapshot, base: Progress) -> Reason | None:
    """Return the registry's final answer, if the latest attempt of every slot got it. A slot without that answer may be
    on a node that has the image."""
    if base.running or not base.lagging:
        return None
    error = None
    for slot in snapshot.slots:
        ended = next((task for task in slot if not alive(task.status.state)), None)
        if ended is None or not snapshot.up_to_date(ended) or not refused_for_good(ended):
            return None
        # A new deploy resets the backoff, and gets an attempt of its own. A task that is ready has its image.
        if slot[0] is not ended and (not slot[0].backoff or slot[0].status.state >= TaskState.READY):
            return None
        error = task_error(ended.status)
    return error


def _lagging(snapshot: _Snapshot, slot: Sequence[Task]) -> Lagging:
    task = next((task for task in slot if wanted(task)), slot[0])
    needs = _needs(snapshot, task)
    previous = _find_previous_task(slot, task)
    if not needs and fails_each_time(task, previous, snapshot.now):
        needs = "repair"
    cause = pending_reason(task, snapshot.now) or _inferred_reason(snapshot, slot, task, needs)
    if cause is not None and cause.code == Code.RESTART_DELAY:
        cause = restart_delay(task, snapshot.now, _previous_error(slot, task))
    if not needs and snapshot.keeps_completing(slot, monitor(snapshot.service)):
        needs, cause = "repair", reason(Code.KEEPS_COMPLETING)
    finishing = _find_finishing_predecessor(slot, task, snapshot.now) if needs in ("", "place") else None
    if finishing:
        needs, cause = "", finishing  # the task may be waiting for the predecessor's ports or memory
    reporter = next((old for old in slot if old.preflight_for == task.id and in_preflight(task)), task)
    if amount := reporter.status.image_transfer:
        cause = reason(Code.IN_PROGRESS, step=f"receiving the image: {amount}")
    troubled = not finishing and (
        _has_error(task, snapshot.now) or _is_retrying(task, previous, snapshot.now)
    )
    held_down = needs == "service" and _is_overdue(snapshot, slot, task)
    return Lagging(
        serving.replica_name(task),
        task.status.state.name.lower(),
        str(cause or ""),
        task.id,
        needs,
        troubled,
        cause,
        held_down,
        task.status.state,
        receives_image=bool(amount),
        port_wait=startup.port_wait(task, snapshot.now),
    )


def _find_previous_task(slot: Sequence[Task], task: Task) -> Task | None:
    """Return the task that `task` follows: the last attempt with the same spec, or else the task that held the slot
    last. That need not be the newest, because a version that serves outlives the tasks of a failed update."""
    others = [other for other in slot if other is not task]
    if others and others[0].spec == task.spec:
        return others[0]
    still_alive = (other for other in others if alive(other.status.state))
    return next(still_alive, None) or max(others, key=ended_at, default=None)


def _find_finishing_predecessor(slot: Sequence[Task], task: Task, now: float) -> Reason | None:
    """Return how long the slot's previous task may take to stop, if that is what `task` waits for."""
    is_prepared = task.desired_state == task.status.state == TaskState.READY
    if not (is_prepared or fits_nowhere(task)):
        return None
    finishing = next(filter(None, (describe_finishing(old, now) for old in slot)), None)
    return finishing and reason(Code.PREVIOUS_TASK_FINISHING, finishing)


def _is_overdue(snapshot: _Snapshot, slot: Sequence[Task], task: Task) -> bool:
    """Return whether the slot has no running task, although it is past its first start."""
    if any(map(running, slot)):
        return False
    has_run = not is_job(snapshot.service) and (task.slot or task.node_id) in snapshot.started_slots
    return has_run or 0 < progress_deadline(snapshot.service) < snapshot.now - task.meta.created_at


def _has_error(task: Task, now: float) -> bool:
    if awaited_disk(task):
        return True
    status = task.status
    opening_ports = status.state == TaskState.STARTING and now - status.started_at < _SLOW_START
    return bool(status.err) and not (in_preflight(task) or awaits_data(task) or opening_ports)


def _is_retrying(task: Task, previous: Task | None, now: float) -> bool:
    if not wanted(task) or running(task) or task.waiting_for:
        return False
    return task.not_before > now or (previous is not None and bool(previous.status.err))


def _needs(snapshot: _Snapshot, task: Task) -> Needs:
    if not live(task) or in_preflight(task):
        return ""
    if fits_nowhere(task):
        return "place"
    if waiting := task_waiting(task):
        return "deploy" if waiting.find(Code.DEPENDENCY_NOT_DEPLOYED) else "service"
    if not running(task) or is_job(snapshot.service) or snapshot.is_step(task):
        return ""
    return "place" if _no_capacity_reason(snapshot.service) else "turn"


def _no_capacity_reason(service: Service) -> Reason | None:
    """If the service's update is blocked because its next task fits on no node, return the reason. Otherwise return
    None."""
    found = update_state(service.update_status) if service.update_status is not None else None
    return found and found.find(Code.NO_CAPACITY)


def _inferred_reason(snapshot: _Snapshot, slot: Sequence[Task], task: Task, needs: Needs) -> Reason | None:
    """Work out why a task has not converged, when the task itself records no reason. The answer comes from the
    service's update status and from the other tasks in the same slot (replica)."""
    if not wanted(task):
        return describe_finishing(task, snapshot.now) or reason(Code.STOPPING)
    if running(task):
        return _no_capacity_reason(snapshot.service) if needs == "place" else None
    if task.desired_state == TaskState.READY and any(holds_resources(t) for t in slot if not wanted(t)):
        return reason(Code.WAITING_FOR_PREVIOUS_TASK)
    previous = _previous_error(slot, task)
    return previous and reason(Code.PREVIOUS_TASK_FAILED, previous)


def _previous_error(slot: Sequence[Task], task: Task) -> Reason | None:
    """Return the most recent error among the slot's other tasks with the same spec."""
    failed = (
        other for other in slot if other.status.err and other is not task and not is_overcome(other, slot)
    )
    return next((task_error(other.status) for other in failed if other.spec == task.spec), None)


def autoscaling_notes(service: Service, excused: int = 0) -> Iterable[str]:
    """Yield what autoscaling does with a count that was set by hand, and how many of its replicas have no room."""
    if service.manual_replicas == 0:
        yield "scaled to 0 by hand: autoscaling resumes when you scale it up"
    elif service.manual_replicas:
        yield f"scaled to {service.replicas} by hand: autoscaling may change the count again"
    if excused:
        yield f"no node has room for {excused} of the {service.replicas} replicas that autoscaling asks for"


def _notes(snapshot: _Snapshot) -> Iterable[str]:
    """Yield notes to show next to a service's progress.

    A note is added if the update's canary phase ended without testing the new version. For a global service, there is
    also a note for each node on which it cannot be deployed or updated now."""
    status = snapshot.service.update_status
    if status is not None and status.canary_untested is not None:
        yield status.canary_untested.text
    if not is_global(snapshot.service):
        return
    if not any(takes_new_tasks(node, snapshot.service) for node in snapshot.known.nodes.values()):
        yield "no node can run the service's tasks now"
    running_on = {task.node_id for task in snapshot.tasks if live(task) and running(task)}
    for node in sorted(snapshot.known.nodes.values(), key=lambda node: (node.description.hostname, node.id)):
        name = node.hostname_or_id
        if not meets_placement(snapshot.service.spec.task.placement, node):
            continue
        if lost(node) and node.spec.availability == "active":
            yield f"{name} is down: its task is updated when the node is back"
        elif node.spec.availability == "pause" and node.id in running_on:
            yield f"{name} is paused: its task is left unchanged"
