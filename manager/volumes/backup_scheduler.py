"""Runs scheduled volume backups on the leader, and gives clients access to the backups.

Volumes that must be consistent with each other (a consistency group) are backed up together. Backups share no lock with
the replication or moving of volumes, so a backup server that hangs delays only the backups to that server.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.mounts.backup_series import destination_of, expects_repository
from manager.volumes.backup_dumps import DumpPlan, await_dumps, record_dump
from manager.volumes.locks import Holder
from manager.volumes.replication import backups_due, is_untried, next_backup
from manager.volumes.restore_members import group_to_record
from manager.volumes.stored_data import require_data
from manager.volumes.transfer import ask_node, backup_of, list_request
from manager.volumes.work import ScheduledWork
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import (
    BackUpVolume,
    BackUpVolumes,
    ExtractBackup,
    GroupBackedUp,
    ListBackups,
    VerifyBackup,
    read,
)
from pyswarm.errors import NoSuchObject, NotFound, PermissionDenied, PyswarmError
from pyswarm.objects import Volume, VolumeBackups
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.volumes.backup_rules import choose_backup
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.status.codes import Code
from pyswarm.status.reasons import with_backup_failure

log = logging.getLogger(__name__)

SLOT_TIMEOUT = 30.0
"""Seconds after which a running backup no longer counts against the limit on concurrent backups."""
LOOKUP_TIMEOUT = 8.0
"""Seconds that a deploy waits to learn whether its new volumes already have backups."""

REPOSITORY_VERBS = (ExtractBackup.verb, ListBackups.verb, VerifyBackup.verb)
Unseal = Callable[[bytes], bytes]


@dataclass(eq=False)
class BackupScheduler(ScheduledWork):
    """Runs due backups while this manager is the leader."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        now = self._clock.now()
        groups, soonest = await self._controller.read(lambda view: backups_due(view, now))
        for volumes in groups:
            if self._idle(volumes):
                self._start(group, volumes, self._back_up(volumes))
        return soonest - now

    async def _back_up(self, volumes: Sequence[Volume]) -> None:
        started_at, requested = self._clock.now(), any(v.backups.asked > v.backups.tried for v in volumes)
        status = {volume.id: next_backup(volume, started_at, requested=requested) for volume in volumes}
        repositories = await self._controller.read(lambda view: [destination_of(view, v) for v in volumes])
        # Two processes that create a repository at the same time corrupt it, and pruning needs exclusive access.
        locked = self._locks.hold(repositories, Holder("backup", volumes[0]))
        try:
            async with self._queued(volumes, repositories, locked, self._concurrency_slot()):
                dumps = await await_dumps(self._controller, self._clock, volumes)
                at = self._clock.now()
                done = await self._request_backup(volumes, status, at, dumps, requested=requested)
            failure = None
            if done["prune_error"]:
                failure = await self._failure(Code.PRUNE_FAILED, done["prune_error"], volumes)
            if errors := await self._record_dumps(dumps, done.get("dump_errors", {})):
                detail = f"{'; '.join(errors)} (only the files were saved)"
                failure = await self._failure(Code.BACKUP_FAILED, detail, volumes)
            for volume, snapshot, to in zip(volumes, done["snapshots"], repositories, strict=True):
                status[volume.id] = replace(
                    status[volume.id],
                    at=at,
                    snapshot=snapshot,
                    freeze=done["freeze"],
                    destination=to,
                    generation=generation_of(volume).id,
                )
        except PyswarmError as error:
            failure = await self._failure(Code.BACKUP_FAILED, error, volumes)
            log.warning(
                "cannot back up volume(s) %s: %s", ", ".join(v.spec.name for v in volumes), failure.text
            )

        def change(now: Volume) -> Volume:
            # Requests that arrived during the backup, including a takeover, are for the next one.
            backups = replace(
                status[now.id],
                asked=now.backups.asked,
                series=now.backups.series or status[now.id].series,
                new_repository=now.backups.new_repository and now.backups.asked > started_at,
            )
            return replace(now, backups=with_backup_failure(backups, failure, started_at))

        await self._record(volumes, change)

    async def _record_dumps(self, plan: DumpPlan, errors: Mapping[str, str]) -> list[str]:
        """Record the dumps that were made, and return why the others were not."""
        for dump in plan.dumps:
            if dump.service not in errors:
                await record_dump(self._controller, dump.request.task)
        return [*plan.obstacles, *errors.values()]

    async def _request_backup(
        self,
        volumes: Sequence[Volume],
        status: Mapping[str, VolumeBackups],
        now: float,
        dumps: DumpPlan,
        *,
        requested: bool,
    ) -> GroupBackedUp:
        home = volumes[0].node_id
        await require_data(self._broker, await self._controller.read(lambda view: view.node(home)), volumes)

        def request(view: View, volume: Volume) -> BackUpVolume:
            plain = backup_of(view, volume, self._unseal)
            # The user may yet want another of the backups, if a restore has brought the wrong one.
            is_new_data = any(map(is_untried, volumes))
            # Pruning needs the repository for itself, so beside an image's upload it is left to the next backup.
            is_shared = self._locks.is_shared(plain.to)
            return replace(
                plain,
                keep={} if is_new_data or is_shared or dumps.obstacles else plain.keep,
                dumps={d.service: d.request.arguments() for d in dumps.dumps if d.volume == volume.spec.name},
                requested=requested,
                series=status[volume.id].series,
                provisional=now < status[volume.id].provisional_until,
                expects_repository=expects_repository(view, volume, plain.to),
                group=group_to_record(view, volume, volumes),
            )

        requests = await self._controller.read(lambda view: [request(view, each) for each in volumes])
        return await ask_node(
            self._broker, home, BackUpVolumes(volumes=tuple(r.arguments() for r in requests))
        )

    @asynccontextmanager
    async def _concurrency_slot(self) -> AsyncGenerator[None]:
        await self._turns.acquire()
        held = [self._turns]

        def release() -> None:
            if held:
                held.pop().release()

        timer = asyncio.get_running_loop().call_later(SLOT_TIMEOUT, release)
        try:
            yield
        finally:
            timer.cancel()
            release()


