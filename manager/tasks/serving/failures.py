"""Decides whether a running task fails its visitors. Nothing is restarted for that: only the verdict changes.

The counters alone cannot tell an outage from a crawler on one broken page, or a hang from slow downloads. So a task
with suspicious requests gets a route check, and its answer decides:

    the check fails    many requests must fail, or nearly all wait; without requests, it is only a warning
    otherwise          nearly all requests must fail, on several pages or on one that has worked;
                       or many, on several pages that have worked
"""

from manager.tasks.serving.traffic import RecentRequests, Requests
from pyswarm.objects import Reason, RouteAnswer, Task
from pyswarm.rules.tasks import route_checks
from pyswarm.rules.tasks.states import running_since
from pyswarm.specs import Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, same, started

WARM_UP = 15.0
"""Seconds for which a task's failed checks mean nothing unless visitors fail too."""
_PERCENT_STEP = 10
"""The smallest change of the share that is worth a write to the store."""


def needs_check(task: Task, recent: RecentRequests) -> bool:
    """Return whether the task's requests or its last answers raise a doubt."""
    for route in route_checks.judged_routes(task):
        requests, answer = recent.of([task.id], route.address), route_checks.answer_of(task, route)
        if requests.are_suspicious or (answer is not None and answer.is_failure and not requests.are_served):
            return True
    return False


def find_failure(task: Task, recent: RecentRequests, dependency: str, now: float) -> Reason | None:
    """Return the task's next `request_failure`. `dependency` names a service that it needs and that is down, if any."""
    if not route_checks.has_answered(task):
        return task.request_failure if task.asked_at else None
    found = [
        failure
        for route in route_checks.judged_routes(task)
        if (failure := _judge_route(task, route, recent.of([task.id], route.address), dependency, now))
    ]
    worst = min(found, key=lambda failure: failure.code != Code.REQUESTS_FAIL, default=None)
    return (
        task.request_failure
        if same(worst, task.request_failure)
        else started(worst, task.request_failure, now)
    )


def _judge_route(task: Task, route: Route, requests: Requests, dependency: str, now: float) -> Reason | None:
    answer, stored_percent = route_checks.answer_of(task, route), _stored_percent(task, route)
    check = route_checks.describe_failure(route, answer) if answer and answer.is_failure else None
    if requests.are_served and not (check and requests.many_fail):
        return None
    if _is_outage(requests, answer):
        percent = requests.percent_unanswered
        if percent < 100 and abs(percent - stored_percent) < _PERCENT_STEP:
            percent = stored_percent
    elif stored_percent and (check or requests.errors > requests.answered):
        percent = stored_percent  # an outage does not end because its visitors have given up
    else:
        return check if now >= running_since(task) + WARM_UP else None
    return reason(Code.REQUESTS_FAIL, check, address=route.address, percent=percent, dependency=dependency)


def _is_outage(requests: Requests, answer: RouteAnswer | None) -> bool:
    if answer is not None and answer.is_failure:
        # An API may always answer its check with an error, so one more error is no outage. A hang lets few requests in.
        is_confirmed = requests.total > 1 or not answer.status
        return requests.many_fail or (requests.nearly_all_fail_or_wait and is_confirmed)
    return requests.lose_several_pages or (requests.nearly_all_fail and requests.is_more_than_a_broken_page)


def _stored_percent(task: Task, route: Route) -> int:
    """Return the share of the route's requests that were last found to fail; 0 unless it has an outage."""
    failure = task.request_failure
    if failure is None or failure.argument("address") != route.address:
        return 0
    return int(failure.argument("percent"))
