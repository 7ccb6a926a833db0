"""What the tasks of each service and of each node use, now and over the last hour.

For people who look, and kept by the leader alone: a new one begins a new hour.
"""

from __future__ import annotations

from array import array
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from pyswarm.api import FiguresResponse, Use
from pyswarm.clock import Clock
from pyswarm.objects import ContainerStats, Task

MINUTE = 60.0
HOUR = 60
"""Minutes that are remembered."""


@dataclass(frozen=True, slots=True)
class _TaskUse:
    service: str
    node: str
    cpu: float
    memory: int


class _Past:
    """The last minutes of one service or node."""

    __slots__ = ("cpu", "memory")

    def __init__(self) -> None:
        self.cpu = array("f")
        self.memory = array("f")

    def add(self, cpu: float, memory: float) -> None:
        for series, value in ((self.cpu, cpu), (self.memory, memory)):
            series.append(value)
            del series[:-HOUR]


class Figures:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._tasks: dict[str, _TaskUse] = {}
        self._services: dict[str, _Past] = {}
        self._nodes: dict[str, _Past] = {}
        self._next = 0.0
        """When the minute that is going on ends."""

    def take(self, task: Task, before: ContainerStats | None, now: ContainerStats) -> None:
        """A task's new figures, and those before them."""
        self._end_minute()
        seconds = now.timestamp - before.timestamp if before is not None else 0.0
        used = max(0, now.cpu_nanos - before.cpu_nanos) if before is not None else 0
        cpu = used / 1e9 / seconds if seconds > 0 else 0.0
        self._tasks[task.id] = _TaskUse(task.service_id, task.node_id, cpu, now.memory)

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
        self._next = now + MINUTE

    def _sums(self) -> tuple[Mapping[str, tuple[float, int]], Mapping[str, tuple[float, int]]]:
        """CPU and memory by service and by node."""
        services: dict[str, tuple[float, int]] = {}
        nodes: dict[str, tuple[float, int]] = {}
        for use in self._tasks.values():
            for sums, owner in ((services, use.service), (nodes, use.node)):
                cpu, memory = sums.get(owner, (0.0, 0))
                sums[owner] = (cpu + use.cpu, memory + use.memory)
        return services, nodes

    def now(self, of_tasks: Collection[str] = (), *, past: bool = False) -> FiguresResponse:
        """What is used now; with the `past` hour, and for every task of the services `of_tasks`."""
        services, nodes = self._sums()
        wanted = frozenset(of_tasks)
        return FiguresResponse(
            services=tuple(_uses(services, self._services if past else {})),
            nodes=tuple(_uses(nodes, self._nodes if past else {})),
            tasks=tuple(
                Use(id=id, cpu=round(use.cpu, 3), memory=use.memory)
                for id, use in sorted(self._tasks.items())
                if use.service in wanted
            ),
        )


def _remember(pasts: dict[str, _Past], sums: Mapping[str, tuple[float, int]]) -> None:
    for gone in [owner for owner in pasts if owner not in sums]:
        del pasts[gone]
    for owner, (cpu, memory) in sums.items():
        pasts.setdefault(owner, _Past()).add(cpu, memory)


def _uses(sums: Mapping[str, tuple[float, int]], pasts: Mapping[str, _Past]) -> Iterable[Use]:
    nothing = _Past()
    for owner, (cpu, memory) in sorted(sums.items()):
        past = pasts.get(owner, nothing)
        yield Use(
            id=owner,
            cpu=round(cpu, 3),
            memory=memory,
            cpu_hour=tuple(past.cpu),
            memory_hour=tuple(past.memory),
        )
