"""Image distribution: copies an image from another node when a node cannot pull it from a registry, as in an air-gapped
cluster.

A node sends an image to only a few nodes at a time, and each node that has received it becomes a source for others. The
load on the node that built the image therefore grows only logarithmically with the number of nodes.

Large images go directly from node to node. All other transfers go through the manager, which forwards the chunks as
they arrive and buffers only a few.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncGenerator, Generator, Mapping, Sequence
from dataclasses import dataclass, field

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.data.volumes.users import users
from manager.networks.data_path.addressing import transfer_address
from manager.tasks.records import preflight_successors
from pyswarm.api import Demand, ImagePiece
from pyswarm.api.node_commands import SendImage
from pyswarm.errors import NotFound, PermissionDenied, PyswarmError, Unavailable
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.plumbing.concurrency import within

MAX_TRANSFERS = 32
"""The most concurrent transfers that this manager arranges. Further transfers wait."""
MAX_PER_SOURCE = 2
"""The most concurrent transfers of one image from one node."""
BUSY_SOURCE_WAIT = 60.0
"""Seconds to wait for a free source while all nodes that have an image are busy sending it. If none of their transfers
finishes in this time, a busy node is used anyway."""
BUFFERED_CHUNKS = 4
"""The number of 256 KiB pieces buffered per transfer."""
MAX_CANDIDATES = 10
"""The maximum number of nodes that are asked for an image, in addition to those that have just received it."""


@dataclass(slots=True)
class _Distribution:
    """Tracks the node-to-node transfers of one image, for as long as any node is fetching it."""

    fetching: Counter[str] = field(default_factory=Counter[str])
    sending: Counter[str] = field(default_factory=Counter[str])
    received: list[str] = field(default_factory=list[str])
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    """An event that wakes the callers waiting for a free source. Whenever a transfer ends, it is set and replaced with
    a new event."""

    async def source(self, candidates: Sequence[str], tried: Sequence[str]) -> str:
        """Choose the node to copy the image from. Returns "" if no node is left to try.

        The choice is among `candidates` and the nodes that have just received the image, minus those in `tried`. If all
        of them are busy sending the image, this waits for one to become free. If no transfer ends for
        `BUSY_SOURCE_WAIT` seconds, a busy node is chosen.
        """
        while True:
            nodes = [id for id in (*candidates, *self.received) if id not in tried and not self.fetching[id]]
            free = [id for id in nodes if self.sending[id] < MAX_PER_SOURCE]
            if free or not nodes or not await within(BUSY_SOURCE_WAIT, self.ended.wait()):
                return next(iter(free or nodes), "")


class ImageRelay:
    """Arranges image transfers between the cluster's nodes."""

    def __init__(self, controller: Controller, broker: LogBroker) -> None:
        self._controller = controller
        self._broker = broker
        self._semaphore = asyncio.Semaphore(MAX_TRANSFERS)
        self._distributions: dict[tuple[str, str], _Distribution] = {}
        """The transfers in progress, by image reference and architecture."""
        self._allowed: list[tuple[str, str, str]] = []
        """The arguments of each open `allowing`."""
        self.locations: Mapping[str, Sequence[str]] = {}
        """The nodes that are known to have each image of a revision."""

    @contextlib.contextmanager
    def allowing(self, reference: str, node_id: str, source: str = "") -> Generator[None]:
        """Let a node fetch an image that none of its tasks needs. `source` is a node that has it."""
        self._allowed.append((reference, node_id, source))
        try:
            yield
        finally:
            self._allowed.remove((reference, node_id, source))

    def _candidates(self, view: View, reference: str, node_id: str) -> list[str]:
        sources = [source for image, node, source in self._allowed if (image, node) == (reference, node_id)]
        likely = filter(None, sources) if sources else holders(view, reference, node_id)
        known = [id for id in self.locations.get(reference, ()) if view.is_ready(id)]
        return list(dict.fromkeys([*likely, *known[:MAX_CANDIDATES]]))

    async def copy(
        self,
        reference: str,
        node_id: str,
        have: tuple[str, ...] = (),
        token: str = "",
    ) -> AsyncGenerator[ImagePiece]:
        """Fetch an image from another node for a task on `node_id`, and yield it in chunks. The layers in `have`, which
        the receiving node already has, are left out. The chunks may be compressed.

        The source node may instead send the image straight to the receiving node, and presents `token` to be accepted
        there. Nothing is yielded in that case.

        Raises PermissionDenied if no task on `node_id` needs the image, NotFound if none of the nodes that were asked
        provides it, and Unavailable if the transfer breaks."""
        candidates = await self._controller.read(lambda view: self._candidates(view, reference, node_id))
        view = self._controller.state.view
        key = reference, _architecture(view, node_id)
        distribution, tried, started = (
            self._distributions.setdefault(key, _Distribution()),
            list[str](),
            False,
        )
        distribution.received = [id for id in distribution.received if id != node_id]
        distribution.fetching[node_id] += 1
        try:
            while source := await distribution.source(candidates, tried):
                tried.append(source)
                request = SendImage(
                    reference=reference,
                    have=have,
                    to=node_id,
                    at=transfer_address(view, source, node_id),
                    token=token,
                    arriving=source in distribution.received,
                )
                distribution.sending[source] += 1
                try:
                    async with contextlib.aclosing(self._fetch_from(source, request)) as chunks:
                        async for chunk in chunks:
                            started = True
                            if chunk is not None:
                                yield chunk
                    distribution.received.append(node_id)
                    return
                except PyswarmError as error:
                    if started:
                        raise Unavailable(str(error)) from error
                finally:
                    distribution.sending[source] -= 1
                    distribution.ended.set()
                    distribution.ended = asyncio.Event()
        finally:
            distribution.fetching[node_id] -= 1
            if not distribution.fetching.total():
                del self._distributions[key]
        raise NotFound(f"no other node has the image {reference}: build it again, or push it to a registry")

    async def _fetch_from(self, source: str, request: SendImage) -> AsyncGenerator[ImagePiece | None]:
        """Request an image from the `source` node and yield its chunks. Yields None when the source starts sending
        directly to the target node instead."""
        demand = Demand(id="", command=request.command(source, eof=False))
        async with self._semaphore, self._broker.ask(source, demand, BUFFERED_CHUNKS) as conversation:
            async for answer in conversation.answers():
                reply = answer.reply
                if reply is None:
                    continue
                if reply.kind == "data":
                    yield ImagePiece(file=reply.text, data=reply.data)
                elif reply.kind == "progress":
                    yield None
                elif reply.kind == "result":
                    return
                elif reply.kind == "error":
                    raise NotFound(reply.text)
            raise Unavailable(f"the connection to node {conversation.node_name} was lost")


