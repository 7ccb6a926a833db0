"""Verifies the volumes' newest backups on a schedule, and records the outcome of each verification.

A verification downloads a whole backup, so it is rare, and only one runs at a time."""

import asyncio
import json
import logging
import math
from contextlib import suppress
from dataclasses import dataclass, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups.scheduler import with_repository
from manager.data.transfers.locks import Holder
from manager.data.transfers.transfer import ask_node
from manager.data.transfers.work import ScheduledWork
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import VerifyBackup, read
from pyswarm.errors import Conflict, Fatal, NoSpace, PyswarmError, Unavailable
from pyswarm.objects import Verification, Volume
from pyswarm.rules.volumes.backup_rules import LATEST, backup_settings
from pyswarm.specs import BackupSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, started

log = logging.getLogger(__name__)

VERIFY_PERIOD = 7 * 86_400.0
FIRST_DELAY = 600.0
"""Seconds after a volume's creation until its first verification, which then does not compete with the deploy."""
MIN_RETRY, MAX_RETRY = 3600.0, 86_400.0
"""A failed verification is repeated after as many seconds as it has been failing, within these bounds."""


def verification_time(volume: Volume, settings: BackupSpec | None) -> float:
    """Return the Unix time at which the volume's backup is next verified, or infinity."""
    backups, last = volume.backups, volume.verification
    if settings is None or not settings.every or not backups.snapshot or backups.destination != settings.to:
        return math.inf
    return next_time(last, first=volume.meta.created_at + FIRST_DELAY)


def next_time(last: Verification, first: float) -> float:
    """Return when the verification that follows `last` is due, which is at `first` if none was tried."""
    if not last.tried:
        return first
    if last.at == last.tried:
        return last.at + VERIFY_PERIOD
    failing_for = last.tried - last.reason.since if last.reason is not None else 0.0
    return last.tried + min(max(MIN_RETRY, failing_for), MAX_RETRY)


def with_outcome(volume: Volume, error: PyswarmError | None, now: float) -> Volume:
    """Return the volume after a verification that ended at `now`."""
    return replace(volume, verification=after_attempt(volume.verification, error, now))


def after_attempt(last: Verification, error: PyswarmError | None, now: float) -> Verification:
    """Return the record after a verification that ended at `now`. A lost connection says nothing about the backup."""
    if error is None:
        return Verification(at=now, tried=now)
    if not isinstance(error, Unavailable):
        code = Code.BACKUP_UNVERIFIED if isinstance(error, (NoSpace, Fatal)) else Code.BACKUP_UNREADABLE
        last = replace(last, reason=started(reason(code, detail=error), last.reason, now))
    return replace(last, tried=now)


@dataclass(eq=False)
class BackupVerifier(ScheduledWork):
    """Runs due verifications while this manager is the leader."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        if self._working:
            return math.inf
        when, volume = await self._controller.read(_next_due)
        now = self._clock.now()
        if volume is not None and when <= now:
            self._start(group, [volume], self._verify(volume))
            return math.inf
        return when - now

    async def _verify(self, volume: Volume) -> None:
        def request(view: View) -> VerifyBackup:
            newest = (view.get(Volume, volume.id) or volume).backups.snapshot
            command = VerifyBackup(name=volume.spec.name, snapshot=newest).command()
            return read(VerifyBackup, with_repository(view, command, self._unseal).args)

        failure = None
        try:
            # A backup would prune what is being read.
            async with self._locks.hold([volume.backups.destination], Holder("verification", volume)):
                await ask_node(self._broker, volume.node_id, await self._controller.read(request))
        except PyswarmError as error:
            log.warning("cannot verify the backup of volume %s: %s", volume.spec.name, error)
            failure = error
        now = self._clock.now()
        await self._record([volume], lambda current: with_outcome(current, failure, now))


def _next_due(view: View) -> tuple[float, Volume | None]:
    schedule = (
        (verification_time(volume, backup_settings(volume, view.settings)), volume)
        for volume in view.volumes()
        if volume.move is None and view.is_ready(volume.node_id)
    )
    return min(schedule, key=lambda entry: (entry[0], entry[1].id), default=(math.inf, None))


async def record_manual_verification(controller: Controller, command: NodeCommand, reply: NodeReply) -> None:
    """Record the final reply to a user's `volume verify`, if it concerns the volume's newest backup.

    A failure counts only on the volume's own node, because other nodes need not reach the repository."""
    if reply.kind not in ("result", "error"):
        return
    request, error = read(VerifyBackup, command.args), reply.error() if reply.kind == "error" else None

    def write(tx: Transaction) -> None:
        volume = tx.view.by_name(Volume, request.name)
        if volume is None or not (newest := volume.backups.snapshot):
            return
        if error is None:
            counts = json.loads(reply.text)["backup"]["id"].startswith(newest)
        else:
            is_newest = request.snapshot == LATEST or request.snapshot[:8] == newest[:8]
            counts = is_newest and command.node == volume.node_id
        if counts:
            tx.put(with_outcome(volume, error, tx.now))

    with suppress(Conflict, Unavailable):  # the user still gets the reply
        await controller.submit(write)
