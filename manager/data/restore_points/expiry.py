"""Hands expired restore points, and the scratch volumes of replacements that have ended, to the queue that deletes
them.

`pyswarm.rules.volumes.kept_data` says what has to stay."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager import query
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.removal import delete_volume
from manager.data.volumes.users import is_data_missing
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF, KEPT_SOURCE
from pyswarm.errors import Conflict, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.volumes.kept_data import find_expiries, is_kept, is_unfinished

log = logging.getLogger(__name__)

PERIOD = 60.0
SCRATCH_PERIOD = 1.0


@dataclass(frozen=True, slots=True)
class KeptDataExpiry:
    """Runs only on the leader."""

    controller: Controller
    clock: Clock

    async def run(self) -> None:
        due = asyncio.Event()
        with self.controller.on_change(_may_end_data, due.set):
            while True:
                due.clear()
                if await self.controller.read(partial(_has_work, now=self.clock.now())):
                    with suppress(Conflict, Unavailable):  # the next pass retries
                        await self.controller.submit(delete_expired)
                has_scratch = await self.controller.read(View.scratch_volumes)
                await within(SCRATCH_PERIOD if has_scratch else PERIOD, due.wait())


def _has_work(view: View, now: float) -> bool:
    return bool(_list_unused_scratch(view) or _list_adopted(view) or list_expired(view, now))


def delete_expired(tx: Transaction) -> None:
    for scratch in _list_unused_scratch(tx.view):
        delete_volume(tx, scratch, for_good=True)  # it is unfinished, or shares its files with a live volume
    for volume in _list_adopted(tx.view):
        labels = {k: v for k, v in volume.spec.labels.items() if k not in (KEPT_OF, KEPT_CAUSE, KEPT_SOURCE)}
        tx.put(replace(volume, spec=replace(volume.spec, labels=labels), expires_at=0.0, is_checkpoint=False))
    for kept in list_expired(tx.view, tx.now):
        log.info("the restore point %s has expired", kept.spec.name)
        delete_volume(tx, kept)


def _list_unused_scratch(view: View) -> list[Volume]:
    return [
        scratch
        for scratch in view.scratch_volumes()
        if not view.is_copy_source(scratch.spec.name) and not view.services_with_volume(scratch.spec.name)
    ]


def _list_adopted(view: View) -> list[Volume]:
    """Return the kept volumes that a service has written to. They become ordinary ones, with backups."""
    return [volume for volume in view.volumes() if KEPT_OF in volume.spec.labels and not is_kept(volume)]


def list_expired(view: View, now: float) -> list[Volume]:
    def is_due(kept: Volume) -> bool:
        """The machine of a removed node reports its restore points anew if it joins again."""
        if is_unfinished(kept) and any(map(is_at_checkpoint, view.revisions(stack_of(kept)))):
            return False
        return kept.expires_at <= now or view.node(kept.node_id) is None

    if not (due := [volume for volume in view.volumes() if is_kept(volume) and is_due(volume)]):
        return []
    expiries = find_expiries(view.volumes(), view.services(), view.nodes())
    busy = {kept.kept_at for kept in due if kept.kept_at and _is_needed(view, kept)}
    return [kept for kept in due if kept.spec.name in expiries and kept.kept_at not in busy]


def _is_needed(view: View, kept: Volume) -> bool:
    """Return whether an operation may be reading the kept data, or its volume's node has lost that volume."""
    original = view.by_name(Volume, kept.spec.labels[KEPT_OF])
    is_awaited = original is not None and (
        original.replacement is not None or is_data_missing(view, original)
    )
    return is_awaited or query.in_use(kept, view)


def _may_end_data(change: Changed) -> bool:
    before, after = change.of(Volume)
    if after is None:
        return False
    return after.is_scratch or (before is not None and before.expires_at != after.expires_at)
