"""Keeps one task alive in each slot of a service: notices exited tasks, creates their replacements (successors), and
decides when the old task stops and the new one starts.

A slot is a replica number of a replicated service or job, or a node of a global one. `settle` reconciles a slot from
its tasks only. No other state is kept, so a change of leader makes no difference."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import takewhile
from typing import Literal

from manager.core.state import Key, Plan, View
from manager.mounts import replica_volumes, shared_volumes
from manager.mounts.volume_affinity import exclusive_volume
from manager.scheduler.usage import Usage, volumes_of
from manager.tasks import first_start, overlaps, pre_start, resumption
from manager.tasks.awaited_ports import PortEvidence
from manager.tasks.depends import dependency_ids, find_pause, unmet
from manager.tasks.records import new_task, node_lost, paused
from manager.tasks.unscrubbed import find_hold
from pyswarm.docker import container_state
from pyswarm.identity.container_ids import hexadecimal
from pyswarm.identity.workloads import keeps_replica_containers
from pyswarm.objects import Reason, Service, Task, TaskState, Volume, alive
from pyswarm.rules.services import canary
from pyswarm.rules.services.rollouts import rollout_config, update_settings
from pyswarm.rules.tasks import restarts
from pyswarm.rules.tasks.states import (
    SELF_ENDED,
    age_order,
    holds_resources,
    is_job,
    is_rejected,
    iteration_of,
    live,
    lost_in_reboot,
    ran_for,
    running,
    running_since,
    slot_key,
    updating,
    wanted,
)
from pyswarm.rules.tasks.stopping import KILL_MARGIN, configured_grace_period, stop_time
from pyswarm.rules.tasks.up_to_date import Matcher, up_to_date
from pyswarm.specs import Canary
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, same, task_waiting, with_waiting

STOP_TIMEOUT = 60.0
"""Seconds that a replacement task waits for the old task to stop, unless the old task's stop grace period is longer."""
DEFAULT_MONITOR = 5.0
MAX_PROBATION = 2.0
"""The longest time, in seconds, that an update's first task has to run before the last old replica is given up."""
_NEVER = float("inf")
ROLLED_OUT = ("replacing", "filling")
"""The `rollout` values of tasks created by an update: replacing a running task, or filling an empty slot."""


@dataclass(slots=True)
class Slot:
    """The tasks of one slot (one replica of a service, or one node of a global service), oldest first. Tasks that are
    being removed are kept separately in `leaving`."""

    key: str
    number: int
    node_id: str
    tasks: list[Task] = field(default_factory=list[Task])
    leaving: list[Task] = field(default_factory=list[Task])

    @classmethod
    def empty(cls, service: Service, number: int = 0, node_id: str = "") -> Slot:
        """Return an empty slot with this number, or on this node."""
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
    def held(self) -> bool:
        """Whether a Docker client has stopped the slot, and it has had no new task since."""
        return self.newest is not None and self.newest.held

    @property
    def runs(self) -> bool:
        """Whether the slot has a live task that is running."""
        return any(map(running, self.live))


