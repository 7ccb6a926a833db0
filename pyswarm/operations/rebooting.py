"""Asks the leader to reboot nodes, and follows it. The reboots go on without this client."""

import asyncio
from collections.abc import Sequence

from pyswarm.api import RebootNodesRequest
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.next_steps import advised, join_advice
from pyswarm.objects import Node
from pyswarm.operations.events import ManagersAway, NodeRebooted, NodeRebooting, OnRebootEvent, ignore
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.nodes.reboots import sort_for_reboot
lazy from pyswarm.client import Client

POLL_INTERVAL = 0.5
MAX_SILENCE = 900.0
"""Seconds for which no manager may answer, as while the only one reboots."""


class RebootFailed(PyswarmError):
    """The series of reboots has stopped. The message names the node, and those that were left out."""


async def request_reboots(client: Client, nodes: Sequence[Node], *, cancel: bool = False) -> None:
    """Queue the nodes' reboots, or cancel them. Raises Conflict if one of the nodes must not reboot."""
    await client.reboot_nodes(RebootNodesRequest(node_ids=tuple(node.id for node in nodes), cancel=cancel))


async def wait_until_rebooted(
    client: Client, nodes: Sequence[Node], clock: Clock, on_event: OnRebootEvent = ignore
) -> None:
    """Wait until the nodes' reboots have ended. Raises RebootFailed unless all have succeeded."""
    remaining = {node.id: node for node in sort_for_reboot(nodes)}
    current = nodes[0]
    while remaining:
        cluster = await _read_nodes(client, current, clock, on_event)
        series = [(node, node.reboot) for node in cluster if node.reboot]
        for node, reboot in series:
            if reboot.phase == "done" and remaining.pop(node.id, None):
                on_event(NodeRebooted(node))
        unfinished = [(node, reboot) for node, reboot in series if not reboot.has_ended]
        if remaining and not unfinished:
            raise _explain_stop(cluster, list(remaining.values()))
        for node, reboot in unfinished:
            if reboot.phase != "queued":
                current = node
                on_event(NodeRebooting(node, reboot))
        await asyncio.sleep(POLL_INTERVAL)


async def _read_nodes(client: Client, current: Node, clock: Clock, on_event: OnRebootEvent) -> Sequence[Node]:
    deadline = clock.monotonic() + MAX_SILENCE
    while True:
        try:
            return await client.nodes()
        except Unavailable as error:
            if clock.monotonic() >= deadline:
                raise RebootFailed(
                    f"no manager has answered for {MAX_SILENCE / 60:.0f} minutes, since the reboot of "
                    f"{current.hostname_or_id}: check that machine\n{error}"
                ) from error
        on_event(ManagersAway(current))
        await asyncio.sleep(POLL_INTERVAL)


def _explain_stop(cluster: Sequence[Node], remaining: Sequence[Node]) -> RebootFailed:
    failures = {
        node.id: f"the reboot of {node.hostname_or_id} has failed: {node.reboot.reason}. See `pyswarm status`"
        for node in cluster
        if node.reboot and node.reboot.phase == "failed"
    }
    lines = list(failures.values()) or ["the reboot was cancelled"]
    if left_out := [node.hostname_or_id for node in remaining if node.id not in failures]:
        lines.append(
            advised(t"To reboot the remaining nodes, run `pyswarm node reboot {' '.join(left_out)}`")
        )
    return RebootFailed(join_advice("\n", lines))
