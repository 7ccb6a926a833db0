"""Lets containers on workers use the Docker socket, by relaying their connections to the leader's Engine API.

The socket gives full control of the cluster, and the worker's root user can use it just as the containers can. A
worker's connections are therefore accepted only while the node has the label `pyswarm.docker-socket=true` and runs a
task that mounts the socket."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from pathlib import Path

from manager.core.controller import Controller
from manager.core.state import Changed, View
from pyswarm.api import SocketPiece
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.objects import Node, alive
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.containers import docker_socket
from pyswarm.transport.calling_task import socket_for

CHUNK_SIZE = 64 * 1024
MAX_CONNECTIONS = 100
"""The most concurrent connections per node."""


class DockerSocket:
    """Relays Docker socket connections from containers on worker nodes to this manager's Engine API."""

    def __init__(self, controller: Controller, path: Path | None) -> None:
        """Create the relay. `path` is the Unix socket of this manager's Engine API."""
        self._controller = controller
        self._path = path
        self._connections: dict[str, set[asyncio.StreamWriter]] = {}
        """The open connections by node id."""
        controller.observe(self._observe)

    async def serve(self, node_id: str, chunks: AsyncIterator[SocketPiece]) -> AsyncGenerator[SocketPiece]:
        """Relay one connection until both ends have closed it. Raises PermissionDenied or Unavailable."""
        await self._controller.read(lambda view: check(view, node_id))
        first = await anext(chunks, SocketPiece())
        await self._controller.read(
            lambda view: check(view, node_id)
        )  # the first message can arrive long after the connection opened
        writers = self._connections.setdefault(node_id, set())
        if len(writers) >= MAX_CONNECTIONS:
            name = self._controller.state.view.hostname(node_id)
            raise Unavailable(
                f"node {name} has reached its limit of {MAX_CONNECTIONS} connections to the Docker socket"
            )
        if self._path is None:
            raise Unavailable("this manager does not serve the Docker socket")
        connection = socket_for(first.task_id)
        try:
            connection.connect(str(self._path))  # connecting to a Unix socket never blocks
            reader, writer = await asyncio.open_unix_connection(sock=connection)
        except OSError as error:
            connection.close()
            raise Unavailable(f"cannot connect to the manager's Docker socket: {error.strerror}") from error
        writers.add(writer)
        writer.write(first.data)
        try:
            async with run_concurrently(_forward(chunks, writer)):
                with contextlib.suppress(ConnectionError):
                    while data := await reader.read(CHUNK_SIZE):
                        yield SocketPiece(data=data)
        finally:
            writers.discard(writer)
            writer.close()

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        """Close a node's connections to the Docker socket as soon as the node loses permission to use it."""
        for changed in changes:
            if not isinstance(changed.obj, Node) or changed.obj.id not in self._connections:
                continue
            if not isinstance(changed.after, Node) or not docker_socket.shared_with(changed.after):
                for writer in self._connections.pop(changed.obj.id):
                    writer.transport.abort()


async def _forward(chunks: AsyncIterator[SocketPiece], writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        async for chunk in chunks:
            writer.write(chunk.data)
            await writer.drain()
        writer.write_eof()


def check(view: View, node_id: str) -> None:
    """Raise PermissionDenied unless the node may connect to the managers' Docker socket.

    The node must have the label `pyswarm.docker-socket=true`, and one of its tasks must mount the Docker socket.
    """
    node = view.get(Node, node_id)
    if node is None or not docker_socket.shared_with(node):
        name = view.hostname(node_id)
        raise PermissionDenied(
            t"containers on node {name} may not use the managers' socket: `pyswarm node update --label-add "
            t"{docker_socket.NODE_LABEL}=true {name}` allows it, but also gives that node's root user "
            t"control of the cluster"
        )
    if not any(
        alive(task.status.state) and docker_socket.mounted(task.spec.container)
        for task in view.tasks_of_node(node_id)
    ):
        raise PermissionDenied(
            "access to the managers' Docker socket is denied: no task on this node mounts the Docker socket"
        )
