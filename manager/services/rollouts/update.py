"""Rolling updates and rollbacks (`update_config`, `rollback_config`). All their state is in the service and its tasks.

The update order `start-first` allows zero-downtime deploys. A rolling restart (a force update,
`service update --force`) is an update like any other.

An update is in progress while the service's `update_status` is `updating` or `rollback_started`. It gives each slot
(replica) a new task, marked with `rollout="replacing"` if the slot has a running task and `rollout="filling"` if not. A
new task is *in flight* until it has been RUNNING for the update's `delay`, and while its trial is in doubt (see
`serving.trials`). At most `parallelism` tasks are in flight. A new task has failed if it loses that trial, or exits
before it is RUNNING or within the `monitor` period after that; its retries are marked with `rollout="failed"`.
When the share of failed slots exceeds `max_failure_ratio`, the `failure_action` is
taken: pause, continue, or an automatic rollback. The update is complete when every slot has its new task and the
`monitor` periods are over.

The last old replica is held back while the first new tasks are on *probation* (see `slots.probation_end`), so that a
release that exits at once fails before it has replaced every replica.

A stop-first update stops the old task only when the new one is prepared: its image is on the node and its mounts,
secrets and networks are in place. A slow or failing pull therefore causes no downtime. A new task that needs the old
task's resources cannot be prepared in advance, so the old task's node checks that it could start (see `preflight`).

A service with `canary` settings first gets new tasks in only a few slots, next to the old ones.
`manager.services.rollouts.canary` ends that phase.

A running task is never stopped for a replacement that would fit on no node. In a slot without a running task, a new
task that fits on no node neither blocks the update nor counts as a failure. An update that was paused for lack of
progress resumes by itself once it can continue.

To start an update, a caller changes the service's spec, sets `previous_spec`, and sets `update_status` to None. If the
previous update's new tasks are still starting or being monitored, and match the new spec too, they become part of the
new update. To start a rollback, a caller restores the previous spec and sets the status to `rollback_started`."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto

from manager.core.state import View
from manager.domains.routing.previews import read_routed_specs
from manager.services.autoscale import carried_status
from manager.services.rollouts import preflight, replacement
from manager.services.rollouts.capacity import CapacityCheck
from manager.tasks.slots import (
    ROLLED_OUT,
    ServiceContext,
    Slot,
    blocked_by,
    failed_rollout,
    is_failed_attempt,
    monitor_period,
    probation_end,
)
from pyswarm.objects import Reason, Service, Task, TaskState, UpdateStatus
from pyswarm.rules.domains.exposure import keep_in_rollback
from pyswarm.rules.services import canary
from pyswarm.rules.services.rollouts import rollout_config
from pyswarm.rules.tasks import startup
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.states import (
    PAUSED_UPDATE,
    SELF_ENDED,
    awaited_disk,
    awaits_addresses_of,
    awaits_data,
    ended_at,
    fits_nowhere,
    held_up,
    in_preflight,
    is_global,
    lost_in_reboot,
    running,
    running_since,
    slot_key,
    updating,
)
from pyswarm.specs import Canary
from pyswarm.status.codes import Code
from pyswarm.status.reasons import (
    reason,
    same,
    task_error,
    task_waiting,
    update_state,
    with_update_reason,
)

MAX_SKIPPED_SLOTS = 100
"""The maximum number of slots (replicas) that an update skips in one pass because their new task fits on no node.
Checking all of them would slow down a large cluster."""
CHECK_PERIOD = 5.0
"""Seconds between checks for whether a node now has room for an update's remaining tasks."""
PAUSED_CHECK_PERIOD = 60.0
"""Seconds between checks for free capacity once the update is paused for lack of it."""


class UpdateState(Enum):
    """Where a service's update or rollback stands."""

    IDLE = auto()  # none has begun, or the last one is complete
    ROLLING = auto()  # it replaces tasks, runs a canary or monitors the new tasks
    HELD_UP = auto()  # paused for lack of progress; it resumes by itself
    PAUSED = auto()  # paused by failed tasks; it waits for the user


