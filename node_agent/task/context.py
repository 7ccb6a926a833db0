"""Holds the state that is shared by all `Supervisor` objects on a node, each of which runs one task.

This state consists of the agent's components and the data that the managers have sent.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from node_agent.bundles.cache import BundleCache
from node_agent.interfaces import (
    ImageConfig,
    ImagePort,
    NetworkPort,
    Paths,
    ProxyPort,
    RuntimePort,
    StoragePort,
)
from node_agent.tables import Tables, update
from node_agent.task.offline_restart import ManagerLink
from node_agent.task.records import Records
from pyswarm.objects import Assignments, Config, Node, Secret, Task, TaskStatus, TaskStatusUpdate, Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.url_passwords import find_passwords
from pyswarm.rules.masking import Masker
from pyswarm.rules.tasks.stopping import HOOK_TIMEOUT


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
    """A worker's tuning options. Times are in seconds."""

    parallel_starts: int = 0
    """How many containers may be prepared or started at the same time; 0 means twice the number of cores."""
    drain_delay: float = 1.0
    """The maximum seconds between a task's removal from the load balancers and its stop signal (connection draining).

    The delay lets other nodes learn that they must stop sending traffic to the task, and lets clients receive their
    responses. There is no delay if no other node sends traffic to the task.
    """
    proxy_drain_delay: float = 5.0
    """The drain delay for a task that receives requests from the HTTP proxy, instead of `drain_delay`.
    Open requests extend it up to the task's `stop_grace_period`.
    """
    closed_port_delay: float = 3.0
    """How long a starting task may keep a route's port closed before its status reports that."""
    lookup_time: float = 0.1
    """Seconds for which a task that is about to stop waits for late connections. They come from clients that resolved
    the task's address just before it was removed from DNS.
    """
    resync_interval: float = 60.0
    """Interval for correcting drift in the kernel's network tables and for unmounting unused images."""
    attach_timeout: float = 60.0
    """How long the start of a container with `attach_first` waits for a client to attach."""
    resource_retry_delay: float = 1.0
    """Delay before retrying a step that failed for lack of file descriptors, processes or space."""
    hook_timeout: float = HOOK_TIMEOUT
    """Time limit for one lifecycle hook."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """The secrets, configs, volumes and network data that this node's tasks need, as last received from the
    managers."""

    owner: Callable[[str], RunningTask]
    """Returns the running local task that a namespace mode (`service:NAME` or `container:ID`) refers to. Raises
    Invalid."""
    secrets: dict[str, Secret] = field(default_factory=dict[str, Secret])
    configs: dict[str, Config] = field(default_factory=dict[str, Config])
    volumes: dict[str, Volume] = field(default_factory=dict[str, Volume])
    tables: Tables = field(default_factory=Tables)

    def update(self, assignments: Assignments) -> None:
        """Update the secrets, configs, volumes and network data from `assignments`, a message from the managers.

        If the message is marked `complete`, it replaces everything. Otherwise it changes only the objects that it
        names.
        """
        self.tables.update(assignments)
        if assignments.complete:
            for known in (self.secrets, self.configs, self.volumes):
                known.clear()
        update(self.secrets, {each.id: each for each in assignments.secrets}, assignments.removed_secrets)
        update(self.configs, {each.id: each for each in assignments.configs}, assignments.removed_configs)
        update(
            self.volumes, {volume.id: volume for volume in assignments.volumes}, assignments.removed_volumes
        )

    def masker_for(self, task: Task) -> Masker:
        """Return the masker for a container's output that goes into its task's status, which viewers read."""
        container = task.spec.container
        hooks = (*container.post_start, *container.pre_stop)
        mounted = filter(None, (self.secrets.get(file.source_id) for file in container.secrets))
        secrets = [secret.spec.data for secret in mounted]
        words = [word for hook in hooks for word in hook.command]
        words += container.healthcheck.test if container.healthcheck else ()
        secrets += (password.encode(errors="replace") for word in words for password in find_passwords(word))
        env = (*container.env, *(entry for hook in hooks for entry in hook.env))
        return Masker(secrets, (entry.partition("=")[2] for entry in env))

    def as_assignments(self) -> Assignments:
        """Return these secrets, configs, volumes and network data as an `Assignments` message without tasks, for saving
        to disk."""
        return Assignments(
            secrets=tuple(self.secrets.values()),
            configs=tuple(self.configs.values()),
            volumes=tuple(self.volumes.values()),
            networks=tuple(self.tables.networks.values()),
            ingress=self.tables.ingress,
            peers=self.tables.peers,
            proxy=self.tables.proxy if self.tables.proxy.services else None,
        )


@dataclass(frozen=True, kw_only=True)
class NodeParts:
    """The agent's components with which a worker runs tasks."""

    paths: Paths
    node: Node
    runtime: RuntimePort
    images: ImagePort
    storage: StoragePort
    bundles: BundleCache
    network: NetworkPort
    proxy: ProxyPort
    clock: Clock
    report: Callable[[TaskStatusUpdate], None]
    """Called on each change of a task's status. Must not block. `Worker.statuses` returns all statuses."""
    options: WorkerOptions = field(default_factory=WorkerOptions)
    disk_stalled: Callable[[float], Awaitable[bool]]
    """Returns whether a stalled disk may have failed a health check that began at this monotonic time."""
    managers: ManagerLink
    """Reports whether the managers are reachable, so that the node can restart containers itself when they are not."""


@dataclass(frozen=True, kw_only=True)
class NodeContext(NodeParts):
    """The components and state that are shared by all `Supervisor` objects on a node. Each supervisor runs one task."""

    records: Records
    slots: asyncio.Semaphore
    """Limits how many containers are prepared or started at the same time."""
    dependencies: Dependencies
    assigned_tasks: Callable[[], Sequence[Task]]
    run_watchers: Collection[Callable[[str], None]]
    """Called before a container's processes start or resume, with the id of its task or standalone container."""
