"""The resource usage of services, nodes and machines, now and over the last hour.

A service's or node's usage is the sum over its tasks. A machine's usage is that of the whole host, as its agent reports
it. Only the leader keeps this data, in memory, and `manager.history.usage` stores a coarser form."""

from array import array
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from pyswarm.api import FiguresResponse, MachineStats, Use
from pyswarm.objects import ContainerStats, Node, Task
from pyswarm.plumbing.clock import Clock

MINUTE = 60.0
HISTORY_MINUTES = 60
"""The number of minutes of history that is kept."""
STALE_AFTER = 30.0
"""Seconds without a report after which a machine's usage is unknown."""


@dataclass(frozen=True, slots=True)
class _TaskUsage:
    service: str
    node: str
    cpu: float
    memory: int


class _History:
    """The usage history of one service, node or machine, with one sample per minute."""

    __slots__ = ("cpu", "disk", "memory")

    def __init__(self) -> None:
        self.cpu = array("f")
        self.memory = array("f")
        self.disk = array("f")

    def add(self, *values: float) -> None:
        """Append CPU, memory and, for a machine, disk usage."""
        for series, value in zip((self.cpu, self.memory, self.disk), values, strict=False):
            series.append(value)
            del series[:-HISTORY_MINUTES]


class UsageHistory:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._tasks: dict[str, _TaskUsage] = {}
        self._services: dict[str, _History] = {}
        self._nodes: dict[str, _History] = {}
        self._machines: dict[str, tuple[float, Use]] = {}
        """The time and content of each machine's last report."""
        self._machine_histories: dict[str, _History] = {}
        self._next = 0.0
        """When the current minute ends."""

    def record(self, task: Task, before: ContainerStats | None, now: ContainerStats) -> None:
        """Record a task's new stats, given its previous ones."""
        self._end_minute()
        seconds = now.timestamp - before.timestamp if before is not None else 0.0
        used = max(0, now.cpu_nanos - before.cpu_nanos) if before is not None else 0
        cpu = used / 1e9 / seconds if seconds > 0 else 0.0
        self._tasks[task.id] = _TaskUsage(task.service_id, task.node_id, cpu, now.memory)

    def record_machine(self, node: Node, stats: MachineStats) -> None:
        """Record a machine's report."""
        self._end_minute()
        share = min(stats.cpu_share, 1.0) if stats.cpu_share > 0 else 0.0
        cpu = round(share * node.description.resources.nano_cpus / 1e9, 3)
        use = Use(id=node.id, cpu=cpu, memory=stats.memory, disk=stats.disk, disk_size=stats.disk_size)
        self._machines[node.id] = (self._clock.monotonic(), use)

    def current_machines(self) -> list[Use]:
        oldest = self._clock.monotonic() - STALE_AFTER
        self._machines = {id: report for id, report in self._machines.items() if report[0] >= oldest}
        return [self._machines[id][1] for id in sorted(self._machines)]

    def _with_history(self, use: Use) -> Use:
        history = self._machine_histories.get(use.id) or _History()
        return replace(
            use, cpu_hour=tuple(history.cpu), memory_hour=tuple(history.memory), disk_hour=tuple(history.disk)
        )

    def forget(self, task_id: str) -> None:
        self._tasks.pop(task_id, None)

    def _end_minute(self) -> None:
        now = self._clock.monotonic()
        if now < self._next:
            return
        if self._next:
            services, nodes = self._sums()
            _remember(self._services, services)
            _remember(self._nodes, nodes)
            _remember(
                self._machine_histories,
                {use.id: (use.cpu, use.memory, use.disk) for use in self.current_machines()},
            )
        self._next = now + MINUTE

    def _sums(self) -> tuple[Mapping[str, tuple[float, int]], Mapping[str, tuple[float, int]]]:
        """Return the CPU and memory totals by service and by node."""
        services: dict[str, tuple[float, int]] = {}
        nodes: dict[str, tuple[float, int]] = {}
        for use in self._tasks.values():
            for sums, owner in ((services, use.service), (nodes, use.node)):
                cpu, memory = sums.get(owner, (0.0, 0))
                sums[owner] = (cpu + use.cpu, memory + use.memory)
        return services, nodes

    def now(self, of_tasks: Collection[str] = (), *, with_history: bool = False) -> FiguresResponse:
        """Return the current resource usage of all services, nodes and machines.

        `with_history` adds the samples of the last hour. For the services in `of_tasks`, each task's usage is listed
        too."""
        services, nodes = self._sums()
        wanted = frozenset(of_tasks)
        return FiguresResponse(
            services=tuple(_uses(services, self._services if with_history else {})),
            nodes=tuple(_uses(nodes, self._nodes if with_history else {})),
            machines=tuple(
                self._with_history(use) if with_history else use for use in self.current_machines()
            ),
            tasks=tuple(
                Use(id=id, cpu=round(use.cpu, 3), memory=use.memory)
                for id, use in sorted(self._tasks.items())
                if use.service in wanted
            ),
        )


def _remember(histories: dict[str, _History], sums: Mapping[str, tuple[float, ...]]) -> None:
    for gone in [owner for owner in histories if owner not in sums]:
        del histories[gone]
    for owner, values in sums.items():
        histories.setdefault(owner, _History()).add(*values)


def _uses(sums: Mapping[str, tuple[float, int]], histories: Mapping[str, _History]) -> Iterable[Use]:
    empty = _History()
    for owner, (cpu, memory) in sorted(sums.items()):
        history = histories.get(owner, empty)
        yield Use(
            id=owner,
            cpu=round(cpu, 3),
            memory=memory,
            cpu_hour=tuple(history.cpu),
            memory_hour=tuple(history.memory),
        )
