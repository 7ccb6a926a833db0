"""Compares an update's new task with the old ones, and rejects it if it fails where they answer.

A trial has two parts. The task's node holds it back from visitors while it fails a route check. Once it is RUNNING, its
visitors' requests are watched for the update's `monitor` period. Either way, a failure that old tasks share is not the
release's fault, and ends the trial. A rejected task fails as a crashed one does, so `failure_action` applies.

A task that joins others of its own version has only the first part, and cannot lose it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from manager.tasks.awaited_ports import MIN_PATIENCE
from manager.tasks.serving.traffic import MIN_ERRORS, RecentRequests, Requests
from pyswarm.objects import Reason, RouteAnswer, Task, Trial
from pyswarm.rules.tasks import route_checks, startup
from pyswarm.rules.tasks.states import ended_at, live, running, running_since
from pyswarm.specs import Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

ERROR_PATIENCE = 15.0
"""Seconds for which a new task may answer with an error before it is rejected."""
QUIET_PATIENCE = 60.0
"""Seconds for which a trial stays open while its few visitors have got only errors."""
VISITOR_WAIT = 5.0
"""The most seconds for which an update waits until its first task has answered a visitor."""
NEIGHBOUR_PATIENCE = 300.0
"""The most seconds of errors that are put down to other services of the stack, which may never get ready."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Judge:
    """Judges the trials of one service at one moment."""

    old_tasks: Sequence[Task]
    """The rivals: the tasks of earlier specs that have been RUNNING, also ended ones, or else those that run."""
    new_tasks: Sequence[Task]
    """The live tasks of the current spec."""
    recent: RecentRequests
    monitor: float
    neighbours_settled_at: float
    """When the services that this one may need last changed; infinite while one does."""
    now: float

    def advance(self, task: Task, trial: Trial) -> Trial | None:
        """Return the task's next `trial`; None if it is over."""
        if trial.rejection is not None:
            return trial
        if trial.same_version:
            return None if running(task) else self._watch_checks(task, trial)
        trial = replace(trial, served_routes=self._find_served_routes(task, trial))
        trial = replace(trial, awaits_visitors=self._awaits_visitors(task, trial))
        return self._watch_visitors(task, trial) if running(task) else self._watch_checks(task, trial)

    def _find_served_routes(self, task: Task, trial: Trial) -> tuple[str, ...]:
        """The proxies forget a task that has stopped, so the trial keeps what they said last."""
        old_ids, served = [old.id for old in self.old_tasks if live(old)], set(trial.served_routes)
        for route in route_checks.judged_routes(task):
            requests = self.recent.of(old_ids, route.address)
            if requests.are_served:
                served.add(route.address)
            elif requests.errors:
                served.discard(route.address)
        return tuple(sorted(served))

    def _awaits_visitors(self, task: Task, trial: Trial) -> bool:
        """The proxies report once a second, and an update could replace every replica meanwhile."""
        if running(task) and self.now >= running_since(task) + VISITOR_WAIT:
            return False
        new_ids = [new.id for new in self.new_tasks]
        served = (self.recent.of(new_ids, address).are_served for address in trial.served_routes)
        return bool(trial.served_routes) and not any(served)

    def _watch_checks(self, task: Task, trial: Trial) -> Trial | None:
        failed = route_checks.failed_checks(task)
        if not failed:
            return replace(trial, failing_since=0.0)
        trial = replace(trial, failing_since=trial.failing_since or self.now)
        blamed = [(route, answer) for route, answer in failed if self._old_tasks_answer(task, route)]
        if not blamed:
            still_asked = any(live(old) and not route_checks.has_answered(old) for old in self._asked(task))
            return trial if still_asked and self._failing_for(trial) < ERROR_PATIENCE else None
        route, answer = min(blamed, key=lambda pair: pair[1].is_unavailable)
        if self._failing_for(trial) < _patience(task, answer):
            return trial
        if trial.same_version:
            return None
        if answer.is_unavailable and startup.has_unlimited_start(task):
            return trial  # a stop could interrupt a migration, so only the update's deadline ends this wait
        return _rejected(trial, route_checks.describe_failure(route, answer))

    def _watch_visitors(self, task: Task, trial: Trial) -> Trial | None:
        by_route = {address: self.recent.of([task.id], address) for address in trial.served_routes}
        failing = {address: r for address, r in by_route.items() if r.errors and not r.are_served}
        if not failing:
            is_over = self.now >= running_since(task) + self.monitor
            return None if is_over else replace(trial, failing_since=0.0)
        trial = replace(trial, failing_since=trial.failing_since or self.now)
        # The wait lets a common cause show in the old tasks too, and a service that starts get ready.
        if self._failing_for(trial) < ERROR_PATIENCE:
            return trial
        # Its check passed a moment ago. If that fails now and no old task is left, anything may be the cause.
        if route_checks.failed_checks(task) and not any(map(live, self.old_tasks)):
            return None
        for address, requests in failing.items():
            if _speak_against_release(requests):
                cause = reason(Code.REQUESTS_FAIL, address=address, percent=requests.percent_unanswered)
                return _rejected(trial, cause)
        is_undecided = any(not r.answered and not r.nearly_all_fail for r in failing.values())
        return trial if is_undecided and self._failing_for(trial) < QUIET_PATIENCE else None

    def _failing_for(self, trial: Trial) -> float:
        """Return the seconds of failure that count. A new version may need a database or migration that changes too."""
        neighbours_end = min(self.neighbours_settled_at, trial.failing_since + NEIGHBOUR_PATIENCE)
        return self.now - max(trial.failing_since, neighbours_end)

    def _asked(self, task: Task) -> list[Task]:
        """Return the old tasks that were checked during this trial. Stopped ones count only if none is left."""
        asked = [old for old in self.old_tasks if old.asked_at]
        return list(filter(live, asked)) or [old for old in asked if ended_at(old) >= task.meta.created_at]

    def _old_tasks_answer(self, task: Task, route: Route) -> bool:
        answers = [answer for old in self._asked(task) if (answer := route_checks.answer_of(old, route))]
        return bool(answers) and not any(answer.is_failure for answer in answers)


def _speak_against_release(requests: Requests) -> bool:
    only_errors = not requests.answered and requests.errors >= MIN_ERRORS
    is_total = requests.nearly_all_fail or only_errors
    return requests.lose_several_pages or (is_total and requests.is_more_than_a_broken_page)


def _patience(task: Task, answer: RouteAnswer) -> float:
    return (task.patience or MIN_PATIENCE) if answer.is_unavailable else ERROR_PATIENCE


def _rejected(trial: Trial, cause: Reason) -> Trial:
    return replace(trial, rejection=reason(Code.FAILS_UNLIKE_OLD_TASKS, cause))