def group(tasks: Iterable[Task]) -> dict[str, Slot]:
    """Group tasks by slot. Slots that have only tasks being removed are included."""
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
    """The inputs and the pending decisions for reconciling one service."""

    def __init__(
        self,
        view: View,
        service: Service,
        now: float,
        usages: dict[str, Usage] | None = None,
        leading_since: float = 0.0,
    ) -> None:
        self.leading_since = leading_since
        """When this leader began. Nothing could progress before, if the cluster had none after a power cut."""
        self.usages = {} if usages is None else usages
        """The cache of `CapacityCheck`, by node id. Contexts may share it while the view stays unchanged."""
        self.view = view
        self.service = service
        self.now = now
        self.clean = Matcher(view, service).clean
        """Returns whether a task is up to date with the service's spec."""
        self.ports = PortEvidence(view, service)
        self.puts: dict[str, Task] = {}
        self._service_put: Service | None = None
        self.wakes: dict[Key, float] = {}

    @property
    def service_key(self) -> Key:
        return "service", self.service.id

    @cached_property
    def exclusive_volume(self) -> str:
        """The name of a volume that only one of the service's tasks may use at a time; "" if there is none."""
        return exclusive_volume(self.view, self.service)

    @cached_property
    def _overlap_obstacle(self) -> Reason | None:
        serving = (
            task for task in self.view.tasks_of_service(self.service.id) if live(task) and running(task)
        )
        return overlaps.find_obstacle(self.view, self.service, serving)

    def find_volume_obstacle(self, new: Task | None = None, old: Task | None = None) -> Reason | None:
        """Return why the service's volumes keep an update's tasks from running side by side: these two, or any."""
        if not self.exclusive_volume:
            is_at_risk = overlaps.is_only_writer(self.service)
            return overlaps.find_database_obstacle(self.view, self.service, new) if is_at_risk else None
        if not overlaps.is_requested(self.service):
            return overlaps.describe_exclusive(self.view, self.service)
        return self._overlap_obstacle or (overlaps.find_task_obstacle(new, old) if new and old else None)

    @property
    def starts_first(self) -> bool:
        """Whether an update starts new tasks before it stops the old ones. See `blocked_by` for the exceptions."""
        wants_to = rollout_config(self.service).order == "start-first" or self.canary is not None
        return wants_to and not self.find_volume_obstacle()

    @property
    def moves_start_first(self) -> bool:
        """Like `starts_first`, for a drain. It follows `update_config` after a rollback too."""
        return update_settings(self.service).order == "start-first" and not self.exclusive_volume

    @property
    def canary(self) -> Canary | None:
        """The service's canary settings while its update is in the canary phase, otherwise None."""
        return canary.current(self.service)

    @cached_property
    def waiting_for(self) -> Reason | None:
        return unmet(self.view, self.service)

    def find_wait(self, task: Task) -> Reason | None:
        """Return what keeps this task from starting. `waiting_for` applies to a start that a user asked for."""
        if self.waiting_for is None or not (task.resumes_after or task.commanded):
            return self.waiting_for
        return unmet(self.view, self.service, task)

    @cached_property
    def dependencies(self) -> tuple[str, ...]:
        return dependency_ids(self.view, self.service)

    @cached_property
    def never_ran(self) -> bool:
        """Whether the service is as it was created, and none of its tasks has reached RUNNING."""
        return self.service.previous_spec is None and all(
            map(first_start.continues, self.view.tasks_of_service(self.service.id))
        )

    @cached_property
    def unproven(self) -> bool:
        """`Task.unproven` for the service's new tasks."""
        return restarts.is_unproven(self.service, self.view.tasks_of_service(self.service.id), self.now)

    def planned_tasks(self) -> list[Task]:
        """Return the service's tasks, with the pending decisions applied."""
        stored = {task.id: task for task in self.view.tasks_of_service(self.service.id)}
        return list((stored | self.puts).values())

    def change_service(self, service: Service) -> None:
        """Record the service's new state."""
        self._service_put = self.service = service

    def wake_at(self, key: Key, when: float) -> None:
        self.wakes[key] = min(when, self.wakes.get(key, when))

    def put(self, slot: Slot, task: Task) -> Task:
        """Record a task's new state, or add a new task."""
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

    def set_desired_state(self, slot: Slot, task: Task, desired: TaskState) -> Task:
        """Advance a task's desired state, for example from READY to RUNNING. A state earlier than the current one is
        ignored."""
        if task.desired_state >= desired:
            return task
        task = self.with_grace_period(task)
        return self.put(slot, replace(task, desired_state=desired, waiting_for="", waiting_reason=None))

    def with_grace_period(self, task: Task) -> Task:
        """Return the task with its service's `stop_grace_period`, if that is longer than its own. A shorter one applies
        only to new tasks, because the old version may need its time."""
        spec = self.service.spec.task
        if (
            spec.container.stop_grace_period == task.spec.container.stop_grace_period
            and not task.raised_grace_period
        ):
            return task
        period = configured_grace_period(spec)
        raised = period if period > configured_grace_period(task.spec) else 0.0
        if not live(task) or raised == task.raised_grace_period:
            return task
        return replace(task, raised_grace_period=raised)

    def remove(self, slot: Slot) -> None:
        """Mark all of the slot's tasks for removal, including its history."""
        for task in list(slot.tasks):
            self.set_desired_state(slot, task, TaskState.REMOVE)

    def shut_down(self, slot: Slot) -> None:
        for task in slot.live:
            self.set_desired_state(slot, task, TaskState.SHUTDOWN)

    def write_to(self, plan: Plan) -> None:
        for task in self.puts.values():
            plan.put(task)
        if self._service_put is not None:
            plan.put(self._service_put)
        for key, when in self.wakes.items():
            plan.wake_at(key, when)