def _classify_update(service: Service) -> UpdateState:
    if service.update_status is not None and service.update_status.state in PAUSED_UPDATE:
        return UpdateState.HELD_UP if held_up(service) else UpdateState.PAUSED
    return UpdateState.ROLLING if updating(service) else UpdateState.IDLE


def advance(context: ServiceContext, slots: Sequence[Slot], paused_slots: Sequence[Slot] = ()) -> None:
    """Start, continue, pause or complete the service's rolling update. Call this after `slots.settle`.

    `paused_slots` are the slots (replicas) on nodes with availability `pause`. They get no new tasks, but a task that
    is already starting there still counts towards the update's `parallelism`.
    """
    state = _classify_update(context.service)
    if state is UpdateState.PAUSED:
        return
    all_slots = (*slots, *paused_slots)
    todo = [slot for slot in slots if _outdated(context, slot)]
    match state:
        case UpdateState.IDLE:
            status = _begin_if_needed(context, slots, all_slots, todo)
        case UpdateState.HELD_UP:
            status = _resume_if_possible(context, slots, all_slots, todo)
        case UpdateState.ROLLING:
            status = context.service.update_status
    if status is None:
        return
    if not status.total and todo:  # a rollback begins without a count
        started_at = status.started_at or context.now
        status = _write(context, replace(status, total=len(todo), started_at=started_at))
    status = _extend_deadline(context, status)
    in_flight = _handle_failures(context, slots, all_slots, status)
    if in_flight is None:
        return
    _switch_over(context, all_slots)
    if not _free_capacity(context, slots):
        _replace_or_complete(context, slots, todo, status, in_flight)


def _begin_if_needed(
    context: ServiceContext, slots: Sequence[Slot], all_slots: Sequence[Slot], todo: Sequence[Slot]
) -> UpdateStatus | None:
    """Begin an update and return its status, or return None if there is nothing to update."""
    last = context.service.update_status
    inherited = sum(_unfinished(context, slot) for slot in all_slots) if last is None else 0
    if not todo and not inherited and context.canary is None:
        _switch_over(context, all_slots)  # for tasks that the last update left waiting
        _free_capacity(context, slots)
        return None
    status = _begin(context, len(todo) + inherited, last)
    _begin_canary(context, all_slots)
    if inherited:
        _record_exclusive_volume(context)
    return status


def _resume_if_possible(
    context: ServiceContext, slots: Sequence[Slot], all_slots: Sequence[Slot], todo: Sequence[Slot]
) -> UpdateStatus | None:
    """Resume an update that is held up. Return its status if it can continue in this pass."""
    status = context.service.update_status
    assert status is not None
    if _can_resume(context, all_slots, todo, status):
        return _resume(context, status)
    # No old task is stopped to make room for a spec that has already failed.
    if not any(_failure(context, slot, status) for slot in slots) and _free_capacity(context, slots):
        _resume(context, context.service.update_status or status)  # it now has the stop-first note
    return None


def _handle_failures(
    context: ServiceContext, slots: Sequence[Slot], all_slots: Sequence[Slot], status: UpdateStatus
) -> int | None:
    """Act on failed and stuck tasks. Return how many tasks stay in flight, or None if too many have failed."""
    in_flight_tasks = [task for slot in all_slots if (task := _in_flight(context, slot, status))]
    failures = [task for slot in all_slots if (task := _failure(context, slot, status))]
    stuck = _stuck(context, slots, in_flight_tasks, status)
    if _too_many_failures(context, status, len(failures) + len(stuck)):
        # A task that is only slow may be migrating data, which a rollback would interrupt.
        if failures or not _postpones_rollback(context, all_slots, status):
            _act_on_failure(context, status, _failure_cause(context, slots, status, failures, stuck))
        return None
    for task in stuck:  # the update continues without it, though it may still reach RUNNING
        slot = next(slot for slot in all_slots if slot.key == slot_key(task))
        context.put(slot, replace(task, rollout="failed"))
    return len(in_flight_tasks) - len(stuck)


