"""Finds out which tasks the proxy reaches, by opening a TCP connection to each over the proxy's own path.

HAProxy's health checks would cost one check per route and task, with no limit on their total rate."""

import asyncio
import heapq
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from node_agent.proxy.layout import Endpoint
from pyswarm.host.addresses import family_of
from pyswarm.objects import ProbeResult, ProxyService, ProxyTable, TaskTraffic
from pyswarm.plumbing.concurrency import within

PERIOD = 10.0
"""Seconds between probes of one port."""
RETRY = 1.0
"""Seconds until the next probe while a failure is unconfirmed."""
FAILURES = 3
"""The number of consecutive failures that make a port unreachable."""
TIMEOUT = 2.0
MAX_RATE = 50
"""The most probes per second, and the most at one time. With more ports, each is probed less often."""
_EVEN_WEIGHT = 100

Outcome = Literal["reached", "refused", "timeout"]


class TaskPort(NamedTuple):
    service_id: str
    task_id: str
    endpoint: Endpoint


def task_ports(services: Iterable[ProxyService]) -> set[TaskPort]:
    """Return the ports to probe. Routes that share a port share its probe."""
    ports: set[TaskPort] = set()
    for service in services:
        used = [(target, target.port) for target in service.standby]
        for position, route in enumerate(service.routes):
            if not route.redirect:
                serving = [target for target in service.targets if target.serves(position)]
                used += ((target, target.port_for(position, route)) for target in serving)
        ports.update(TaskPort(service.service_id, t.task_id, (t.address, port)) for t, port in used)
    return ports


def prefer_reached(table: ProxyTable, unreached: Set[str]) -> ProxyTable:
    """Return the table with the weight 0 for the `unreached` tasks of services that have other tasks.

    The weights of a canary release stay, because it is judged by its failed requests."""

    def weighted(service: ProxyService) -> ProxyService:
        failing = sum(target.task_id in unreached for target in service.targets)
        in_canary = any(target.weight != _EVEN_WEIGHT for target in service.targets)
        if in_canary or failing in (0, len(service.targets)):
            return service
        targets = (replace(t, weight=0) if t.task_id in unreached else t for t in service.targets)
        return replace(service, targets=tuple(targets))

    return replace(table, services=tuple(map(weighted, table.services))) if unreached else table


@dataclass(slots=True)
class PortHistory:
    """The conclusion from the probes of one port so far."""

    outcome: Outcome | None = None
    failures: int = 0
    due: float = 0.0
    requests: int = 0
    errors: int = 0

    def record(self, outcome: Outcome, traffic: TaskTraffic | None, now: float) -> None:
        """Record a probe. A busy task may drop connections, so a timeout is ignored while its requests succeed."""
        requests, errors = (traffic.requests, traffic.errors) if traffic else (0, 0)
        busy = outcome == "timeout" and requests > self.requests and errors == self.errors
        self.requests, self.errors = requests, errors
        if outcome == "reached":
            self.failures = 0
        else:
            self.failures = 1 if busy else self.failures + 1
        confirmed = not 0 < self.failures < FAILURES
        if confirmed:
            self.outcome = outcome
        # Ports come due together, so that an idle agent rarely wakes.
        self.due = (now // PERIOD + 1) * PERIOD if confirmed else now + RETRY


class Prober:
    """Probes each new task port at once, and all of them periodically."""

    def __init__(self, traffic: Callable[[], Sequence[TaskTraffic]], on_change: Callable[[], None]) -> None:
        self._traffic, self._on_change = traffic, on_change
        self._histories: dict[TaskPort, PortHistory] = {}
        self._paths: Mapping[Endpoint, Endpoint] = {}
        self._changed = asyncio.Event()
        self.results: tuple[ProbeResult, ...] = ()

    @property
    def unreached(self) -> set[str]:
        """The ids of the tasks that are reached on no port. An old task may lack only the port of a new route."""
        reached = {result.task_id for result in self.results if result.outcome == "reached"}
        return {result.task_id for result in self.results} - reached

    def follow(self, ports: Iterable[TaskPort], paths: Mapping[Endpoint, Endpoint]) -> None:
        """Probe exactly these ports from now on. `paths` has the local endpoint that leads to each."""
        self._histories = {port: self._histories.get(port) or PortHistory() for port in sorted(ports)}
        self._paths = paths
        self._changed.set()

    async def run(self) -> None:
        while True:
            self._changed.clear()
            probed = await self._probe_due()
            self._publish()
            await asyncio.sleep(probed / MAX_RATE)
            due = min((history.due for history in self._histories.values()), default=None)
            await within(None if due is None else max(0.0, due - time.monotonic()), self._changed.wait())

    async def _probe_due(self) -> int:
        earliest = heapq.nsmallest(MAX_RATE, self._histories.items(), key=lambda entry: entry[1].due)
        async with asyncio.TaskGroup() as group:
            probes = [
                (port, history, group.create_task(_connect(self._paths[port.endpoint])))
                for port, history in earliest
                if history.due <= time.monotonic()
            ]
        traffic = {counted.task_id: counted for counted in self._traffic()}
        for port, history, probe in probes:
            history.record(probe.result(), traffic.get(port.task_id), time.monotonic())
        return len(probes)

    def _publish(self) -> None:
        results = [
            ProbeResult(service_id=service_id, task_id=task_id, port=port, outcome=history.outcome)
            for (service_id, task_id, (_, port)), history in self._histories.items()
            if history.outcome is not None
        ]
        # A service whose tasks are all new keeps its last results, so that its domains do not return to Pending.
        undecided = {port.service_id for port in self._histories} - {result.service_id for result in results}
        results += (result for result in self.results if result.service_id in undecided)
        if tuple(results) != self.results:
            self.results = tuple(results)
            self._on_change()


async def _connect(endpoint: Endpoint) -> Outcome:
    try:
        with socket.socket(family_of(endpoint[0])) as connection:
            connection.setblocking(False)
            async with asyncio.timeout(TIMEOUT):
                await asyncio.get_running_loop().sock_connect(connection, endpoint)
    except ConnectionRefusedError:
        return "refused"
    except ConnectionResetError:  # the task accepted the connection first
        return "reached"
    except OSError:
        return "timeout"
    return "reached"