def settle(context: ServiceContext, slot: Slot) -> None:
    """Reconcile one slot (replica) of a service: handle exited tasks, create a replacement if needed, and start or stop
    tasks.

    This does not create the first task of an empty slot. The code for the service's mode (replicated, global or job)
    does that.
    """
    shut_down_exited(context, slot)
    if context.service.spec.stopped:
        context.shut_down(slot)
        return
    _stop_for_pause(context, slot)
    _call_off_move(context, slot)
    _update_live_tasks(context, slot)
    _stop_surplus(context, slot)
    if len(slot.tasks) > 1:
        _remove_withdrawn(context, slot)
    _return_to_volumes(context, slot)
    _follow_shared_volumes(context, slot)
    if _needs_successor(context, slot):
        assert slot.newest is not None
        if slot.newest.not_before > context.now and slot.newest.status.state in SELF_ENDED:
            # It failed during its restart delay (a missing image, for example), so the delay still has to pass.
            context.wake_at(("slot", slot.key), slot.newest.not_before)
        elif not _restart_previous_version(context, slot):
            create_successor(context, slot)
    release(context, slot)


def shut_down_exited(context: ServiceContext, slot: Slot) -> None:
    """Set the desired state of exited tasks to SHUTDOWN, except for a job's completed tasks."""
    for task in list(slot.tasks):
        if wanted(task) and not alive(task.status.state):
            if is_job(context.service) and task.status.state == TaskState.COMPLETE:
                continue
            context.set_desired_state(slot, task, TaskState.SHUTDOWN)


def _stop_for_pause(context: ServiceContext, slot: Slot) -> None:
    """Stop the started tasks of a paused service. Their successors wait, and a job's run may finish unless it could
    read unscrubbed data.

    A waiting successor is exchanged if the spec changes, since an update would reach it only after its start."""
    view, service = context.view, context.service
    if find_hold(view, service) if is_job(service) else find_pause(view, service):
        for task in slot.live:
            if task.desired_state > TaskState.READY or not context.clean(task):
                context.set_desired_state(
                    slot, replace(task, stopped_by_replacement=True), TaskState.SHUTDOWN
                )


def _call_off_move(context: ServiceContext, slot: Slot) -> None:
    """Remove the replacements that a drain has prepared for a task that has since ended, and is not to be restarted."""
    prepared = list(takewhile(_is_prepared_move, reversed(slot.tasks)))
    if not prepared or len(prepared) == len(slot.tasks):
        return
    old = slot.tasks[-len(prepared) - 1]
    if old.status.state in SELF_ENDED and not restarts.should_restart(old, context.service):
        for task in prepared:
            context.set_desired_state(slot, task, TaskState.REMOVE)


def _is_prepared_move(task: Task) -> bool:
    has_started = task.desired_state == TaskState.RUNNING or task.status.started_at or running_since(task)
    return task.rollout == "moving" and not has_started