def _replace_or_complete(
    context: ServiceContext, slots: Sequence[Slot], todo: Sequence[Slot], status: UpdateStatus, in_flight: int
) -> None:
    if context.canary is not None:
        todo = _canary_slots(context, context.canary, slots, todo)
    if todo:
        obstacle = _start_next(context, slots, todo, in_flight)
        if obstacle and not in_flight and _past_deadline(context, slots, status):
            _act_on_failure(context, status, _no_progress(context, obstacle))
    elif in_flight:
        return
    elif context.canary is not None:
        share, seconds = canary.percent(context.canary.weight), f"{context.canary.duration:g}"
        _record_obstacle(context, reason(Code.CANARY, share=share, seconds=seconds))
    elif not _monitored(context, slots, status):
        _complete(context, status)


def _write(context: ServiceContext, status: UpdateStatus) -> UpdateStatus:
    context.change_service(replace(context.service, update_status=status))
    return status


def _begin(context: ServiceContext, total: int, last: UpdateStatus | None) -> UpdateStatus:
    """Start a rolling update of `total` outdated slots (replicas), and return its status.

    If the service's existing update status (`last`) is a completed rollback, that rollback is reopened instead. Every
    spec change clears the status, so the spec has not changed since the rollback. The outdated slots must therefore be
    ones that the rollback skipped because they had no live task at the time.
    """
    status = UpdateStatus(state="updating", started_at=context.now, progressed_at=context.now, total=total)
    if last is None or last.state != "rollback_completed":
        return _write_reason(context, status, reason(Code.UPDATING))
    status = replace(status, state="rollback_started", rollback_reason=last.rollback_reason)
    return _write_reason(context, status, reason(Code.ROLLING_BACK))


def _begin_canary(context: ServiceContext, slots: Sequence[Slot]) -> None:
    """Start the update's canary phase, in which a few new tasks run next to the old ones and get a share of the HTTP
    requests.

    Does nothing unless all of these hold:

    - The service has canary settings.
    - Its old tasks already serve requests for its `domains`.
    - No task of the new spec is running yet.
    """
    service = context.service
    if service.spec.canary is None or service.previous_spec is None or not service.previous_spec.domains:
        return
    new, old = canary.versions(service, (task for slot in slots for task in slot.tasks))
    if old and not new and canary.current(with_canary := replace(service, in_canary=True)) is not None:
        context.change_service(
            with_canary if service.in_canary else replace(with_canary, canary_requests=0, canary_errors=0)
        )


def _canary_slots(
    context: ServiceContext, settings: Canary, slots: Sequence[Slot], todo: Sequence[Slot]
) -> list[Slot]:
    """Return the slots (replicas) that still need a canary task.

    If the canary gets 20% of the requests (`weight`), then 20% of the slots, rounded up, get a canary task. Old and new
    tasks thus carry about the same load.
    """
    count = sum(not _stays_empty(context, slot) for slot in slots)
    needed = math.ceil(round(settings.weight * count, 6)) - (count - len(todo))
    return sorted(todo, key=_most_broken_first)[: max(0, needed)]


def _stays_empty(context: ServiceContext, slot: Slot) -> bool:
    """Return whether the slot had no running task to replace, and its new task fits on no node. It is no canary."""
    return bool(slot.live) and all(
        task.rollout != "replacing" and context.clean(task) and fits_nowhere(task) for task in slot.live
    )


def _can_resume(
    context: ServiceContext, all_slots: Sequence[Slot], todo: Sequence[Slot], status: UpdateStatus
) -> bool:
    """Return whether an update that was paused for lack of progress can resume. It can in either of two cases:

    - One of its new tasks is now ready to start, and waits only for the old task to stop.
    - All of its new tasks so far are running, and either no outdated slot (replica) remains or at least one outdated
      slot can now get its new task."""
    all_running = True
    for slot in all_slots:
        if task := _in_flight(context, slot, status):
            if replacement.is_ready(context, slot, task):
                return True
            all_running &= running(task)
    if not all_running:
        return False
    start_first, capacity = context.starts_first, CapacityCheck(context)
    if not todo or any(not _obstacle(context, capacity, slot, start_first) for slot in todo):
        return True
    context.wake_at(context.service_key, context.now + PAUSED_CHECK_PERIOD)
    return False