def with_repository(view: View, command: NodeCommand, unseal: Unseal, *, admin: bool = False) -> NodeCommand:
    """Fill in the backup repository and its credentials in a client's command about a volume's backups.

    Both come from the volume's settings, and replace any that the client gave. If the client named no node to run the
    command, the node with the volume's data is chosen if it is ready, because it is known to reach the repository.
    An `admin` reaches backups from outside the volume's stack, but only by asking for them, and never as `latest`.
    """
    all_stacks = read(ListBackups, command.args).all_stacks
    if all_stacks and not admin:
        raise PermissionDenied("listing the backups of all stacks requires the admin role")
    # VerifyBackup's arguments cover those of ListBackups.
    request = (
        read(ExtractBackup, command.args)
        if command.verb == ExtractBackup.verb
        else read(VerifyBackup, command.args)
    )
    volume = view.by_name(Volume, request.name)
    if volume is None:
        raise NoSuchObject("volume", request.name)
    backup = backup_of(view, volume, unseal)
    node = command.node or (volume.node_id if view.is_ready(volume.node_id) else "")
    by_id = BackupReference.parse(request.snapshot).snapshot != LATEST
    stack = "" if admin and (all_stacks or by_id) else backup.stack
    request = replace(request, to=backup.to, secret=backup.secret, series=backup.series, stack=stack)
    return replace(command, node=node, args=request.arguments())


async def notes_on_existing_backups(
    controller: Controller, broker: LogBroker, unseal: Unseal, created: Iterable[str], own_node: str
) -> Sequence[str]:
    """Return a warning for each new volume whose backup repository already has backups of a volume with that name.

    `created` has the ids of the new volumes.
    """

    def request(view: View, volume: Volume) -> tuple[str, ListBackups]:
        home = (view.get(Volume, volume.id) or volume).node_id
        return home or own_node, list_request(view, volume, unseal)

    async def note(volume: Volume) -> str:
        with suppress(PyswarmError, TimeoutError):  # the first backup reports what is wrong
            async with asyncio.timeout(LOOKUP_TIMEOUT):
                backups = await ask_node(broker, *await controller.read(lambda view: request(view, volume)))
            name = volume.spec.name
            try:
                latest = choose_backup(backups, LATEST)
            except NotFound as error:
                return (
                    f"volume {name} is new. `pyswarm volume restore {name}` can fill it, but {error}"
                    if backups
                    else ""
                )
            created_at = f"{rfc3339(latest['time'])[:19]}Z"
            return (
                f"volume {name} is new, but backups of that name exist, the latest from {created_at}. `pyswarm "
                f"volume restore {name}` restores the latest backup; `pyswarm volume backups {name}` lists "
                "them"
            )
        return ""

    if not (ids := list(created)):
        return ()
    backed_up = await controller.read(
        lambda view: [
            volume for id in ids if (volume := view.get(Volume, id)) and destination_of(view, volume)
        ]
    )
    notes = await asyncio.gather(*map(note, backed_up))
    return list(filter(None, notes))