def _update_live_tasks(context: ServiceContext, slot: Slot) -> None:
    """Keep `Task.dependencies` current, since a change of `depends_on` does not replace a task. Tasks that await their
    turn in an update get a raised grace period now, because a drain or a shutdown may stop them earlier."""
    for task in slot.live:
        current = context.with_grace_period(task)
        if current is not task or task.dependencies != context.dependencies:
            context.put(slot, replace(current, dependencies=context.dependencies))


def _stop_surplus(context: ServiceContext, slot: Slot) -> None:
    """Stop the redundant tasks of a slot (one replica of a service) that has several live tasks."""
    if len(slot.live) < 2:
        return
    kept = _choose_tasks_to_keep(context, slot)
    for task in slot.live:
        if task not in kept:
            context.set_desired_state(slot, task, TaskState.SHUTDOWN)


def _remove_withdrawn(context: ServiceContext, slot: Slot) -> None:
    """Remove the outdated successors of a project's container that never got a node. A slot's newest task stands for
    its container, which is still the old one."""
    for task in list(slot.tasks):
        is_successor = bool(task.replica_container) and task.rollout in ("replacing", "failed")
        if is_successor and not task.node_id and not live(task) and not context.clean(task):
            context.set_desired_state(slot, task, TaskState.REMOVE)


def _choose_tasks_to_keep(context: ServiceContext, slot: Slot) -> list[Task]:
    new = list(filter(context.clean, slot.live))
    serving = list(filter(running, slot.live))
    # A canary runs beside the old version, unless both would write to a volume that allows only one task.
    if context.canary is not None and not context.exclusive_volume and serving and serving[0] not in new:
        return [serving[0], *new]
    # A task with an empty volume gives way to one that has written data, or has the replica's anonymous volumes.
    with_data = [t for t in serving if t.status.written_volumes or not _lacks_replica_data(context, slot, t)]
    serving = with_data or serving
    successor = next(filter(context.clean, reversed(serving)), None)
    if successor is None:
        return _choose_tasks_before_switch(context, slot, serving[-1:], new)
    # The successor takes over. Any newer task is on its way to replace it in turn.
    kept = [task for task in new if age_order(task) >= age_order(successor)]
    return kept + _kept_for_probation(context, slot, successor)


def _choose_tasks_before_switch(
    context: ServiceContext, slot: Slot, old: list[Task], new: list[Task]
) -> list[Task]:
    """Return the tasks to keep while none of the `new` ones can take over from the `old` running task, if any."""
    released = [task for task in new if holds_resources(task) and task.desired_state > TaskState.READY]
    if old and any(_lacks_replica_data(context, slot, task) for task in released):
        # The old task first wrote to an anonymous volume during a start-first update. The update replaces it again, in
        # stop-first order, with a task that inherits the volume.
        return old
    may_not_overlap = any(context.find_volume_obstacle(task, other) for task in released for other in old)
    if may_not_overlap and _share_volume(slot.live):
        # During a start-first update, the service was scaled to one, or a database was found. A prepared new task may
        # already be writing. Any other gives way, and the update tries again.
        prepared = any(task.status.state >= TaskState.READY for task in released)
        return old if old and not prepared else new
    # No data is at risk, so the old task serves until a new one runs. The slot is never left empty.
    return [*new, *old] or slot.live[-1:]


def _kept_for_probation(context: ServiceContext, slot: Slot, new: Task) -> list[Task]:
    """Return the old task that a start-first update keeps running until `new` has passed its probation, if any.

    It does so if `new` retries a failed task, or if the first batch has all replicas, so that none is held back."""
    status, parallelism = context.service.update_status, rollout_config(context.service).parallelism
    if status is None or not context.starts_first:
        return []
    one_batch = new.rollout == "replacing" and not 0 < parallelism < status.total
    end = probation_end(context.service, new)
    if end <= context.now or not (one_batch or new.rollout == "failed"):
        return []
    context.wake_at(("slot", slot.key), end)
    return [task for task in slot.live if running(task) and not context.clean(task)][-1:]