def _write_reason(context: ServiceContext, status: UpdateStatus, new: Reason) -> UpdateStatus:
    """Store the update status with the reason `new`. If the status says that the update had to fall back from
    start-first to stop-first order, that information is kept."""
    return _write(context, with_update_reason(status, new, status.stop_first, context.now))


def _resume(context: ServiceContext, status: UpdateStatus) -> UpdateStatus:
    rolling_back = status.state == "rollback_paused"
    status = replace(
        status, state="rollback_started" if rolling_back else "updating", progressed_at=context.now
    )
    return _write_reason(context, status, reason(Code.ROLLING_BACK if rolling_back else Code.UPDATING))


def _complete(context: ServiceContext, status: UpdateStatus) -> None:
    rolling_back = status.state == "rollback_started"
    status = replace(
        status, state="rollback_completed" if rolling_back else "completed", completed_at=context.now
    )
    _write_reason(context, status, reason(Code.ROLLBACK_COMPLETED if rolling_back else Code.UPDATE_COMPLETED))


def _outdated(context: ServiceContext, slot: Slot) -> bool:
    """Return whether the slot still needs replacing, because it has no live task of the current spec."""
    newest = slot.newest
    if newest is None:
        return False
    tasks = slot.live
    if tasks:
        if any(context.clean(t) for t in tasks):
            return False
        # The current spec failed here and will not be retried, so the old task stays.
        return not is_failed_attempt(context, newest)
    status = context.service.update_status
    if status is not None and status.state in ("rollback_started", "rollback_paused"):
        return False
    return not context.clean(newest)


def _unfinished(context: ServiceContext, slot: Slot) -> bool:
    """Return whether the slot has a replacement task of the current spec that is still starting or being monitored."""
    return any(
        context.clean(task) and _starting_or_monitored(context, task, context.now) for task in slot.live
    )


def _starting_or_monitored(context: ServiceContext, task: Task, time: float) -> bool:
    """Return whether `task` is a replacement task whose success was still undecided at `time`.

    A replacement task is one that an update created to replace a running task. Its success is undecided while it has
    not exited, and is either starting or within the update's `monitor` period.

    A task of the previous spec, or of an older one, succeeds as soon as it runs. The current spec's `monitor` period
    does not apply to it.
    """
    if task.rollout != "replacing" or (task.status.state in SELF_ENDED and ended_at(task) <= time):
        return False
    service, since = context.service, running_since(task)
    passed = service.previous_spec is None or task.spec_version <= service.previous_spec_version
    return not since or since + (0.0 if passed else monitor_period(service)) > time


def _part_of_update(context: ServiceContext, task: Task, status: UpdateStatus) -> bool:
    """Return whether the task belongs to the current update.

    All tasks created since the update started belong to it. So do an earlier update's tasks that were still starting,
    or within their `monitor` period, when the current update started.
    """
    return task.meta.created_at >= status.started_at or _starting_or_monitored(
        context, task, status.started_at
    )


def _in_flight(context: ServiceContext, slot: Slot, status: UpdateStatus) -> Task | None:
    for task in reversed(slot.live):
        if task.rollout in ROLLED_OUT and _part_of_update(context, task, status) and context.clean(task):
            if not running(task):
                return None if task.rollout == "filling" and fits_nowhere(task) else task
            if task.trial is not None and (task.trial.failing_since or task.trial.awaits_visitors):
                return task
            until = running_since(task) + rollout_config(context.service).delay
            if until > context.now:
                context.wake_at(context.service_key, until)
                return task
            return None
    return None


