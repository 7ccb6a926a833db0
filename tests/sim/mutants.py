"""`python -m tests.sim.mutants`: plausible bugs, one by one, and whether the simulation finds each.

A bug is patched into the running code, never into the files. It counts as found if one of the first `--seeds` histories
fails. A bug that survives means that an invariant or a kind of fault is missing.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from unittest.mock import patch

from manager.core import controller as controller_module
from manager.core.state import Reconciler, State, View
from manager.data.moves import moves as volume_migration
from manager.dispatcher import records
from manager.mounts import volume_affinity
from manager.networks.allocator import allocator
from manager.nodes import eviction
from manager.scheduler import filters, scheduler
from manager.services import reconciler as service_reconciler
from manager.services.modes import cron, global_, replicated
from manager.services.rollouts import capacity, drain, preflight, replacement, update
from manager.store import Fence, Store
from manager.tasks import jobs_state, overlaps, reaper, slots
from pyswarm.objects import Node, NodeState, Reason, Service, Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.services.convergence import progress
from pyswarm.rules.tasks import restarts, up_to_date
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.tasks.states import running
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.sim import cluster
from tests.sim.history import Outcome, play

Bug = Callable[[ExitStack], None]
"""Patches the bug in for as long as the stack is open."""


def _set(target: object, name: str, value: object) -> Bug:
    def apply(stack: ExitStack) -> None:
        stack.enter_context(patch.object(target, name, value))

    return apply


def _both(*bugs: Bug) -> Bug:
    def apply(stack: ExitStack) -> None:
        for bug in bugs:
            bug(stack)

    return apply


def _always(answer: object) -> Callable[..., object]:
    """Return a function that always returns the same value."""

    def function(*args: object, **kwargs: object) -> object:
        del args, kwargs
        return answer

    return function


class _Unfenced(controller_module.Controller):
    """A controller that does not check its leadership when it commits."""

    def __init__(
        self,
        store: Store,
        state: State,
        reconcilers: Sequence[Reconciler],
        clock: Clock,
        fence: Fence | None = None,
    ) -> None:
        del fence
        super().__init__(store, state, reconcilers, clock, None)


class _VersionMatcher(up_to_date.Matcher):
    """Treats every new version of a spec as a change that replaces the task."""

    def clean(self, task: Task) -> bool:
        return task.spec_version == self.service.spec_version


def _remove_too_many(context: slots.ServiceContext, every: object, count: int) -> list[slots.Slot]:
    del every
    return [slots.Slot(f"{context.service.id}/{n}", n, "") for n in range(1, count + 1)]


def _keep_slot_as_history(context: slots.ServiceContext, slot: slots.Slot) -> None:
    for task in list(slot.tasks):
        context.set_desired_state(slot, task, TaskState.SHUTDOWN)


def _replace_at_once(context: slots.ServiceContext, slot: slots.Slot, start_first: bool) -> None:
    """Replace a task as a start-first update would, but without keeping the old task."""
    del start_first
    new = slots.create(context, slot)
    for task in slot.live:
        if task.id != new.id:
            context.set_desired_state(slot, task, TaskState.SHUTDOWN)
    slots.release(context, slot)


def _any_volume(view: View, service: Service) -> str:
    """Treat every volume as one that only one task may use, even if it is read-only or replicas already share it."""
    del view
    return next((mount.source for mount in service.spec.task.container.mounts), "")


_unplaced_successor = update._unplaced_successor
"""The real function, for the mutant that wraps it."""


def _starting_successor(context: slots.ServiceContext, slot: slots.Slot) -> Task | None:
    """Treat a start-first successor that already has a node as one that found no room."""
    starting = (t for t in slot.live if t.rollout == "replacing" and context.clean(t) and not running(t))
    return next(starting, None) if context.starts_first else _unplaced_successor(context, slot)


class _NoRoomForTwo(capacity.CapacityCheck):
    """Never finds room for a successor while its predecessor runs."""

    def reason_after_stop(self, slot: slots.Slot) -> Reason | None:
        return None if self.fits_in_place(slot) else super().reason_while_running(slot)

    def reason_while_running(self, slot: slots.Slot) -> Reason | None:
        del slot
        return reason(Code.INSUFFICIENT_MEMORY)


def _reap_unless_preparing(task: Task) -> bool:
    return task.status.state != TaskState.PREPARING


def _latest_report(old: TaskStatus, new: TaskStatus) -> TaskStatus:
    del old
    return new


def _ignore_availability(node: Node, service: Service) -> bool:
    return node.status.state == NodeState.READY and node_matches(
        service.spec.task.placement.constraints, node
    )


MUTANTS: dict[str, Bug] = {
    "a successor does not wait for its predecessor to stop": _set(slots, "_stop_deadline", _always(0.0)),
    "timers are lost": _set(slots.ServiceContext, "wake_at", _always(None)),
    "tasks stay on nodes that are down": _set(eviction, "_evict_from_down_node", _always([])),
    "a drain stops all replicas together": _set(drain, "must_leave", _always(False)),
    "a drain ignores the replicas that are down": _set(drain, "_is_down", _always(False)),
    "tasks stay on drained nodes": _set(eviction, "_shut_down", _always([])),
    "scaling down shuts down, but does not remove": _set(
        slots.ServiceContext, "remove", _keep_slot_as_history
    ),
    "slot numbers in use are given again": _set(replicated, "new_slots", _remove_too_many),
    "an update ignores its parallelism": _set(update, "_in_flight", _always(None)),
    "start-first stops the old task at once": _set(replacement, "begin", _replace_at_once),
    "start-first falls back to stop-first for a shared volume": _set(slots, "exclusive_volume", _any_volume),
    "two tasks share a volume unasked": _set(overlaps, "is_requested", _always(True)),
    "two tasks share a database": _set(overlaps, "find_task_obstacle", _always(None)),
    "an explicit start-first is ignored for a volume": _set(overlaps, "is_requested", _always(False)),
    "start-first falls back to stop-first although a node has room": _both(
        _set(update, "_unplaced_successor", _starting_successor),
        _set(update, "CapacityCheck", _NoRoomForTwo),
    ),
    "stop-first stops the old task before the new one has its image": _set(
        replacement, "_prepares_early", _always(False)
    ),
    "an update makes room before the new task has its image": _set(preflight, "passed", _always(True)),
    "an update does not see its failures": _both(
        _set(update, "failed_rollout", _always(False)),
        _set(update, "_stuck", _always([])),
    ),
    "an update forgets the slots it did not get to": _set(update, "_outdated", _always(False)),
    "depends_on is not waited for": _set(slots, "unmet", _always(None)),
    "running tasks are reaped": _set(reaper, "reapable", _reap_unless_preparing),
    "task history is never pruned": _set(reaper, "_reap_slot", _always([])),
    "a removed service's tasks are left": _set(reaper, "_remove_service", _always([])),
    "a job forgets the slots that wait for their delay": _set(jobs_state, "_delayed", _always(False)),
    "global services stay where they do not fit any more": _set(global_, "keeps_tasks", _always(True)),
    "a returning node is not noticed": _set(service_reconciler, "_keys_of_node", _always([])),
    "a new leader reconciles no service": _set(
        service_reconciler.ServiceOrchestrator, "everything", _always([])
    ),
    "the timers of slots are ignored": _set(service_reconciler, "_reconcile_slot", _always(None)),
    "an ended task keeps its slot": _set(restarts, "should_restart", _always(False)),
    "every version of a spec looks the same": _set(up_to_date, "same_work", _always(True)),
    "the scheduler ignores what nodes can hold": _both(
        _set(filters, "reason_against", _always(None)),
        _set(scheduler, "reason_against", _always(None)),
        _set(filters, "dynamic_reason", _always(None)),
        _set(filters, "resources", _always("")),
    ),
    "the node of a slot's volumes is not recorded": _set(volume_affinity.Homes, "settle", _always([])),
    "a slot starts where its volumes are not": _set(volume_affinity.Homes, "of", _always(())),
    "tasks stay though their volume is elsewhere": _set(eviction, "_has_volumes", _always(True)),
    "a returning node's healthy tasks are restarted": _set(records, "keep_survivors", _always(None)),
    "reports go back in time": _set(records, "merged", _latest_report),
    "a deposed leader may write": _set(cluster, "Controller", _Unfenced),
    "a cron job does not wait for the run before": _set(cron, "_obstacle", _always(None)),
    "a removed service waits for nodes that are down": _set(reaper, "node_lost", _always(False)),
    "a removed network waits for nodes that are down": _set(allocator, "lost", _always(False)),
    "a command waits for nodes that are down": _set(progress, "lost", _always(False)),
    "a command takes every new spec version for a change": _set(progress, "Matcher", _VersionMatcher),
    "a slot that fits nowhere holds up the update": _set(update, "fits_nowhere", _always(False)),
    "start-first waits for room that the old task has": _set(update, "_free_capacity", _always(None)),
    "an update stops a task whose successor fits nowhere": _set(
        capacity.CapacityCheck, "reason_after_stop", _always(None)
    ),
    "an update that was paused for lack of capacity never resumes": _set(update, "held_up", _always(False)),
    "a successor waits for nodes that are down": _set(slots, "node_lost", _always(False)),
    "a command waits for nodes that are paused": _set(progress, "takes_new_tasks", _ignore_availability),
    "a volume waits for the node that it was to move to": _set(
        volume_migration, "_abandon_reason", _always("")
    ),
}
"""For each bug's name, the function that patches it in."""

