"""Decides when a task without a health check is ready: once it listens where its predecessor did. Does no I/O.

The managers choose `Task.awaited_ports` (`manager.tasks.awaited_ports`), and the task's node waits for them."""

from collections.abc import Collection, Iterable, Set
from typing import NamedTuple

from pyswarm.identity.workloads import PROVES_IT_SERVES
from pyswarm.objects import Reason, Task
from pyswarm.rules.tasks import route_ports, startup
from pyswarm.rules.tasks.states import running
from pyswarm.specs import ContainerSpec, EndpointSpec, ServiceSpec
from pyswarm.status.codes import Code

FIRST_RANDOM_PORT = 32768
"""The start of Linux's `ip_local_port_range`, from which a server gets its port if it asks for any."""
BUSY_FACTOR = 3
"""A first task that is busy gets this multiple of its `patience` to open a published port."""
_DEBUGGER_PORTS = frozenset((2345, 5005, 5678, 5858, 9003, 9229, 40000))
"""The usual ports of Delve, Java's JDWP, debugpy, Node.js and Xdebug. They open only while someone debugs."""
_SETTLE_TIME = 15.0
"""Seconds for which a task that has finished its start may still open its domain's port."""
_SLOW_START = startup.USUAL_START - 5
"""A little less than the time after which a command shows a closed port, and says how long it will wait."""


def has_own_listeners(task: Task) -> bool:
    """Return whether the task's listening ports are evidence about it. Those of a shared namespace are not."""
    is_service = PROVES_IT_SERVES.holds(task) and bool(task.service_id) and task.job_iteration is None
    return is_service and bool(task.networks)


def published_ports(task: Task) -> frozenset[int]:
    """Return the container's side of the task's published TCP ports."""
    return frozenset(port.target_port for port in task.endpoint.ports if port.protocol == "tcp")


def serving_ports(task: Task) -> frozenset[int]:
    """Return the published ports of which the task must open one to be of use; none if it may serve otherwise."""
    has_other_protocol = any(port.protocol != "tcp" for port in task.endpoint.ports)
    if has_other_protocol or task.route_ports:
        return frozenset()
    return published_ports(task) - _DEBUGGER_PORTS


def select_server_ports(ports: Collection[int]) -> frozenset[int]:
    """Return the ports that are neither random nor a debugger's."""
    return frozenset(port for port in ports if port < FIRST_RANDOM_PORT) - _DEBUGGER_PORTS


def declared_ports(task: Task) -> frozenset[int]:
    """Return the container's TCP ports that are published, or that a domain leads to."""
    return published_ports(task) | route_ports.of_task(task)


def missing_ports(task: Task, listening: Set[int]) -> frozenset[int]:
    """Return the awaited ports that a task which is `listening` on these still has to open.

    A release that listens on a newly declared port may have moved there, so it owes only the ports that it declares."""
    awaited, declared = frozenset(task.awaited_ports or ()), declared_ports(task)
    if (declared - awaited) & listening:
        awaited &= declared
    return awaited - listening


def find_unpublished_move(task: Task, listening: Set[int]) -> frozenset[int]:
    """Return the new ports on which a task is `listening` instead of the published ones that its predecessor served."""
    awaited, declared = frozenset(task.awaited_ports or ()), declared_ports(task)
    if not awaited & declared or declared & listening:
        return frozenset()
    return frozenset(port for port in listening if port not in awaited and port < FIRST_RANDOM_PORT)


class RetargetedPort(NamedTuple):
    published: int
    old_target: int
    new_target: int


def list_retargeted_ports(before: EndpointSpec, after: EndpointSpec) -> list[RetargetedPort]:
    """Return the published TCP ports that a change leads to another port of the container."""
    old, new = _pair_ports(before), _pair_ports(after)
    dropped = dict(sorted(old - new))
    return [
        RetargetedPort(published, dropped[published], target)
        for published, target in sorted(new - old)
        if published in dropped
    ]


def _pair_ports(endpoint: EndpointSpec) -> set[tuple[int, int]]:
    """Return the node's and the container's side of each TCP port, unless the node's is chosen automatically."""
    fixed = (port for port in endpoint.ports if port.protocol == "tcp" and port.published_port)
    return {(port.published_port, port.target_port) for port in fixed}


def judge_closed_port(
    task: Task, closed: Reason, listening: Set[int], *, age: float, lasted: float
) -> startup.Mistake | None:
    """Return whether the port of a task's domain is `closed` by mistake, and not because the task is still starting.

    The task started `age` seconds ago, and has given this reason for the last `lasted` ones."""
    if closed.code == Code.NOT_LISTENING or lasted < _SETTLE_TIME or not PROVES_IT_SERVES.holds(task):
        return None
    has_had_time = age >= max(_SLOW_START, task.patience)
    if closed.code != Code.LISTENS_ON_OTHER_PORT:
        return startup.Mistake.LIKELY if has_had_time else None
    routed, awaited = route_ports.of_task(task), frozenset(task.awaited_ports or ())
    has_served_there = bool((routed - listening) & awaited)
    # A port that the predecessor had beside the domain's, as for metrics, may open long before it.
    others = listening - routed - (awaited if has_served_there else frozenset[int]())
    if route_ports.first_http(select_server_ports(others)):
        has_started = task.status.health == "healthy" or (bool(awaited) and awaited <= listening)
        return startup.Mistake.CERTAIN if has_started or has_had_time else None
    is_on_loopback = bool(closed.argument("http_port")) and not listening
    return startup.Mistake.LIKELY if is_on_loopback and has_had_time and not has_served_there else None


def awaits_ports(task: Task) -> bool:
    """Return whether the task's container runs, and only its `awaited_ports` decide when it is ready."""
    return bool(task.awaited_ports) and startup.starting(task) and not task.status.health


class OpenPorts(NamedTuple):
    ports: frozenset[int]
    task: Task
    """One of the tasks that have reported them."""


def find_open_ports(spec: ServiceSpec, tasks: Iterable[Task]) -> OpenPorts | None:
    """Return where a task of `spec` will listen, or None unless a running task with the same program has shown it."""
    witnesses = [
        task
        for task in tasks
        if running(task)
        and has_own_listeners(task)
        and task.status.listening_ports is not None
        and _program(task.spec.container) == _program(spec.task.container)
    ]
    ports = frozenset(port for task in witnesses for port in task.status.listening_ports or ())
    return OpenPorts(ports, witnesses[0]) if witnesses else None


def _program(container: ContainerSpec) -> tuple[object, ...]:
    """Return the settings from which a server may take its port."""
    command = container.image, container.command, container.args, container.dir
    return *command, sorted(container.env), container.configs, container.secrets, container.mounts


def describe_ports(ports: Collection[int]) -> str:
    """Return `port 80` or `ports 80, 443`."""
    numbers = ", ".join(map(str, sorted(ports)))
    return f"port {numbers}" if len(ports) == 1 else f"ports {numbers}"