def _lacks_replica_data(context: ServiceContext, slot: Slot, task: Task) -> bool:
    inherited = replica_volumes.of_replica(context.view, context.service, slot.number, slot.node_id)
    return not set(inherited.values()) <= set(volumes_of(task))


def _share_volume(tasks: Iterable[Task]) -> bool:
    names = [name for task in tasks for name in set(volumes_of(task))]
    return len(names) > len(set(names))


def _needs_successor(context: ServiceContext, slot: Slot) -> bool:
    newest = slot.newest
    if newest is None or (is_job(context.service) and completed(slot)):
        return False
    tasks = slot.live
    if not tasks:
        return restarts.should_restart(newest, context.service) or _follows_failover(context.view, newest)
    if wanted(newest) or any(context.clean(t) for t in tasks):
        return False
    # A successor failed while its predecessor still runs: try again.
    return (
        not paused(context.service)
        and is_failed_attempt(context, newest)
        and restarts.should_restart(newest, context.service)
    )


def _follows_failover(view: View, task: Task) -> bool:
    """Return whether a task on a lost node is replaced without that node's report, because its volume has failed over.
    Even if the task has completed there, the volume lacks the result."""
    is_unreported = task.evicted and alive(task.status.state)
    if task.held or not is_unreported or not restarts.returns_after_eviction(task):
        return False
    volumes = filter(None, (view.by_name(Volume, name) for name in volumes_of(task)))
    return any(volume.started_from and volume.node_id != task.node_id for volume in volumes)


def is_failed_attempt(context: ServiceContext, task: Task) -> bool:
    """Return whether the task tried the current spec and exited. An attempt that was rolled back does not count: the
    same spec then gets a new update, which can be rolled back too."""
    service = context.service
    is_new_update = service.update_status is None or service.update_status.state == "updating"
    is_rolled_back = is_new_update and task.spec_version < service.previous_spec_version
    return context.clean(task) and task.status.state in SELF_ENDED and not is_rolled_back


def completed(slot: Slot) -> bool:
    """Return whether a job's slot has a completed task."""
    return any(t.status.state == TaskState.COMPLETE for t in slot.tasks)


def _restart_previous_version(context: ServiceContext, slot: Slot) -> bool:
    """Restart an interrupted replica in the version that it ran, if the current one has to wait, for example for a
    migration that has failed. Returns whether it did. That version must not get a replacement's new data."""
    if context.waiting_for is None or slot.live or find_pause(context.view, context.service):
        return False
    view, service, old = context.view, context.service, resumption.find_last_run(slot.tasks)
    if old is None or up_to_date(service, old):
        return False
    interruption, spec = resumption.classify_end(view, old), resumption.find_previous_spec(view, service, old)
    if interruption is None or spec is None:
        return False
    previous = replace(service, spec=spec, spec_version=old.spec_version, update_status=None)
    task = _blank(ServiceContext(view, previous, context.now), slot)
    ended_itself = old.status.state in SELF_ENDED
    succession = restarts.after_end(old, previous) if ended_itself else restarts.after_eviction(old)
    task = replace(task, endpoint=old.endpoint, not_before=context.now + succession.delay)
    context.put(slot, replace(_with_counters(task, succession), resumes_after=interruption))
    return True


