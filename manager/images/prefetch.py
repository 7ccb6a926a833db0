"""Sends a service's new image to all of its nodes as soon as the service changes (a prefetch, or pre-pull).

A rolling update prepares one task at a time, so without this each node would fetch and mount the image only when the
previous node is done. A failed prefetch is harmless: the new task tries again, and reports the error."""

import asyncio
import logging
from collections.abc import Sequence

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import Changed, View
from manager.data.transfers.transfer import ask_node
from pyswarm.api.node_commands import EnsureImage
from pyswarm.errors import PyswarmError
from pyswarm.objects import Service, TaskState

log = logging.getLogger(__name__)

MAX_CONCURRENT = 64
"""The maximum number of nodes that prefetch an image at the same time."""


class ImagePrefetch:
    def __init__(self, controller: Controller, broker: LogBroker) -> None:
        self._controller = controller
        self._broker = broker
        self._waiting: dict[tuple[str, str], None] = {}
        """The queue of pending prefetches, as (service id, node id)."""
        self._wakeup = asyncio.Event()

    async def run(self) -> None:
        """Send the queued prefetch requests to the nodes, for as long as this manager is the leader."""
        self._controller.observe(self._observe)
        semaphore = asyncio.Semaphore(MAX_CONCURRENT)
        async with asyncio.TaskGroup() as group:
            while await self._wakeup.wait():
                self._wakeup.clear()
                while self._waiting:
                    await semaphore.acquire()
                    del self._waiting[pair := next(iter(self._waiting))]
                    group.create_task(self._fetch(*pair)).add_done_callback(lambda _: semaphore.release())

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for changed in changes:
            for node_id in nodes_to_prefetch(self._controller.state.view, changed):
                if self._broker.connected(node_id):
                    self._waiting[changed.obj.id, node_id] = None
                    self._wakeup.set()

    async def _fetch(self, service_id: str, node_id: str) -> None:
        view = self._controller.state.view
        service = view.get(Service, service_id)
        if service is None or not _can_prefetch(service):
            return
        task = service.spec.task
        request = EnsureImage(
            reference=task.container.image,
            policy=task.pull_policy,
            auth=task.registry_auth,
            mount=True,
        )
        try:
            await ask_node(self._broker, node_id, request)
        except PyswarmError as error:
            log.debug("node %s could not prefetch the image %s: %s", node_id, request.reference, error)


def nodes_to_prefetch(view: View, changed: Changed) -> Sequence[str]:
    """If the change gives a service a new image, return the nodes that should fetch it in advance: those that run a
    task of the service, but have no task with the new image yet."""
    before, after = changed.before, changed.after
    if not isinstance(before, Service) or not isinstance(after, Service) or not _can_prefetch(after):
        return ()
    image = after.spec.task.container.image
    if image == before.spec.task.container.image:
        return ()
    tasks = [task for task in view.tasks_of_service(after.id) if task.desired_state <= TaskState.RUNNING]
    running = {task.node_id for task in tasks if task.status.state == TaskState.RUNNING}
    return sorted(running - {task.node_id for task in tasks if task.spec.container.image == image})


def _can_prefetch(service: Service) -> bool:
    """Return whether nodes can fetch the service's image before its tasks start. The image must be pinned to a digest,
    because a tag could refer to a different image by the time a task starts."""
    task = service.spec.task
    return "@" in task.container.image and task.pull_policy != "never"
