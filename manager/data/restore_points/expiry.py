"""Deletes kept data when it expires. `pyswarm.rules.volumes.kept_data` says what has to stay."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from manager import query
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.restore_points.removal import delete_volume
from manager.data.volumes.users import is_data_missing
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.volumes.kept_data import find_expiries, is_unfinished

log = logging.getLogger(__name__)

PERIOD = 60.0


@dataclass(frozen=True, slots=True)
class KeptDataExpiry:
    """Runs only on the leader."""

    controller: Controller
    clock: Clock

    async def run(self) -> None:
        due = asyncio.Event()
        with self.controller.on_change(_changes_expiry, due.set):
            while True:
                due.clear()
                if await self.controller.read(partial(list_expired, now=self.clock.now())):
                    with suppress(Conflict, Unavailable):  # the next pass retries
                        await self.controller.submit(delete_expired)
                await within(PERIOD, due.wait())


def delete_expired(tx: Transaction) -> None:
    for kept in list_expired(tx.view, tx.now):
        log.info("the kept volume %s has expired", kept.spec.name)
        delete_volume(tx, kept, skips_trash=kept.is_checkpoint)


def list_expired(view: View, now: float) -> list[Volume]:
    expiries = find_expiries(view.volumes(), view.services(), view.nodes())
    expiring = [volume for volume in view.volumes() if volume.spec.name in expiries]
    newest = {stack_of(kept): kept.kept_at for kept in _sort_checkpoints(expiring)}
    busy = {kept.kept_at for kept in expiring if kept.kept_at and _is_needed(view, kept)}

    def is_in_the_way(kept: Volume) -> bool:
        """The newest checkpoint stays, because its deploy may be what has filled the disk."""
        home = view.node(kept.node_id)
        is_older = kept.is_checkpoint and not is_unfinished(kept) and kept.kept_at < newest[stack_of(kept)]
        return is_older and home is not None and home.is_short_of_space

    def is_due(kept: Volume) -> bool:
        has_lost_its_node = kept.is_checkpoint and view.node(kept.node_id) is None
        return kept.expires_at <= now or has_lost_its_node or is_in_the_way(kept)

    return [kept for kept in expiring if is_due(kept) and kept.kept_at not in busy]


def _sort_checkpoints(volumes: list[Volume]) -> list[Volume]:
    return sorted((kept for kept in volumes if kept.is_checkpoint), key=lambda kept: kept.kept_at)


def _is_needed(view: View, kept: Volume) -> bool:
    """Return whether an operation may be reading the kept data, or its volume's node has lost that volume."""
    original = view.by_name(Volume, kept.spec.labels[KEPT_OF])
    assert original is not None, "the data of a removed volume does not expire"
    return query.in_use(kept, view) or original.replacement is not None or is_data_missing(view, original)


def _changes_expiry(change: Changed) -> bool:
    before, after = change.of(Volume)
    return before is not None and after is not None and before.expires_at != after.expires_at
