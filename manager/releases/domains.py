"""Decides whether a revision has broken a domain that worked before it. Does no I/O.

A trial judges only the service that has the domain. An API or a migration can break it too, so the domains are checked
once more when all awaited services run their new versions."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from manager.core.state import View
from manager.tasks.serving.trials import ERROR_PATIENCE
from pyswarm.objects import Reason, Service, StackRevision, Task
from pyswarm.rules.data.mounts import is_worth_keeping, may_hold_data, written_sources
from pyswarm.rules.services.convergence.progress import Progress, Verb, monitor, progress_deadline
from pyswarm.rules.tasks import route_checks, serving
from pyswarm.rules.tasks.serving import RouteFailure
from pyswarm.rules.tasks.states import ended_at, lost
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

DOUBT_PATIENCE = 25.0
"""Seconds to wait for a check's answer, and for suspicious requests to turn into an outage."""
RECOVERY_PATIENCE = 65.0
"""Seconds for a failure that a restart may explain. The proxies remember a quiet site's errors for a minute."""
_MAX_ASKED = 3
"""How many tasks of one service are checked."""


def list_serving_tasks(view: View, service: Service) -> list[Task]:
    tasks = serving.list_serving(view.tasks_of_service(service.id)) if service.spec.domains else []
    return [task for task in tasks if not lost(view.node(task.node_id))]


def select_stateful(view: View, names: Iterable[str]) -> list[Service]:
    """Return the services that hold data. A domain's errors do not show that one of them is at fault, and its old
    version may be unable to use what the new one has written."""
    services = filter(None, map(view.service_named, sorted(names)))
    return [service for service in services if _holds_data(view, service)]


def _holds_data(view: View, service: Service) -> bool:
    has_files = written_sources(service.spec) or any(map(is_worth_keeping, service.contents))
    return bool(has_files) and any(map(may_hold_data, view.tasks_of_service(service.id)))


@dataclass(frozen=True, slots=True)
class DomainCheck:
    """The check of a revision's `working_routes`, at a moment when no awaited service lags."""

    revision: StackRevision
    tasks: Sequence[Task]
    """The tasks to check."""
    stateful: Sequence[Service]
    """The changed services that hold data."""
    began: float
    """Answers from before this time may be about the old versions."""
    now: float

    @classmethod
    def of(
        cls,
        view: View,
        revision: StackRevision,
        awaited: Sequence[tuple[Service, Progress]],
        watched_since: float,
        now: float,
    ) -> DomainCheck:
        tasks = [
            task
            for service in view.stack(revision.stack).members(Service)
            for task in list_serving_tasks(view, service)[:_MAX_ASKED]
            if any(route.address in revision.working_routes for route in route_checks.judged_routes(task))
        ]
        began = max([watched_since, *(_settled_at(view, *pair) for pair in awaited)])
        return cls(revision, tasks, select_stateful(view, revision.changed), began, now)

    def list_tasks_to_ask(self) -> list[Task]:
        """Return the tasks that owe an answer, or whose failed check must be repeated."""
        return [
            task
            for task in self.tasks
            if self.now >= self.began > task.asked_at
            and (not self._has_answered(task) or self._find_failure(task))
        ]

    @property
    def failure(self) -> RouteFailure | None:
        failures = filter(None, map(self._find_failure, filter(self._has_answered, self.tasks)))
        return min(failures, key=self._patience, default=None)

    @property
    def is_over(self) -> bool:
        """Whether the domains have shown that they work, or have failed for too long."""
        if failure := self.failure:
            return self.now >= self.began + self._patience(failure)
        return self.now >= self.began + DOUBT_PATIENCE or not any(map(self._is_in_doubt, self.tasks))

    def describe(self, failure: RouteFailure, guarded: Iterable[str]) -> Reason:
        """Return the revision's failure. `guarded` are the services that it could roll back."""
        kept = sorted({service.spec.name for service in self.stateful}.intersection(guarded))
        return reason(Code.DOMAIN_BROKEN, failure.cause, stack=self.revision.stack, kept=", ".join(kept))

    def _has_answered(self, task: Task) -> bool:
        return task.status.answers_for >= self.began

    def _is_in_doubt(self, task: Task) -> bool:
        """The leader keeps asking a task that passes its checks only while its visitors' requests look suspicious."""
        is_suspect = bool(task.asked_at) and not route_checks.failed_checks(task)
        return is_suspect or not self._has_answered(task)

    def _find_failure(self, task: Task) -> RouteFailure | None:
        failures = serving.list_route_failures(task)
        return next(
            (failure for failure in failures if failure.address in self.revision.working_routes), None
        )

    def _patience(self, failure: RouteFailure) -> float:
        is_unavailable = failure.answer is not None and failure.answer.is_unavailable
        if self.stateful and is_unavailable:  # it may be migrating its data
            return max(progress_deadline(service) or float("inf") for service in self.stateful)
        is_error = failure.answer is not None and not is_unavailable
        return ERROR_PATIENCE if is_error and not self.stateful else RECOVERY_PATIENCE


def _settled_at(view: View, service: Service, progress: Progress) -> float:
    """Return when the service's new version took full effect.

    Halfway through the `monitor` period the old tasks have lost their traffic, and the answer still delays nothing."""
    if progress.verb == Verb.COMPLETED:
        return max(map(ended_at, view.tasks_of_service(service.id)), default=0.0)
    return progress.since + monitor(service) / 2 if progress.since else 0.0
