"""One slot of a service, and what keeps one task alive in it: ends, successors, hand-overs, the start.

A slot is a number of a replicated service or job, or a node of a global one. Whatever happened, a slot is
settled by looking at its tasks alone: nothing is remembered elsewhere, so it does not matter who was leader
when.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Literal

from manager.orchestrator.depends import unmet
from manager.orchestrator.tasks import new_task, node_lost, paused
from manager.scheduler.volume_affinity import one_at_a_time
from manager.state import Key, Plan, View
from pyswarm.objects import Reason, Service, Task, TaskState, alive
from pyswarm.specs import UpdateConfig, update_config
from pyswarm.status import restarts
from pyswarm.status.reasons import same, task_waiting, with_waiting
from pyswarm.status.tasks import (
    SELF_ENDED,
    age_order,
    holds_resources,
    is_job,
    iteration_of,
    live,
    ran_for,
    running,
    slot_key,
    updating,
    wanted,
)
from pyswarm.status.up_to_date import Matcher

STOP_TIMEOUT = 60.0
"""Seconds that a successor waits for its predecessor to stop, unless its grace period is longer."""
GRACE_PERIOD = 10.0
KILL_MARGIN = 10.0
DEFAULT_MONITOR = 5.0
_NEVER = float("inf")
ROLLED_OUT = ("replacing", "filling")
"""Tasks that an update made: in the place of one that ran, or in an empty one."""


@dataclass(slots=True)
class Slot:
    """The tasks of one slot that are not being removed, oldest first, and those that are (`leaving`)."""

    key: str
    number: int
    node_id: str
    tasks: list[Task] = field(default_factory=list[Task])
    leaving: list[Task] = field(default_factory=list[Task])

    @classmethod
    def empty(cls, service: Service, number: int = 0, node_id: str = "") -> Slot:
        """The slot of this number, or on this node."""
        return cls(
            slot_key(Task(id="", service_id=service.id, slot=number, node_id=node_id)), number, node_id
        )

    @property
    def newest(self) -> Task | None:
        return self.tasks[-1] if self.tasks else None

    @property
    def live(self) -> list[Task]:
        return [t for t in self.tasks if live(t)]

    @property
    def runs(self) -> bool:
        """Whether a task that is wanted runs in it."""
        return any(map(running, self.live))


def group(tasks: Iterable[Task]) -> dict[str, Slot]:
    """Tasks by slot; slots of which nothing but leaving tasks are there are kept too."""
    slots: dict[str, Slot] = {}
    for task in tasks:
        key = slot_key(task)
        slot = slots.get(key)
        if slot is None:
            slot = slots[key] = Slot(key, task.slot, "" if task.slot else task.node_id)
        (slot.leaving if task.desired_state == TaskState.REMOVE else slot.tasks).append(task)
    for slot in slots.values():
        if len(slot.tasks) > 1:
            slot.tasks.sort(key=age_order)
    return slots


class ServiceContext:
    """What one service is reconciled with: what is known of it, and what has been decided."""

    def __init__(self, view: View, service: Service, now: float) -> None:
        self.view = view
        self.service = service
        self.now = now
        self.clean = Matcher(view, service).clean
        """Whether a task is what the service asks for."""
        self.puts: dict[str, Task] = {}
        self._service_put: Service | None = None
        self.wakes: dict[Key, float] = {}

    @property
    def service_key(self) -> Key:
        return "service", self.service.id

    @cached_property
    def alone(self) -> str:
        """The volume that the service's tasks have one after the other, never two at a time."""
        return one_at_a_time(self.view, self.service)

    @property
    def starts_first(self) -> bool:
        """Whether an update starts new tasks before it stops the old ones."""
        return rollout_config(self.service).order == "start-first" and not self.alone

    @cached_property
    def waiting_for(self) -> Reason | None:
        return unmet(self.view, self.service)

    def change_service(self, service: Service) -> None:
        """Decide that the service is to be like this."""
        self._service_put = self.service = service

    def wake_at(self, key: Key, when: float) -> None:
        self.wakes[key] = min(when, self.wakes.get(key, when))

    def put(self, slot: Slot, task: Task) -> Task:
        """Decide that the task is to be like this (a new one is added)."""
        self.puts[task.id] = task
        if task.desired_state == TaskState.REMOVE:
            slot.tasks = [t for t in slot.tasks if t.id != task.id]
            slot.leaving.append(task)
            return task
        for index, other in enumerate(slot.tasks):
            if other.id == task.id:
                slot.tasks[index] = task
                return task
        slot.tasks.append(task)
        return task

    def say(self, slot: Slot, task: Task, desired: TaskState) -> Task:
        """Raise a task's desired state; it never goes down."""
        if task.desired_state >= desired:
            return task
        return self.put(slot, replace(task, desired_state=desired, waiting_for="", waiting_reason=None))

    def remove(self, slot: Slot) -> None:
        """The slot is to go, with all its history."""
        for task in list(slot.tasks):
            self.say(slot, task, TaskState.REMOVE)

    def shut_down(self, slot: Slot) -> None:
        for task in slot.live:
            self.say(slot, task, TaskState.SHUTDOWN)

    def write_to(self, plan: Plan) -> None:
        for task in self.puts.values():
            plan.put(task)
        if self._service_put is not None:
            plan.put(self._service_put)
        for key, when in self.wakes.items():
            plan.wake_at(key, when)


