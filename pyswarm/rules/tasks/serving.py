"""Reads from a service's running tasks how they fail to serve. Does no I/O.

The evidence is in the tasks: nodes report ports, answers and memory kills, and the leader adds what visitors get."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from pyswarm.docker import human
from pyswarm.objects import Reason, RouteAnswer, Service, Task
from pyswarm.rules.tasks import readiness, route_checks
from pyswarm.rules.tasks.restarts import REPEATED_KILLS, STABLE
from pyswarm.rules.tasks.startup import USUAL_START
from pyswarm.rules.tasks.states import live, running, running_since
from pyswarm.specs import ServiceSpec, ports_of_slot
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice

KILL_WINDOW = 3600.0
"""Memory kills are repeated if the last few fall within these seconds."""
START_WARNING_TIME = 600.0
"""Seconds for which a warning about a task's start is shown."""
_MAX_NAMED = 3


def replica_name(task: Task) -> str:
    return f"{task.service_name}.{task.slot or human.short(task.node_id)}"


def list_serving(tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks that get requests, in the order of their slots."""
    return sorted((task for task in tasks if live(task) and running(task)), key=lambda t: (t.slot, t.node_id))


def list_failing(tasks: Iterable[Task], code: Code = Code.REQUESTS_FAIL) -> list[Task]:
    """Return the serving tasks that have this kind of `request_failure`."""
    return [
        t for t in list_serving(tasks) if t.request_failure is not None and t.request_failure.code == code
    ]


def find_outage(tasks: Sequence[Task], address: str = "") -> Reason | None:
    """Return how the tasks fail their visitors, on any route or on that with this address; None if they do not.

    The reason has the argument `replicas` if other replicas still serve."""
    failures = {
        replica_name(task): task.request_failure
        for task in list_failing(tasks)
        if task.request_failure is not None and address in ("", task.request_failure.argument("address"))
    }
    if not failures:
        return None
    first = min(failures.values(), key=lambda failure: failure.since)
    if len(failures) == len(set(map(replica_name, list_serving(tasks)))):
        return first
    arguments = {argument.name: argument.value for argument in first.arguments}
    replicas = human.list_first(list(failures), _MAX_NAMED)
    return replace(
        reason(Code.REQUESTS_FAIL, *first.causes, **arguments, replicas=replicas), since=first.since
    )


@dataclass(frozen=True, slots=True)
class RouteFailure:
    """The last evidence that a task does not serve one of its routes."""

    task: Task
    address: str
    cause: Reason
    answer: RouteAnswer | None = None
    """None if only visitors' requests fail."""


def list_route_failures(task: Task) -> Iterator[RouteFailure]:
    """Yield the routes whose last check has failed, however long ago, and then the route whose visitors fail."""
    answers = {answer.address: answer for answer in task.status.answers}
    for route in route_checks.checked_routes(task):
        if (answer := answers.get(route.address)) and answer.is_failure:
            yield RouteFailure(task, route.address, route_checks.describe_failure(route, answer), answer)
    if (outage := task.request_failure) and outage.code == Code.REQUESTS_FAIL:
        yield RouteFailure(task, outage.argument("address"), outage)


def list_answered_routes(task: Task) -> set[str]:
    """Return the addresses of the task's routes, except those that have yet to be checked."""
    checked = {route.address for route in route_checks.checked_routes(task)}
    unanswered = checked - {answer.address for answer in task.status.answers}
    return {route.address for route in route_checks.judged_routes(task)} - unanswered


def find_closed_ports(spec: ServiceSpec, task: Task, now: float) -> Reason | None:
    """Return that a running task listens on none of its published ports, once it has had its time to start."""
    published, listening = _find_serving_ports(spec, task), task.status.listening_ports
    is_starting = now - task.status.started_at < USUAL_START and not task.status.missed_ports
    if listening is None or not published or published & set(listening) or task.status.health or is_starting:
        return None
    return _describe_closed_ports(task, published)


def find_wrong_port(service: Service, task: Task) -> Reason | None:
    """Return that a new, running task has finished its start on another port than the published one."""
    status = task.status
    if not status.listening_ports or not (status.missed_ports or status.health == "healthy"):
        return None
    listening = set(status.listening_ports)
    if task.awaited_ports is None:
        published = _find_serving_ports(service.spec, task)
        has_missed = bool(status.missed_ports and published) and published.isdisjoint(listening)
        is_server = bool(readiness.select_server_ports(listening))
        return _describe_closed_ports(task, published) if has_missed and is_server else None
    if service.previous_spec is None:
        return None
    # Only the former target is evidence against a replacement. Any other port may open long before the published one.
    closed = {
        port.new_target
        for port in readiness.list_retargeted_ports(service.previous_spec.endpoint, service.spec.endpoint)
        if port.old_target in listening and port.new_target in set(task.awaited_ports) - listening
    }
    return _describe_closed_ports(task, closed) if closed else None


def _find_serving_ports(spec: ServiceSpec, task: Task) -> frozenset[int]:
    """Return the task's `serving_ports` as they are published now. Ingress ports change without a new task."""
    endpoint = replace(spec.endpoint, ports=ports_of_slot(spec.endpoint.ports, task.slot))
    return readiness.serving_ports(replace(task, endpoint=endpoint))


def _describe_closed_ports(task: Task, closed: Collection[int]) -> Reason:
    listening = task.status.listening_ports
    return reason(
        Code.PUBLISHED_PORTS_CLOSED,
        replica=replica_name(task),
        ports=readiness.describe_ports(closed),
        others=readiness.describe_ports(listening[:_MAX_NAMED]) if listening else "",
    )


def describe_memory_kills(task: Task) -> Reason:
    count = task.status.memory_kills
    return reason(
        Code.MEMORY_KILLS,
        processes="1 process" if count == 1 else f"{count} processes",
        replica=replica_name(task),
        limit=task.spec.resources.limits.memory or "",
    )


def keeps_running_out_of_memory(task: Task, now: float) -> bool:
    """Return whether the task's memory kills repeat. They have stopped once twice their longest gap has passed."""
    times = task.status.memory_killed_at
    if len(times) < REPEATED_KILLS or times[-1] - times[0] > KILL_WINDOW:
        return False
    longest_gap = max(later - earlier for earlier, later in pairwise(times))
    return now - times[-1] < max(STABLE, 2 * longest_gap)


def list_start_warnings(spec: ServiceSpec, tasks: Iterable[Task], now: float) -> Iterator[str]:
    """Yield what speaks against new tasks that count as ready. Each kind is named once."""
    new = [task for task in list_serving(tasks) if now - running_since(task) < START_WARNING_TIME]
    missed = next(filter(None, (_describe_missed_ports(spec, task, now) for task in new)), None)
    failed_checks = (failed for task in new for failed in route_checks.failed_checks(task))
    failed_check = next((route_checks.describe_failure(*failed) for failed in failed_checks), None)
    for warning in filter(None, (missed, failed_check)):
        yield f"{warning}. {advice(warning, name=new[0].service_name)}"


def _describe_missed_ports(spec: ServiceSpec, task: Task, now: float) -> Reason | None:
    missed, listening = task.status.missed_ports, task.status.listening_ports or ()
    if not missed:
        return None
    if task.awaited_ports is None:  # a first task owes only one of its published ports
        reported = replace(task, status=replace(task.status, listening_ports=listening))
        return find_closed_ports(spec, reported, now)
    unpublished = readiness.published_ports(task) - {port.target_port for port in spec.endpoint.ports}
    if not (closed := set(missed) - set(listening) - unpublished):
        return None
    ports, seconds = readiness.describe_ports(closed), f"{task.patience:.0f}"
    return reason(Code.PORTS_MISSED, replica=replica_name(task), ports=ports, seconds=seconds)