def _failure(context: ServiceContext, slot: Slot, status: UpdateStatus) -> Task | None:
    """Return the slot's newest task of the current spec if it is part of this update and has failed. Otherwise return
    None."""
    for task in reversed(slot.tasks):
        if context.clean(task):
            return task if _part_of_update(context, task, status) and failed_rollout(context, task) else None
    return None


def _too_many_failures(context: ServiceContext, status: UpdateStatus, failures: int) -> bool:
    config = rollout_config(context.service)
    if not failures or config.failure_action == "continue":
        return False
    return failures / max(1, status.total) > config.max_failure_ratio


def _stuck(
    context: ServiceContext, slots: Sequence[Slot], in_flight_tasks: Sequence[Task], status: UpdateStatus
) -> list[Task]:
    """Return the update's new tasks that are still not RUNNING after the progress deadline has passed, or that
    listen in the wrong place."""
    seconds = _deadline(context)
    late = [task for task in in_flight_tasks if not running(task)]
    if mistaken := list(filter(startup.find_mistake, late)):
        return mistaken
    if not seconds or not late:
        return []
    last = max(
        _last_progress(context, slots, status),
        *(max(task.meta.created_at, task.not_before) for task in late),
    )
    if last + seconds > context.now:
        context.wake_at(context.service_key, last + seconds)
        return []
    return late


def _extend_deadline(context: ServiceContext, status: UpdateStatus) -> UpdateStatus:
    """Record progress while the service, or one that it depends on, waits for a disk, for a move, copy or restore of
    a volume, or as its settings ask. The record outlasts a stopped task, which may be deleted immediately."""
    view, services, step = context.view, [context.service], _deadline(context) / 10
    if not step:
        return status
    for service in services:
        needed = (view.service_named(dependency.service) for dependency in service.spec.depends_on)
        services.extend(other for other in needed if other and other not in services)
    tasks = [task for service in services for task in view.tasks_of_service(service.id)]
    awaits_disk = any(map(awaited_disk, tasks))
    waited_until = min(context.now, waits_end(tasks))
    if awaits_disk or waited_until == context.now or any(volume.move for volume in view.volumes()):
        context.wake_at(context.service_key, context.now + step)
        if awaits_disk or any(map(awaits_data, tasks)):
            waited_until = context.now
    if waited_until >= status.progressed_at + step:
        return _write(context, replace(status, progressed_at=waited_until))
    return status


def _deadline(context: ServiceContext) -> float:
    """Return the seconds without progress after which the update fails; 0 means never."""
    configured = rollout_config(context.service).progress_deadline
    return replacement.PROGRESS_DEADLINE if configured is None else configured


def _past_deadline(context: ServiceContext, slots: Sequence[Slot], status: UpdateStatus) -> bool:
    """Return whether the update has been blocked past its progress deadline. If not, schedule another check."""
    seconds = _deadline(context)
    deadline = _last_progress(context, slots, status) + (seconds or math.inf)
    if deadline > context.now:
        context.wake_at(context.service_key, min(deadline, context.now + CHECK_PERIOD))
    return deadline <= context.now


def _last_progress(context: ServiceContext, slots: Sequence[Slot], status: UpdateStatus) -> float:
    """Return when the `delay` after the last new task's start ended, or when the update started or resumed. It
    resumes with each leader."""
    new = (task for slot in slots for task in slot.live if context.clean(task) and running_since(task))
    started = (min(context.now, running_since(task) + rollout_config(context.service).delay) for task in new)
    return max(status.started_at, status.progressed_at, context.leading_since, *started)


def _rolls_back(context: ServiceContext, status: UpdateStatus) -> bool:
    """Return whether a failure rolls the update back, rather than pausing it."""
    undo = rollout_config(context.service).failure_action == "rollback" or context.canary is not None
    return undo and status.state != "rollback_started" and context.service.previous_spec is not None


def _postpones_rollback(context: ServiceContext, slots: Sequence[Slot], status: UpdateStatus) -> bool:
    """Return whether an update that is past its deadline keeps waiting, because its rollback would stop a new task that
    may be migrating data."""
    return _rolls_back(context, status) and any(
        startup.blocks_rollback(task) and context.clean(task) for slot in slots for task in slot.live
    )


