"""Queries about a job's progress, used by jobs, cron and `depends_on`."""

from collections.abc import Collection, Iterable, Sequence

from manager.core.state import View
from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.restarts import should_restart
from pyswarm.rules.tasks.states import age_order, by_slot, is_global, iteration_of, live, slot_key


def due(service: Service) -> bool:
    """Return whether the job's current run (iteration) should start. Iteration 0 of a cron job never does: the job
    waits for its first scheduled time."""
    return service.spec.cron is None or iteration_of(service) > 0


def tasks_of_iteration(tasks: Iterable[Task], iteration: int) -> list[Task]:
    return [t for t in tasks if (t.job_iteration or 0) == iteration and t.desired_state != TaskState.REMOVE]


def job_complete(view: View, service: Service) -> bool:
    """Return whether the job's current run has reached the required number of completed tasks."""
    if not due(service):
        return False
    tasks = tasks_of_iteration(view.tasks_of_service(service.id), iteration_of(service))
    done = [t for t in tasks if t.status.state == TaskState.COMPLETE]
    if not is_global(service):
        return len({t.slot for t in done}) >= service.spec.mode.total_completions
    nodes = {t.node_id for t in done}
    want = [node.id for node in view.nodes() if takes_new_tasks(node, service)]
    return bool(nodes) and all(id in nodes for id in want) and not any(live(t) for t in tasks)


def busy(tasks: Iterable[Task]) -> bool:
    """Return whether at least one of the tasks has neither ended nor been told to stop."""
    return any(live(t) for t in tasks)


def only_retrying(tasks: Iterable[Task]) -> bool:
    """Return whether all the tasks are waiting for the restart delay that follows a failure. Tasks that have ended or
    been told to stop are ignored."""
    return all(task.backoff and task.desired_state == TaskState.READY for task in tasks if live(task))


def free_slots(
    service: Service, tasks: Iterable[Task], now: float, exclude: Collection[str] = ()
) -> int | None:
    """Return how many more slots (parallel tasks) may start under the job's `max_concurrent`, or None if there is no
    limit.

    `tasks` are those of the current iteration. The slots with the keys in `exclude` are not counted."""
    mode = service.spec.mode
    if mode.kind != "replicated-job" or not mode.max_concurrent:
        return None
    counted = (t for t in tasks if t.desired_state != TaskState.REMOVE and slot_key(t) not in exclude)
    taken = sum(busy(slot) or _delayed(service, slot, now) for slot in by_slot(counted))
    return max(0, mode.max_concurrent - taken)


def _delayed(service: Service, slot: Sequence[Task], now: float) -> bool:
    """Return whether the slot is in the restart delay after a failed task."""
    newest = max(slot, key=age_order)
    return newest.not_before > now and should_restart(newest, service)
