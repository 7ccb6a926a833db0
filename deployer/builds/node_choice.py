"""Chooses the manager that builds a stack's images.

Each node has its own build cache, and a step that runs again gives another digest. So a stack is built where its
running images were built: anywhere else, an unchanged project would restart its services."""

import asyncio
from collections.abc import Sequence

from compose.builds import Build, in_order
from deployer.builds.submit import needs_local_paths
from deployer.events import Listener, Notice
from deployer.notes import lasting_notice
from pyswarm.objects import Node, NodeState
from pyswarm.rules.stacks.revisions import current
from pyswarm.rules.tasks.constraints import normal_architecture
from pyswarm.status.note_codes import NoteCode
lazy from pyswarm.client import Client

_RESTARTS = "can restart unchanged services"


async def choose_build_node(
    client: Client, stack: str, builds: Sequence[Build], on_event: Listener, *, like: str = ""
) -> str:
    """Return the id of the stack's build node if it can build, and otherwise that of the connected manager.

    A manager of the architecture that the images need comes before both. A new stack takes the build
    node of the stack `like`."""
    if not builds:
        return ""
    info, recorded = await asyncio.gather(client.info(), _recorded_node(client, stack))
    recorded = recorded or (like and await _recorded_node(client, like))
    requested = set(map(requested_architecture, in_order(builds)))
    architecture = requested.pop() if len(requested) == 1 else ""
    if recorded in ("", info.node_id) and not architecture:
        return info.node_id
    managers = {manager.id: manager for manager in await client.managers()}
    node = managers.get(recorded)
    obstacle = _obstacle(node, builds) if recorded not in ("", info.node_id) else ""
    chosen = managers.get(info.node_id if obstacle else recorded or info.node_id)
    architecture = architecture or (_architecture(node) if node else "")
    if chosen and _architecture(chosen) != architecture and not _need_local_paths(builds):
        ready = (manager for manager in managers.values() if manager.status.state == NodeState.READY)
        native = (manager for manager in ready if _architecture(manager) == architecture)
        if other := min(native, key=lambda manager: manager.id, default=None):
            text = f"building on {other.description.hostname}, which is {architecture}"
            if obstacle:
                on_event(Notice(f"{obstacle}: {text}, and {_RESTARTS}"))
            else:
                on_event(lasting_notice(NoteCode.BUILD_NODE_CHOSEN, text, "note", node=other.id))
            return other.id
    if obstacle:
        on_event(Notice(f"{obstacle}: building on this manager, which {_RESTARTS}"))
    elif node and node.id != info.node_id:
        text = f"building on {node.description.hostname}, which built the running images"
        on_event(lasting_notice(NoteCode.BUILD_NODE_CHOSEN, text, "note", node=node.id))
        return node.id
    return info.node_id


def requested_architecture(build: Build) -> str:
    """Return the architecture that the build is for, or "" if it is for that of the building node."""
    if len(build.platforms) != 1:
        return ""
    return normal_architecture(build.platforms[0].removeprefix("linux").strip("/").partition("/")[0])


def _architecture(node: Node) -> str:
    return normal_architecture(node.description.platform.architecture)


def _need_local_paths(builds: Sequence[Build]) -> bool:
    return any(map(needs_local_paths, in_order(builds)))


def _obstacle(node: Node | None, builds: Sequence[Build]) -> str:
    """Return why the stack's build node cannot build for a client of another manager, or "" if it can."""
    if node is None:
        return "the node that built the running images is no longer a manager"
    # A node in state UNKNOWN is not given up: it may only be reconnecting after an election.
    if node.status.state in (NodeState.DOWN, NodeState.DISCONNECTED):
        return f"{node.description.hostname}, which built the running images, is down"
    if _need_local_paths(builds):
        return f"{node.description.hostname} cannot use this machine's SSH keys or directories"
    return ""


async def _recorded_node(client: Client, stack: str) -> str:
    revision = current(await client.revisions(stack))
    return revision.build_node if revision else ""