def create_successor(context: ServiceContext, slot: Slot) -> Task:
    """Create a replacement for the newest task of a slot (replica). The new task's restart delay and restart counters
    depend on the restart policy and on why the old task ended."""
    old = slot.newest
    assert old is not None
    service = context.service
    exited_by_itself = old.status.state in SELF_ENDED
    if not context.clean(old):
        delay = restarts.base_delay(service.spec.task.restart) if exited_by_itself else 0.0
        succession = restarts.Succession(delay=delay)
        rollout = "filling" if updating(service) else ""
    else:
        if exited_by_itself:
            succession = restarts.after_end(old, service)
        else:
            recovered = restarts.has_recovered(old, service.spec.task.restart, context.now)
            succession = restarts.after_eviction(old, recovered=recovered)
        rollout = "failed" if failed_rollout(context, old) else ""
        if not rollout and old.rollout in ROLLED_OUT and not exited_by_itself:
            rollout = "filling"
        elif not rollout and old.rollout in ROLLED_OUT and lost_in_reboot(old) and updating(service):
            rollout = "replacing" if slot.runs else "filling"
    not_before = (
        context.now + succession.delay if succession.delay else 0.0 if exited_by_itself else old.not_before
    )
    last_run = resumption.find_last_run(slot.tasks)
    is_same_version = last_run is not None and up_to_date(service, last_run)
    interruption = resumption.classify_end(context.view, last_run) if last_run and is_same_version else None
    task = _with_counters(_blank(context, slot), succession)
    if task.replica_container and task.restarts:
        task = replace(task, previous_exit_code=container_state.last_exit_code(old))
    return context.put(
        slot, replace(task, not_before=not_before, rollout=rollout, resumes_after=interruption)
    )


def _with_counters(task: Task, succession: restarts.Succession) -> Task:
    return replace(
        task,
        restarts=succession.restarts,
        backoff=succession.backoff,
        failing_since=succession.failing_since,
        window_start=succession.window_start,
        window_restarts=succession.window_restarts,
    )


def create(
    context: ServiceContext, slot: Slot, rollout: Literal["", "replacing", "filling", "moving"] = ""
) -> Task:
    """Add a new task to the slot (replica). Its desired state stays READY (prepared but not started) until `release`
    lets it start."""
    task = _blank(context, slot)
    return context.put(slot, replace(task, rollout=rollout) if rollout else task)


def fill(context: ServiceContext, slot: Slot) -> None:
    """Create the first task of an empty slot (replica), and let it start unless it has to wait, for example for a
    service that it depends on."""
    create(context, slot)
    release(context, slot)


def _blank(context: ServiceContext, slot: Slot) -> Task:
    iteration = None
    if is_job(context.service):
        iteration = slot.newest.job_iteration if slot.newest is not None else iteration_of(context.service)
    first = all(map(first_start.continues, slot.tasks)) and context.never_ran
    task = new_task(
        context.view,
        context.service,
        context.now,
        slot=slot.number,
        node_id=slot.node_id,
        iteration=iteration,
        earlier=slot.tasks,
        replica_container=_replica_container(context, slot),
        unproven=context.unproven,
        dependencies=context.dependencies,
        first_start_deadline=first_start.deadline(context.service) if first else None,
    )
    if slot.runs and context.starts_first:  # the old task needs its addresses until the new one runs
        task = replace(task, previous_addresses=())
    return context.ports.complete(task, slot.tasks, starts_first=context.starts_first)


def _replica_container(context: ServiceContext, slot: Slot) -> str:
    """Return `Task.replica_container` for the slot's next task. Only a changed spec needs a new container."""
    service = context.service
    if not keeps_replica_containers(service.spec):
        return ""
    runs = [task for task in slot.tasks if task.replica_container and up_to_date(service, task)]
    if not runs and not slot.runs:  # as under Docker, a stopped container can move to a replaced network
        runs = [
            task for task in slot.tasks if task.replica_container and _fits_but_for_networks(service, task)
        ]
    would_overlap = slot.runs and context.starts_first  # two processes must not share a writable layer
    return runs[-1].replica_container if runs and not would_overlap else hexadecimal(context.view.new_id())


def _fits_but_for_networks(service: Service, task: Task) -> bool:
    reconnected = replace(task, spec=replace(task.spec, networks=service.spec.task.networks))
    return up_to_date(service, reconnected)


def create_without_start(context: ServiceContext, slot: Slot) -> None:
    """Give a stopped replica a container of the current spec, unless it has one.

    Its task is born ended, so it takes no address, port or memory. The first run inherits the container's id."""
    if not any(up_to_date(context.service, task) for task in slot.tasks):
        task = _blank(context, slot)
        status = replace(task.status, state=TaskState.SHUTDOWN)
        context.put(slot, replace(task, desired_state=TaskState.SHUTDOWN, status=status))


