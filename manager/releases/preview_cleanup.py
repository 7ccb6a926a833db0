"""Removes expired previews, and deletes all that a removed preview leaves in the store and on the nodes.

Each step is stored in the preview's record, so a new leader continues, and a node that was down is asked later."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.removal import forget_copies
from manager.images.lookup import Images
from manager.stacks import changes as stack_changes
from manager.stacks import previews
from pyswarm.api.node_commands import ForgetPreview
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Preview, Service, StackOrder, StackPreviews, StackVariables, Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.stacks.previews import sandbox_of
from pyswarm.rules.stacks.revisions import in_progress

log = logging.getLogger(__name__)

PERIOD, NODE_RETRY = 0.5, 5.0
"""Seconds between looks at a preview whose services are stopping, and between attempts at a node."""
MAX_SLEEP = 60.0
"""Limits how late an expiry is after the clock has been set."""
FORGET_TIMEOUT = 600.0


@dataclass(frozen=True, slots=True)
class PreviewCleanup:
    controller: Controller
    clock: Clock
    images: Images
    on_images_released: Callable[[], None]

    async def run(self) -> None:
        store_due, nodes_due = asyncio.Event(), asyncio.Event()

        def wake() -> None:
            store_due.set()
            nodes_due.set()

        with self.controller.on_change(lambda change: isinstance(change.obj, StackPreviews), wake):
            async with asyncio.TaskGroup() as group:
                group.create_task(self._clean_store(store_due))
                group.create_task(self._clean_nodes(nodes_due))

    async def _clean_store(self, due: asyncio.Event) -> None:
        while True:
            due.clear()
            now, current = self.clock.now(), await self.controller.read(_in_states("active", "removing"))
            delays = [each.expires_at - now if each.state == "active" else 0.0 for each in current]
            for preview in (each for each, delay in zip(current, delays, strict=True) if delay <= 0):
                with suppress(Conflict, Unavailable):  # the next pass retries
                    await self.controller.submit(partial(_advance, preview.stack))
            await within(min(max(min(delays), PERIOD), MAX_SLEEP) if delays else None, due.wait())

    async def _clean_nodes(self, due: asyncio.Event) -> None:
        while True:
            due.clear()
            cleared = await self.controller.read(_in_states("cleared"))
            for preview in cleared:
                request, nodes = await self.controller.read(partial(_work_on_nodes, preview))
                asked = (self.images.ask_node(node, request, FORGET_TIMEOUT) for node in nodes)
                answers = dict(zip(nodes, await asyncio.gather(*asked), strict=True))
                done = {node for node, answer in answers.items() if not isinstance(answer, PyswarmError)}
                for node in answers.keys() - done:
                    log.info("node %s still has data of preview %s: %s", node, preview.stack, answers[node])
                with suppress(Conflict, Unavailable):  # the next pass retries
                    await self.controller.submit(partial(_note_forgotten, preview.stack, done))
                if done:
                    self.on_images_released()
            await within(NODE_RETRY if cleared else None, due.wait())


def _in_states(*states: str) -> Callable[[View], list[Preview]]:
    return lambda view: [
        p for record in view.all(StackPreviews) for p in record.previews if p.state in states
    ]


def _advance(stack: str, tx: Transaction) -> None:
    view, preview = tx.view, tx.view.stack(stack).preview
    if preview is None:
        return
    # A release that may yet be rolled back may have shortened `expire_after`.
    if (
        preview.state == "active"
        and preview.expires_at <= tx.now
        and not any(map(in_progress, view.revisions(preview.of)))
    ):
        log.info("preview %s of stack %s has expired", preview.name, preview.of)
        previews.remove(tx, preview)
    elif preview.state == "removing" and not view.stack(stack).members(Service):
        _clear(tx, preview)


def _clear(tx: Transaction, preview: Preview) -> None:
    """Delete the objects of a preview whose services are gone. Its ACME certificates stay, as a stack's do."""
    view = tx.view
    with suppress(NotFound):  # secrets that a revision still needed, and uploads
        stack_changes.remove_stack(tx, preview.stack)
    for record in filter(None, (view.get(kind, preview.stack) for kind in (StackVariables, StackOrder))):
        tx.delete(record)
    for point in view.stack(preview.stack).restore_points:  # the next preview of this name is another's work
        tx.delete(point)
    nodes, names = sorted(node.id for node in view.nodes()), _delete_volumes(tx, preview)
    previews.put(tx, replace(preview, state="cleared", nodes=tuple(nodes), volumes=tuple(names)))


def _delete_volumes(tx: Transaction, preview: Preview) -> list[str]:
    """Delete the records of the preview's volumes, and return their names."""
    volumes = _list_unshared_volumes(tx.view, preview)
    for volume in volumes:
        tx.delete(volume)
    for volume in volumes:
        forget_copies(tx, volume.spec.name)
    return sorted(volume.spec.name for volume in volumes)


def _list_unshared_volumes(view: View, preview: Preview) -> list[Volume]:
    volumes = view.stack(preview.stack).members(Volume)
    return [volume for volume in volumes if not view.services_with_volume(volume.spec.name)]


def _work_on_nodes(preview: Preview, view: View) -> tuple[ForgetPreview, list[str]]:
    """Return the request for the nodes, and those that can be asked now.

    A node that was down first has to end the preview's tasks. Their last reports can add records of volumes."""
    labelled = view.stack(preview.stack).members(Volume)
    late = {volume.spec.name for volume in _list_unshared_volumes(view, preview)}
    busy = {task.node_id for task in view.tasks() if stack_of(task) == preview.stack}
    request = ForgetPreview(
        stack=preview.stack,
        volumes=tuple(sorted({*preview.volumes, *late})),
        keep=tuple(volume.spec.name for volume in labelled if volume.spec.name not in late),
        sandbox=sandbox_of(preview.stack, is_preview=True),
    )
    return request, [node for node in preview.nodes if view.is_ready(node) and node not in busy]


def _note_forgotten(stack: str, done: set[str], tx: Transaction) -> None:
    if (preview := tx.view.stack(stack).preview) is None:
        return
    if nodes := tuple(node for node in preview.nodes if node not in done and tx.view.node(node)):
        previews.put(tx, replace(preview, nodes=nodes))
    else:
        _delete_volumes(tx, preview)
        for name in preview.volumes:  # a node that was down has listed them again
            if tx.view.by_name(Volume, name) is None:
                forget_copies(tx, name)
        record = previews.record_of(tx.view, preview.of)
        previews.save(
            tx, replace(record, previews=tuple(each for each in record.previews if each != preview))
        )
