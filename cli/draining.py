"""Waits until a node's drain is complete, for `node update --wait`."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING

from cli.app import current_app, show_warning
from cli.machine.dns_withdrawal import wait_until_withdrawn
from cli.machine.status_line import StatusLine
from pyswarm.api import Withdrawal
from pyswarm.concurrency import run_concurrently
from pyswarm.diagnosis.dns import withdrawal
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeState
from pyswarm.risks.held_volumes import held_volumes, move_progress, move_remedy, refusal, tasks_to_drain

if TYPE_CHECKING:
    from pyswarm.client import Client

POLL_INTERVAL = 0.5


async def wait_until_drained(client: Client, node_id: str) -> None:
    """Wait until the node's tasks have stopped, the volumes that services need have moved, and DNS no longer leads to
    it. Shows the progress.

    Raises Conflict if such a volume stays on the node, or if the drain is cancelled."""
    status = StatusLine(sys.stderr, current_app().clock)
    try:
        async with run_concurrently(status.tick()):
            while step := await _current_step(client, node_id):
                status.show(step)
                await asyncio.sleep(POLL_INTERVAL)
    finally:
        status.clear()

    async def dns_progress() -> Withdrawal:
        state = await client.dns()
        return withdrawal(node_id, state.addresses, state.names, state.now)

    for warning in await wait_until_withdrawn(dns_progress, status):
        show_warning(warning)


async def _current_step(client: Client, node_id: str) -> str:
    """Return what the drain is doing, or "" once it is complete."""
    # Tasks are read before volumes: a task's end can start the move of its volume, which must not be missed.
    tasks, node = await client.tasks(), await client.get(Node, node_id)
    held = held_volumes(node, await client.nodes(), await client.volumes(), await client.services(), tasks)
    if not held.drained:
        raise Conflict(f"the drain was cancelled: {held.hostname} was set to {node.spec.availability}")
    if step := move_progress(held):
        return step
    if remaining := tasks_to_drain(node, tasks):
        return f"Stopping the tasks of {', '.join(sorted({task.service_name for task in remaining}))}"
    if held.volumes:
        down = node.status.state == NodeState.DOWN
        remedy = (
            f"{held.hostname} is down: the drain continues when it returns" if down else move_remedy(held)
        )
        raise refusal(held, held.volumes, remedy)
    return ""