def release(context: ServiceContext, slot: Slot) -> None:
    """Start the slot's tasks whose desired state is still READY (prepared but not started), or record what they are
    waiting for."""
    _pass_on_volumes(context, slot)
    for task in slot.live:
        if task.desired_state != TaskState.READY or _may_have_to_wait(context, slot, task):
            continue
        start = max(task.not_before, _stop_deadline(context, slot, task))
        waiting = context.find_wait(task)
        if start <= context.now and not waiting and blocked_by(context, slot, task):
            start = _NEVER  # `update` or `drain` stops the old task once this one is prepared
        if start > context.now:
            if start < _NEVER:
                context.wake_at(("slot", slot.key), start)
            waiting = None
        if start <= context.now and not waiting:
            _start_in_turn(context, slot, task)
        else:
            _show_waiting(context, slot, task, waiting)


def _start_in_turn(context: ServiceContext, slot: Slot, task: Task) -> None:
    """Let a task start, unless it has to wait for the `pre_start` hooks that another task is running."""
    if pre_start.has_shared_hooks(task.spec) and pre_start.is_due(task, tasks := context.planned_tasks()):
        if task.status.state < TaskState.ASSIGNED:  # it may fit on no node, and would hold up all the others
            _show_waiting(context, slot, task, None)
            return
        if pre_start.is_running(context.view, tasks):
            _show_waiting(context, slot, task, reason(Code.WAITING_FOR_PRE_START))
            return
        task = replace(task, runs_pre_start=True)
    context.set_desired_state(
        slot, task, TaskState.COMPLETE if is_job(context.service) else TaskState.RUNNING
    )


def _show_waiting(context: ServiceContext, slot: Slot, task: Task, waiting: Reason | None) -> None:
    if not same(task_waiting(task), waiting):
        context.put(slot, with_waiting(task, waiting, context.now))


def _pass_on_volumes(context: ServiceContext, slot: Slot) -> None:
    """Give the slot's waiting tasks the anonymous volumes that were first written after those tasks were created, for
    example while the old task shut down. A task that is outdated, or that a node is already preparing, is exchanged."""
    for task in slot.live:
        unassigned = task.status.state < TaskState.ASSIGNED
        if not (unassigned or task.desired_state == TaskState.READY):
            continue
        if not context.clean(task):
            if slot.live == [task] and _lacks_replica_data(context, slot, task):
                context.shut_down(slot)
                create_successor(context, slot)
            continue
        inherited = replica_volumes.of_replica(context.view, context.service, slot.number, slot.node_id)
        shared = shared_volumes.mounts(context.view, context.service, slot.number)
        if (inherited, shared) == (task.inherited_volumes, task.shared_mounts):
            continue
        successor = replace(task, inherited_volumes=inherited, shared_mounts=shared, node_id=slot.node_id)
        if not unassigned:
            new = _blank(context, slot)
            successor = replace(
                successor, id=new.id, meta=new.meta, status=new.status, networks=(), assigned_generic=()
            )
            context.set_desired_state(slot, task, TaskState.REMOVE)
        context.put(slot, successor)


def _return_to_volumes(context: ServiceContext, slot: Slot) -> None:
    """Replace a running task that started without its replica's inherited volumes, unless it has written to its own.

    That happens if its predecessor first wrote while its node was cut off, or during a start-first update."""
    task = slot.newest
    if task is None or task.inherited_volumes or task.status.written_volumes or not running(task):
        return
    inherited = replica_volumes.of_replica(context.view, context.service, slot.number, slot.node_id)
    if not inherited or slot.live != [task] or not context.clean(task):
        return
    volumes = (context.view.by_name(Volume, name) for name in inherited.values())
    if all(volume and context.view.is_ready(volume.node_id) for volume in volumes):
        context.set_desired_state(slot, task, TaskState.SHUTDOWN)
        create_successor(context, slot)


