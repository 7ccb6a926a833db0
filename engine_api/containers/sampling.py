"""Reads containers' resource usage. `docker stats` sends a request for each container, and a node gets one for many."""

import asyncio
from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple
from weakref import WeakKeyDictionary

from pyswarm.api.node_commands import StatsOfTasks, Struct
from pyswarm.client import Client
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import ContainerStats, Node, Task, UsageCounters
from pyswarm.remote import node_client


class Sample(NamedTuple):
    node: Node | None = None
    stats: ContainerStats | None = None
    """None if the task is not running."""


@dataclass(slots=True)
class _Round:
    """The tasks that one command asks about."""

    tasks: set[str] = field(default_factory=set[str])
    outcome: dict[str, Sample] | PyswarmError | None = None


class _NodeSampler:
    """Has one command at a time under way to a node. The tasks that are asked for meanwhile share the next."""

    def __init__(self) -> None:
        self._next = _Round()
        self._turn = asyncio.Lock()

    async def sample(self, client: Client, task: Task) -> Sample:
        shared = self._next
        shared.tasks.add(task.id)
        async with self._turn:
            if shared.outcome is None:  # this caller is the round's first, or those before it were cancelled
                if shared is self._next:
                    self._next = _Round()
                try:
                    shared.outcome = await _read(client, task.node_id, shared.tasks)
                except PyswarmError as error:
                    shared.outcome = error
        if isinstance(shared.outcome, PyswarmError):
            raise shared.outcome
        return shared.outcome[task.id]


_SAMPLERS: WeakKeyDictionary[Client, dict[str, _NodeSampler]] = WeakKeyDictionary()
"""By client, because each user sees other tasks, and then by node id."""


async def sample(client: Client, task: Task | None) -> Sample:
    """Return a task's node, and its stats as read after this call began."""
    if task is None:
        return Sample()
    return await _SAMPLERS.setdefault(client, defaultdict(_NodeSampler))[task.node_id].sample(client, task)


async def _read(client: Client, node_id: str, tasks: Collection[str]) -> dict[str, Sample]:
    nodes = await client.nodes()
    results: dict[str, Struct] = {}
    with suppress(NotFound):
        results = await node_client.ask(client, StatsOfTasks(tasks=tuple(sorted(tasks))), node=node_id)
    node = next((node for node in nodes if node.id == node_id), None)
    return {task: Sample(node, _parse(results[task]) if task in results else None) for task in tasks}


def _parse(result: Struct) -> ContainerStats:
    fields = dict(result)
    counters = fields.pop("counters", None)
    return ContainerStats(**fields, counters=UsageCounters(**counters) if counters else None)