def holders(view: View, reference: str, node_id: str) -> list[str]:
    """Return the nodes from which the node `node_id` may be able to copy an image, likeliest first.

    The leader comes first, because images are built there. Next are the nodes that are running the image for a service
    that needs it on `node_id`, then the nodes that ran it for such a service earlier. The other managers come last,
    because they may have built it as former leaders."""
    node_tasks = view.tasks_of_node(node_id)
    tasks = [*node_tasks, *preflight_successors(view, node_tasks), *_incoming_tasks(view, node_id)]
    requesting_tasks = [
        task for task in tasks if reference in (*task.spec.container.images, _next_image(view, task))
    ]
    if not requesting_tasks:
        raise PermissionDenied(
            f"refused to copy an image to node {view.hostname(node_id)}: none of its tasks needs the image {reference}"
        )
    users: set[str] = set()
    ran_before: set[str] = set()
    for service_id in dict.fromkeys(task.service_id for task in requesting_tasks if task.service_id):
        for task in view.tasks_of_service(service_id):
            if reference not in task.spec.container.images:
                continue
            if TaskState.READY <= task.status.state <= TaskState.RUNNING:
                users.add(task.node_id)
            elif task.status.image_id or task.status.started_at:
                ran_before.add(task.node_id)
    managers = sorted(
        (node for node in view.nodes() if node.manager_status is not None),
        key=lambda node: (node.manager_status is None or not node.manager_status.leader, node.id),
    )
    order = [
        *(node.id for node in managers[:1]),
        *sorted(users),
        *sorted(ran_before),
        *(node.id for node in managers[1:]),
    ]
    ready = [id for id in dict.fromkeys(order) if id != node_id and view.is_ready(id)]
    # A multi-platform digest names a different image on each architecture, so prefer nodes of the same architecture.
    # The others are still asked, because they may have cross-built the image.
    ready.sort(key=lambda id: _architecture(view, id) != _architecture(view, node_id))
    return ready[:MAX_CANDIDATES]


def _next_image(view: View, task: Task) -> str:
    """Return the image in the current spec of a running task's service, which is the image that the task's replacement
    will use in an update. Returns "" if the task is not running or has no service."""
    service = view.get(Service, task.service_id) if task.status.state == TaskState.RUNNING else None
    return service.spec.task.container.image if service is not None else ""


def _architecture(view: View, node_id: str) -> str:
    node = view.get(Node, node_id)
    return node.description.platform.architecture if node is not None else ""


def _incoming_tasks(view: View, node_id: str) -> list[Task]:
    """Return the tasks that use a volume which is being moved to this node. After the move, their replacements will run
    on this node."""
    moving = [v for v in view.volumes() if v.move is not None and v.move.to == node_id]
    return [task for volume in moving for task in users(view, volume.spec.name, volume.node_id)]
