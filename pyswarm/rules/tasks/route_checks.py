"""Defines a route check: the GET with which a node asks one of its tasks whether it serves a domain. Does no I/O."""

from pyswarm.objects import Reason, RouteAnswer, Task
from pyswarm.rules.tasks.rehearsals import remove_suffix
from pyswarm.specs import NO_CHECK, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

TIMEOUT = 10.0
"""Seconds after which a check has got no answer."""
MAX_CHECKS = 16
"""The most routes of one task that are checked."""


def judged_routes(task: Task) -> list[Route]:
    """Return the routes whose failed requests count against the task."""
    return [route for route in task.routes if route.check != NO_CHECK]


def checked_routes(task: Task) -> list[Route]:
    """Return the routes that the task's node checks. A gRPC server has no page to request."""
    return [route for route in judged_routes(task) if route.protocol != "h2c"][:MAX_CHECKS]


def check_path(route: Route) -> str:
    if route.check:
        return route.check
    return "/" if route.strip_prefix else route.path.removesuffix("*")


def check_host(route: Route) -> str:
    return remove_suffix(route.host).replace("*", "www")


def has_answered(task: Task) -> bool:
    """Return whether `TaskStatus.answers` are from the checks that the managers have asked for last."""
    return bool(task.asked_at) and task.status.answers_for == task.asked_at


def answer_of(task: Task, route: Route) -> RouteAnswer | None:
    """Return the task's current answer for a route, or None if it has none."""
    answers = task.status.answers if has_answered(task) else ()
    return next((answer for answer in answers if answer.address == route.address), None)


def failed_checks(task: Task) -> list[tuple[Route, RouteAnswer]]:
    """Return the routes whose current answer is a failure, each with that answer."""
    answered = ((route, answer_of(task, route)) for route in checked_routes(task))
    return [(route, answer) for route, answer in answered if answer is not None and answer.is_failure]


def describe_failure(route: Route, answer: RouteAnswer) -> Reason:
    outcome = f"status {answer.status}" if answer.status else "no answer"
    return reason(Code.CHECK_FAILS, path=check_path(route), host=remove_suffix(route.host), answer=outcome)
