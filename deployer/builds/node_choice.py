"""Chooses the manager that builds a stack's images.

Each node has its own build cache, and a step that runs again gives another digest. So a stack is built where its
running images were built: anywhere else, an unchanged project would restart its services."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

from compose.builds import Build, in_order
from deployer.builds.submit import needs_local_paths
from deployer.events import Listener, Notice
from pyswarm.compatibility import Feature
from pyswarm.objects import NodeState
from pyswarm.status.revisions import current

if TYPE_CHECKING:
    from pyswarm.client import Client


async def choose_build_node(client: Client, stack: str, builds: Sequence[Build], on_event: Listener) -> str:
    """Return the id of the stack's build node if it can build, and otherwise that of the connected manager."""
    if not builds:
        return ""
    info, recorded = await asyncio.gather(client.info(), _recorded_node(client, stack))
    if recorded in ("", info.node_id):
        return info.node_id
    node = next((manager for manager in await client.managers() if manager.id == recorded), None)
    if node is None:
        obstacle = "the node that built the running images is no longer a manager"
    # A node in state UNKNOWN is not given up: it may only be reconnecting after an election.
    elif node.status.state in (NodeState.DOWN, NodeState.DISCONNECTED):
        obstacle = f"{node.description.hostname}, which built the running images, is down"
    elif any(map(needs_local_paths, in_order(builds))):
        obstacle = f"{node.description.hostname} cannot use this machine's SSH keys or directories"
    else:
        on_event(Notice(f"building on {node.description.hostname}, which built the running images", "note"))
        return node.id
    on_event(Notice(f"{obstacle}: building on this manager, which can restart unchanged services"))
    return info.node_id


async def _recorded_node(client: Client, stack: str) -> str:
    try:
        revision = current(await client.revisions(stack))
    except Feature.REVISIONS.refusal:
        return ""
    return revision.build_node if revision else ""
