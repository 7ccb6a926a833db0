"""What the supervisors of a node share: its parts, and what the managers told it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from node_agent.interfaces import ImageConfig, ImagePort, NetworkPort, Paths, RuntimePort, StoragePort
from node_agent.tables import Tables, update
from node_agent.task.offline_restart import ManagerLink
from node_agent.task.records import Records
from pyswarm.clock import Clock
from pyswarm.objects import Assignments, Config, Node, Secret, Task, TaskStatus, TaskStatusUpdate, Volume


class RunningTask(Protocol):
    """A task on this node whose namespaces another task can join."""

    @property
    def task(self) -> Task: ...
    @property
    def status(self) -> TaskStatus: ...
    @property
    def image(self) -> ImageConfig | None: ...
    @property
    def gone(self) -> asyncio.Event: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerOptions:
    """Knobs of a worker; times in seconds."""

    parallel_starts: int = 0
    """Containers being prepared or started at the same time; 0 is twice the number of cores."""
    drain_delay: float = 1.0
    """Most that passes between a task's removal from the load balancers and its stop signal, when other nodes
    send to it: until their tables agree, and its clients have their answers. On a single node nothing lags,
    and there is no delay."""
    lookup_time: float = 0.1
    """Seconds from a client's look at DNS to its connection, for those that had looked before the task left."""
    resync_interval: float = 60.0
    """How often the kernel's tables are compared with what the managers said, and unused images let go."""
    attach_timeout: float = 60.0
    """Seconds that a container made for a client (`attach_first`) waits for it."""
    lack_pause: float = 1.0
    """Seconds until a step is taken again for which the machine had no descriptor, process or room left."""
    hook_timeout: float = 300.0
    """Most that one lifecycle hook may take."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """What the managers told the node for all of its tasks; the worker keeps it up to date."""

    owner: Callable[[str], RunningTask]
    """Of the running task here that `service:NAME` or `container:ID` means, in a mode that shares its namespaces.
    Raises Invalid."""
    secrets: dict[str, Secret] = field(default_factory=dict[str, Secret])
    configs: dict[str, Config] = field(default_factory=dict[str, Config])
    volumes: dict[str, Volume] = field(default_factory=dict[str, Volume])
    tables: Tables = field(default_factory=Tables)

    def take(self, told: Assignments) -> None:
        """A complete set replaces everything, a delta changes what it names."""
        self.tables.take(told)
        if told.complete:
            for known in (self.secrets, self.configs, self.volumes):
                known.clear()
        update(self.secrets, {each.id: each for each in told.secrets}, told.removed_secrets)
        update(self.configs, {each.id: each for each in told.configs}, told.removed_configs)
        update(self.volumes, {each.id: each for each in told.volumes}, told.removed_volumes)

    def whole(self) -> Assignments:
        """As a complete set, without tasks."""
        return Assignments(
            secrets=tuple(self.secrets.values()),
            configs=tuple(self.configs.values()),
            volumes=tuple(self.volumes.values()),
            networks=tuple(self.tables.networks.values()),
            ingress=self.tables.ingress,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeContext:
    """What the supervisors of a node share."""

    paths: Paths
    node: Node
    runtime: RuntimePort
    images: ImagePort
    storage: StoragePort
    network: NetworkPort
    clock: Clock
    report: Callable[[TaskStatusUpdate], None]
    """Called, without blocking, with each change of a task's status."""
    options: WorkerOptions
    records: Records
    slots: asyncio.Semaphore
    """For containers that are being prepared or started."""
    dependencies: Dependencies
    managers: ManagerLink | None = None
    """None leaves every restart to the managers."""