def _act_on_failure(context: ServiceContext, status: UpdateStatus, cause: Reason) -> None:
    """Roll the update back or pause it, as its `failure_action` says. A failed rollback is always paused."""
    service, now = context.service, context.now
    rolling_back = status.state == "rollback_started"
    if _rolls_back(context, status):
        context.change_service(rolled_back(context.view, service, cause, now))
        return
    paused = replace(status, state="rollback_paused" if rolling_back else "paused")
    code = Code.ROLLBACK_PAUSED if rolling_back else Code.UPDATE_PAUSED
    _write(context, with_update_reason(paused, reason(code, cause), None, now))


def rolled_back(view: View, service: Service, cause: Reason, now: float) -> Service:
    """Return the service with its previous spec restored, because its update has failed."""
    assert service.previous_spec is not None
    (spec,) = keep_in_rollback(read_routed_specs(view), [service.previous_spec])
    rollback = UpdateStatus(state="rollback_started", started_at=now, progressed_at=now)
    rollback = with_update_reason(rollback, reason(Code.UPDATE_ROLLED_BACK, cause), None, now)
    return replace(
        service,
        spec=spec,
        spec_version=service.spec_version + 1,
        previous_spec=None,
        previous_spec_version=0,
        update_status=replace(rollback, rollback_reason=rollback.reason),
        autoscale_status=carried_status(service, spec, now),
        in_canary=False,
    )


def _failure_cause(
    context: ServiceContext,
    slots: Sequence[Slot],
    status: UpdateStatus,
    failures: Sequence[Task],
    stuck: Sequence[Task],
) -> Reason:
    if failures:
        tried = (t for slot in slots if slot.key == slot_key(failures[0]) for t in slot.tasks)
        updated_tasks = (
            t
            for t in tried
            if t.rollout in ROLLED_OUT and _part_of_update(context, t, status) and context.clean(t)
        )
        ended = (t for t in updated_tasks if t.status.state in SELF_ENDED and not lost_in_reboot(t))
        first_failed = next(ended, failures[0])
        if first_failed.status.state == TaskState.COMPLETE:
            return reason(Code.TASK_FAILED, task=first_failed.id, exit_code=0)
        return reason(Code.TASK_FAILED, task_error(first_failed.status), task=first_failed.id)
    task = stuck[0]
    cause = task_waiting(task) if in_preflight(task) else task_error(task.status) or task_waiting(task)
    if cause is None and task.status.message:
        cause = reason(Code.ERROR, detail=task.status.message)
    cause = reason(Code.TASK_STUCK, cause, task=task.id, state=task.status.state.name.lower())
    if startup.find_mistake(task):
        return reason(Code.NO_PROGRESS, cause, seconds=f"{context.now - task.status.started_at:.0f}")
    return _no_progress(context, cause)


def _no_progress(context: ServiceContext, cause: Reason) -> Reason:
    return reason(Code.NO_PROGRESS, cause, seconds=f"{_deadline(context):g}")


def _start_next(
    context: ServiceContext, slots: Sequence[Slot], todo: Sequence[Slot], in_flight: int
) -> Reason | None:
    """Replace the tasks of the next slots (replicas), up to the update's parallelism. If no task could be replaced,
    return the reason."""
    free_slots = replacement.count_turns(rollout_config(context.service), len(todo), in_flight)
    if free_slots >= len(todo) and any(slot.runs for slot in todo) and _on_probation(context, slots):
        free_slots = len(todo) - 1
    _record_exclusive_volume(context)
    start_first, capacity, obstacle = context.starts_first, CapacityCheck(context), None
    started = 0
    ordered = sorted(todo, key=_most_broken_first) if free_slots else []
    for slot in _unschedulable_last(ordered, capacity) if start_first else ordered:
        if started == free_slots:
            break
        if started == replacement.MAX_REPLACED:
            context.wake_at(context.service_key, context.now)
            break
        if found := _obstacle(context, capacity, slot, start_first):
            obstacle = obstacle or found
            continue
        replacement.begin(context, slot, start_first)
        started += 1
    _record_obstacle(context, obstacle)
    return None if started else obstacle