KNOWN_SEEDS: dict[str, int] = {
    "a successor does not wait for its predecessor to stop": 4,
    "timers are lost": 0,
    "tasks stay on nodes that are down": 0,
    "tasks stay on drained nodes": 0,
    "a drain stops all replicas together": 9_000_000,
    "a drain ignores the replicas that are down": 9_000_005,
    "scaling down shuts down, but does not remove": 1,
    "slot numbers in use are given again": 2,
    "an update ignores its parallelism": 6,
    "start-first stops the old task at once": 0,
    "start-first falls back to stop-first for a shared volume": 35,
    "two tasks share a volume unasked": 10_000_001,
    "two tasks share a database": 10_000_004,
    "an explicit start-first is ignored for a volume": 10_000_000,
    "start-first falls back to stop-first although a node has room": 13,
    "stop-first stops the old task before the new one has its image": 6,
    "an update makes room before the new task has its image": 0,
    "an update does not see its failures": 8,
    "an update forgets the slots it did not get to": 10,
    "depends_on is not waited for": 1,
    "running tasks are reaped": 0,
    "task history is never pruned": 0,
    "a removed service's tasks are left": 0,
    "a job forgets the slots that wait for their delay": 11,
    "global services stay where they do not fit any more": 69,
    "a returning node is not noticed": 6,
    "a new leader reconciles no service": 20,
    "the timers of slots are ignored": 0,
    "an ended task keeps its slot": 0,
    "every version of a spec looks the same": 10,
    "the scheduler ignores what nodes can hold": 8,
    "the node of a slot's volumes is not recorded": 0,
    "a slot starts where its volumes are not": 0,
    "tasks stay though their volume is elsewhere": 8,
    "a returning node's healthy tasks are restarted": 45,
    "reports go back in time": 6,
    "a deposed leader may write": 0,
    "a cron job does not wait for the run before": 11,
    "a removed service waits for nodes that are down": 1,
    "a removed network waits for nodes that are down": 11,
    "a command waits for nodes that are down": 10,
    "a command takes every new spec version for a change": 34,
    "a slot that fits nowhere holds up the update": 75,
    "start-first waits for room that the old task has": 46,
    "an update stops a task whose successor fits nowhere": 20,
    "an update that was paused for lack of capacity never resumes": 719,
    "a successor waits for nodes that are down": 444,
    "a command waits for nodes that are paused": 8,
    "a volume waits for the node that it was to move to": 15,
}
"""For each bug, a seed that found it, as this module prints it. That seed is tried first. If it no longer
finds the bug, because the managers have changed, all other seeds are tried."""


def find_failure(name: str, seeds: Sequence[int]) -> Outcome | None:
    """Return the outcome of the first history that fails with the bug patched in, or None."""
    rare = [KNOWN_SEEDS[name]] if name in KNOWN_SEEDS else []
    with ExitStack() as stack:
        MUTANTS[name](stack)
        for seed in (*rare, *seeds):
            outcome = play(seed)
            if outcome.error is not None:
                return outcome
    return None


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.mutants", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="histories tried for each bug (default 200)")
    parser.add_argument("--only", default="", help="bugs whose name has this in it")
    options = parser.parse_args()
    survivors: list[str] = []
    for name in MUTANTS:
        if options.only not in name:
            continue
        outcome = find_failure(name, range(options.seeds))
        if outcome is None:
            survivors.append(name)
        found = f"seed {outcome.seed}: {str(outcome.error)[:90]}" if outcome else "SURVIVES"
        print(f"{name:52}  {found}", flush=True)
    print(f"{len(survivors)} survive" if survivors else "all found")
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main())
