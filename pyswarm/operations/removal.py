"""Waits for removed objects to disappear. Nodes that are down are skipped, and the wait for the others is bounded."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial

from pyswarm.errors import Conflict
from pyswarm.identity.stack_names import stack_filter
from pyswarm.objects import Task
from pyswarm.plumbing.clock import Clock
from pyswarm.remote.changes import changes
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.tasks.stopping import describe_finishing, stop_time
lazy from pyswarm.client import Client

STOP_MARGIN = 60.0
"""Seconds to wait for a container to stop after its stop grace period has ended. This is enough time for a working node
to kill the container.
"""


@dataclass(frozen=True, slots=True)
class Remaining:
    """The services, tasks and networks that still exist while a stack, or some of its services, is being removed."""

    services: tuple[str, ...]
    tasks: tuple[Task, ...]
    networks: tuple[str, ...]
    down: tuple[str, ...] = ()
    """Hostnames of nodes that are down and still have tasks of the stack. They stop these tasks when they return."""

    @property
    def names(self) -> str:
        """List the remaining objects: `service shop_web, task shop_web.1, network shop_default`."""
        tasks = sorted(f"task {task.service_name}.{task.slot or task.node_id[:12]}" for task in self.tasks)
        return ", ".join(
            [*(f"service {each}" for each in self.services), *tasks, *(f"network {n}" for n in self.networks)]
        )


async def wait_until_gone(
    client: Client,
    stack: str,
    warn: Callable[[str], object],
    clock: Clock,
    *,
    timeout: float | None = None,
    services: Collection[str] | None = None,
) -> None:
    """Wait until the stack's services, tasks and networks are gone, or only the `services` (ids) and their tasks.
    Raises Conflict, listing what remains, after `timeout` or when a node fails to stop a container."""
    loop = asyncio.get_running_loop()
    changed = loop.time()
    before = ""
    announced: set[str] = set()
    read = partial(_remaining, client, stack, services)
    async for left in changes(client, read, stack_filter(stack), timeout=timeout):
        if not left.names:
            for node in left.down:
                warn(f"{node} is down: its tasks of {stack} will be stopped when it returns")
            return
        now = loop.time()
        _announce_finishing(left.tasks, announced, warn, clock.now())
        if left.names != before:
            before, changed = left.names, now
        if timeout is None and now - changed >= _stop_timeout(left.tasks):
            raise Conflict(
                f"the removal of stack {stack} has made no progress for {now - changed:.0f} s; still "
                f"present: {left.names}. The managers keep trying. Check the nodes of these tasks (`pyswarm "
                "stack ps`), or remove an unresponsive node with `pyswarm node rm --force`"
            )
    raise Conflict(f"stack {stack} has not been removed after {timeout:g} s; still present: {before}")


def _announce_finishing(
    tasks: Sequence[Task], announced: set[str], warn: Callable[[str], object], now: float
) -> None:
    """Say how long the tasks may take, once for each service that is not in `announced` yet."""
    for task in tasks:
        if task.service_id not in announced and (finishing := describe_finishing(task, now)):
            announced.add(task.service_id)
            warn(f"{task.service_name}: {finishing}")


def _stop_timeout(tasks: Sequence[Task]) -> float:
    """Return the number of seconds that the slowest container may take to stop."""
    return STOP_MARGIN + max(map(stop_time, tasks), default=0.0)


async def on_live_nodes(client: Client, tasks: Sequence[Task]) -> list[Task]:
    """Return the tasks except those on nodes that are down, whose state is unknown."""
    reachable, _ = await _drop_lost(client, tasks)
    return reachable


async def _drop_lost(client: Client, tasks: Sequence[Task]) -> tuple[list[Task], list[str]]:
    """Return the tasks except those on nodes that are down or removed, and the hostnames of the nodes that are down."""
    nodes = {node.id: node for node in await client.nodes()} if tasks else {}
    lost_ids = {task.node_id for task in tasks if task.node_id and lost(nodes.get(task.node_id))}
    hostnames = sorted(nodes[id].description.hostname or id for id in lost_ids if id in nodes)
    return [task for task in tasks if task.node_id not in lost_ids], hostnames


async def _remaining(client: Client, stack: str, ids: Collection[str] | None) -> Remaining:
    label = [stack_filter(stack)]
    services, tasks = await asyncio.gather(client.services(label), client.tasks(label))
    networks = await client.networks(label) if ids is None else ()
    selected = [task for task in tasks if ids is None or task.service_id in ids]
    reachable, down = await _drop_lost(client, selected)
    return Remaining(
        services=tuple(sorted(service.spec.name for service in services if ids is None or service.id in ids)),
        tasks=tuple(reachable),
        networks=tuple(sorted(network.spec.name for network in networks)),
        down=tuple(down),
    )
