"""Keeps each volume's replicas (its copies on other nodes) up to date. Runs on the leader.

`manager.data.replicas.replication` decides which replicas are due for an update. The result of each update is
stored in the volume's record, so a new leader can continue where the old one stopped.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.state import View
from manager.data.replicas.group_transfer import send_group
from manager.data.replicas.replication import DueReplication, due, retry_delay, with_copy
from manager.data.transfers.locks import Holder
from manager.data.transfers.stored_data import protect_replica, require_data
from manager.data.transfers.transfer import Copy, ask_node, copy_between
from manager.data.transfers.work import ScheduledWork
from manager.mounts.volume_generations import copy_on
from pyswarm.api.node_commands import DiscardVolume
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Node, Volume, VolumeCopy
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.status.codes import Code
from pyswarm.status.reasons import copy_failure, reason, with_copy_failure

log = logging.getLogger(__name__)

CLEANUP_TIMEOUT = 5.0
"""Seconds to wait for the target to remove the partial data of a failed copy."""
NOT_CREATED_RETRY = 3.0
"""Seconds before the next attempt when the home node has not created the volume yet."""
BACKOFF_FACTOR = 3
MAX_BACKOFF = 900.0
"""The longest wait, in seconds, before a failed volume replication is retried. Up to this limit, the wait is
BACKOFF_FACTOR times the duration of the failed attempt. Each attempt loads the disks and may pause the volume's
containers, so a copy that keeps failing must not be retried constantly."""


@dataclass(eq=False)
class VolumeReplicator(ScheduledWork):
    """Updates the replicas of volumes whenever an update is due, while this manager is the leader."""

    _not_before: dict[tuple[str, str], float] = field(
        init=False, default_factory=dict[tuple[str, str], float]
    )
    """Earliest retry time after a failure, keyed by the id of the group's first volume and the target node."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        now = self._clock.now()
        plan = await self._controller.read(lambda view: due(view, now))
        for volume in plan.misreported:
            await self._record([volume], partial(with_copy_failure, new=copy_failure(volume), now=now))
        if plan.misreported:
            return 0.0  # check again: a volume move may have started meanwhile
        self._not_before = {key: when for key, when in self._not_before.items() if when > now}
        for each in sorted(plan.copies, key=lambda each: each.last):
            if when := self._not_before.get((each.volumes[0].id, each.node_id)):
                plan.check_at(when)
            elif self._idle(each.volumes):
                self._start(group, each.volumes, self._replicate(each))
        return plan.next_check - now

    async def _replicate(self, replication: DueReplication) -> None:
        volumes, key = replication.volumes, (replication.volumes[0].id, replication.node_id)
        ids = [volume.id for volume in volumes]
        async with self._turns, self._locks.hold(ids, Holder("replication", volumes[0])):
            started_at = self._clock.monotonic()
            try:
                replica, unsaved = await self._send(volumes, replication.node_id)
            except NotFound:
                self._not_before[key] = self._clock.now() + NOT_CREATED_RETRY
            except PyswarmError as error:
                backoff = min(BACKOFF_FACTOR * (self._clock.monotonic() - started_at), MAX_BACKOFF)
                self._not_before[key] = self._clock.now() + max(min(map(retry_delay, volumes)), backoff)
                failure = await self._failure(Code.COPY_FAILED, error, volumes)
                log.warning(
                    "cannot replicate volume(s) %s: %s", ", ".join(v.spec.name for v in volumes), failure.text
                )
                await self._record(volumes, partial(with_copy_failure, new=failure, now=self._clock.now()))
            else:
                failure = reason(Code.COPY_FAILED, detail="; ".join(unsaved)) if unsaved else None
                await self._record(
                    volumes, partial(with_copy, copy=replica, failure=failure, now=self._clock.now())
                )

    async def _send(self, volumes: Sequence[Volume], node_id: str) -> tuple[VolumeCopy, Sequence[str]]:
        """Create or update the volumes' replicas on a node, and return the record that they all get, with
        `Frozen.unsaved`.

        If this fails, the partly received data is discarded, and the node keeps the replicas that it had before."""

        def read(view: View) -> tuple[Node | None, Node | None, list[Copy]]:
            copies = [copy_between(view, self._broker, volume, node_id) for volume in volumes]
            return view.node(volumes[0].node_id), view.node(node_id), copies

        home, target, copies = await self._controller.read(read)
        await require_data(self._broker, home, volumes)
        known = {v.spec.name: replica.known for v in volumes if (replica := copy_on(v, node_id))}
        generations = {volume.spec.name: generation_of(volume) for volume in volumes}
        try:
            sent, unsaved = await send_group(
                self._broker, self._clock, self._ids, volumes, copies, known=known
            )
            for volume in volumes:
                await protect_replica(self._broker, target, volume, generations[volume.spec.name])
            await self._settle(volumes, node_id, generations, copied=sent.at)
        except BaseException:  # also when cancelled: the volume may be about to be removed
            await within(CLEANUP_TIMEOUT, self._discard_incoming(volumes, node_id))
            raise
        return replace(sent, node_id=node_id), unsaved

    async def _discard_incoming(self, volumes: Sequence[Volume], node_id: str) -> None:
        with suppress(PyswarmError):  # an unreachable target cleans up at its next transfer
            for volume in volumes:
                await ask_node(self._broker, node_id, DiscardVolume(name=volume.spec.name))
