"""Messages of the Control service about the tasks' resource usage."""

from pyswarm.objects import (
    ContainerStats,
)
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsRequest(Message):
    tasks: tuple[str, ...] = ()
    """The ids of the tasks whose stats to return; () means all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsResponse(Message):
    stats: tuple[ContainerStats, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresRequest(Message):
    """Subscribes to periodic updates of the cluster's resource usage."""

    services: tuple[str, ...] = ()
    """Ids of services for which per-task usage is also wanted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Use(Message):
    """The resource usage of one task, or the total of a node's or a service's tasks."""

    id: str
    cpu: float = 0.0
    """CPU usage in cores."""
    memory: int = 0
    """Memory usage in bytes."""
    cpu_hour: tuple[float, ...] = ()
    """The history of CPU usage: one value per minute over the last hour, newest last. Sent only in the stream's first
    message."""
    memory_hour: tuple[float, ...] = ()
    disk: int = 0
    """Disk usage in bytes. This field, `disk_size` and `disk_hour` are set only for the usage of a whole machine."""
    disk_size: int = 0
    disk_hour: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FiguresResponse(Message):
    nodes: tuple[Use, ...] = ()
    services: tuple[Use, ...] = ()
    tasks: tuple[Use, ...] = ()
    machines: tuple[Use, ...] = ()
    """The usage of each node's whole machine; `nodes` counts only containers."""
