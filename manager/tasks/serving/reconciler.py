"""Decides which tasks get route checks, and stores each task's `trial` and `request_failure`."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.core.state import Changed, Key, Plan, View
from manager.tasks.serving import failures, neighbours
from manager.tasks.serving.traffic import RecentRequests
from manager.tasks.serving.trials import Judge
from manager.tasks.slots import monitor_period
from pyswarm.identity.workloads import PROVES_IT_SERVES
from pyswarm.objects import ProxyReport, Service, Task, TaskState, Trial
from pyswarm.rules.tasks import route_checks
from pyswarm.rules.tasks.states import live, running, running_since, slot_key
from pyswarm.rules.tasks.up_to_date import up_to_date

CHECK_PERIOD = 1.0
"""Seconds between looks at the proxies' reports while a task is in doubt."""
MAX_WITNESSES = 3
"""How many old tasks of other slots are checked while a new one fails."""


@dataclass
class ServingReconciler:
    reports: Mapping[str, ProxyReport]
    """The latest report of each node's proxy, which the caller keeps current."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        task = change.obj
        return [("serving", task.service_id)] if isinstance(task, Task) and _is_concerned(task) else []

    def everything(self, view: View) -> Iterable[Key]:
        return [("serving", service.id) for service in view.services_with_domains()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, recent = Plan(), RecentRequests(self.reports.values())
        for key in keys:
            if (service := view.get(Service, key[1])) is None:
                continue
            for task in _judge_service(view, service, recent, now):
                if task is not view.get(Task, task.id):
                    plan.put(task)
                if _is_in_doubt(task):
                    plan.wake_at(key, now + CHECK_PERIOD)
        return plan


def list_suspects(view: View, report: ProxyReport, reports: Iterable[ProxyReport]) -> list[Task]:
    """Return the tasks in a new `report` whose requests call for a check, and that have none yet.

    The reconciler runs only when objects change, so the dispatcher sets their `asked_at`."""
    failing = sorted(
        {count.task_id for count in report.recent if count.errors or 2 * count.answered < count.requests}
    )
    tasks = filter(None, (view.get(Task, task_id) for task_id in failing))
    unasked = [task for task in tasks if live(task) and not task.asked_at and _can_be_asked(view, task)]
    recent = RecentRequests(reports if unasked else ())
    return [task for task in unasked if failures.needs_check(task, recent)]


def _is_concerned(task: Task) -> bool:
    return bool(task.routes or task.asked_at or task.trial or task.request_failure)


def _is_in_doubt(task: Task) -> bool:
    """Return whether time or the proxies' next reports may change what is stored about the task."""
    if task.trial is not None:
        return running(task) or task.trial.failing_since > 0
    return running(task) and route_checks.has_answered(task)


def _can_be_asked(view: View, task: Task) -> bool:
    is_on_removed_node = bool(task.node_id) and view.node(task.node_id) is None
    return not is_on_removed_node and bool(route_checks.judged_routes(task))


def _judge_service(view: View, service: Service, recent: RecentRequests, now: float) -> list[Task]:
    """Return the service's live tasks as they should be stored. An unchanged one is the same object."""
    stored = view.tasks_of_service(service.id)
    old = [task for task in stored if running_since(task) and not up_to_date(service, task)]
    tasks = list(filter(live, stored))
    is_release = any(map(live, old)) or any(task.trial and not task.trial.same_version for task in tasks)
    rivals = old if is_release else list(filter(running, tasks))
    tasks = _advance_trials(view, service, tasks, rivals, recent, now)
    witnesses = _choose_witnesses(tasks, rivals)
    dependency = neighbours.find_stopped_dependency(view, service)
    judged: list[Task] = []
    for task in tasks:
        is_asked = _can_be_asked(view, task) and (task.id in witnesses or _has_open_question(task, recent))
        if is_asked != bool(task.asked_at):
            task = replace(task, asked_at=now if is_asked else 0.0)
        failure = failures.find_failure(task, recent, dependency, now) if running(task) else None
        judged.append(task if failure == task.request_failure else replace(task, request_failure=failure))
    return judged


def _has_open_question(task: Task, recent: RecentRequests) -> bool:
    """Every task is checked once at its start or for a new route, and then whenever there is a doubt."""
    if not running(task) or (task.asked_at and not route_checks.has_answered(task)):
        return True
    answered = {answer.address for answer in task.status.answers}
    has_new_route = any(route.address not in answered for route in route_checks.checked_routes(task))
    return has_new_route or failures.needs_check(task, recent)


def _advance_trials(
    view: View,
    service: Service,
    tasks: Sequence[Task],
    rivals: Sequence[Task],
    recent: RecentRequests,
    now: float,
) -> list[Task]:
    rival = next(filter(live, rivals), None) if PROVES_IT_SERVES.holds(service.spec) else None
    has_newcomer = rival is not None and any(task.status.state < TaskState.ASSIGNED for task in tasks)
    if not has_newcomer and not any(task.trial for task in tasks):
        return list(tasks)
    judge = Judge(
        old_tasks=rivals,
        new_tasks=[task for task in tasks if up_to_date(service, task)],
        recent=recent,
        monitor=monitor_period(service),
        neighbours_settled_at=neighbours.settled_at(view, service),
        now=now,
    )
    advanced: list[Task] = []
    for task in tasks:
        trial = task.trial
        if trial is None and rival is not None and task.status.state < TaskState.ASSIGNED:
            trial = Trial(same_version=up_to_date(service, rival))
        if trial is not None:
            is_candidate = up_to_date(service, task) and _can_be_asked(view, task)
            trial = judge.advance(task, trial) if is_candidate else None
        advanced.append(task if trial == task.trial else replace(task, trial=trial))
    return advanced


def _choose_witnesses(tasks: Sequence[Task], old: Sequence[Task]) -> set[str]:
    """Return the ids of the old tasks to check. A predecessor may have to stop first, so it is asked early."""
    waiting = [task for task in tasks if task.trial is not None and not running(task)]
    slots, serving = set(map(slot_key, waiting)), list(filter(live, old))
    witnesses = {task.id for task in serving if slot_key(task) in slots}
    if any(map(route_checks.failed_checks, waiting)) or (waiting and not witnesses):
        witnesses.update(sorted(task.id for task in serving)[:MAX_WITNESSES])
    return witnesses
