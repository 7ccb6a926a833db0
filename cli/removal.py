"""Waiting until what was removed is gone: not for nodes that are down, and not for ever for those that are up."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cli.app import warn
from pyswarm.errors import Conflict
from pyswarm.objects import Task
from pyswarm.specs import STACK_LABEL
from pyswarm.status.tasks import lost

if TYPE_CHECKING:
    from pyswarm.client import Client

GRACE_PERIOD = 10.0
PATIENCE = 60.0
"""Seconds that a container may take beyond its grace period: by then its node has killed it, if it can."""


@dataclass(frozen=True, slots=True)
class Left:
    """What there still is of a stack, or of some of its services."""

    services: tuple[str, ...]
    tasks: tuple[Task, ...]
    networks: tuple[str, ...]
    down: tuple[str, ...] = ()
    """Host names of nodes that are down and had tasks of it: they stop them when they are back."""

    @property
    def names(self) -> str:
        """`service shop_web, task shop_web.1, network shop_default`."""
        tasks = sorted(f"task {each.service_name}.{each.slot or each.node_id[:12]}" for each in self.tasks)
        return ", ".join(
            [*(f"service {each}" for each in self.services), *tasks, *(f"network {n}" for n in self.networks)]
        )


async def until_gone(
    client: Client, stack: str, timeout: float | None = None, services: Collection[str] | None = None
) -> None:
    """Return when the stack's services, tasks and networks are gone, or those of these `services` (ids) alone. Raises
    Conflict with what is left after `timeout`, or when a node does not stop a container."""
    loop = asyncio.get_running_loop()
    began = changed = loop.time()
    before = ""
    while True:
        left = await _left(client, stack, services)
        if not left.names:
            break
        now = loop.time()
        if left.names != before:
            before, changed = left.names, now
        if timeout is not None and now - began >= timeout:
            raise Conflict(f"stack {stack} is not gone after {timeout:g} s: left are {left.names}")
        if timeout is None and now - changed >= _patience(left.tasks):
            raise Conflict(
                f"stack {stack} is not gone, and nothing has changed for {now - changed:.0f} s: left are {left.names}. "
                "The managers go on; look at the nodes of these tasks (`pyswarm stack ps`), or remove a node that does "
                "not answer with `pyswarm node rm --force`"
            )
        await client.news(("label", f"{STACK_LABEL}={stack}"))
    for node in left.down:
        warn(f"{node} is down: what runs there of {stack} is stopped when it is back")


def _patience(tasks: Sequence[Task]) -> float:
    """Seconds that the slowest of the containers may take to stop."""
    periods = (each.spec.container.stop_grace_period for each in tasks)
    return PATIENCE + max((GRACE_PERIOD if each is None else each for each in periods), default=0.0)


async def heard_of(client: Client, tasks: Sequence[Task]) -> list[Task]:
    """The tasks without those whose nodes are down: what became of them nobody can say."""
    if not tasks:
        return []
    nodes = {each.id: each for each in await client.nodes()}
    return [each for each in tasks if not each.node_id or not lost(nodes.get(each.node_id))]


async def _left(client: Client, stack: str, ids: Collection[str] | None) -> Left:
    label = [("label", f"{STACK_LABEL}={stack}")]
    services, tasks = await asyncio.gather(client.services(label), client.tasks(label))
    networks = await client.networks(label) if ids is None else ()
    mine = [each for each in tasks if ids is None or each.service_id in ids]
    nodes = {each.id: each for each in await client.nodes()} if mine else {}
    down = {each.node_id for each in mine if each.node_id and lost(nodes.get(each.node_id))}
    return Left(
        services=tuple(sorted(each.spec.name for each in services if ids is None or each.id in ids)),
        tasks=tuple(each for each in mine if each.node_id not in down),
        networks=tuple(sorted(each.spec.name for each in networks)),
        down=tuple(sorted(nodes[id].description.hostname or id for id in down if id in nodes)),
    )
