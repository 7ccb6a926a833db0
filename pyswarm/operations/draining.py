"""Drains a node, and waits until the drain is complete."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from pyswarm.api import Withdrawal
from pyswarm.diagnosis.dns import withdrawal
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeState
from pyswarm.operations.dns_withdrawal import wait_until_withdrawn
from pyswarm.operations.events import DrainEvent, MovingVolumes, OnDrainEvent, StoppingTasks, ignore
from pyswarm.risks.data_loss import drain_notices
from pyswarm.risks.held_volumes import held_volumes, move_progress, move_remedy, refusal, tasks_to_drain
from pyswarm.specs import NodeSpec

if TYPE_CHECKING:
    from pyswarm.client import Client

POLL_INTERVAL = 0.5


@dataclass(frozen=True, slots=True)
class Drain:
    notices: Sequence[str]
    """What the drain means for the node's data."""
    moves_volumes: bool
    """Whether the machine must keep running until its volumes have moved."""


async def drain_node(
    client: Client, node: Node, *, spec: NodeSpec | None = None, external_addrs: Sequence[str] | None = None
) -> Drain:
    """Begin to drain a node. A new `spec` and `external_addrs` are stored in the same transaction."""
    tasks = await client.tasks([("node", node.id)])
    drained = replace(spec or node.spec, availability="drain")
    if external_addrs is None:
        await client.update(node, drained)
    else:
        await client.set_external_addrs(node, external_addrs, drained)
    nodes, volumes, services = await client.nodes(), await client.volumes(), await client.services()
    return Drain(
        notices=[*drain_notices(node, nodes, volumes, services, tasks)],
        moves_volumes=any(volume.node_id == node.id and volume.move for volume in volumes),
    )


async def wait_until_drained(client: Client, node: Node, on_event: OnDrainEvent = ignore) -> Sequence[str]:
    """Wait until the node's tasks have stopped, the volumes that services need have moved, and DNS no longer leads to
    it. Returns a warning if DNS may still do so.

    Raises Conflict if such a volume stays on the node, or if the drain is cancelled."""
    while step := await _current_step(client, node.id):
        on_event(step)
        await asyncio.sleep(POLL_INTERVAL)

    async def dns_progress() -> Withdrawal:
        state = await client.dns()
        return withdrawal(node.id, state.addresses, state.names, state.now)

    return await wait_until_withdrawn(dns_progress, on_event)


async def _current_step(client: Client, node_id: str) -> DrainEvent | None:
    """Return what the drain is doing, or None once it is complete."""
    # Tasks are read before volumes: a task's end can start the move of its volume, which must not be missed.
    tasks, node = await client.tasks(), await client.get(Node, node_id)
    held = held_volumes(node, await client.nodes(), await client.volumes(), await client.services(), tasks)
    if not held.drained:
        raise Conflict(f"the drain was cancelled: {held.hostname} was set to {node.spec.availability}")
    if move_progress(held):
        return MovingVolumes(held)
    if remaining := tasks_to_drain(node, tasks):
        return StoppingTasks(remaining)
    if held.volumes:
        down = node.status.state == NodeState.DOWN
        remedy = (
            f"{held.hostname} is down: the drain continues when it returns" if down else move_remedy(held)
        )
        raise refusal(held, held.volumes, remedy)
    return None
