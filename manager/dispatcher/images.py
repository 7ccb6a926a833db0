"""Relays images between nodes, so that a node without a registry gets a copy from a node that has the image.

The manager forwards the pieces as they arrive and buffers only a few, so the slower end sets the pace."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator

from manager.controller import Controller
from manager.dispatcher.broker import LogBroker
from manager.dispatcher.task_dependencies import preflight_successors
from manager.orchestrator.volume_migration import users
from manager.state import View
from pyswarm.api import Demand, ImagePiece
from pyswarm.api.node_commands import CopyImage
from pyswarm.errors import NotFound, PermissionDenied, PyswarmError, Unavailable
from pyswarm.objects import Node, Task, TaskState

RELAYS = 8
"""The most concurrent transfers through this manager. Further transfers wait."""
DEPTH = 8
"""The number of 256 KiB pieces buffered per transfer."""
MOST_ASKED = 10
"""The most nodes that are asked for an image."""


class ImageRelay:
    """Relays image transfers between the cluster's nodes."""

    def __init__(self, controller: Controller, broker: LogBroker) -> None:
        self._controller = controller
        self._broker = broker
        self._turns = asyncio.Semaphore(RELAYS)

    async def copy(
        self, reference: str, node_id: str, have: tuple[str, ...] = ()
    ) -> AsyncGenerator[ImagePiece]:
        """Yield the pieces of an image that a task on `node_id` needs, without the layers in `have`. Raises
        PermissionDenied if no such task needs it, and NotFound if none of the likely nodes provides it."""
        nodes = await self._controller.read(lambda view: holders(view, reference, node_id))
        async with self._turns:
            for holder in nodes:
                began = False
                try:
                    async with contextlib.aclosing(
                        self._from(holder, CopyImage(reference=reference, have=have))
                    ) as pieces:
                        async for piece in pieces:
                            began = True
                            yield piece
                    return
                except PyswarmError:
                    if began:
                        raise
        raise NotFound(f"no other node has the image {reference}")

    async def _from(self, holder: str, request: CopyImage) -> AsyncGenerator[ImagePiece]:
        command = request.command(holder, eof=False)
        async with self._broker.ask(holder, Demand(id="", command=command), DEPTH) as conversation:
            async for answer in conversation.answers():
                reply = answer.reply
                if reply is None:
                    continue
                if reply.kind == "data":
                    yield ImagePiece(file=reply.text, data=reply.data)
                elif reply.kind == "result":
                    return
                elif reply.kind == "error":
                    raise NotFound(reply.text)
            raise Unavailable(f"the connection to node {holder} was lost")


def holders(view: View, reference: str, node_id: str) -> list[str]:
    """Return the nodes that may have an image, likeliest first: the leader, where images are built; nodes that run it
    for the same services; nodes that ran it before; and the other managers, which may have been leaders. Pure."""
    own = view.tasks_of_node(node_id)
    tasks = [*own, *preflight_successors(view, own), *_coming(view, node_id)]
    needing = [task for task in tasks if reference in images_of(task)]
    if not needing:
        raise PermissionDenied(f"no task of node {node_id} needs the image {reference}")
    users: set[str] = set()
    former: set[str] = set()
    for service_id in dict.fromkeys(task.service_id for task in needing if task.service_id):
        for task in view.tasks_of_service(service_id):
            if reference not in images_of(task):
                continue
            if TaskState.READY <= task.status.state <= TaskState.RUNNING:
                users.add(task.node_id)
            elif task.status.image_id or task.status.started_at:
                former.add(task.node_id)
    managers = sorted(
        (node for node in view.nodes() if node.manager_status is not None),
        key=lambda node: (node.manager_status is None or not node.manager_status.leader, node.id),
    )
    order = [
        *(node.id for node in managers[:1]),
        *sorted(users),
        *sorted(former),
        *(node.id for node in managers[1:]),
    ]
    able = [id for id in dict.fromkeys(order) if id != node_id and view.is_ready(id)]
    # The digest of an index stands for another image on each architecture. But a node may have built one for another.
    able.sort(key=lambda id: _architecture(view, id) != _architecture(view, node_id))
    return able[:MOST_ASKED]


def _architecture(view: View, node_id: str) -> str:
    node = view.get(Node, node_id)
    return node.description.platform.architecture if node is not None else ""


def _coming(view: View, node_id: str) -> list[Task]:
    """Return the tasks whose successors will run on this node, because their volumes are moving to it."""
    moving = [v for v in view.volumes() if v.move is not None and v.move.to == node_id]
    return [task for volume in moving for task in users(view, volume.spec.name, volume.node_id)]


def images_of(task: Task) -> list[str]:
    """Return the images that a task needs: its own, and those that it mounts."""
    container = task.spec.container
    return [container.image, *(mount.source for mount in container.mounts if mount.type == "image")]