def _on_probation(context: ServiceContext, slots: Sequence[Slot]) -> bool:
    """Return whether new tasks are running, but none has passed its probation. A canary phase keeps the old tasks, and
    so needs no probation."""
    tasks = (t for slot in slots for t in slot.live if t.rollout in ROLLED_OUT and running(t))
    end = min((probation_end(context.service, t) for t in tasks if context.clean(t)), default=0.0)
    if end <= context.now or context.canary is not None:
        return False
    context.wake_at(context.service_key, end)
    return True


def _unschedulable_last(slots: Sequence[Slot], capacity: CapacityCheck) -> Iterator[Slot]:
    """Yield the slots (replicas) in the order in which to update them. A slot goes last if its new task would fit on no
    node. In a start-first update, that task would stay pending and block the slots after it.

    At most `MAX_SKIPPED_SLOTS` slots are moved to the end."""
    last: list[Slot] = []
    for slot in slots:
        if len(last) < MAX_SKIPPED_SLOTS and slot.runs and capacity.reason_after_stop(slot):
            last.append(slot)
        else:
            yield slot
    yield from last


def _obstacle(
    context: ServiceContext, capacity: CapacityCheck, slot: Slot, start_first: bool
) -> Reason | None:
    """Return why the slot's running task may not be replaced yet; None when it may."""
    if not slot.runs:  # a replica that is restarting is not given up for a task that would have to wait
        return context.waiting_for if any(task.resumes_after for task in slot.live) else None
    if context.waiting_for or start_first:
        return context.waiting_for
    refusal = capacity.reason_after_stop(slot)
    return refusal and reason(Code.NO_CAPACITY, refusal)


def _record_obstacle(context: ServiceContext, obstacle: Reason | None) -> None:
    status = context.service.update_status
    current = update_state(status) if status is not None else None
    if status is None or current is None or current.code != Code.UPDATING:
        return
    new = reason(Code.UPDATING, obstacle)
    if not same(new, current):
        _write_reason(context, status, new)


def _record_stop_first(context: ServiceContext, cause: Reason | None) -> None:
    status = context.service.update_status
    if status is not None and status.stop_first is None:
        note = reason(Code.STOP_FIRST, cause)
        _write(context, with_update_reason(status, update_state(status), note, context.now))


def _most_broken_first(slot: Slot) -> tuple[bool, int, str]:
    return slot.runs, slot.number, slot.key


def _irreplaceable(context: ServiceContext, slot: Slot, task: Task) -> bool:
    """Return whether there would be no node for a retry if the update's new task `task` failed.

    This happens when the task's node was set to availability `pause` after the task was scheduled, and no other node
    can run the task.
    """
    node = context.view.node(task.node_id)
    accepted = is_global(context.service) or (node is not None and takes_new_tasks(node, context.service))
    return not accepted and CapacityCheck(context).reason_after_stop(slot) is not None


def _switch_over(context: ServiceContext, slots: Sequence[Slot]) -> None:
    """In a stop-first update, stop each old task whose replacement is ready to start. The replacement starts when the
    old task has exited.

    The switch is too risky if no node would be available for a retry should the replacement fail (see
    `_irreplaceable`). In that case the replacement is stopped instead, the old task keeps running, and the update
    reports that it is waiting for a node.
    """
    for slot in slots:
        task = next((each for each in slot.live if replacement.is_ready(context, slot, each)), None)
        if task is None or task.rollout == "moving":  # a drain has turns of its own
            continue
        if _irreplaceable(context, slot, task):
            context.set_desired_state(slot, task, TaskState.SHUTDOWN)
        else:
            _stop_for(context, slot, task, blocked_by(context, slot, task))