def _follow_shared_volumes(context: ServiceContext, slot: Slot) -> None:
    """Replace a running task if the services in its `volumes_from` have started with volumes that it lacks."""
    task, shared = slot.newest, shared_volumes.mounts(context.view, context.service, slot.number)
    if task is None or all(mount in task.shared_mounts for mount in shared) or is_job(context.service):
        return
    if slot.live == [task] and running(task) and context.clean(task) and not context.waiting_for:
        context.set_desired_state(slot, task, TaskState.SHUTDOWN)
        create_successor(context, slot)


def blocked_by(context: ServiceContext, slot: Slot, task: Task) -> list[Task]:
    """Return the running tasks that a stop-first update or drain has to stop before `task` may start."""
    if task.rollout == "moving":
        return [] if context.moves_start_first else [old for old in slot.live if old.leaving_since]
    if not context.clean(task):
        return []
    outdated = [old for old in slot.live if running(old) and not context.clean(old)]
    return [old for old in outdated if not context.starts_first or context.find_volume_obstacle(task, old)]


def _may_have_to_wait(context: ServiceContext, slot: Slot, task: Task) -> bool:
    """Return whether the new `task` has no node yet, and it is too early to decide whether it may start.

    If the scheduler finds no room for it, the slot's running task has to stop first. If its node was lost, the node
    that takes it may be one that boots, and starts its dependencies too.
    """
    follows_loss = task.resumes_after == "node_loss" and bool(context.service.spec.depends_on)
    return task.status.state < TaskState.ASSIGNED and (slot.runs or follows_loss)


def _stop_deadline(context: ServiceContext, slot: Slot, task: Task) -> float:
    """Return the time until which the task waits for the slot's older tasks to finish stopping, or 0 if none is
    stopping."""
    latest = 0.0
    for old in (*slot.tasks, *slot.leaving):
        if old.id == task.id or wanted(old) or not holds_resources(old):
            continue
        if node_lost(context.view, old.node_id):
            continue
        if context.exclusive_volume:
            return _NEVER
        timeout = max(STOP_TIMEOUT, stop_time(old) + KILL_MARGIN)
        latest = max(latest, max(task.meta.created_at, task.not_before) + timeout)
    return latest


def monitor_period(service: Service) -> float:
    """Return the seconds after reaching RUNNING during which an exit counts as a failure of the update."""
    config = rollout_config(service)
    monitor = DEFAULT_MONITOR if config.monitor is None else config.monitor
    return max(monitor, config.delay + 1.0) if config.delay >= monitor else monitor


def probation_end(service: Service, task: Task) -> float:
    """Return the time at which an update's running task has shown that it does not exit at once.

    The probation counts from the container's start, so a health check or a slow start shortens the wait. It takes at
    most half of the `monitor` period, so a kept old task is stopping before the update completes. Rollbacks, and
    updates that continue after failures, have none."""
    status = service.update_status
    if status is None or status.state.startswith("rollback"):
        return 0.0
    if rollout_config(service).failure_action == "continue":
        return 0.0
    starting = max(0.0, task.status.running_since - task.status.started_at) if task.status.started_at else 0.0
    return running_since(task) - starting + min(MAX_PROBATION, monitor_period(service) / 2)


def failed_rollout(context: ServiceContext, task: Task) -> bool:
    """Return whether the task counts as a failure of a rolling update.

    A task counts if the update created it and the task exited within the update's `monitor` period, or lost its trial.
    Exit code 0 counts only with a domain or the restart condition `any`, and a machine's reboot never does. The
    replacements of such a task are marked with `rollout="failed"`, and always count.
    """
    if task.rollout == "failed":
        return True
    if task.rollout not in ROLLED_OUT or task.status.state not in SELF_ENDED or lost_in_reboot(task):
        return False
    if is_rejected(task):
        return True
    may_complete = context.service.spec.task.restart.condition != "any" and not task.route_ports
    if task.status.state == TaskState.COMPLETE and may_complete:
        return False
    ran = ran_for(task)
    return ran is None or ran <= monitor_period(context.service)
