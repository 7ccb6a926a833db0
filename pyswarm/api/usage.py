"""Messages of the Control service about what tasks use."""

from __future__ import annotations

from pyswarm.objects import (
    ContainerStats,
)
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsRequest(Message):
    tasks: tuple[str, ...] = ()
    """() is all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsResponse(Message):
    stats: tuple[ContainerStats, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresRequest(Message):
    """What the tasks of the cluster use, again and again."""

    services: tuple[str, ...] = ()
    """Ids of those of which every task's own figures are wanted as well."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Use(Message):
    """What the tasks of a node or of a service use together, or one task."""

    id: str
    cpu: float = 0.0
    """Cores."""
    memory: int = 0
    """Bytes."""
    cpu_hour: tuple[float, ...] = ()
    """Over the last hour, a value for each minute, the newest last; in the first message alone."""
    memory_hour: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresResponse(Message):
    nodes: tuple[Use, ...] = ()
    services: tuple[Use, ...] = ()
    tasks: tuple[Use, ...] = ()