def settle(context: ServiceContext, slot: Slot) -> None:
    """Bring the slot as far as it can get now. A slot with no task at all is left to its mode."""
    end(context, slot)
    if context.service.spec.stopped:
        context.shut_down(slot)
        return
    _hand_over(context, slot)
    if _needs_successor(context, slot):
        assert slot.newest is not None
        if slot.newest.not_before > context.now and slot.newest.status.state in SELF_ENDED:
            # It failed while it was held back (no such image): its delay has still to pass.
            context.wake_at(("slot", slot.key), slot.newest.not_before)
        else:
            succeed(context, slot)
    release(context, slot)


def end(context: ServiceContext, slot: Slot) -> None:
    """Say of tasks that have ended that they are not wanted any more (but for a job's completed ones)."""
    for task in list(slot.tasks):
        if wanted(task) and not alive(task.status.state):
            if is_job(context.service) and task.status.state == TaskState.COMPLETE:
                continue
            context.say(slot, task, TaskState.SHUTDOWN)


def _hand_over(context: ServiceContext, slot: Slot) -> None:
    """Of several live tasks the newest running one that is up to date stays, and newer ones on their way;
    as long as there is none, one running task of an older spec may stay beside them."""
    tasks = slot.live
    if len(tasks) < 2:
        return
    clean = [t for t in tasks if context.clean(t)]
    best = next((t for t in reversed(clean) if running(t)), None)
    if best is not None:
        keep = [t for t in clean if age_order(t) >= age_order(best)]
    elif context.alone and any(holds_resources(t) and t.desired_state > TaskState.READY for t in clean):
        keep = clean  # scaled to one while an update started first
    else:
        old = next((t for t in reversed(tasks) if running(t)), None)
        keep = [*clean, *([old] if old is not None else [])] or tasks[-1:]
    for task in tasks:
        if task not in keep:
            context.say(slot, task, TaskState.SHUTDOWN)


def _needs_successor(context: ServiceContext, slot: Slot) -> bool:
    newest = slot.newest
    if newest is None or (is_job(context.service) and completed(slot)):
        return False
    tasks = slot.live
    if not tasks:
        return restarts.should_restart(newest, context.service)
    if wanted(newest) or any(context.clean(t) for t in tasks):
        return False
    # A start-first successor failed beside its predecessor, which still runs: try again.
    return (
        not paused(context.service)
        and context.clean(newest)
        and newest.status.state in SELF_ENDED
        and restarts.should_restart(newest, context.service)
    )


def completed(slot: Slot) -> bool:
    """Whether a job's slot has done its work."""
    return any(t.status.state == TaskState.COMPLETE for t in slot.tasks)


def succeed(context: ServiceContext, slot: Slot) -> Task:
    """Give the slot a task in the place of its newest one, with the delay and the counters that are due."""
    old = slot.newest
    assert old is not None
    service = context.service
    by_itself = old.status.state in SELF_ENDED
    if not context.clean(old):
        delay = restarts.base_delay(service.spec.task.restart) if by_itself else 0.0
        heir = restarts.Succession(delay=delay)
        rollout = "filling" if updating(service) else ""
    else:
        heir = restarts.after_end(old, service) if by_itself else restarts.after_eviction(old)
        rollout = "failed" if failed_rollout(context, old) else ""
        if not rollout and not by_itself and old.rollout in ROLLED_OUT:
            rollout = "filling"
    not_before = context.now + heir.delay if heir.delay else 0.0 if by_itself else old.not_before
    return context.put(
        slot,
        replace(
            _blank(context, slot),
            restarts=heir.restarts,
            backoff=heir.backoff,
            failing_since=heir.failing_since,
            window_start=heir.window_start,
            window_restarts=heir.window_restarts,
            not_before=not_before,
            rollout=rollout,
        ),
    )


