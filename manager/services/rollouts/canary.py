"""Decides whether a canary release continues or is rolled back, from the error rate that the nodes' reverse proxies
have measured.

`manager.services.rollouts.update` begins the canary phase of an update by starting a few tasks of the new
version next to the old ones. This module ends the phase.

The phase is timed from when the first new task reached RUNNING, and the proxies keep the request counters. Counts with
errors are also stored with the service, because a proxy's counters are lost with its node or agent.
"""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from manager.core.state import Changed, Key, Plan, View
from manager.mounts.volume_affinity import exclusive_volume
from manager.networks.members import serves_ingress
from manager.services.rollouts.update import rolled_back
from pyswarm.objects import ProxyReport, Reason, Service, Task, UpdateStatus
from pyswarm.rules.services import canary
from pyswarm.rules.tasks.states import SELF_ENDED, ended_at, is_global, lost, lost_in_reboot, running_since
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, task_error

CHECK_PERIOD = 2.0
"""Seconds between checks of the counters, which is how often agents report them."""
REPORT_WAIT = 30.0
"""Seconds by which the canary phase is extended if some node's proxy has not yet reported its request counters, for
example after a change of leader."""
MIN_ERRORS = 5
"""The fewest errors that can roll a canary back before its duration is over."""
_SIGMAS = 3.0


def promoted(service: Service, now: float, untested: Reason | None = None) -> Service:
    """Return the service with its canary phase ended, so that its update continues. If the new version could not be
    tested, for example because it got no requests, `untested` gives the reason to show to the user."""
    status = service.update_status
    if status is not None and status.state == "updating":
        status = replace(status, progressed_at=now, canary_untested=untested)
    return replace(service, in_canary=False, update_status=status)


def clearly_above(errors: int, requests: int, limit: float) -> bool:
    """Return whether the number of errors is more than three standard deviations above what the error rate `limit`
    would give for this many requests, so that chance is an unlikely explanation. Always False for fewer than
    `MIN_ERRORS` errors."""
    return errors >= MIN_ERRORS and errors > requests * limit + _SIGMAS * math.sqrt(
        requests * limit * (1 - limit)
    )


@dataclass
class CanaryReconciler:
    reports: Mapping[str, ProxyReport]
    """The latest report of each node's proxy, which the caller keeps current."""
    _leading_since: float = field(default=math.inf, init=False)
    """When this leader first looked at a canary. The proxies get `REPORT_WAIT` from then, too."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        service = view.get(Service, obj.service_id) if isinstance(obj, Task) else obj
        return (("service", service.id),) if isinstance(service, Service) and service.in_canary else ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services() if service.in_canary]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        self._leading_since = min(self._leading_since, now)
        for key in keys:
            service = view.get(Service, key[1])
            if service is None or not service.in_canary or service.pending_delete:
                continue
            if decided := self._verdict(view, service, now):
                plan.put(decided)
            if decided is None or decided.in_canary:
                plan.wake_at(key, _next_check(view, service, now))
        return plan

    def _verdict(self, view: View, service: Service, now: float) -> Service | None:
        """Decide the outcome of the service's canary phase. Returns the service's new record, in which the update
        continues, is rolled back, or has new counts. Returns None if nothing changes."""
        settings, tasks = canary.current(service), view.tasks_of_service(service.id)
        if settings is None:
            return promoted(service, now)
        if crash := _crash(service, tasks):
            return rolled_back(view, service, crash, now)
        new, old = canary.versions(service, tasks)
        previous, status = service.previous_spec, service.update_status
        if previous is None or status is None:
            return None
        if not old and (previous.task, previous.domains) == (service.spec.task, service.spec.domains):
            return promoted(service, now)  # the new version was withdrawn
        is_cut_short = not old and _leaves_no_old_task(view, service, settings.weight, status)
        if not new and not is_cut_short:
            return None
        requests, errors = self._counts(view, {task.id for task in new})
        requests, errors = max(requests, service.canary_requests), max(errors, service.canary_errors)
        expired = is_cut_short or now >= self._end_time(
            view, min(map(running_since, new)) + settings.duration
        )
        limit = settings.max_error_rate
        if clearly_above(errors, requests, limit) or (expired and errors > requests * limit):
            cause = reason(Code.CANARY_FAILED, errors=errors, requests=requests, limit=canary.percent(limit))
            return rolled_back(view, service, cause, now)
        if is_cut_short:
            return promoted(service, now, reason(Code.CANARY_NO_OLD_TASKS))
        if not expired:
            counted = replace(service, canary_requests=requests, canary_errors=errors)
            return counted if errors and counted != service else None
        return promoted(service, now, None if requests else reason(Code.CANARY_NO_REQUESTS))

    def _counts(self, view: View, task_ids: Collection[str]) -> tuple[int, int]:
        reports = (report for id, report in self.reports.items() if serves_ingress(view, view.node(id)))
        found = [each for report in reports for each in report.tasks if each.task_id in task_ids]
        return sum(each.requests for each in found), sum(each.errors for each in found)

    def _end_time(self, view: View, planned: float) -> float:
        """Return when the phase ends, which is later than `planned` while counters are missing."""
        proxies = [node for node in view.nodes() if serves_ingress(view, node)]
        if proxies and all(map(lost, proxies)):
            return math.inf  # no request can reach the canary
        if all(node.id in self.reports or lost(node) for node in proxies):
            return planned
        return max(planned, self._leading_since) + REPORT_WAIT


def _next_check(view: View, service: Service, now: float) -> float:
    """Return when the counters are due to be read again, or the phase to end."""
    settings, (new, _) = service.spec.canary, canary.versions(service, view.tasks_of_service(service.id))
    end = min(map(running_since, new)) + settings.duration if settings and new else math.inf
    return end if now < end < now + CHECK_PERIOD else now + CHECK_PERIOD


def _leaves_no_old_task(view: View, service: Service, weight: float, status: UpdateStatus) -> bool:
    """Return whether the service's own settings leave no old task. If a fault took them, the canary is still judged."""
    if service.spec.stopped or not (is_global(service) or service.replicas):
        return True
    takes_every_slot = math.ceil(round(weight * status.total, 6)) >= status.total > 0
    return takes_every_slot and bool(status.stop_first or exclusive_volume(view, service))


def _crash(service: Service, tasks: Sequence[Task]) -> Reason | None:
    """Return the failure of a new task that has exited or failed to start during the update; None if there is none."""
    status = service.update_status
    if status is None:
        return None
    for task in tasks:
        if (
            task.status.state in SELF_ENDED
            and not lost_in_reboot(task)
            and ended_at(task) >= status.started_at
            and up_to_date(service, task)
        ):
            return reason(Code.TASK_FAILED, task_error(task.status), task=task.id)
    return None