def _stop_for(context: ServiceContext, slot: Slot, successor: Task, old: Sequence[Task]) -> None:
    # Since the update began, an anonymous volume may have been written, or a database found.
    _record_exclusive_volume(context, successor, old[-1])
    replacement.stop_for(context, slot, successor, old)


def _record_exclusive_volume(
    context: ServiceContext, new: Task | None = None, old: Task | None = None
) -> None:
    """Record in the update's status that `order: start-first` is overridden, if the service has a volume that old and
    new tasks cannot share. Such an update stops the old tasks first."""
    if rollout_config(context.service).order == "start-first" and (
        obstacle := context.find_volume_obstacle(new, old)
    ):
        _record_stop_first(context, obstacle)


def _free_capacity(context: ServiceContext, slots: Sequence[Slot]) -> bool:
    """During an update, stop old tasks to free the resources that their replacements need. Returns whether any task was
    stopped.

    An old task is stopped only if its replacement would then fit on some node. If the replacement would fit on the old
    task's own node, that node must first confirm that the replacement could start (see `preflight`).

    The update's `parallelism` normally limits how many old tasks are stopped at once. That limit has no effect in the
    following cases, so this function then stops only one old task at a time:

    - The replacement has missed the update's progress deadline.
    - The replacement is a retry of a failed task.
    - The update is paused for lack of progress.
    """
    capacity, stopped_any = CapacityCheck(context), False
    for slot in slots:
        successor = _unplaced_successor(context, slot)
        old = [t for t in slot.live if running(t)]
        if successor is None or not old:
            continue
        late = successor.rollout == "failed" or held_up(context.service)
        lacks_address = successor.status.state == TaskState.NEW
        no_capacity = lacks_address or capacity.reason_while_running(slot)
        # Other services may free or take capacity meanwhile.
        context.wake_at(context.service_key, context.now + PAUSED_CHECK_PERIOD)
        if not no_capacity or capacity.reason_after_stop(slot):
            preflight.suspend(context, slot, successor)
            continue
        if late and (stopped_any or any(map(_is_starting, slots))):
            continue
        if successor.not_before > context.now:
            context.wake_at(context.service_key, successor.not_before)
            continue
        if capacity.fits_in_place(slot) and not preflight.passed(context, slot, old[-1], successor):
            continue
        if context.starts_first:
            _record_stop_first(context, task_error(successor.status))
        stopped_any = True
        _stop_for(context, slot, successor, old)
    return stopped_any


def _unplaced_successor(context: ServiceContext, slot: Slot) -> Task | None:
    """Return the slot's replacement task if no node has room for it or it takes over the running task's addresses,
    and otherwise None.

    Also returns None if the task is a retry after an earlier replacement with the same spec has failed. A failed
    preflight check does not count as such a failure.
    """
    for task in slot.live:
        is_unplaced = fits_nowhere(task) or any(awaits_addresses_of(task, old) for old in slot.live)
        if task.rollout in ("replacing", "failed") and context.clean(task) and is_unplaced:
            attempts = slot.tasks[slot.tasks.index(slot.live[0]) :]
            ended = (t for t in attempts if context.clean(t) and t.status.state in SELF_ENDED)
            failed = not all(map(preflight.failed, ended))
            return None if task.rollout == "failed" and failed else task
    return None


def _is_starting(slot: Slot) -> bool:
    """Return whether the slot has no running task, but one that is starting."""
    return bool(slot.live) and not any(running(t) or fits_nowhere(t) for t in slot.live)


def _monitored(context: ServiceContext, slots: Sequence[Slot], status: UpdateStatus) -> bool:
    """Return whether any new task is still within the update's `monitor` period, in which an exit counts as a
    failure."""
    period = monitor_period(context.service)
    ends = [
        running_since(task) + period
        for slot in slots
        for task in slot.live
        if task.rollout in ROLLED_OUT and _part_of_update(context, task, status) and running(task)
    ]
    pending = [end for end in ends if end > context.now]
    if pending:
        context.wake_at(context.service_key, max(pending))
    return bool(pending)