def create(
    context: ServiceContext, slot: Slot, rollout: Literal["", "replacing", "filling", "moving"] = ""
) -> Task:
    """Add a task to the slot; it stays at READY until `release` lets it go."""
    task = _blank(context, slot)
    return context.put(slot, replace(task, rollout=rollout) if rollout else task)


def fill(context: ServiceContext, slot: Slot) -> None:
    """Give an empty slot its first task, which starts as soon as it may."""
    create(context, slot)
    release(context, slot)


def _blank(context: ServiceContext, slot: Slot) -> Task:
    iteration = None
    if is_job(context.service):
        iteration = slot.newest.job_iteration if slot.newest is not None else iteration_of(context.service)
    return new_task(
        context.view,
        context.service,
        context.now,
        slot=slot.number,
        node_id=slot.node_id,
        iteration=iteration,
    )


def release(context: ServiceContext, slot: Slot) -> None:
    """Let tasks that are held at READY start, or say what they wait for."""
    target = TaskState.COMPLETE if is_job(context.service) else TaskState.RUNNING
    for task in slot.live:
        if task.desired_state != TaskState.READY or _may_have_to_wait(slot, task):
            continue
        start = max(task.not_before, _stopped_by(context, slot, task))
        if start <= context.now and not context.waiting_for and blocked_by(context, slot, task):
            start = _NEVER  # `update` stops the old task once this one is prepared
        if start > context.now:
            if start < _NEVER:
                context.wake_at(("slot", slot.key), start)
            waiting = None
        else:
            waiting = context.waiting_for
        if start <= context.now and not waiting:
            context.put(slot, replace(task, desired_state=target, waiting_for="", waiting_reason=None))
        elif not same(task_waiting(task), waiting):
            context.put(slot, with_waiting(task, waiting, context.now))


def blocked_by(context: ServiceContext, slot: Slot, task: Task) -> list[Task]:
    """Return the outdated running tasks that a stop-first update has to stop before `task` may start."""
    if context.starts_first or task.rollout == "moving" or not context.clean(task):
        return []
    return [old for old in slot.live if running(old) and not context.clean(old)]


def _may_have_to_wait(slot: Slot, task: Task) -> bool:
    """Whether the task is to start beside a running one, and it is not known yet if there is room for both."""
    return task.status.state < TaskState.ASSIGNED and slot.runs


def _stopped_by(context: ServiceContext, slot: Slot, task: Task) -> float:
    """When the predecessors that are told to stop have stopped, or are not waited for any longer."""
    latest = 0.0
    for old in (*slot.tasks, *slot.leaving):
        if old.id == task.id or wanted(old) or not holds_resources(old):
            continue
        if node_lost(context.view, old.node_id):
            continue
        if context.alone:
            return _NEVER
        grace = old.spec.container.stop_grace_period
        patience = max(STOP_TIMEOUT, (GRACE_PERIOD if grace is None else grace) + KILL_MARGIN)
        latest = max(latest, max(task.meta.created_at, task.not_before) + patience)
    return latest


def monitor_period(service: Service) -> float:
    """Seconds after RUNNING during which an end counts as a failure of the update."""
    config = rollout_config(service)
    monitor = DEFAULT_MONITOR if config.monitor is None else config.monitor
    return max(monitor, config.delay + 1.0) if config.delay >= monitor else monitor


def rollout_config(service: Service) -> UpdateConfig:
    """The settings of the update, or of the rollback that is going on."""
    status = service.update_status
    if status is not None and status.state.startswith("rollback"):
        return update_config(service.spec.rollback)
    return update_config(service.spec.update)


def failed_rollout(context: ServiceContext, task: Task) -> bool:
    """Whether the task, or its forerunner, was put in place by an update and did not last. To have completed
    is what a one-shot service (one that is not restarted after success) is for."""
    if task.rollout == "failed":
        return True
    if task.rollout not in ROLLED_OUT or task.status.state not in SELF_ENDED:
        return False
    if task.status.state == TaskState.COMPLETE and context.service.spec.task.restart.condition != "any":
        return False
    ran = ran_for(task)
    return ran is None or ran <= monitor_period(context.service)
