"""Deletes the scratch volumes of replacements that have ended, with their data.

They bypass the trash: they are either unfinished, or hard links to the files of a live volume."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.removal import forget_copies
from manager.data.transfers.transfer import ask_node
from pyswarm.api.node_commands import RemoveVolume
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Volume

log = logging.getLogger(__name__)

CHECK_PERIOD = 1.0
ANSWER_TIMEOUT = 120.0


@dataclass(eq=False)
class ScratchRemover:
    """Runs only on the leader."""

    _controller: Controller
    _broker: LogBroker

    async def run(self) -> None:
        wakeup = asyncio.Event()
        with self._controller.on_change(_is_of_scratch_volume, wakeup.set):
            while True:
                wakeup.clear()
                while await self._controller.read(View.scratch_volumes):
                    for scratch in await self._controller.read(_find_unused):
                        await self._remove(scratch)
                    await asyncio.sleep(CHECK_PERIOD)
                await wakeup.wait()

    async def _remove(self, scratch: Volume) -> None:
        try:
            if await self._controller.read(lambda view: view.node(scratch.node_id)):
                with suppress(NotFound):
                    async with asyncio.timeout(ANSWER_TIMEOUT):
                        await ask_node(self._broker, scratch.node_id, RemoveVolume(name=scratch.spec.name))
            await self._controller.submit(partial(_forget, scratch=scratch))
        except (PyswarmError, TimeoutError) as error:  # the next round repeats it
            log.debug("cannot remove the scratch volume %s yet: %s", scratch.spec.name, error)


def _find_unused(view: View) -> list[Volume]:
    return [
        scratch
        for scratch in view.scratch_volumes()
        if not view.is_copy_source(scratch.spec.name)
        and not view.services_with_volume(scratch.spec.name)
        and (view.is_ready(scratch.node_id) or view.node(scratch.node_id) is None)
    ]


def _forget(tx: Transaction, scratch: Volume) -> None:
    if current := tx.view.get(Volume, scratch.id):
        tx.delete(current)
        forget_copies(tx, scratch.spec.name)


def _is_of_scratch_volume(change: Changed) -> bool:
    return isinstance(change.after, Volume) and change.after.is_scratch
